/** The checks of a torture run must detect a faulty store. Each fake store here has one flaw. */
import { PagedScan } from '../../src/client/scan.ts';
import { readFileSync, rmSync } from 'node:fs';
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { ClusterClient } from '../../src/client/api.ts';
import { decodeUtf8, encodeUtf8 } from '../../src/lib/bytes.ts';
import { OxideError } from '../../src/lib/errors.ts';
import { FaultCounter, type TortureTarget } from './target.ts';
import { type TortureResult, torture } from './torture-run.ts';
import { parseHistory } from '../support/history.ts';

type Rows = Map<string, string>;

type Flaw = 'none' | 'loses' | 'reads stale' | 'applies twice' | 'lies about failure' | 'dies';

/** An in-memory store whose three nodes share their data. A fault triggers the store's flaw. */
class FakeStore implements TortureTarget {
  readonly deaths: string[] = [];
  readonly #flaw: Flaw;
  readonly #damage = new FaultCounter();
  #rows: Rows = new Map();
  /** The stale data that node 2 still serves. */
  #stale: Rows | undefined;
  #writeCount = 0;

  constructor(flaw: Flaw) {
    this.#flaw = flaw;
  }

  get damage(): FaultCounter['sum'] {
    return this.#damage.sum;
  }

  async start(): Promise<void> {}

  /** A client without `firstNode` is the one that checks liveness, so its writes never fail. */
  async client(_timeoutMs: number, firstNode?: number): Promise<ClusterClient> {
    if (firstNode !== undefined) return this.connectToNode(0);
    return clientOf({ rows: () => this.#rows, write: (change) => change(this.#rows) });
  }

  async connectToNode(node: number): Promise<ClusterClient> {
    const isDeposed = node === 2 && this.#flaw === 'reads stale';
    const rows = (): Rows => (isDeposed ? (this.#stale ?? this.#rows) : this.#rows);
    return clientOf({ rows, write: (change) => this.#write(change) });
  }

  async injectFault(): Promise<string> {
    this.#damage.add('kills');
    if (this.#flaw === 'dies') this.deaths.push('node 1 ended by itself');
    if (this.#flaw === 'reads stale') this.#stale = new Map(this.#rows);
    if (this.#flaw !== 'loses') return 'nothing';
    const before = new Map(this.#rows);
    await new Promise((resolve) => setTimeout(resolve, 50));
    this.#rows = before;
    return 'nothing';
  }

  getRecentEvents(): readonly string[] {
    return ['what the store said'];
  }

  async stop(): Promise<void> {}

  #write(change: (rows: Rows) => void): void {
    this.#writeCount += 1;
    const isChosen = this.#writeCount % 20 === 0;
    if (isChosen && this.#flaw === 'applies twice') {
      setTimeout(() => change(this.#rows), 15);
    }
    change(this.#rows);
    if (isChosen && this.#flaw === 'lies about failure') throw new OxideError('unavailable', 'no leader');
    if (isChosen && this.#flaw === 'none') throw new OxideError('unknown', 'no answer');
  }
}

function text(data: string | Uint8Array | undefined): string | undefined {
  return typeof data === 'object' ? decodeUtf8(data) : data;
}

function name(data: string | Uint8Array): string {
  return text(data) ?? '';
}

async function yieldToEventLoop(): Promise<void> {
  await new Promise((resolve) => setImmediate(resolve));
}

function clientOf(store: {
  readonly rows: () => Rows;
  readonly write: (change: (rows: Rows) => void) => void;
}): ClusterClient {
  const { rows, write } = store;
  const get = async (key: string | Uint8Array): Promise<Buffer | undefined> => {
    await yieldToEventLoop();
    const value = rows().get(name(key));
    return value === undefined ? undefined : Buffer.from(value);
  };
  return {
    get,
    getText: async (key) => text(await get(key)),
    async set(key, value) {
      await yieldToEventLoop();
      write((all) => void all.set(name(key), name(value)));
      return 1;
    },
    async delete(key) {
      await yieldToEventLoop();
      const existed = rows().has(name(key));
      write((all) => void all.delete(name(key)));
      return existed;
    },
    clear: () => Promise.reject(new Error('Not part of this store')),
    increment: () => Promise.reject(new Error('Not part of this store')),
    async cas(key, expected, value) {
      await yieldToEventLoop();
      if (rows().get(name(key)) !== text(expected ?? undefined)) return false;
      write((all) => void all.set(name(key), name(value)));
      return true;
    },
    scan: (prefix) =>
      new PagedScan(async function* page() {
        await yieldToEventLoop();
        const found = [...rows()].filter(([key]) => key.startsWith(name(prefix)));
        const fields = { createRevision: 2, modRevision: 2, version: 1, lease: 0n };
        yield {
          revision: 2,
          keyValues: found.map(([key, value]) => ({ key, value: encodeUtf8(value), ...fields })),
        };
      }),
    async *watch() {},
    transaction: () => Promise.reject(new Error('Not part of this fake')),
    lock: () => Promise.reject(new Error('Not part of this fake')),
    async close() {},
    async [Symbol.asyncDispose]() {},
  };
}

async function runTorture(
  flaw: Flaw,
  history: string = '',
): Promise<{ result: TortureResult; said: string }> {
  const said: string[] = [];
  const shape = { mode: 'processes', nodes: 3, clients: 8, snapshotEntries: 1, dataDir: '' } as const;
  const listener = { log: (line: string) => void said.push(line), status: () => undefined };
  const options = { ...shape, seconds: 10, cycles: flaw === 'none' ? 3 : 30, seed: 1, history };
  const result = await torture(options, listener, undefined, () => new FakeStore(flaw));
  for (const path of result.kept) onTestFinished(() => rmSync(path, { recursive: true, force: true }));
  return { result, said: said.join('\n') };
}

test('torture() of a correct store finds no violation, checks every operation, and saves the history', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'oxide-kv-history-'));
  const path = join(directory, 'history.jsonl');
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const { result } = await runTorture('none', path);
  expect(result.violations).toEqual([]);
  expect(result.kept).toEqual([path]);
  const { ok, failed, unknown } = result.operations;
  expect(ok).toBeGreaterThan(100);
  expect(unknown).toBeGreaterThan(0);
  expect({ checked: result.checked, undecided: result.undecided }).toEqual({
    checked: ok + failed + unknown,
    undecided: 0,
  });
  const history = parseHistory(readFileSync(path));
  expect(history).toHaveLength(result.checked);
  // A process whose operation has an unknown outcome never appears again.
  const silenced = new Set<number>();
  for (const { process, outcome } of history) {
    expect(silenced).not.toContain(process);
    if (outcome === 'unknown') silenced.add(process);
  }
  expect(silenced.size).toBe(unknown);
});

test.each([
  ['loses', /was acknowledged|no order/],
  ['reads stale', /was acknowledged|no order/],
  ['applies twice', /was acknowledged|no order/],
  ['lies about failure', /refused as without effect|no order/],
  ['dies', /^node 1 ended by itself$/],
] as const)(
  'torture() of a store that %s reports the violation and keeps the evidence',
  async (flaw, pattern) => {
    const { result, said } = await runTorture(flaw);
    expect(result.violations.join('\n')).toMatch(pattern);
    expect(result.cycles).toBeLessThan(30);
    expect(said).toContain('WRONG: ');
    expect(said).toContain('  what the store said');
    expect(result.kept).toHaveLength(2);
  },
);

test('torture() stops early with a partial result when it is aborted', async () => {
  const interrupted = new AbortController();
  const shape = {
    mode: 'processes',
    nodes: 3,
    clients: 2,
    snapshotEntries: 1,
    dataDir: '',
    history: '',
  } as const;
  const listener = { log: () => interrupted.abort(), status: () => undefined };
  const options = { ...shape, seconds: 600, cycles: 0, seed: 1 };
  const result = await torture(options, listener, interrupted.signal, () => new FakeStore('none'));
  expect(result.cycles).toBe(1);
  expect(result.checked).toBeGreaterThan(0);
});
