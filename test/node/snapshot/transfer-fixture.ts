/**
 * Connects a snapshot sender and a receiver over a faulty link, in virtual time and without nodes. The test decides
 * what happens to each envelope.
 */

import { assert } from '../../../src/lib/assert.ts';
import { equalBytes } from '../../../src/lib/bytes.ts';
import type { Envelope } from '../../../src/net/protocol.ts';
import { type ReceiverView, SnapshotReceiver, type TransferEnd } from '../../../src/node/snapshot/receiver.ts';
import { type EndedTransfer, SnapshotSender } from '../../../src/node/snapshot/sender.ts';
import type { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import type { SnapshotSource } from '../../../src/storage/checkpoint.ts';
import { MemoryStore } from '../../../src/storage/memory-store.ts';
import { createDisk } from '../../support/disk-faults.ts';

export type Part = Extract<Envelope, { readonly kind: 'snapshotPart' }>;

/**
 * Describes how one envelope is delivered. `delaysMs` has one delay for each copy that arrives, and is empty if the
 * envelope is lost.
 */
export interface Delivery {
  readonly delaysMs: readonly number[];
  readonly isDamaged?: boolean;
}

export const ON_TIME: Delivery = { delaysMs: [1] };
export const POSITION = { index: 9, term: 2 } as const;

const SENDER = 1;
const RECEIVER = 2;
const DIRECTORY = 'snapshots';

export class TransferFixture {
  readonly receiverFs: CrashFileSystem = createDisk(DIRECTORY);
  readonly senderFs: CrashFileSystem = createDisk(DIRECTORY);
  sender: SnapshotSender = new SnapshotSender(500);
  receiver: SnapshotReceiver;
  nowMs = 0;
  term = 3;
  /** The receiver's commit index. */
  commit = 0;
  /** Decides how an envelope is delivered. `index` counts the envelopes sent so far in both directions. */
  planDelivery: (index: number, envelope: Envelope) => Delivery = () => ON_TIME;
  /** Whether the sender's core still needs the snapshot to be sent. */
  isSnapshotNeeded = true;
  /** While this is true, a snapshot that has arrived is not installed. */
  isInstallBlocked = false;
  sentPartCount = 0;
  envelopeCount = 0;
  installCount = 0;
  readonly endedTransfers: EndedTransfer[] = [];
  readonly snapshotBytes: Uint8Array;
  #receiverStore: MemoryStore;
  readonly #senderStore: MemoryStore;
  #inFlight: { readonly atMs: number; readonly to: number; readonly envelope: Envelope }[] = [];

  /** @param sizeBytes The approximate size of the snapshot. */
  constructor(sizeBytes: number) {
    this.#senderStore = new MemoryStore({ fs: this.senderFs, directory: DIRECTORY });
    const lines = Array.from({ length: Math.ceil(sizeBytes / 1000) }, (_, i) => `${i} `.padEnd(999, 'x'));
    const writer = this.#senderStore.beginCheckpoint(POSITION, lines);
    while (!writer.advance());
    this.snapshotBytes = this.senderFs.peekFile(this.snapshotPath);
    this.#receiverStore = new MemoryStore({ fs: this.receiverFs, directory: DIRECTORY });
    this.receiver = this.#createReceiver();
  }

  get snapshotPath(): string {
    return `${DIRECTORY}/snapshot-${String(POSITION.index).padStart(20, '0')}.jsonl`;
  }

  get receiverView(): ReceiverView {
    const { term, commit } = this;
    return { term, needsSnapshot: (index) => index > commit };
  }

  /** Starts a transfer, as the core would request it. */
  start(): this {
    const open = (): SnapshotSource => this.#senderStore.openSource();
    const snapshot = { position: POSITION, logBase: 9, open };
    this.sender.start(RECEIVER, this.term, snapshot, this.nowMs);
    return this;
  }

  /** Runs until the transfer ends, and returns its result. Returns undefined if it has not ended within `withinMs`. */
  run(withinMs = 60_000): EndedTransfer | undefined {
    const untilMs = this.nowMs + withinMs;
    while (this.endedTransfers.length === 0 && this.nowMs < untilMs) this.step();
    return this.endedTransfers[0];
  }

  /** Does the work that is due now. Then advances the clock to the next deadline, unless the transfer has ended. */
  step(): void {
    this.#deliverDueEnvelopes();
    const event = this.receiver.advance(this.receiverView);
    if (event !== undefined && 'message' in event) this.#sendEnd(event);
    if (!this.isInstallBlocked) this.#install();
    const { parts, endedTransfers } = this.sender.advance(this.nowMs, () => this.isSnapshotNeeded);
    for (const { to, part } of parts) {
      if (part.bytes.length > 0) this.sentPartCount += 1;
      this.#send(to, part);
    }
    this.endedTransfers.push(...endedTransfers);
    if (this.endedTransfers.length > 0) return;
    const dueMs = Math.min(this.sender.deadlineMs, ...this.#inFlight.map(({ atMs }) => atMs));
    this.nowMs = Math.max(this.nowMs + 1, this.receiver.isVerifying ? 0 : Math.min(dueMs, this.nowMs + 1000));
  }

  /** Restarts the receiving process on the same disk. */
  restartReceiver(): void {
    this.receiver.suspend();
    this.#receiverStore = new MemoryStore({ fs: this.receiverFs, directory: DIRECTORY });
    this.receiver = this.#createReceiver();
    this.sender.onConnected(RECEIVER, this.nowMs);
  }

  /** Restarts the leader in a later term, and starts the transfer again. */
  restartSender(): void {
    this.sender.clear();
    this.sender = new SnapshotSender(500);
    this.term += 1;
    this.start();
  }

  /** Whether the snapshot was installed exactly once, and equals the one that was sent. */
  get isInstalledIntact(): boolean {
    return this.installCount === 1 && equalBytes(this.receiverFs.peekFile(this.snapshotPath), this.snapshotBytes);
  }

  #createReceiver(): SnapshotReceiver {
    return new SnapshotReceiver({
      receive: (identity) => this.#receiverStore.receive(identity),
    });
  }

  #install(): void {
    const { verified } = this.receiver;
    if (verified === undefined) return;
    this.#receiverStore.install(verified.checkpoint);
    this.installCount += 1;
    this.commit = verified.position.index;
    this.#sendEnd(this.receiver.endTransfer('installed'));
  }

  #sendEnd(transferEnd: TransferEnd | undefined): void {
    if (transferEnd !== undefined) this.#send(transferEnd.to, transferEnd.message);
  }

  #deliverDueEnvelopes(): void {
    const dueEnvelopes = this.#inFlight.filter(({ atMs }) => atMs <= this.nowMs);
    this.#inFlight = this.#inFlight.filter(({ atMs }) => atMs > this.nowMs);
    for (const { envelope } of dueEnvelopes.toSorted((a, b) => a.atMs - b.atMs)) this.#handleEnvelope(envelope);
  }

  #handleEnvelope(envelope: Envelope): void {
    if (envelope.kind === 'snapshotPart') {
      const response = this.receiver.receive(SENDER, envelope, this.receiverView);
      if (response !== undefined) this.#send(SENDER, response);
      return;
    }
    this.sender.onMessage(RECEIVER, this.nowMs);
    if (envelope.kind === 'snapshotAck') this.sender.handleAck(RECEIVER, envelope, this.nowMs);
    else if (envelope.kind === 'snapshotEnd') this.sender.handleEnd(RECEIVER, envelope, this.nowMs);
    else assert(false, 'Unexpected kind of envelope');
  }

  #send(to: number, envelope: Envelope): void {
    const { delaysMs, isDamaged = false } = this.planDelivery(this.envelopeCount++, envelope);
    const sentEnvelope = isDamaged ? corruptPart(envelope) : envelope;
    for (const delayMs of delaysMs) this.#inFlight.push({ atMs: this.nowMs + delayMs, to, envelope: sentEnvelope });
  }
}

/** Returns a copy of a part with one bit flipped. */
function corruptPart(envelope: Envelope): Envelope {
  if (envelope.kind !== 'snapshotPart' || envelope.bytes.length === 0) return envelope;
  const bytes = envelope.bytes.slice();
  bytes[7] = (bytes[7] ?? 0) ^ 1;
  return { ...envelope, bytes };
}
