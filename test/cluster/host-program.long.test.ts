/**
 * Tests that the library is a good guest. Its program lives while it awaits a call, ends after `close()` or `stop()`,
 * and keeps its own handling of signals. The programs are plain child processes, because Vitest keeps its own alive.
 */

import { readdirSync } from 'node:fs';
import { createRequire } from 'node:module';
import { describe, expect, onTestFinished, test } from 'vitest';
import { CliProcess } from '../cli/processes.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { sampleRows } from '../support/tags.ts';
import { PACKAGE_URL, runProgram, startCluster } from './support.ts';

/** Programs that define `clusters`, which run in the program itself, and `open(options)`, which opens a client. */
const SET_UPS: Readonly<Record<string, (hasLeader: boolean) => Promise<string>>> = {
  'cluster.client()': async (hasLeader) => `
    const clusters = [await Cluster.start({ nodes: ${hasLeader ? 1 : 2} })];
    const open = async (options) => clusters[0].client(options);
    ${hasLeader ? '' : 'await clusters[0].node(2).crash();'}`,
  'connect()': async (hasLeader) => {
    const cluster = await startCluster({ nodes: hasLeader ? 1 : 2, clientPorts: true });
    if (!hasLeader) await cluster.node(2).crash();
    return `
    const clusters = [];
    const open = (options) => connect(${JSON.stringify(cluster.node(1).client)}, { ...options, wait: ${hasLeader} });`;
  },
  'sharded()': async (hasLeader) => `
    const clusters = await Promise.all([1, 2].map(() => Cluster.start({ nodes: ${hasLeader ? 1 : 2} })));
    const open = async (options) => sharded(clusters.map((cluster) => cluster.client(options)));
    ${hasLeader ? '' : 'for (const cluster of clusters) await cluster.node(2).crash();'}`,
};

interface WaitingCall {
  readonly hasLeader: boolean;
  /** Code that waits while nothing else keeps the program alive. If the program ends there, its exit code is 13. */
  readonly wait: string;
  /** Code that leaves calls behind, which could keep the program alive for much longer than a test may take. */
  readonly leave: string;
}

const CALLS: Readonly<Record<string, WaitingCall>> = {
  'a watch': {
    hasLeader: true,
    wait: `
      const changes = client.watch('{a}')[Symbol.asyncIterator]();
      await client.set('{a}', 'expires', { ttlMs: 300 });
      const unread = client.watch('{a}', { after: 0 })[Symbol.asyncIterator]();
      await client.set('{a}2', 'stays');
      await unread.next();
      while ((await changes.next()).value.value !== undefined);`,
    leave: `void changes.next().catch(() => {}); void client.watch('')[Symbol.asyncIterator]().next().catch(() => {});`,
  },
  'a lock': {
    hasLeader: true,
    wait: `
      await client.set('job', 'a holder that has died', { ttlMs: 300 });
      await client.lock('job', () => {});`,
    leave: `
      await new Promise((resolve) => {
        const hold = () => new Promise(() => resolve());
        client.lock('job', hold, { ttlMs: 3_600_000 }).catch(() => {});
      });
      client.lock('job', () => {}).catch(() => {});`,
  },
  // Both transactions have a conflict and read `config`, so the inner one queues behind the outer one that awaits it.
  'a transaction': {
    hasLeader: true,
    wait: `
      const other = await open();
      const runAfterConflict = (key, run) => {
        let attempt = 0;
        return client.transaction(async (tx) => {
          await Promise.all([tx.get('config'), tx.get(key)]);
          await (++attempt === 1 ? other.set(key, 'conflict') : run());
          tx.set(key, 'done');
        });
      };
      await runAfterConflict('outer', () => runAfterConflict('inner', () => {}));`,
    leave: `
      await new Promise((resolve) => void runAfterConflict('stuck', () => new Promise(() => resolve())));
      await other.close();`,
  },
  'a request without a leader': {
    hasLeader: false,
    wait: `
      const impatient = await open({ timeoutMs: 500 });
      await impatient.set('a', '1').then(() => process.exit(2), () => {});
      await impatient.close();`,
    leave: `client.set('a', '1').catch(() => {}); client.get('a').catch(() => {});`,
  },
};

const ENDINGS = {
  'close()': 'await client.close();',
  'stop()': 'await Promise.all(clusters.map((cluster) => cluster.stop()));',
};

describe.each(Object.entries(SET_UPS))('a program that uses %s', (clientKind, createSetUp) => {
  const endings = Object.entries(ENDINGS).filter(([name]) => clientKind !== 'connect()' || name === 'close()');
  const rows = Object.entries(CALLS).flatMap(([name, call]) =>
    endings.map(([end, code]) => [name, end, call, code] as const),
  );

  test.each(rows)(
    'lives while it awaits %s, and ends after %s',
    async (_name, _end, { hasLeader, wait, leave }, ending) => {
      const program = `
      ${await createSetUp(hasLeader)}
      const client = await open({ timeoutMs: 3_600_000 });
      ${wait}
      ${leave}
      ${ending}
      console.log('reached its end');`;
      expect(await runProgram(program)).toEqual({ code: 0, out: 'reached its end\n' });
    },
  );
});

test('the release of a lock that is repeated in the background does not keep a program alive', async () => {
  const program = `
    const cluster = await Cluster.start({ nodes: 1 });
    await cluster.client().set('ready', '');
    await cluster.client({ timeoutMs: 2000 }).lock('job', () => cluster.node(1).crash(), { ttlMs: 3_600_000 });
    console.log('reached its end');`;
  expect(await runProgram(program)).toEqual({ code: 0, out: 'reached its end\n' });
});

test('a watch that fails on one shard ends on the others too, and does not keep a program alive', async () => {
  const program = `
    const clusters = await Promise.all([1, 2].map(() => Cluster.start({ nodes: 1 })));
    const client = sharded(clusters.map((cluster) => cluster.client()));
    const changes = client.watch('')[Symbol.asyncIterator]();
    const failure = (async () => { for (;;) await changes.next(); })().catch((error) => error.code);
    await clusters[0].holdWatches();
    for (let i = 0; i < 20; i++) await client.set('key ' + i, '');
    await clusters[0].compactHistory();
    await clusters[0].releaseWatches();
    console.log(await failure);`;
  expect(await runProgram(program)).toEqual({ code: 0, out: 'unavailable\n' });
});

test.each(['crash', 'wipe'])('a program lives while it awaits %s() of a node that has just started', async (method) => {
  // The call is made when the thread has reported its start, but before the supervisor has read that report.
  const program = `
    const node = (await Cluster.start({ nodes: 1 })).node(1);
    await node.crash();
    await new Promise((resolve) => {
      const { on } = MessagePort.prototype;
      MessagePort.prototype.on = function (name, listener) {
        return on.call(this, name, (message) => {
          if (message?.kind === 'started') resolve(node.${method}());
          listener(message);
        });
      };
      node.restart().catch(() => {});
    });
    console.log('reached its end');`;
  expect(await runProgram(program)).toEqual({ code: 0, out: 'reached its end\n' });
});

test('a program that emits the event of a signal itself keeps running, and keeps its data', async () => {
  const program = `
    const cluster = await Cluster.start({ nodes: 1 });
    process.once('SIGINT', () => console.log('handled'));
    for (let i = 0; i < 2; i++) process.emit('SIGINT');
    await cluster.client().set('a', '1');`;
  expect(await runProgram(program)).toEqual({ code: 0, out: 'handled\n' });
});

describe('a cluster does not change what a signal does to a program', () => {
  // Ink depends on this package, as execa and nyc do.
  const signalExitPath = createRequire(import.meta.resolve('ink')).resolve('signal-exit');
  const onExit = `createRequire(process.cwd() + '/')(${JSON.stringify(signalExitPath)})(() => console.log('handled'));`;
  const handleOnce = `process.once(signal, () => setImmediate(() => console.log('handled')));`;
  const exitOnce = `process.once(signal, () => setImmediate(() => { console.log('handled'); process.exit(7); }));`;
  const raiseAgain = `process.once(signal, () => setImmediate(() => {
    writeSync(1, 'handled\\n');
    process.kill(process.pid, signal);
    process.exit(7);
  }));`;

  // The columns are the handler, the signals that are needed, the exit status, and whether the directory is removed.
  const handlers = [
    ['no handler', '', 1, undefined, true],
    ['signal-exit', onExit, 1, undefined, false],
    ['a once() handler that exits later', exitOnce, 1, 7, true],
    ['a once() handler, and a second signal', handleOnce, 2, undefined, false],
    ['a once() handler that raises the signal again', raiseAgain, 1, undefined, false],
  ] as const;
  const rows = sampleRows(['SIGINT', 'SIGTERM', 'SIGHUP'] as const, 3).flatMap((signal) =>
    handlers.flatMap(([name, ...rest]) => ['before', 'after'].map((order) => [name, order, signal, ...rest] as const)),
  );

  test.each(rows)(
    'with %s, set up %s the start, on %s',
    async (_name, order, signal, handler, signalCount, exitCode, isRemoved) => {
      const start = 'await Cluster.start({ nodes: 1 });';
      const program = `
      import { writeSync } from 'node:fs';
      import { createRequire } from 'node:module';
      import { Cluster } from ${JSON.stringify(PACKAGE_URL)};
      const signal = '${signal}';
      ${order === 'before' ? handler + start : start + handler}
      setInterval(() => {}, 1000);
      console.log('ready');`;
      const directory = temporaryDirectory();
      const options = { program: process.execPath, env: { TMPDIR: directory } };
      const child = new CliProcess(['--input-type=module', '--eval', program], options);
      onTestFinished(() => void child.child.kill('SIGKILL'));
      await child.waitForOutput(/ready/);

      if (signalCount === 2) {
        child.child.kill(signal);
        await child.waitForOutput(/handled/);
      }
      child.child.kill(signal);
      await expect.poll(() => child.child.exitCode ?? child.child.signalCode).toBe(exitCode ?? signal);

      expect((await child.finished).out).toBe(handler === '' ? 'ready\n' : 'ready\nhandled\n');
      expect(readdirSync(directory)).toHaveLength(isRemoved ? 0 : 1);
    },
  );
});
