/**
 * Runs random reads and watches on a simulated cluster whose share for reads is so small that most of them pause.
 * Meanwhile keys are written, the history is compacted, checkpoints are written, and a follower installs snapshots from
 * the leader. Every result must equal that of a state machine that never pauses, and that of the naive model.
 */

import { inspect, isDeepStrictEqual } from 'node:util';
import { afterEach, expect, test, vi } from 'vitest';
import { encodeCommand } from '../../../src/kv/command-codec.ts';
import {
  type Change,
  type Operation,
  type Query,
  type RangeQuery,
  type Txn,
  createDelete,
  createPut,
  createRangeQuery,
  createTxn,
} from '../../../src/kv/operation.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import type { Steps } from '../../../src/kv/work-meter.ts';
import { assert } from '../../../src/lib/assert.ts';
import { ALL_KEYS, type KeyRange, contains } from '../../../src/lib/key-range.ts';
import { Random } from '../../../src/lib/random.ts';
import type { Watch, WatchEvent } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import type { PeerProgress } from '../../../src/raft/messages.ts';
import { MemoryEngine } from '../../../src/storage/memory-engine.ts';
import type { StorageChoice } from '../../../src/storage/open-store.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { generateRangeQuery } from '../../support/kv-generators.ts';
import { KvModel } from '../../support/kv-model.ts';
import { NodeNetwork, type Submission, type TestHost } from '../../support/node-network.ts';
import { createLogCommand } from '../../support/requests.ts';

/** The key counter cuts this many keys into several segments, and remembers the counts of large ranges. */
const KEY_COUNT = 600;
const KEYS_PER_LOAD = 50;
const ROUNDS = 4;
const READ_KINDS = ['range', 'count', 'page', 'txn', 'hash', 'watch'] as const;
/** With the LSM engine, a checkpoint flushes the memtable. */
const EVENTS = ['write', 'compaction', 'checkpoint', 'snapshot'] as const;
const LSM: StorageChoice = {
  kind: 'lsm',
  options: {
    memtableBytesMax: 65_536,
    tableBytesMax: 4096,
    blockBytes: 512,
    bloomBitsPerKey: 10,
    cacheBytesMax: 16_384,
    level0CompactionTrigger: 2,
    level0TablesMax: 16,
    level1Bytes: 16_384,
    levelSizeMultiplier: 4,
    openTablesMax: 4,
  },
};

type ReadKind = (typeof READ_KINDS)[number];
type StoreEvent = (typeof EVENTS)[number];

interface PausedRead {
  readonly kind: ReadKind;
  readonly events: Set<StoreEvent>;
  /** The host is known once the turn in which the read began has ended. */
  host?: TestHost;
  hasEnded: boolean;
}

/**
 * Observes the steps of all reads, and counts the events that happened on a read's own node while the read was paused.
 */
class PauseObserver {
  readonly #allReads: PausedRead[] = [];
  readonly #openReads: Set<PausedRead> = new Set();

  constructor() {
    // oxlint-disable-next-line typescript/unbound-method -- they are called with their state machine
    const { startQuery, readChanges } = StateMachine.prototype;
    const observe = this.#observe.bind(this);
    vi.spyOn(StateMachine.prototype, 'startQuery').mockImplementation(function (this: StateMachine, query) {
      const started = startQuery.call(this, query);
      return 'kind' in started ? started : observe(this, classifyQuery(query), started);
    });
    vi.spyOn(StateMachine.prototype, 'readChanges').mockImplementation(function (this: StateMachine, query) {
      return observe(this, 'watch', readChanges.call(this, query));
    });
  }

  count(kind: ReadKind, event: StoreEvent): number {
    return this.#allReads.filter((read) => read.kind === kind && read.events.has(event)).length;
  }

  /** A node installs snapshots before it continues its reads, and writes checkpoints afterwards. */
  recordTurn(host: TestHost, eventKinds: readonly (string | undefined)[]): void {
    for (const read of this.#openReads) {
      if (read.host === host && eventKinds.includes('snapshotInstalled')) read.events.add('snapshot');
      read.host ??= host;
      if (read.hasEnded) this.#openReads.delete(read);
      else if (read.host === host && eventKinds.includes('snapshotSaved')) read.events.add('checkpoint');
    }
  }

  *#observe<T>({ store }: StateMachine, kind: ReadKind, steps: Steps<T>): Steps<T> {
    const read: PausedRead = { kind, events: new Set(), hasEnded: false };
    try {
      for (;;) {
        const { done, value } = steps.next();
        if (done === true) return value;
        if (!this.#openReads.has(read)) this.#allReads.push(read);
        this.#openReads.add(read);
        const { revision, compactedRevision } = store;
        yield;
        if (store.revision > revision) read.events.add('write');
        if (store.compactedRevision > compactedRevision) read.events.add('compaction');
      }
    } finally {
      read.hasEnded = true;
      (steps as Steps<unknown>).return(undefined);
    }
  }
}

function classifyQuery(query: Query): ReadKind {
  if (query.kind === 'page' || query.kind === 'txn' || query.kind === 'hash') return query.kind;
  return query.kind === 'range' && query.countOnly ? 'count' : 'range';
}

interface ObservedRead {
  readonly query: Query;
  readonly submission: Submission;
  /** The node's revision when the read was sent. */
  readonly revisionMin: number;
}

interface ObservedWatch {
  readonly range: KeyRange;
  readonly after: number;
  readonly prevKv: boolean;
  readonly handle: Watch;
  /** The revision that the watch had reached when it was canceled. */
  canceledAtRevision?: number;
  /** Each change, with the node's compacted revision at its delivery. */
  readonly changes: { readonly change: Change; readonly compactedRevision: number }[];
  readonly endings: WatchEvent[];
}

/** One cluster. All reads go to one follower, which has one read of each kind in progress at all times. */
class Run {
  readonly reads: ObservedRead[] = [];
  readonly watches: ObservedWatch[] = [];
  /** The applied operations in log order. */
  readonly operations: Operation[] = [];
  readonly #random: Random;
  readonly #network: NodeNetwork;
  readonly #leader: TestHost;
  readonly #reader: TestHost;
  readonly #currentReads: Map<ReadKind, Submission> = new Map();
  #isReading = false;
  #snapshotCount = 0;
  /** Many reads share this revision, as the pages of a list do. */
  #listRevision = 0;

  constructor(seed: string, storage: StorageChoice, observer: PauseObserver) {
    this.#random = new Random(seed);
    this.#network = new NodeNetwork({
      nodes: 3,
      seed,
      storage,
      raft: { heartbeatMs: 10, electionMs: 100 },
      snapshotEntries: 1_000_000,
      trailingEntries: 0,
      readWorkPerTurn: this.#random.pick([100, 200, 400]),
    });
    this.#leader = this.#network.runUntilElected();
    this.#reader = this.#network.host((this.#leader.id % 3) + 1);
    this.#network.afterTurn = (host) => {
      const eventKinds = host.takeEvents().map(({ detail }) => detail?.kind);
      observer.recordTurn(host, eventKinds);
      if (host === this.#reader && eventKinds.includes('snapshotInstalled')) this.#snapshotCount += 1;
    };
  }

  run(): void {
    for (let first = 0; first < KEY_COUNT; first += KEYS_PER_LOAD) {
      const puts = Array.from({ length: KEYS_PER_LOAD }, (_, i) => createPut(formatKey(first + i), String(i)));
      this.#write(createTxn([], puts));
    }
    this.#waitUntil(() => this.#reader.runningNode.summary.revision === this.#leaderRevision);
    this.#isReading = true;
    for (let round = 0; round < ROUNDS; round++) {
      this.#changeStore(this.#reader);
      // The leader keeps its log for a follower that has installed a snapshot, until a checkpoint finds that it has
      // caught up.
      this.#waitUntil(() => new Set(this.#peers.map(({ match }) => match)).size === 1);
      this.#writeCheckpoint(this.#leader);
      const snapshotCount = this.#snapshotCount;
      this.#network.isolate(this.#reader.id);
      // The reader is idle meanwhile, only to save time.
      this.#isReading = false;
      this.#changeStore(this.#leader);
      this.#network.heal();
      this.#waitUntil(() => this.#peers.some(({ mode }) => mode === 'snapshot'));
      this.#isReading = true;
      this.#waitUntil(() => this.#snapshotCount > snapshotCount);
    }
    this.#isReading = false;
    this.#waitUntil(() => this.reads.every(({ submission }) => submission.outcome !== undefined));
    this.#waitUntil(() => this.watches.every((watch) => hasReached(watch, this.#leaderRevision)));
  }

  get #peers(): readonly PeerProgress[] {
    return this.#leader.runningNode.inspector.getInvariantState().raft.peers;
  }

  get #leaderRevision(): number {
    return this.#leader.runningNode.summary.revision;
  }

  /** Writes keys, compacts the history, and makes `host` write a checkpoint. */
  #changeStore(host: TestHost): void {
    const random = this.#random;
    this.#listRevision = this.#leaderRevision;
    for (let count = random.int(3, 6); count > 0; count--) this.#write(this.#generateWrite());
    this.#write({ kind: 'compact', revision: this.#leaderRevision - random.pick([0, 2, 6, 10]) });
    this.#write(this.#generateWrite());
    this.#writeCheckpoint(host);
  }

  #writeCheckpoint(host: TestHost): void {
    const checkpoint = this.#network.submit(host.id, { kind: 'compact' });
    this.#waitUntil(() => checkpoint.outcome !== undefined);
  }

  #write(operation: Operation): void {
    const submission = this.#network.submit(this.#leader.id, createWriteRequest(operation));
    this.#waitUntil(() => submission.outcome !== undefined);
    expect(submission.outcome).toMatchObject({ kind: 'done' });
    this.operations.push(operation);
  }

  #waitUntil(isDone: () => boolean): void {
    const hasFinished = this.#network.runUntil(() => {
      if (this.#isReading) this.#beginReads();
      return isDone();
    }, 500);
    assert(hasFinished, 'The cluster makes no progress');
  }

  #beginReads(): void {
    const { revision } = this.#reader.runningNode.summary;
    for (const kind of READ_KINDS) {
      if (kind === 'watch') {
        const last = this.watches.at(-1);
        if (last === undefined || hasReached(last, revision)) this.#openWatch();
      } else if (!this.#currentReads.has(kind) || this.#currentReads.get(kind)?.outcome !== undefined) {
        const query = this.#generateQuery(kind, revision);
        // A linearizable read would not begin before the reader has caught up.
        const isSerializable = revision < this.#leaderRevision || this.#random.chance(0.5);
        const request = { kind: 'query', query, ...(isSerializable && { serializable: true as const }) } as const;
        const submission = this.#network.submit(this.#reader.id, request);
        this.#currentReads.set(kind, submission);
        this.reads.push({ query, submission, revisionMin: revision });
      }
    }
  }

  #openWatch(): void {
    const node = this.#reader.runningNode;
    const { revision, compactedRevision } = node.summary;
    // A few watches stay open to the end, and the others are replaced once they have caught up.
    for (const watch of this.watches.slice(2).slice(-1)) {
      watch.canceledAtRevision = watch.handle.revision;
      watch.handle.cancel();
    }
    const after = this.#random.int(Math.max(1, compactedRevision - 1), revision - 1);
    const request = { range: this.#generateRange(), after, prevKv: this.#random.chance(0.7) };
    const changes: ObservedWatch['changes'] = [];
    const endings: WatchEvent[] = [];
    const handle = node.watch(request, { forward: true }, (event) => {
      if (event.kind === 'changes') {
        for (const change of event.changes) changes.push({ change, compactedRevision: node.summary.compactedRevision });
        handle.requestMore();
      } else if (event.kind !== 'started') {
        endings.push(event);
      }
    });
    this.watches.push({ ...request, handle, changes, endings });
  }

  #generateWrite(): Operation {
    const random = this.#random;
    const first = random.int(0, KEY_COUNT);
    if (random.chance(0.15)) {
      return { kind: 'deleteRange', range: { start: formatKey(first), end: formatKey(first + 40) }, prevKv: false };
    }
    // Every write changes one of a few keys, so that those have a long history.
    const keys = new Set([100 * random.int(0, 2), ...Array.from({ length: 40 }, () => random.int(0, KEY_COUNT))]);
    const steps = [...keys]
      .map(formatKey)
      .map((key) => (random.chance(0.2) ? createDelete(key) : createPut(key, String(random.int(0, 99)))));
    return createTxn([], steps);
  }

  #generateRange(): KeyRange {
    const random = this.#random;
    if (random.chance(0.15)) return ALL_KEYS;
    return {
      start: formatKey(random.int(0, 200)),
      end: random.chance(0.3) ? undefined : random.pick(['l', formatKey(random.int(150, KEY_COUNT))]),
    };
  }

  #generateRevision(revision: number): number {
    return this.#random.pick([0, 0, Math.min(revision, this.#listRevision), revision - this.#random.int(0, 4)]);
  }

  #generateRangeQuery(revision: number): RangeQuery {
    return {
      ...generateRangeQuery(this.#random, revision),
      range: this.#generateRange(),
      revision: this.#generateRevision(revision),
      limit: this.#random.pick([0, 1, 30, 100]),
    };
  }

  #generateTxn(revision: number, mayNest: boolean): Txn {
    const random = this.#random;
    const generateBranch = (): (RangeQuery | Txn)[] => [
      this.#generateRangeQuery(revision),
      ...(mayNest && random.chance(0.5) ? [this.#generateTxn(revision, false)] : []),
    ];
    const operand = revision + random.int(-1, 1);
    const compare = { kind: 'modRevision', range: this.#generateRange(), result: 'less', operand } as const;
    return { kind: 'txn', compares: [compare], success: generateBranch(), failure: generateBranch() };
  }

  #generateQuery(kind: Exclude<ReadKind, 'watch'>, newestRevision: number): Query {
    const range = this.#generateRange();
    const revision = this.#generateRevision(newestRevision);
    const generators: Record<typeof kind, () => Query> = {
      range: () => ({ ...this.#generateRangeQuery(newestRevision), countOnly: false }),
      count: () => ({ ...createRangeQuery(range), revision, countOnly: true }),
      page: () => ({ kind: 'page', range, revision, limit: this.#random.int(50, KEY_COUNT) }),
      txn: () => this.#generateTxn(newestRevision, true),
      hash: () => ({ kind: 'hash', revision }),
    };
    return generators[kind]();
  }
}

function formatKey(index: number): string {
  return `k${String(index).padStart(3, '0')}`;
}

function hasReached({ handle, endings, canceledAtRevision }: ObservedWatch, revision: number): boolean {
  return canceledAtRevision !== undefined || endings.length > 0 || handle.revision >= revision;
}

/** `toEqual` is slow on large results, so it runs only if the strict comparison fails. */
function expectEqual(actual: unknown, expected: unknown, subject: unknown): void {
  if (!isDeepStrictEqual(actual, expected)) expect({ subject, result: actual }).toEqual({ subject, result: expected });
}

/** Replays the operations, and repeats each read in the state that its result names. Returns the final model. */
function checkReads({ reads, operations }: Run): KvModel {
  const uncheckedReads = new Set(
    reads.map(({ query, submission: { outcome }, revisionMin }) => {
      if (outcome === undefined || outcome === 'lost' || outcome.kind !== 'read') return expect.fail(inspect(outcome));
      expect(outcome.result.revision).toBeGreaterThanOrEqual(revisionMin);
      return { query, result: outcome.result };
    }),
  );
  const model = new KvModel();
  const machine = new StateMachine(new MemoryEngine());
  for (const operation of operations) {
    model.apply(operation);
    machine.apply(machine.appliedIndex + 1, encodeCommand(createLogCommand(operation)));
    for (const read of uncheckedReads) {
      const { query, result } = read;
      if (result.revision !== model.revision) continue;
      if ('compactedRevision' in result && result.compactedRevision !== model.compactedRevision) continue;
      expectEqual(result, machine.query(query), query);
      if (result.kind !== 'rejected' && result.kind !== 'hash') expectEqual(result, queryModel(model, query), query);
      uncheckedReads.delete(read);
    }
  }
  expect([...uncheckedReads], 'results of a state that never existed').toEqual([]);
  return model;
}

function queryModel(model: KvModel, query: Query): unknown {
  if (query.kind === 'txn') return model.apply(query);
  if (query.kind === 'range') return model.range(query);
  assert(query.kind === 'page', 'The model has no such query');
  const result = model.range({ ...createRangeQuery(query.range), revision: query.revision, limit: query.limit });
  assert(result.kind === 'range', 'Expected the result of a range');
  return { kind: 'page', revision: result.revision, keyValues: result.keyValues, more: result.more };
}

function checkWatch(watch: ObservedWatch, model: KvModel): void {
  const { range, after, prevKv, handle, changes, endings, canceledAtRevision: lastRevision = handle.revision } = watch;
  const expected = model.history
    .filter(({ key, revision }) => revision > after && revision <= lastRevision && contains(range, key))
    .map(({ key, revision, keyValue, previous }, i) => {
      const delivered = changes[i];
      // A previous value may be missing only if it was compacted.
      const isCompacted = delivered?.change.previous === undefined && revision <= (delivered?.compactedRevision ?? 0);
      const tombstone = {
        key,
        createRevision: 0,
        modRevision: revision,
        version: 0,
        lease: 0n,
        value: new Uint8Array(0),
      };
      return Object.assign({}, keyValue ?? tombstone, prevKv && !isCompacted && previous && { previous });
    });
  const actual = changes.map(({ change }) => change);
  expectEqual(actual, expected, { range, after, prevKv });
  for (const ending of endings) {
    expect(ending).toMatchObject({ kind: 'rejected', reason: 'compacted' });
    expect(ending.kind === 'rejected' && ending.compactedRevision).toBeGreaterThan(lastRevision + 1);
  }
}

afterEach(() => vi.restoreAllMocks());

test.each<StorageChoice>([{ kind: 'memory' }, LSM])(
  'paused reads return what unpaused ones return, with the $kind engine',
  { timeout: 600_000 },
  (storage) => {
    const observer = new PauseObserver();
    const runCount = scaleIterations(23);
    for (let seed = 0; seed < runCount; seed++) {
      const run = new Run(`paused ${seed}`, storage, observer);
      run.run();
      const model = checkReads(run);
      for (const watch of run.watches) checkWatch(watch, model);
    }
    for (const event of EVENTS) {
      const counts = READ_KINDS.map((kind) => observer.count(kind, event));
      const message = `${READ_KINDS.join(', ')} paused across a ${event} ${counts.join(', ')} times`;
      expect(
        counts.reduce((sum, count) => sum + count),
        message,
      ).toBeGreaterThanOrEqual(5 * runCount);
      // A single run is too short for every kind of read to meet every rare event.
      expect(Math.min(...counts), message).toBeGreaterThanOrEqual(
        event === 'write' ? runCount : Math.floor(runCount / 4),
      );
    }
  },
);
