/** Tests a cluster in a program whose globals a test runner has replaced, with fake timers or with jsdom. */

import { describe, expect, test } from 'vitest';
import { runProgram } from './support.ts';

const PROGRAM = `
  const cluster = await Cluster.start({ nodes: 1 });
  const client = cluster.client();
  await client.set('a', Uint8Array.of(49));
  const { dataDir } = cluster;
  const rejection = await Cluster.start({ dataDir }).catch((error) => error);
  await (await cluster.leader()).restart();
  const { id } = await cluster.addNode({ learner: true });
  await cluster.removeNode(id, { keepData: false });
  const keyValues = await client.scan('a');
  await cluster.stop();
  console.log(keyValues.length, /in use by process/.test(rejection.message));
`;

describe('a cluster', () => {
  test('works when timers are faked for its whole lifetime', async () => {
    const prelude = `
      import { mock } from 'node:test';
      process.removeAllListeners('warning');
      globalThis.performance = { now: () => 0, timeOrigin: 0 };
    `;
    const { out } = await runProgram(`mock.timers.enable(); ${PROGRAM} process.exit()`, prelude);
    expect(out.trim()).toBe('1 true');
  });

  test('works under the globals of jsdom', async () => {
    const prelude = `
      import { runInNewContext } from 'node:vm';
      // Node.js loads MessageEvent lazily for its ports. It needs the real globals, so load it now.
      globalThis.MessageEvent;
      for (const name of ['Uint8Array', 'ArrayBuffer', 'Error']) globalThis[name] = runInNewContext(name);
      for (const name of ['TextEncoder', 'TextDecoder', 'setImmediate', 'structuredClone']) delete globalThis[name];
    `;
    const { out } = await runProgram(PROGRAM, prelude);
    expect(out.trim()).toBe('1 true');
  });
});
