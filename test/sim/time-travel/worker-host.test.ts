/** Simulated nodes as real threads: each life of a node has one, which does what the node does, and is noticed when it fails. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { Worker } from 'node:worker_threads';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { WorkerHost } from '../../../src/sim/time-travel/worker-host.ts';
import { DUTIES } from '../../../src/node/safety-hooks.ts';
import { RULES, type Rules } from '../../../src/raft/rules.ts';
import type { HostResult, NodePlan } from '../../../src/sim/engine/host.ts';

const PLAN: NodePlan = {
  id: 1,
  voters: [1],
  seed: 'test',
  raft: {},
  cluster: 'simulation',
  requestTimeoutMs: 1000,
  snapshotEntries: 100,
  trailingEntries: 10,
  segmentBytesMax: 4096,
  historyRevisions: 100_000,
  reserveBytes: 0,
  storage: { kind: 'memory' },
  broken: undefined,
};

/** Nothing has arrived. */
const NO_TURN = {
  kind: 'turn',
  nowMs: 0,
  clockRate: 1,
  stalledMs: 0,
  heardEverything: true,
  connected: [],
  frames: [],
  requests: [],
} as const;

const START = { kind: 'start', plan: PLAN, life: 1, nowMs: 0, clockRate: 1 } as const;

const opened: WorkerHost[] = [];
const folders: string[] = [];
afterEach(async () => {
  await Promise.all(opened.splice(0).map((host) => host.close()));
  for (const folder of folders.splice(0)) rmSync(folder, { recursive: true });
});

function open(options: Partial<ConstructorParameters<typeof WorkerHost>[0]> = {}): WorkerHost {
  const host = new WorkerHost({ seed: 'test', ...options });
  opened.push(host);
  return host;
}

/** A thread's program that is not ours. */
function program(text: string): URL {
  const folder = mkdtempSync(join(tmpdir(), 'oxide-kv-sim-'));
  folders.push(folder);
  const path = join(folder, 'entry.mjs');
  writeFileSync(path, text);
  return pathToFileURL(path);
}

describe('a thread', () => {
  test('does what its node does', async () => {
    const host = open();
    expect(host.call(1, START)).toMatchObject({ kind: 'up' });
    for (let nowMs = 0; nowMs < 10_000; nowMs += 10)
      expect(host.call(1, { ...NO_TURN, nowMs })).toMatchObject({ kind: 'up' });
    await host.catchUp();
  });

  test('that diverges is detected', async () => {
    // On this side alone nobody is ever elected.
    const rules: Rules = { ...RULES, electionResult: () => 'pending' };
    const host = open({ breaker: () => ({ rules, duties: DUTIES }) });
    host.call(1, START);
    host.call(1, { ...NO_TURN, nowMs: 1000 });
    const isTold = expect(host.catchUp()).rejects.toThrow(
      /Cannot run node 1: its thread diverged from the main thread: the hash/,
    );
    // Held up until the other thread has ended, this one hears of that first.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000);
    await isTold;
    expect(() => host.call(1, NO_TURN)).toThrow(/diverged/);
  });

  test('that never answers is noticed, and called no more', async () => {
    const host = open({ entry: program('setInterval(() => {}, 1000);'), timeoutMs: 300 });
    host.call(1, START);
    await expect(host.catchUp()).rejects.toThrow(/Cannot run node 1: its thread has done nothing for 300 ms/);
    expect(() => host.call(1, NO_TURN)).toThrow(/done nothing/);
  });

  test('that ends is noticed', async () => {
    const host = open({ entry: program('throw new Error("no");') });
    host.call(1, START);
    await vi.waitFor(() => expect(() => host.call(1, NO_TURN)).toThrow(/Cannot run node 1: no/), 20_000);
  });

  test('ends with its node, and the disk goes on to the next one', async () => {
    const threads: Worker[] = [];
    const hear = (message: unknown): void => {
      if (typeof message !== 'object' || message === null || !('worker' in message)) return;
      if (message.worker instanceof Worker) threads.push(message.worker);
    };
    subscribe('worker_threads', hear);
    const host = open();
    const start = (life: number): HostResult => host.call(1, { ...START, life });
    expect(start(1)).toMatchObject({
      kind: 'up',
      events: [{ text: 'starts with term 0, log empty, commit 0' }],
    });
    const turn = { ...NO_TURN, nowMs: 1000 };
    expect(host.call(1, turn)).toMatchObject({ kind: 'up', seen: { raft: { term: 1, role: 'leader' } } });
    await host.catchUp();
    expect(host.call(1, { kind: 'crash' })).toMatchObject({ kind: 'down' });
    await expect.poll(() => threads.map(({ threadId }) => threadId)).toEqual([-1]);
    expect(start(2)).toMatchObject({ kind: 'up', seen: { raft: { term: 1, role: 'follower' } } });
    await host.catchUp();
    expect(threads).toHaveLength(2);
    unsubscribe('worker_threads', hear);
  });

  test('is not called after the host was closed', async () => {
    const host = open();
    await host.close();
    await host.close();
    expect(() => host.call(1, { kind: 'crash' })).toThrow(/closed/);
  });
});
