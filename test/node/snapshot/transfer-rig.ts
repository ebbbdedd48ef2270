/**
 * Connects a snapshot sender and a receiver over a faulty link, in virtual time and without nodes. The test decides what happens
 * to each envelope.
 */
import { assert } from '../../../src/lib/assert.ts';
import { equalBytes } from '../../../src/lib/bytes.ts';
import type { Envelope } from '../../../src/net/protocol.ts';
import {
  type ReceiverView,
  SnapshotReceiver,
  type TransferEnd,
} from '../../../src/node/snapshot/receiver.ts';
import { type EndedTransfer, SnapshotSender } from '../../../src/node/snapshot/sender.ts';
import { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import type { SnapshotSource } from '../../../src/storage/checkpoint.ts';
import { MemoryStore } from '../../../src/storage/memory-store.ts';

export type Part = Extract<Envelope, { readonly kind: 'snapshotPart' }>;

/** The delivery of one envelope. It has one delay for each copy that arrives, and none if the envelope is lost. */
export interface Delivery {
  readonly delaysMs: readonly number[];
  readonly isDamaged?: boolean;
}

export const GOOD: Delivery = { delaysMs: [1] };
export const POSITION = { index: 9, term: 2 } as const;

const SENDER = 1;
const RECEIVER = 2;
const DIRECTORY = 'snapshots';

function newDisk(): CrashFileSystem {
  const fs = new CrashFileSystem();
  fs.makeDirectory(DIRECTORY);
  fs.syncDirectory('.');
  return fs;
}

export class TransferRig {
  readonly fs: CrashFileSystem = newDisk();
  readonly ownFs: CrashFileSystem = newDisk();
  sender: SnapshotSender = new SnapshotSender();
  receiver: SnapshotReceiver;
  nowMs = 0;
  term = 3;
  /** The receiver's commit index. */
  commit = 0;
  /** Decides how the nth envelope is delivered, counting both directions. */
  fate: (number: number, envelope: Envelope) => Delivery = () => GOOD;
  /** Whether the sender's core still needs the snapshot to be sent. */
  isNeeded = true;
  /** While the receiver's node is busy, it installs nothing. */
  isBusy = false;
  sentParts = 0;
  envelopes = 0;
  installs = 0;
  readonly ended: EndedTransfer[] = [];
  readonly bytes: Uint8Array;
  #store: MemoryStore;
  readonly #ownStore: MemoryStore;
  #onWay: { readonly atMs: number; readonly to: number; readonly envelope: Envelope }[] = [];

  /** @param length the approximate size of the snapshot in bytes */
  constructor(length: number) {
    this.#ownStore = new MemoryStore({ fs: this.ownFs, directory: DIRECTORY });
    const lines = Array.from({ length: Math.ceil(length / 1000) }, (_, i) => `${i} `.padEnd(999, 'x'));
    const writer = this.#ownStore.beginCheckpoint(POSITION, lines);
    while (!writer.advance());
    this.bytes = this.ownFs.peekFile(this.ownPath);
    this.#store = new MemoryStore({ fs: this.fs, directory: DIRECTORY });
    this.receiver = this.#newReceiver();
  }

  get ownPath(): string {
    return `${DIRECTORY}/snapshot-${String(POSITION.index).padStart(20, '0')}.jsonl`;
  }

  get view(): ReceiverView {
    const { term, commit } = this;
    return { term, needsSnapshot: (index) => index > commit };
  }

  /** Starts a transfer, as the core would request it. */
  start(): this {
    const open = (): SnapshotSource => this.#ownStore.openSource();
    const snapshot = { position: POSITION, logBase: 9, open };
    this.sender.start(RECEIVER, this.term, snapshot, this.nowMs);
    return this;
  }

  /** Runs until the transfer ends, and returns its result. Returns undefined if it has not ended within `withinMs`. */
  run(withinMs = 60_000): EndedTransfer | undefined {
    const untilMs = this.nowMs + withinMs;
    while (this.ended.length === 0 && this.nowMs < untilMs) this.step();
    return this.ended[0];
  }

  /** Does the work that is due now. Unless the transfer has ended, it then advances the time until more work is due. */
  step(): void {
    this.#deliver();
    const news = this.receiver.advance(this.view);
    if (news !== undefined && 'end' in news) this.#sendEnd(news);
    if (!this.isBusy) this.#install();
    const { parts, endedTransfers } = this.sender.advance(this.nowMs, () => this.isNeeded);
    for (const { to, part } of parts) {
      if (part.bytes.length > 0) this.sentParts += 1;
      this.#send(to, part);
    }
    this.ended.push(...endedTransfers);
    if (this.ended.length > 0) return;
    const dueMs = Math.min(this.sender.deadlineMs, ...this.#onWay.map(({ atMs }) => atMs));
    this.nowMs = Math.max(this.nowMs + 1, this.receiver.isVerifying ? 0 : Math.min(dueMs, this.nowMs + 1000));
  }

  /** Restarts the receiving process on the same disk. */
  restartReceiver(): void {
    this.receiver.clear();
    this.#store = new MemoryStore({ fs: this.fs, directory: DIRECTORY });
    this.receiver = this.#newReceiver();
    this.sender.onConnected(RECEIVER, this.nowMs);
  }

  /** Restarts the leader in a later term, and starts the transfer again. */
  restartSender(): void {
    this.sender.clear();
    this.sender = new SnapshotSender();
    this.term += 1;
    this.start();
  }

  /** Whether the installed snapshot equals the one that was sent. */
  get isSame(): boolean {
    return this.installs === 1 && equalBytes(this.fs.peekFile(this.ownPath), this.bytes);
  }

  #newReceiver(): SnapshotReceiver {
    return new SnapshotReceiver({
      receive: (identity) => this.#store.receive(identity),
    });
  }

  #install(): void {
    const { arrived } = this.receiver;
    if (arrived === undefined) return;
    this.#store.install(arrived.file);
    this.installs += 1;
    this.commit = arrived.position.index;
    this.#sendEnd(this.receiver.endTransfer('installed'));
  }

  #sendEnd(ended: TransferEnd | undefined): void {
    if (ended !== undefined) this.#send(ended.to, ended.end);
  }

  #deliver(): void {
    const due = this.#onWay.filter(({ atMs }) => atMs <= this.nowMs);
    this.#onWay = this.#onWay.filter(({ atMs }) => atMs > this.nowMs);
    for (const { envelope } of due.toSorted((a, b) => a.atMs - b.atMs)) this.#take(envelope);
  }

  #take(envelope: Envelope): void {
    if (envelope.kind === 'snapshotPart') {
      const answer = this.receiver.receive(SENDER, envelope, this.view);
      if (answer !== undefined) this.#send(SENDER, answer);
      return;
    }
    this.sender.onMessage(RECEIVER, this.nowMs);
    if (envelope.kind === 'snapshotAck') this.sender.handleAck(RECEIVER, envelope, this.nowMs);
    else if (envelope.kind === 'snapshotEnd') this.sender.handleEnd(RECEIVER, envelope, this.nowMs);
    else assert(false, 'Another envelope');
  }

  #send(to: number, envelope: Envelope): void {
    const { delaysMs, isDamaged = false } = this.fate(this.envelopes++, envelope);
    const carried = isDamaged ? corruptPart(envelope) : envelope;
    for (const delayMs of delaysMs) this.#onWay.push({ atMs: this.nowMs + delayMs, to, envelope: carried });
  }
}

/** Returns a copy of a part with one bit flipped. */
function corruptPart(envelope: Envelope): Envelope {
  if (envelope.kind !== 'snapshotPart' || envelope.bytes.length === 0) return envelope;
  const bytes = envelope.bytes.slice();
  bytes[7] = (bytes[7] ?? 0) ^ 1;
  return { ...envelope, bytes };
}
