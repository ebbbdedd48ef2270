/** The checks of a torture run must detect a faulty store. Each fake store here has one flaw. */

import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import type { ClusterClient } from '../../src/client/api.ts';
import { PagedScan } from '../../src/client/scan.ts';
import { decodeUtf8, encodeUtf8 } from '../../src/lib/bytes.ts';
import { OxideError } from '../../src/lib/errors.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { parseHistory } from '../support/history.ts';
import { FaultCounter, type TortureTarget } from './target.ts';
import { type TortureResult, torture } from './torture-run.ts';

type KeyValues = Map<string, string>;

type Flaw =
  | 'none'
  | 'loses writes'
  | 'serves stale reads'
  | 'applies writes twice'
  | 'reports applied writes as failed'
  | 'exits unexpectedly';

/** An in-memory store whose three nodes share their data. A fault triggers the store's flaw. */
class FakeStore implements TortureTarget {
  readonly unexpectedExits: string[] = [];
  readonly #flaw: Flaw;
  readonly #faultCounter = new FaultCounter();
  #data: KeyValues = new Map();
  /** The stale data that node 2 still serves. */
  #staleData: KeyValues | undefined;
  #writeCount = 0;

  constructor(flaw: Flaw) {
    this.#flaw = flaw;
  }

  get faultCounts(): FaultCounter['counts'] {
    return this.#faultCounter.counts;
  }

  async start(): Promise<void> {}

  /**
   * The torture run omits `firstNode` only when it checks that the store is writable again. That check must succeed, so
   * such a client bypasses the flaw.
   */
  async createClient(_timeoutMs: number, firstNode?: number): Promise<ClusterClient> {
    if (firstNode !== undefined) return this.connectToNode(0);
    return createFakeClient({ getData: () => this.#data, write: (change) => change(this.#data) });
  }

  async connectToNode(node: number): Promise<ClusterClient> {
    const isDeposed = node === 2 && this.#flaw === 'serves stale reads';
    const getData = (): KeyValues => (isDeposed ? (this.#staleData ?? this.#data) : this.#data);
    return createFakeClient({ getData, write: (change) => this.#write(change) });
  }

  async injectFault(): Promise<string> {
    this.#faultCounter.add('kills');
    if (this.#flaw === 'exits unexpectedly') this.unexpectedExits.push('node 1 exited unexpectedly');
    if (this.#flaw === 'serves stale reads') this.#staleData = new Map(this.#data);

    // A fault lasts for a number of writes, so that a slow machine has as much to check as a fast one.
    const dataBeforeFault = new Map(this.#data);
    const finalWriteCount = this.#writeCount + 100;
    await expect.poll(() => this.#writeCount).toBeGreaterThanOrEqual(finalWriteCount);
    if (this.#flaw === 'loses writes') this.#data = dataBeforeFault;
    return 'nothing';
  }

  getRecentEvents(): readonly string[] {
    return ['a recent event'];
  }

  async stop(): Promise<void> {}

  #write(change: (data: KeyValues) => void): void {
    this.#writeCount += 1;
    const isFaultyWrite = this.#writeCount % 20 === 0;
    if (isFaultyWrite && this.#flaw === 'applies writes twice') {
      setTimeout(() => change(this.#data), 15);
    }
    change(this.#data);
    if (isFaultyWrite && this.#flaw === 'reports applied writes as failed') {
      throw new OxideError('unavailable', 'no leader');
    }
    if (isFaultyWrite && this.#flaw === 'none') throw new OxideError('unknown', 'no response');
  }
}

function toOptionalText(data: string | Uint8Array | undefined): string | undefined {
  return typeof data === 'object' ? decodeUtf8(data) : data;
}

function toText(data: string | Uint8Array): string {
  return toOptionalText(data) ?? '';
}

function createFakeClient(store: {
  readonly getData: () => KeyValues;
  readonly write: (change: (data: KeyValues) => void) => void;
}): ClusterClient {
  const { getData, write } = store;
  const get = async (key: string | Uint8Array): Promise<Buffer | undefined> => {
    await yieldToEventLoop();
    const value = getData().get(toText(key));
    return value === undefined ? undefined : Buffer.from(value);
  };
  return {
    get,
    getText: async (key) => toOptionalText(await get(key)),
    async set(key, value) {
      await yieldToEventLoop();
      write((data) => void data.set(toText(key), toText(value)));
      return 1;
    },
    async delete(key) {
      await yieldToEventLoop();
      const existed = getData().has(toText(key));
      write((data) => void data.delete(toText(key)));
      return existed;
    },
    clear: () => Promise.reject(new Error('Not implemented by the fake client')),
    increment: () => Promise.reject(new Error('Not implemented by the fake client')),
    async cas(key, expected, value) {
      await yieldToEventLoop();
      if (getData().get(toText(key)) !== toOptionalText(expected ?? undefined)) return false;
      write((data) => void data.set(toText(key), toText(value)));
      return true;
    },
    scan: (prefix) =>
      new PagedScan(async function* page() {
        await yieldToEventLoop();
        const matches = [...getData()].filter(([key]) => key.startsWith(toText(prefix)));
        const fields = { createRevision: 2, modRevision: 2, version: 1, lease: 0n };
        yield {
          revision: 2,
          keyValues: matches.map(([key, value]) => ({ key, value: encodeUtf8(value), ...fields })),
        };
      }),
    async *watch() {},
    transaction: () => Promise.reject(new Error('Not implemented by the fake client')),
    lock: () => Promise.reject(new Error('Not implemented by the fake client')),
    async close() {},
    async [Symbol.asyncDispose]() {},
  };
}

async function runTorture(flaw: Flaw, historyPath: string = ''): Promise<{ result: TortureResult; output: string }> {
  const logLines: string[] = [];
  const baseOptions = { mode: 'process-per-node', nodes: 3, clients: 8, snapshotEntries: 1, dataDir: '' } as const;
  const listener = { log: (line: string) => void logLines.push(line), showStatus: () => undefined };
  const options = { ...baseOptions, seconds: 600, cycles: flaw === 'none' ? 3 : 30, seed: 1, historyPath };
  const result = await torture(options, listener, undefined, () => new FakeStore(flaw));
  for (const path of result.keptPaths) onTestFinished(() => rmSync(path, { recursive: true, force: true }));
  return { result, output: logLines.join('\n') };
}

test('torture() of a correct store finds no violation, checks every operation, and saves the history', async () => {
  const directory = temporaryDirectory();
  const path = join(directory, 'history.jsonl');
  const { result } = await runTorture('none', path);
  expect(result.violations).toEqual([]);
  expect(result.keptPaths).toEqual([path]);
  const { ok, failed, unknown } = result.operations;
  expect(ok).toBeGreaterThan(100);
  expect(unknown).toBeGreaterThan(0);
  expect({ checkedOperations: result.checkedOperations, undecidedGroups: result.undecidedGroups }).toEqual({
    checkedOperations: ok + failed + unknown,
    undecidedGroups: 0,
  });
  const history = parseHistory(readFileSync(path));
  expect(history).toHaveLength(result.checkedOperations);
  // After an operation with an unknown outcome, the client continues under a new process number, so the old number
  // never appears again.
  const retiredProcesses = new Set<number>();
  for (const { process, outcome } of history) {
    expect(retiredProcesses).not.toContain(process);
    if (outcome === 'unknown') retiredProcesses.add(process);
  }
  expect(retiredProcesses.size).toBe(unknown);
});

test.each([
  ['loses writes', /was acknowledged|not linearizable/],
  ['serves stale reads', /was acknowledged|not linearizable/],
  ['applies writes twice', /was acknowledged|not linearizable/],
  ['reports applied writes as failed', /which was rejected|not linearizable/],
  ['exits unexpectedly', /^node 1 exited unexpectedly$/],
] as const)(
  'torture() of a store that %s reports the violation and keeps the history and the data directory',
  async (flaw, pattern) => {
    const { result, output } = await runTorture(flaw);
    expect(result.violations.join('\n')).toMatch(pattern);
    expect(result.faultCycles).toBeLessThan(30);
    expect(output).toContain('VIOLATION: ');
    expect(output).toContain('  a recent event');
    // The history file and the data directory are kept.
    expect(result.keptPaths).toHaveLength(2);
  },
);

test('torture() stops early with a partial result when it is aborted', async () => {
  const controller = new AbortController();
  const baseOptions = {
    mode: 'process-per-node',
    nodes: 3,
    clients: 2,
    snapshotEntries: 1,
    dataDir: '',
    historyPath: '',
  } as const;
  const listener = { log: () => controller.abort(), showStatus: () => undefined };
  const options = { ...baseOptions, seconds: 600, cycles: 0, seed: 1 };
  const result = await torture(options, listener, controller.signal, () => new FakeStore('none'));
  expect(result.faultCycles).toBe(1);
  expect(result.checkedOperations).toBeGreaterThan(0);
});
