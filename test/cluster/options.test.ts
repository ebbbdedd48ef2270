/** Tests invalid options from untyped JavaScript. Each mistake gets a one-sentence error before anything starts. */

import { expect, onTestFinished, test, vi } from 'vitest';
import { connect } from '../../src/client/connect.ts';
import { Cluster } from '../../src/cluster/cluster.ts';
import {
  ADD_NODE_VALIDATORS,
  CLIENT_VALIDATORS,
  LINK_VALIDATORS,
  checkClusterOptions,
} from '../../src/cluster/options.ts';
import { checkOptions } from '../../src/lib/options.ts';

/** The options are given as JSON to bypass the type checker. */
test.each([
  ['{"nodes":"3"}', 'Cluster.start(): nodes is "3", expected a whole number from 1 to 9'],
  ['{"nodes":0}', 'Cluster.start(): nodes is 0, expected a whole number from 1 to 9'],
  ['{"historyRevisions":0}', /^Cluster.start\(\): historyRevisions is 0, expected a whole number/],
  ['{"nodes":2.5}', 'Cluster.start(): nodes is 2.5, expected a whole number from 1 to 9'],
  ['{"nodes":null}', 'Cluster.start(): nodes is null, expected a whole number from 1 to 9'],
  ['{"engine":"lms"}', 'Cluster.start(): engine is "lms", expected "memory" or "lsm"'],
  ['{"transport":"udp"}', 'Cluster.start(): transport is "udp", expected "channel" or "tcp"'],
  ['{"node":5}', 'Cluster.start() has no option node: did you mean nodes?'],
  ['{"dataDir":""}', 'Cluster.start(): dataDir is "", expected text'],
  ['{"seed":-1}', 'Cluster.start(): seed is -1, expected a whole number, 0 or more'],
  ['{"clientPorts":9001}', 'Cluster.start(): clientPorts is 9001, expected true, false or { basePort }'],
  [
    '{"clientPorts":{"port":9001}}',
    'clientPorts has no option port: valid options: basePort, host, strict, forward, connectionsPerAddress, tls, probes',
  ],
  ['{"electionMs":60,"heartbeatMs":50}', /^Heartbeats every 50 ms are too rare/],
  ['3', 'Cluster.start() takes its options as an object, and got 3'],
])('Cluster.start(%s) is rejected', async (options, message) => {
  await expect(Cluster.start(JSON.parse(options))).rejects.toMatchObject({
    code: 'bad_request',
    message: typeof message === 'string' ? message : expect.stringMatching(message),
  });
});

test('on Deno, Cluster.start() reports that it needs Node.js', async () => {
  vi.stubGlobal('Deno', {});
  onTestFinished(() => void vi.unstubAllGlobals());
  await expect(Cluster.start()).rejects.toThrow('needs Node.js');
});

test.each([
  ['9001', '{}', 'Cannot connect: 9001 is not an endpoint, expected HOST:PORT'],
  ['["127.0.0.1"]', '{}', 'Cannot connect: "127.0.0.1" is not an endpoint, expected HOST:PORT'],
  ['[]', '{}', 'Cannot connect: no endpoint given, expected HOST:PORT'],
  ['null', '{}', 'Cannot connect: no endpoint given, expected HOST:PORT'],
  ['{"port":9001}', '{}', 'Cannot connect: an object is not an endpoint, expected HOST:PORT'],
  ['["127.0.0.1:1,nowhere"]', '{}', 'Cannot connect: "nowhere" is not an endpoint, expected HOST:PORT'],
  ['"127.0.0.1:1"', '{"timeout":5}', 'connect() has no option timeout: did you mean timeoutMs?'],
  ['"127.0.0.1:1"', '{"timeoutMs":"5"}', 'connect(): timeoutMs is "5", expected a number from 1 to 2147483647'],
])('connect(%s, %s) is rejected', async (endpoints, options, message) => {
  const connecting = connect(JSON.parse(endpoints), JSON.parse(options));
  await expect(connecting).rejects.toMatchObject({ code: 'bad_request', message });
});

test('options are read only once, and may be inherited', () => {
  let reads = 0;
  const options = {
    get nodes() {
      return ++reads;
    },
  };
  expect(checkClusterOptions(options)).toEqual({ nodes: 1 });
  expect(checkClusterOptions(Object.create({ nodes: 5 }))).toEqual({ nodes: 5 });
});

test('new Cluster() throws an error that recommends Cluster.start()', () => {
  expect(() => Reflect.construct(Cluster, [{ nodes: 1 }])).toThrow('await Cluster.start(options)');
});

test('the other methods validate their options too', () => {
  expect(() => checkOptions('client()', JSON.parse('{"node":"1"}'), CLIENT_VALIDATORS)).toThrow(
    'client(): node is "1", expected a whole number, 1 or more',
  );
  expect(() => checkOptions('addNode()', JSON.parse('{"learner":1}'), ADD_NODE_VALIDATORS)).toThrow(
    'addNode(): learner is 1, expected true or false',
  );
  const withBigint: object = { node: 1n };
  expect(() => checkOptions('client()', withBigint, CLIENT_VALIDATORS)).toThrow('node is 1n, expected a whole number');
  const withFunction: object = { node: () => 1 };
  expect(() => checkOptions('client()', withFunction, CLIENT_VALIDATORS)).toThrow('node is a function, expected');
  expect(() => checkOptions('link()', { loss: 0.2, delayMs: 5 }, LINK_VALIDATORS)).not.toThrow();
});
