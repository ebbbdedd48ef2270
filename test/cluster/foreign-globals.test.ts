/**
 * Tests programs whose globals differ from those of Node.js. Test runners fake the timers, and jsdom replaces or omits classes.
 */
import { describe, expect, test } from 'vitest';
import { runProgram } from './support.ts';

const USE = `
  const cluster = await Cluster.start({ nodes: 1 });
  const client = cluster.client();
  await client.set('a', Uint8Array.of(49));
  const { dataDir } = cluster;
  const refusal = await Cluster.start({ dataDir }).catch((error) => error);
  await (await cluster.leader()).restart();
  const { id } = await cluster.addNode({ learner: true });
  await cluster.removeNode(id, { keepData: false });
  const rows = await client.scan('a');
  await cluster.stop();
  console.log(rows.length, /in use by process/.test(refusal.message));
`;

describe('a cluster', () => {
  test('works when timers are faked from before its start until after its stop', async () => {
    const fake = `
      import { mock } from 'node:test';
      process.removeAllListeners('warning');
      globalThis.performance = { now: () => 0, timeOrigin: 0 };
    `;
    const { out } = await runProgram(`mock.timers.enable(); ${USE} process.exit()`, fake);
    expect(out.trim()).toBe('1 true');
  });

  test('works under the globals of jsdom', async () => {
    const replace = `
      import { runInNewContext } from 'node:vm';
      // Node.js makes its own ports with it, and it needs the globals when it is loaded, which is now.
      globalThis.MessageEvent;
      for (const name of ['Uint8Array', 'ArrayBuffer', 'Error']) globalThis[name] = runInNewContext(name);
      for (const name of ['TextEncoder', 'TextDecoder', 'setImmediate', 'structuredClone']) delete globalThis[name];
    `;
    const { out } = await runProgram(USE, replace);
    expect(out.trim()).toBe('1 true');
  });
});
