/**
 * A fixture that runs a single node, while the test plays the role of its peers. The test delivers the messages of the
 * peers, and inspects what the node sends.
 */

import { encodeCommand } from '../../src/kv/command-codec.ts';
import { createPut } from '../../src/kv/operation.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { crc32 } from '../../src/lib/crc32.ts';
import { Random } from '../../src/lib/random.ts';
import type { EngineKind, Envelope, Reply, Request } from '../../src/net/protocol.ts';
import type { NodeEnv } from '../../src/node/env.ts';
import { Node } from '../../src/node/node.ts';
import { Checkpoints } from '../../src/node/snapshot/checkpoints.ts';
import { type Entry, makeEntry } from '../../src/raft/entry.ts';
import { bootstrapConfig } from '../../src/raft/membership.ts';
import type { LogPosition, Message } from '../../src/raft/messages.ts';
import { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import type { FileSystem } from '../../src/storage/fs.ts';
import { MemoryStore } from '../../src/storage/memory-store.ts';
import { finishCheckpoint } from '../support/checkpoints.ts';
import { createLogCommand } from '../support/requests.ts';

const DIRECTORY = 'data';
/**
 * A placeholder for the `acceptedRunId` field of a hello (handshake). `deliver()` replaces it with the random id that
 * the node chose at startup. By echoing that id, a peer signals that it has accepted the node's hello.
 */
const CURRENT_RUN_ID = -1;

/** Runs node 1 of a cluster. */
export class SoloNode {
  readonly fs: CrashFileSystem;
  readonly node: Node;
  nowMs = 0;
  /** Whether the node has requested another turn of its event loop. */
  wantsTurn = false;
  /** The time at which the node last sent anything to node 2. */
  lastSentMs = 0;
  /** Observes each envelope at the moment at which the node sends it. */
  onSend: ((to: number, envelope: Envelope) => void) | undefined;
  #outbox: { readonly to: number; readonly envelope: Envelope }[] = [];
  #engineKind: EngineKind = 'memory';

  constructor(
    options: {
      readonly fs?: CrashFileSystem;
      /** If set, the node accesses the disk through this wrapper instead of using `fs` directly. */
      readonly wrappedFs?: FileSystem;
      /** The default is the memory engine. */
      readonly openStore?: NodeEnv['openStore'];
      readonly segmentBytesMax?: number;
      readonly snapshotEntries?: number;
      readonly memoryBytesMax?: number;
      readonly proofDelayMs?: number;
      readonly dataDirectoryId?: string;
      readonly cluster?: string;
      readonly seed?: number;
      /** The default is nodes 1, 2 and 3. */
      readonly voters?: readonly number[];
      /** The default is true, so that a test need not play every peer. */
      readonly isStoreNew?: boolean;
      readonly memberAddressPolicy?: 'needed';
    } = {},
  ) {
    this.fs = options.fs ?? createDisk();
    const random = new Random(options.seed ?? 1);
    this.node = new Node(
      {
        fs: options.wrappedFs ?? this.fs,
        transport: {
          send: (to, envelopes) => {
            if (to === 2) this.lastSentMs = this.nowMs;
            for (const envelope of envelopes) {
              this.onSend?.(to, envelope);
              this.#outbox.push({ to, envelope });
            }
          },
        },
        openStore: (disk, path) => {
          const { openStore } = options;
          const store = openStore?.(disk, path) ?? new MemoryStore({ fs: disk, directory: `${path}/snapshots` });
          this.#engineKind = store.engine.stats.kind;
          return store;
        },
        random,
        ids: random,
        secureRandom: random,
        wake: () => {
          this.wantsTurn = true;
        },
        nowMs: () => this.nowMs,
        flushReplies: () => undefined,
      },
      {
        id: 1,
        voters: options.voters ?? [1, 2, 3],
        memberAddressPolicy: options.memberAddressPolicy ?? 'any',
        isStoreNew: options.isStoreNew ?? true,
        cluster: options.cluster ?? 'test',
        dataDirectoryId: options.dataDirectoryId ?? 'one',
        directory: DIRECTORY,
        requestTimeoutMs: 1000,
        memoryBytesMax: options.memoryBytesMax,
        proofDelayMs: options.proofDelayMs,
        snapshotEntries: options.snapshotEntries ?? 100_000,
        ...(options.segmentBytesMax !== undefined && { segmentBytesMax: options.segmentBytesMax }),
      },
      0,
    );
  }

  /** Delivers envelopes from a peer to the inbox. */
  deliver(from: number, ...envelopes: readonly Envelope[]): void {
    const { runId } = this.node;
    const fillInRunId = (each: Envelope): Envelope =>
      each.kind === 'hello' && each.acceptedRunId === CURRENT_RUN_ID ? { ...each, acceptedRunId: runId } : each;
    this.node.receive(from, envelopes.map(fillInRunId));
  }

  /** Delivers Raft messages from a peer to the inbox. */
  deliverRaft(from: number, ...messages: readonly MessageBody[]): void {
    this.deliver(from, ...messages.map((body): Envelope => ({ kind: 'raft', message: { ...body, from, to: 1 } })));
  }

  /**
   * Advances the clock, runs turns for as long as the node requests them, and returns what the node has sent since the
   * last call.
   */
  runTurns(elapsedMs = 1): readonly { readonly to: number; readonly envelope: Envelope }[] {
    this.nowMs += elapsedMs;
    do {
      this.wantsTurn = false;
      this.node.turn(this.nowMs);
    } while (this.wantsTurn);
    const sent = this.#outbox;
    this.#outbox = [];
    return sent;
  }

  /** Completes the handshake with nodes 2 and 3, which report the same storage engine as this node. */
  completeHandshakes(): this {
    for (const from of [2, 3]) this.deliver(from, { ...createHello(from), engine: this.#engineKind });
    this.runTurns();
    return this;
  }

  /** Makes the node leader of the next term with the vote of node 2, and returns that term. */
  becomeLeader(): number {
    this.runTurns(10_000);
    const { term } = this.node.status().raft;
    this.deliverRaft(2, { kind: 'voteReply', isPreVote: true, granted: true, term: term + 1 });
    this.runTurns();
    this.deliverRaft(2, { kind: 'voteReply', isPreVote: false, granted: true, term: term + 1 });
    this.runTurns();
    return term + 1;
  }

  /** Submits a request, and returns the list that collects its replies. A correct node replies exactly once. */
  submit(request: Request, forward = true): readonly Reply[] {
    const replies: Reply[] = [];
    this.node.submit(request, { forward }, (reply) => replies.push(reply));
    return replies;
  }
}

export type MessageBody = Message extends infer M ? (M extends Message ? Omit<M, 'from' | 'to'> : never) : never;

export function createDisk(): CrashFileSystem {
  const fs = new CrashFileSystem();
  fs.makeDirectory(`${DIRECTORY}/wal`);
  fs.makeDirectory(`${DIRECTORY}/snapshots`);
  return fs;
}

/** Creates the hello of a peer that has already accepted this node. */
export function createHello(from: number, dataDirectoryId = `n${from}`): Extract<Envelope, { readonly kind: 'hello' }> {
  return {
    kind: 'hello',
    cluster: 'test',
    initialMembers: [1, 2, 3],
    dataDirectoryId,
    bootIds: [{ bootCount: 1, progressCounter: 0, runId: 7 }],
    addedAtIndex: 0,
    clientAddress: '',
    peerAddress: '',
    engine: 'memory',
    acceptedRunId: CURRENT_RUN_ID,
    isConfirmed: true,
    receiverMembershipIndex: 0,
    restoreId: '',
    isLogEmpty: false,
    isReceiverAdded: false,
  };
}

/** Returns the envelopes that a node sent, except for hellos and alarms. */
export function omitHellosAndAlarms(sent: ReturnType<SoloNode['runTurns']>): readonly Envelope[] {
  return sent.map(({ envelope }) => envelope).filter(({ kind }) => kind !== 'hello' && kind !== 'alarm');
}

/** Creates entries that each set the key `k<index>`. */
export function createPutEntries(term: number, from: number, to: number): readonly Entry[] {
  return Array.from({ length: to - from + 1 }, (_, i) =>
    makeEntry({
      term,
      index: from + i,
      kind: 'command',
      payload: encodeCommand(createLogCommand(createPut(`k${from + i}`, 'v'))),
    }),
  );
}

/** Creates a complete snapshot of an empty store, in a single part. */
export function createSnapshotPart(
  term: number,
  position: LogPosition,
): Extract<Envelope, { readonly kind: 'snapshotPart' }> {
  const fs = createDisk();
  const store = new MemoryStore({ fs, directory: `${DIRECTORY}/snapshots` });
  finishCheckpoint(
    new Checkpoints(store).begin(position, bootstrapConfig([1, 2, 3]), [
      ...new StateMachine(store.engine).captureStateLines(),
    ]),
  );
  const bytes = fs.peekFile(`${DIRECTORY}/snapshots/${fs.list(`${DIRECTORY}/snapshots`).at(-1) ?? ''}`);
  const checksum = crc32(bytes);
  return {
    kind: 'snapshotPart',
    term,
    transferId: 1,
    position,
    totalBytes: bytes.length,
    crc32: checksum,
    offset: 0,
    partCrc32: checksum,
    bytes,
  };
}
