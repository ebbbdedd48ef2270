/**
 * Scenarios for a single-node cluster. They test the log, the state machine and the checkpoints together, by comparing
 * the key-values of the node.
 */

import { createPut } from '../../src/kv/operation.ts';
import { toLatin1 } from '../../src/lib/bytes.ts';
import { OxideError } from '../../src/lib/errors.ts';
import type { Reply, Request } from '../../src/net/protocol.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';
import type { NodeEnv } from '../../src/node/env.ts';
import { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import type { FileSystem } from '../../src/storage/fs.ts';
import { LsmStore } from '../../src/storage/lsm/lsm-store.ts';
import { MemoryStore } from '../../src/storage/memory-store.ts';
import { SoloNode } from '../node/solo.ts';
import { READ_ALL, extractKeyValues } from '../support/read-all.ts';
import { TINY_LSM_OPTIONS } from './checkpoint-scenarios.ts';
import { type Scenario, type Oracle, Violation } from './oracle.ts';

const SNAPSHOT_ENTRIES = 5;
const SEGMENT_BYTES = 400;
const TURNS_MAX = 200;
/** This is longer than any election timeout. */
const WAIT_MS_MAX = 10_000;
/**
 * A node with more files than this is leaking them. The limit leaves room for checkpoints and tables, for files whose
 * removal was not yet synced, and for the log segments that restarts create.
 */
const FILES_MAX = 20;

/** The storage configuration of a node. */
interface StoreKind {
  readonly name: string;
  readonly openStore: NodeEnv['openStore'];
  /** The directory of the checkpoints. */
  readonly directory: string;
  /** Whether the node uses the default segment size and snapshot interval instead of tiny ones. */
  readonly hasDefaultSizes?: boolean;
}

export const MEMORY_NODE: StoreKind = {
  name: 'node in memory',
  openStore: (fs, path) => new MemoryStore({ fs, directory: `${path}/snapshots` }),
  directory: 'data/snapshots',
};

export const LSM_NODE: StoreKind = {
  name: 'node with a tree',
  openStore: (fs, path) =>
    new LsmStore({ fs, directory: `${path}/lsm`, options: TINY_LSM_OPTIONS, manifestEditBytesMax: 1500 }),
  directory: 'data/lsm',
};

/** Drives a node that is the only member of its cluster. */
class SingleNode {
  readonly #solo: SoloNode;

  constructor(kind: StoreKind, fs: FileSystem) {
    this.#solo = new SoloNode({
      wrappedFs: fs,
      openStore: kind.openStore,
      voters: [1],
      ...(kind.hasDefaultSizes !== true && {
        snapshotEntries: SNAPSHOT_ENTRIES,
        segmentBytesMax: SEGMENT_BYTES,
      }),
    });
  }

  /** Sends several requests at once, and returns their replies in order. */
  send(requests: readonly Request[]): readonly Reply[] {
    const replies = requests.map((request) => this.#solo.submit(request));
    for (let turns = 0; replies.some(({ length }) => length === 0); turns++) {
      if (turns > TURNS_MAX) throw new Violation('a request got no response');
      this.#solo.runTurns(turns === 0 ? 1 : WAIT_MS_MAX / TURNS_MAX);
    }
    return replies.flat();
  }

  /** Advances time until the node has elected itself leader. */
  becomeLeader(): void {
    for (let turns = 0; this.#solo.node.status().raft.role !== 'leader'; turns++) {
      if (this.#solo.node.status().storage !== 'ok') {
        throw new OxideError('storage_failed', 'The node cannot become leader');
      }
      if (turns > TURNS_MAX) throw new Violation('a single node never becomes leader');
      this.#solo.runTurns(WAIT_MS_MAX / 10);
    }
  }

  /** Returns all key-values, formatted as one line. */
  readContents(): string {
    return formatKeyValues(this.scan());
  }

  scan(): ReadonlyMap<string, string> {
    const [reply] = this.send([READ_ALL]);
    if (reply?.kind === 'error') throw new OxideError(reply.code, reply.message);
    const keyValues = extractKeyValues(reply);
    if (keyValues === undefined) throw new Violation(`the response to a scan is ${reply?.kind}`);
    return new Map(keyValues.map(({ key, value }) => [key, toLatin1(value)]));
  }

  stop(): void {
    this.#solo.node.stop();
  }
}

function formatKeyValues(keyValues: Iterable<readonly [string, string]>): string {
  return Array.from(keyValues, ([key, value]) => `${key}=${value.slice(0, 12)}+${value.length}`)
    .toSorted()
    .join(' ');
}

function createRecoverFunction(kind: StoreKind): (fs: FileSystem) => string {
  return (fs) => {
    const node = new SingleNode(kind, fs);
    try {
      node.becomeLeader();
      const contents = node.readContents();
      const files = [...fs.list('data/wal'), ...fs.list(kind.directory)];
      if (files.length > FILES_MAX) throw new Violation(`the node has too many files: ${files.join(' ')}`);
      return contents;
    } finally {
      node.stop();
    }
  };
}

/** A client that tracks the key-values that the node should have. */
class Client {
  readonly #node: SingleNode;
  readonly #oracle: Oracle;
  readonly #keyValues: Map<string, string>;

  constructor(node: SingleNode, oracle: Oracle) {
    this.#node = node;
    this.#oracle = oracle;
    this.#keyValues = new Map(node.scan());
  }

  /** Writes several keys at once, and then checks all key-values. Throws the first error that the node replies with. */
  put(...pairs: readonly (readonly [string, string])[]): void {
    for (const [key, value] of pairs) {
      this.#keyValues.set(key, value);
      this.#oracle.addCandidate(formatKeyValues(this.#keyValues));
    }
    const replies = this.#node.send(pairs.map(([key, value]) => createWriteRequest(createPut(key, value))));
    for (const reply of replies) {
      if (reply.kind === 'done') continue;
      if (reply.kind !== 'error') throw new Violation(`the response to a write is ${reply.kind}`);
      // Every error code except `unknown` guarantees that the write had no effect.
      if (pairs.length === 1 && reply.code !== 'unknown') this.#oracle.dropCandidate();
      throw new OxideError(reply.code, reply.message);
    }
    this.#oracle.markDurable();
    const contents = this.#node.readContents();
    if (contents !== formatKeyValues(this.#keyValues)) {
      throw new Violation(`a read finds ${contents}, expected ${formatKeyValues(this.#keyValues)}`);
    }
  }
}

const INITIAL_KEY_VALUES: ReadonlyMap<string, string> = new Map([
  ['a', 'before'],
  ['b', 'before'],
]);

/**
 * Prepares a data directory by writing each initial key `writesPerKey` times. Enough writes make the node write
 * checkpoints. With 0, no node is started, and only the empty subdirectories are created.
 */
function prepareDataDirectory(kind: StoreKind, fs: CrashFileSystem, writesPerKey: number): void {
  fs.makeDirectory('data/wal');
  fs.makeDirectory('data/snapshots');
  if (writesPerKey === 0) return;
  const node = new SingleNode(kind, fs);
  node.becomeLeader();
  for (let writeIndex = 0; writeIndex < writesPerKey; writeIndex++) {
    for (const [key, value] of INITIAL_KEY_VALUES) {
      node.send([createWriteRequest(createPut(key, writeIndex === writesPerKey - 1 ? value : 'older'))]);
    }
  }
  node.stop();
}

function createScenario(
  kind: StoreKind,
  name: string,
  writesPerKey: number,
  runSteps: (client: Client) => void,
): Scenario {
  return {
    name: `${kind.name}: ${name}`,
    setUp: (fs) => prepareDataDirectory(kind, fs, writesPerKey),
    recover: createRecoverFunction(kind),
    runsWholeNode: true,
    run: (fs, oracle) => {
      const node = new SingleNode(kind, fs);
      try {
        node.becomeLeader();
        runSteps(new Client(node, oracle));
      } finally {
        node.stop();
      }
    },
  };
}

function createScenarios(kind: StoreKind): readonly Scenario[] {
  return [
    createScenario(kind, 'first start and first writes', 0, (client) => {
      client.put(['a', '1']);
      client.put(['b', '2'], ['a', '3'.padEnd(600, '3')], ['c', '4']);
    }),
    createScenario(kind, 'writes one by one', 1, (client) => {
      for (let i = 0; i < 4; i++) client.put([`k${i % 3}`, `${i}`.padEnd(i * 90, '.')]);
    }),
    createScenario(kind, 'checkpoints and removal of segments', 4, (client) => {
      for (let i = 0; i < 14; i++) client.put([`k${i % 3}`, `${i}`.padEnd(i * 13, '.')]);
    }),
  ];
}

/**
 * Creates a node whose log is one segment of about `bytes` bytes. `contentsHistory` lists the node's key-values at the
 * start and after each write.
 */
export function createExampleNode(bytes: number): {
  readonly fs: CrashFileSystem;
  readonly path: string;
  readonly recover: (fs: FileSystem) => string;
  readonly contentsHistory: readonly string[];
} {
  const fs = new CrashFileSystem();
  prepareDataDirectory(MEMORY_NODE, fs, 0);
  const kind = { ...MEMORY_NODE, hasDefaultSizes: true };
  const node = new SingleNode(kind, fs);
  node.becomeLeader();
  const contentsHistory = [node.readContents()];
  const path = 'data/wal/000001.wal';
  for (let i = 0; fs.peekFile(path).length < bytes; i++) {
    node.send([createWriteRequest(createPut(`k${i}`, 'v'.repeat(50)))]);
    contentsHistory.push(node.readContents());
  }
  node.stop();
  return { fs, path, recover: createRecoverFunction(kind), contentsHistory };
}

export const NODE_SCENARIOS: readonly Scenario[] = [...createScenarios(MEMORY_NODE), ...createScenarios(LSM_NODE)];
