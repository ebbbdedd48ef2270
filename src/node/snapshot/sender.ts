/**
 * Sends snapshots to followers (§7), with at most one transfer per follower. Parts are sent in order, each in its own
 * frame, and only a few at a time, so that heartbeats pass between them. Parts that the receiver already has are
 * skipped.
 *
 * ```text
 * verify ──► offer ──► send ──► wait for `snapshotEnd`, which the receiver sends after installing
 *              ▲         │
 *              └─────────┘   after a loss, a timeout or a new connection: request the receiver's offset
 * ```
 *
 * A transfer is aborted if the follower does not respond or makes no progress for a long time. Then the Raft core
 * probes the follower again, and may request another snapshot.
 */

import type { EnvelopeOf, SnapshotOutcome } from '../../net/protocol.ts';
import type { LogIndex, NodeId, Term } from '../../raft/entry.ts';
import type { LogPosition } from '../../raft/messages.ts';
import type { SnapshotSource } from '../../storage/checkpoint.ts';
import { crc32 } from '../../storage/checksum.ts';

type SnapshotPart = EnvelopeOf<'snapshotPart'>;
type Ack = EnvelopeOf<'snapshotAck'>;
type SnapshotEnd = EnvelopeOf<'snapshotEnd'>;

/**
 * The window of bytes in flight to one follower is limited, because heartbeats wait behind those bytes on a slow link.
 */
const IN_FLIGHT_BYTES_MAX = 2 ** 20;
/**
 * The window shrinks to this size after a part is lost, since the receiver discards all parts that follow a lost one.
 * The window then grows by the number of bytes that are acknowledged.
 */
const IN_FLIGHT_BYTES_MIN = 2 ** 17;
/** The transfer is aborted if the follower sends nothing at all for this long. */
const IDLE_TIMEOUT_MS = 10_000;
/** The transfer is aborted if the follower responds, but makes no progress for this long. */
const PROGRESS_TIMEOUT_MS = 60_000;
/**
 * The time limit for installing the snapshot, during which the follower need not respond. The limit grows with the size
 * of the snapshot.
 */
const INSTALL_MS_MIN = 30_000;
const INSTALL_MS_PER_MIB = 100;
/**
 * After the follower rejects a snapshot, the sender waits this long before it ends the transfer, so that the core does
 * not retry at once.
 */
const REJECTION_DELAY_MS = 10_000;
/** A snapshot that arrives damaged this many times is treated as if the follower had rejected it. */
const DAMAGED_TRANSFERS_MAX = 3;

/** An open snapshot, shared by its transfers. */
interface SharedSnapshot {
  readonly position: LogPosition;
  readonly reader: SnapshotSource;
  isVerified: boolean;
}

interface OutgoingTransfer {
  readonly term: Term;
  readonly snapshot: SharedSnapshot;
  /**
   * The id of the current attempt. It changes whenever the transfer restarts, so that late responses to an earlier
   * attempt are ignored.
   */
  transferId: number;
  /** The number of bytes that the follower has acknowledged. */
  ackedBytes: number;
  /** Whether the follower's offset was requested. No parts are sent until the follower responds. */
  isProbing: boolean;
  /** The offset of the next byte to send. */
  nextOffset: number;
  /** The offset at which the transfer last restarted. No part has been lost since then. */
  lossFreeSinceOffset: number;
  /** The time at which the follower's offset is requested, unless a response arrives first. */
  probeAtMs: number;
  probeTimeoutMs: number;
  /** The time of the last message of any kind from this follower. */
  lastMessageMs: number;
  /** The time at which the transfer began or last made progress. */
  lastProgressMs: number;
  damagedCount: number;
  /** The follower's rejection of the snapshot, if any. The transfer then ends at `untilMs`. */
  rejection: { readonly reason: string; readonly untilMs: number } | undefined;
  /** Whether the receiver has confirmed that it installed the snapshot. */
  isInstalled: boolean;
}

/** A finished transfer, to be reported to the core exactly once. */
export interface EndedTransfer {
  readonly peer: NodeId;
  readonly ok: boolean;
  readonly position: LogPosition;
  readonly reason: string;
}

export class SnapshotSender {
  readonly #transfers: Map<NodeId, OutgoingTransfer> = new Map();
  readonly #openSnapshots: Map<LogIndex, SharedSnapshot> = new Map();
  readonly #resendMs: number;
  #nextTransferId = 1;

  /**
   * @param resendMs after this time without a response, the sender requests the follower's offset. Later probes wait
   *   twice as long
   */
  constructor(resendMs: number) {
    this.#resendMs = resendMs;
  }

  /**
   * Begins a transfer. If a transfer to this peer is already in progress, and the log still has the entries after its
   * snapshot, that transfer continues instead. A slow transfer would never end if it restarted for each newer snapshot.
   *
   * @param snapshot the snapshot to send. The sender opens it, unless it is already open for another transfer, and
   *   closes it later
   * @param snapshot.logBase the index just before the first entry of the log
   * @returns whether a new transfer began
   */
  start(
    to: NodeId,
    term: Term,
    snapshot: {
      readonly position: LogPosition;
      readonly logBase: LogIndex;
      readonly open: () => SnapshotSource;
    },
    nowMs: number,
  ): boolean {
    const { position, logBase } = snapshot;
    const currentTransfer = this.#transfers.get(to);
    if (currentTransfer?.term === term && currentTransfer.snapshot.position.index >= logBase) return false;

    const sharedSnapshot = this.#openSnapshots.get(position.index) ?? {
      position,
      reader: snapshot.open(),
      isVerified: false,
    };
    this.#openSnapshots.set(position.index, sharedSnapshot);

    this.#transfers.set(to, {
      term,
      snapshot: sharedSnapshot,
      transferId: this.#nextTransferId++,
      ackedBytes: 0,
      isProbing: true,
      nextOffset: 0,
      lossFreeSinceOffset: 0,
      probeAtMs: nowMs,
      probeTimeoutMs: this.#resendMs,
      lastMessageMs: nowMs,
      lastProgressMs: nowMs,
      damagedCount: 0,
      rejection: undefined,
      isInstalled: false,
    });
    return true;
  }

  /** Records that a message of any kind came from this peer. */
  onMessage(from: NodeId, nowMs: number): void {
    const outgoing = this.#transfers.get(from);
    if (outgoing !== undefined) outgoing.lastMessageMs = nowMs;
  }

  /** Restarts the transfer to a peer that has reconnected, because the parts in flight are lost. */
  onConnected(peer: NodeId, nowMs: number): void {
    const outgoing = this.#transfers.get(peer);
    if (outgoing === undefined) return;
    this.#restart(outgoing, nowMs);
    outgoing.lastMessageMs = nowMs;
  }

  handleAck(from: NodeId, { term, transferId, offset }: Ack, nowMs: number): void {
    const outgoing = this.#findTransfer(from, { term, transferId });
    if (outgoing === undefined || offset > outgoing.snapshot.reader.totalBytes) return;

    const { ackedBytes, nextOffset, isProbing } = outgoing;
    if (!isProbing && offset <= ackedBytes) {
      // The same offset was acknowledged twice: the receiver discarded a part, because an earlier part was lost.
      if (offset === ackedBytes && nextOffset > ackedBytes) this.#restart(outgoing, nowMs);
      return;
    }

    if (offset > ackedBytes) outgoing.lastProgressMs = nowMs;
    outgoing.ackedBytes = offset;
    outgoing.nextOffset = isProbing ? offset : Math.max(nextOffset, offset);
    if (isProbing) outgoing.lossFreeSinceOffset = offset;
    outgoing.isProbing = false;
    outgoing.probeTimeoutMs = this.#resendMs;
    outgoing.probeAtMs = nowMs + this.#resendMs;
  }

  /** Handles the message with which the receiver ends a transfer. */
  handleEnd(from: NodeId, end: SnapshotEnd, nowMs: number): void {
    const outgoing = this.#findTransfer(from, end);
    if (outgoing === undefined || outgoing.rejection !== undefined) return;
    if (end.outcome === 'installed') {
      outgoing.isInstalled = true;
      return;
    }
    if (end.outcome === 'damaged' && ++outgoing.damagedCount < DAMAGED_TRANSFERS_MAX) {
      return this.#restart(outgoing, nowMs);
    }
    outgoing.rejection = { reason: REJECTION_REASONS[end.outcome], untilMs: nowMs + REJECTION_DELAY_MS };
  }

  /**
   * Continues all transfers.
   *
   * @param isNeeded tells whether the transfer that began in `term` is still needed. If not, it is dropped and not
   *   returned
   * @returns the parts to send, each in its own frame, and the finished transfers
   * @throws CorruptionError or StorageError if this node's snapshot is damaged or unreadable; no damaged bytes are ever
   *   sent
   */
  advance(
    nowMs: number,
    isNeeded: (peer: NodeId, term: Term) => boolean,
  ): {
    readonly parts: readonly { readonly to: NodeId; readonly part: SnapshotPart }[];
    readonly endedTransfers: readonly EndedTransfer[];
  } {
    const parts: { readonly to: NodeId; readonly part: SnapshotPart }[] = [];
    const endedTransfers: EndedTransfer[] = [];
    for (const snapshot of this.#openSnapshots.values()) snapshot.isVerified ||= snapshot.reader.verifyNext();

    for (const [peer, outgoing] of this.#transfers) {
      if (!isNeeded(peer, outgoing.term)) {
        this.#transfers.delete(peer);
        continue;
      }

      const result = findTransferResult(outgoing, nowMs);
      if (result !== undefined) {
        this.#transfers.delete(peer);
        endedTransfers.push({ peer, position: outgoing.snapshot.position, ...result });
      } else if (outgoing.snapshot.isVerified && outgoing.rejection === undefined) {
        // After a timeout, the parts in flight count as lost.
        if (nowMs >= outgoing.probeAtMs && outgoing.nextOffset > outgoing.ackedBytes) this.#restart(outgoing, nowMs);
        for (const part of generateParts(outgoing, nowMs, this.#resendMs)) parts.push({ to: peer, part });
      }
    }
    return { parts, endedTransfers };
  }

  /** The time at which {@link advance} next has work to do, or -Infinity if it has work now. */
  get deadlineMs(): number {
    let deadlineMs = Infinity;
    for (const outgoing of this.#transfers.values()) {
      if (!outgoing.snapshot.isVerified) return -Infinity;
      deadlineMs = Math.min(deadlineMs, outgoing.rejection?.untilMs ?? outgoing.probeAtMs);
    }
    return deadlineMs;
  }

  /** For each follower that is being sent a snapshot, the last index of that snapshot. */
  get indexesBeingSent(): ReadonlyMap<NodeId, LogIndex> {
    return new Map([...this.#transfers].map(([peer, { snapshot }]) => [peer, snapshot.position.index]));
  }

  get isIdle(): boolean {
    return this.#transfers.size === 0;
  }

  /**
   * Closes the snapshots that no transfer uses, so that their disk space can be freed. The newest snapshot stays open,
   * because a retry would otherwise have to verify it again, which is slow.
   */
  closeUnused(newestIndex: LogIndex): void {
    const usedSnapshots = new Set([...this.#transfers.values()].map(({ snapshot }) => snapshot));
    for (const [index, snapshot] of this.#openSnapshots) {
      if (index === newestIndex || usedSnapshots.has(snapshot)) continue;
      snapshot.reader.close();
      this.#openSnapshots.delete(index);
    }
  }

  /** Ends all transfers and closes their snapshots. */
  clear(): void {
    if (this.#openSnapshots.size === 0) return;
    this.#transfers.clear();
    for (const { reader } of this.#openSnapshots.values()) reader.close();
    this.#openSnapshots.clear();
  }

  #findTransfer(
    from: NodeId,
    response: { readonly term: Term; readonly transferId: number },
  ): OutgoingTransfer | undefined {
    const outgoing = this.#transfers.get(from);
    return outgoing?.term === response.term && outgoing.transferId === response.transferId ? outgoing : undefined;
  }

  #restart(outgoing: OutgoingTransfer, nowMs: number): void {
    outgoing.transferId = this.#nextTransferId++;
    outgoing.isProbing = true;
    outgoing.nextOffset = outgoing.ackedBytes;
    outgoing.probeAtMs = nowMs;
  }
}

const REJECTION_REASONS: Readonly<Record<Exclude<SnapshotOutcome, 'installed'>, string>> = {
  tooLarge: 'it exceeds the size limit of the follower',
  damaged: 'it was repeatedly damaged in transit',
  unreadable: 'the follower does not support its format',
};

/** Returns the result of a transfer that has ended, or undefined if it is still in progress. */
function findTransferResult(
  outgoing: OutgoingTransfer,
  nowMs: number,
): { readonly ok: boolean; readonly reason: string } | undefined {
  if (outgoing.isInstalled) return { ok: true, reason: 'it is installed' };
  const { rejection, snapshot } = outgoing;
  if (rejection !== undefined) return nowMs < rejection.untilMs ? undefined : { ok: false, reason: rejection.reason };

  const idleMs = nowMs - outgoing.lastMessageMs;
  const stalledMs = nowMs - outgoing.lastProgressMs;
  if (outgoing.ackedBytes === snapshot.reader.totalBytes) {
    const installTimeoutMs = INSTALL_MS_MIN + (snapshot.reader.totalBytes / 2 ** 20) * INSTALL_MS_PER_MIB;
    if (stalledMs < installTimeoutMs) return undefined;
    return { ok: false, reason: `it is not installed after ${Math.round(stalledMs)} ms` };
  }

  if (idleMs >= IDLE_TIMEOUT_MS) return { ok: false, reason: `no message for ${Math.round(idleMs)} ms` };
  if (stalledMs >= PROGRESS_TIMEOUT_MS) return { ok: false, reason: `no progress for ${Math.round(stalledMs)} ms` };
  return undefined;
}

function* generateParts(outgoing: OutgoingTransfer, nowMs: number, resendMs: number): IterableIterator<SnapshotPart> {
  const { reader } = outgoing.snapshot;
  if (nowMs >= outgoing.probeAtMs) {
    outgoing.probeAtMs = nowMs + outgoing.probeTimeoutMs;
    outgoing.probeTimeoutMs = 2 * resendMs;
    yield createPart(outgoing, outgoing.ackedBytes, new Uint8Array(0));
  }

  const bytesSinceLoss = outgoing.ackedBytes - outgoing.lossFreeSinceOffset;
  const windowBytes = Math.min(IN_FLIGHT_BYTES_MIN + bytesSinceLoss, IN_FLIGHT_BYTES_MAX);
  const end = Math.min(outgoing.ackedBytes + windowBytes, reader.totalBytes);
  while (!outgoing.isProbing && outgoing.nextOffset < end) {
    const part = reader.read(outgoing.nextOffset);
    yield createPart(outgoing, outgoing.nextOffset, part);
    outgoing.nextOffset += part.length;
  }
}

function createPart(outgoing: OutgoingTransfer, offset: number, bytes: Uint8Array): SnapshotPart {
  const { term, transferId, snapshot } = outgoing;
  return {
    kind: 'snapshotPart',
    term,
    transferId,
    position: snapshot.position,
    totalBytes: snapshot.reader.totalBytes,
    crc32: snapshot.reader.crc32,
    offset,
    partCrc32: crc32(bytes),
    bytes,
  };
}
