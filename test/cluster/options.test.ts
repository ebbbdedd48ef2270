/** Tests invalid options from untyped JavaScript. Each mistake gets a one-sentence error before anything starts. */

import { expect, onTestFinished, test, vi } from 'vitest';
import { connect } from '../../src/client/connect.ts';
import { Cluster } from '../../src/cluster/cluster.ts';
import { checkClusterOptions } from '../../src/cluster/options.ts';
import { LONG } from '../support/tags.ts';
import { startCluster } from './support.ts';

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

test('the other methods validate their options too', LONG, async () => {
  const cluster = await startCluster({ nodes: 2 });
  const badTimeout = { timeoutMs: '5' };
  const rows: readonly (readonly [keyof Cluster & string, readonly unknown[], string])[] = [
    ['client', [{ node: '1' }], 'node is "1", expected a whole number, 1 or more'],
    ['client', [{ node: 1n }], 'node is 1n, expected a whole number'],
    ['client', [{ node: () => 1 }], 'node is a function, expected'],
    ['leader', [badTimeout], 'timeoutMs is "5"'],
    ['addNode', [{ learner: 1 }], 'learner is 1, expected true or false'],
    ['removeNode', [2, { keepData: 'no' }], 'keepData is "no"'],
    ['replaceNode', [2, { keepData: 'no' }], 'keepData is "no"'],
    ['promoteNode', [2, badTimeout], 'timeoutMs is "5"'],
    ['transferLeader', [2, badTimeout], 'timeoutMs is "5"'],
    ['link', [1, 2, { loss: 20 }], 'loss is 20'],
    ['compactHistory', [0], 'revision is 0'],
  ];

  for (const [method, args, problem] of rows) {
    const call = async (): Promise<unknown> => Reflect.apply(Object(cluster[method]), cluster, args);
    const message = expect.stringContaining(`${method}(): ${problem}`);
    await expect(call(), method).rejects.toMatchObject({ code: 'bad_request', message });
  }
  expect([cluster.nodes.length, cluster.view().links]).toEqual([2, []]);
});
