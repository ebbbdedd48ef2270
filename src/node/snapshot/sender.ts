/**
 * Sends snapshots to followers (§7), with at most one transfer per follower. Parts are sent in order, each in its own frame, and
 * only a few at a time, so that heartbeats pass between them. Parts that the receiver already has are skipped.
 *
 *   verify ──► offer ──► send ──► wait for the end, which comes when the snapshot is installed
 *                ▲         │
 *                └─────────┘   after a loss, a timeout or a new connection: request the receiver's offset
 *
 * A transfer is aborted if the follower does not respond or makes no progress for a long time. Then the Raft core probes the
 * follower again, and may request another snapshot.
 */
import { crc32 } from '../../storage/checksum.ts';
import type { EnvelopeOf, SnapshotOutcome } from '../../net/protocol.ts';
import type { LogIndex, NodeId, Term } from '../../raft/entry.ts';
import type { LogPosition } from '../../raft/messages.ts';
import type { SnapshotSource } from '../../storage/checkpoint.ts';

type SnapshotPart = EnvelopeOf<'snapshotPart'>;
type Ack = EnvelopeOf<'snapshotAck'>;
type SnapshotEnd = EnvelopeOf<'snapshotEnd'>;

/** The window of bytes in flight to one follower is limited, because heartbeats wait behind those bytes on a slow link. */
const IN_FLIGHT_BYTES_MAX = 2 ** 20;
/**
 * The window shrinks to this size after a loss, since the parts after a lost one are wasted. It then grows by the number of bytes
 * that are acknowledged.
 */
const IN_FLIGHT_BYTES_MIN = 2 ** 17;
/** If no response arrives within this timeout, the sender requests the follower's offset. The timeout doubles each time. */
const PROBE_MS_MIN = 500;
const PROBE_MS_MAX = 1000;
/** The transfer is aborted if the follower sends nothing at all for this long. */
const SILENCE_TIMEOUT_MS = 10_000;
/** The transfer is aborted if the follower responds, but makes no progress for this long. */
const PROGRESS_TIMEOUT_MS = 60_000;
/** The time limit of the installation, during which the follower need not respond. It grows with the size of the snapshot. */
const INSTALL_MS_MIN = 30_000;
const INSTALL_MS_PER_MIB = 100;
/** After a rejection, the sender waits this long before it ends the transfer. */
const REJECTION_DELAY_MS = 10_000;
/** A snapshot that arrives damaged this many times counts as rejected. */
const DAMAGED_TRANSFERS_MAX = 3;

/** An open snapshot, shared by its transfers. */
interface OpenSnapshot {
  readonly position: LogPosition;
  readonly bytes: SnapshotSource;
  isVerified: boolean;
}

interface OutgoingTransfer {
  readonly term: Term;
  readonly source: OpenSnapshot;
  /** The transfer number changes after each loss, so that late responses are recognized. */
  transfer: number;
  /** The number of bytes that the follower has acknowledged. */
  received: number;
  /** Whether the follower's offset was requested. No parts are sent until the follower responds. */
  isProbing: boolean;
  /** The offset of the next byte to send. */
  next: number;
  /** No part has been lost since this offset. */
  noLossFrom: number;
  /** The time at which the follower's offset is requested, unless a response arrives first. */
  probeAtMs: number;
  probeMs: number;
  /** The time of the last message of any kind from this follower. */
  lastMessageMs: number;
  /** The time at which the transfer began or last made progress. */
  progressMs: number;
  damagedCount: number;
  /** The follower's rejection of the snapshot, if any. The transfer then ends at `untilMs`. */
  rejection: { readonly why: string; readonly untilMs: number } | undefined;
  /** Whether the receiver has confirmed that it installed the snapshot. */
  isInstalled: boolean;
}

/** A finished transfer, to be reported to the core exactly once. */
export interface EndedTransfer {
  readonly peer: NodeId;
  readonly ok: boolean;
  readonly position: LogPosition;
  readonly why: string;
}

export class SnapshotSender {
  readonly #outgoing: Map<NodeId, OutgoingTransfer> = new Map();
  readonly #sources: Map<LogIndex, OpenSnapshot> = new Map();
  #nextTransfer = 1;

  /**
   * Begins a transfer. If a transfer to this peer is in progress, it continues instead, as long as the log still has the entries
   * after its snapshot. A slow transfer would never end if it restarted for each newer snapshot.
   *
   * @param snapshot its `open` is called unless another transfer has already opened it, and the sender closes it
   * @param snapshot.logBase the index just before the first entry of the log
   * @returns whether a transfer began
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
    const currentTransfer = this.#outgoing.get(to);
    if (currentTransfer?.term === term && currentTransfer.source.position.index >= logBase) return false;
    const source = this.#sources.get(position.index) ?? {
      position,
      bytes: snapshot.open(),
      isVerified: false,
    };
    this.#sources.set(position.index, source);
    this.#outgoing.set(to, {
      term,
      source,
      transfer: this.#nextTransfer++,
      received: 0,
      isProbing: true,
      next: 0,
      noLossFrom: 0,
      probeAtMs: nowMs,
      probeMs: PROBE_MS_MIN,
      lastMessageMs: nowMs,
      progressMs: nowMs,
      damagedCount: 0,
      rejection: undefined,
      isInstalled: false,
    });
    return true;
  }

  /** Records that a message of any kind came from this peer. */
  onMessage(from: NodeId, nowMs: number): void {
    const outgoing = this.#outgoing.get(from);
    if (outgoing !== undefined) outgoing.lastMessageMs = nowMs;
  }

  /** Restarts the transfer to a peer that has reconnected, because the parts in flight are lost. */
  onConnected(peer: NodeId, nowMs: number): void {
    const outgoing = this.#outgoing.get(peer);
    if (outgoing === undefined) return;
    this.#restart(outgoing, nowMs);
    outgoing.lastMessageMs = nowMs;
  }

  acknowledge(from: NodeId, { term, transfer, offset }: Ack, nowMs: number): void {
    const outgoing = this.#findTransfer(from, { term, transfer });
    if (outgoing === undefined || offset > outgoing.source.bytes.totalBytes) return;
    const { received, next, isProbing } = outgoing;
    if (!isProbing && offset <= received) {
      // The receiver skipped a part, because one before it was lost.
      if (offset === received && next > received) this.#restart(outgoing, nowMs);
      return;
    }
    if (offset > received) outgoing.progressMs = nowMs;
    outgoing.received = offset;
    outgoing.next = isProbing ? offset : Math.max(next, offset);
    if (isProbing) outgoing.noLossFrom = offset;
    outgoing.isProbing = false;
    outgoing.probeMs = PROBE_MS_MIN;
    outgoing.probeAtMs = nowMs + PROBE_MS_MIN;
  }

  /** Handles the message with which the receiver ends a transfer. */
  end(from: NodeId, end: SnapshotEnd, nowMs: number): void {
    const outgoing = this.#findTransfer(from, end);
    if (outgoing === undefined || outgoing.rejection !== undefined) return;
    if (end.outcome === 'installed') {
      outgoing.isInstalled = true;
      return;
    }
    if (end.outcome === 'damaged' && ++outgoing.damagedCount < DAMAGED_TRANSFERS_MAX)
      return this.#restart(outgoing, nowMs);
    outgoing.rejection = { why: REJECTIONS[end.outcome], untilMs: nowMs + REJECTION_DELAY_MS };
  }

  /**
   * Continues all transfers.
   *
   * @param isNeeded tells whether a peer still needs a snapshot of this term; other transfers are dropped without a report
   * @returns the parts to send, each in its own frame, and the finished transfers
   * @throws CorruptionError or StorageError if this node's snapshot is damaged or unreadable; no damaged bytes are ever sent
   */
  advance(
    nowMs: number,
    isNeeded: (peer: NodeId, term: Term) => boolean,
  ): {
    readonly parts: readonly { readonly to: NodeId; readonly part: SnapshotPart }[];
    readonly ended: readonly EndedTransfer[];
  } {
    const parts: { readonly to: NodeId; readonly part: SnapshotPart }[] = [];
    const ended: EndedTransfer[] = [];
    for (const source of this.#sources.values()) source.isVerified ||= source.bytes.check();
    for (const [peer, outgoing] of this.#outgoing) {
      if (!isNeeded(peer, outgoing.term)) {
        this.#outgoing.delete(peer);
        continue;
      }
      const end = findTransferResult(outgoing, nowMs);
      if (end !== undefined) {
        this.#outgoing.delete(peer);
        ended.push({ peer, position: outgoing.source.position, ...end });
      } else if (outgoing.source.isVerified && outgoing.rejection === undefined) {
        // After a timeout, the parts in flight count as lost.
        if (nowMs >= outgoing.probeAtMs && outgoing.next > outgoing.received) this.#restart(outgoing, nowMs);
        for (const part of generateParts(outgoing, nowMs)) parts.push({ to: peer, part });
      }
    }
    return { parts, ended };
  }

  /** The time at which {@link advance} next has work to do, or -Infinity if it has work now. */
  get deadlineMs(): number {
    let deadlineMs = Infinity;
    for (const outgoing of this.#outgoing.values()) {
      if (!outgoing.source.isVerified) return -Infinity;
      deadlineMs = Math.min(deadlineMs, outgoing.rejection?.untilMs ?? outgoing.probeAtMs);
    }
    return deadlineMs;
  }

  /** The index at which the log of each follower will begin after its transfer. */
  get positions(): ReadonlyMap<NodeId, LogIndex> {
    return new Map([...this.#outgoing].map(([peer, { source }]) => [peer, source.position.index]));
  }

  get isIdle(): boolean {
    return this.#outgoing.size === 0;
  }

  /**
   * Closes unused snapshots, which take space on the disk. The newest one stays open, because a retry would otherwise have to
   * verify it again, which is slow.
   */
  closeUnused(newest: LogIndex): void {
    const used = new Set([...this.#outgoing.values()].map(({ source }) => source));
    for (const [index, source] of this.#sources) {
      if (index === newest || used.has(source)) continue;
      source.bytes.close();
      this.#sources.delete(index);
    }
  }

  /** Ends all transfers and closes their snapshots. */
  clear(): void {
    if (this.#sources.size === 0) return;
    this.#outgoing.clear();
    for (const { bytes } of this.#sources.values()) bytes.close();
    this.#sources.clear();
  }

  #findTransfer(
    from: NodeId,
    response: { readonly term: Term; readonly transfer: number },
  ): OutgoingTransfer | undefined {
    const outgoing = this.#outgoing.get(from);
    return outgoing?.term === response.term && outgoing.transfer === response.transfer ? outgoing : undefined;
  }

  #restart(outgoing: OutgoingTransfer, nowMs: number): void {
    outgoing.transfer = this.#nextTransfer++;
    outgoing.isProbing = true;
    outgoing.next = outgoing.received;
    outgoing.probeAtMs = nowMs;
  }
}

const REJECTIONS: Readonly<Record<Exclude<SnapshotOutcome, 'installed'>, string>> = {
  tooLarge: 'it exceeds the limit there',
  damaged: 'it is damaged in transfer again and again',
  unreadable: 'its format is unknown there',
};

/** Returns the result of a transfer that has ended, or undefined if it is still in progress. */
function findTransferResult(
  outgoing: OutgoingTransfer,
  nowMs: number,
): { readonly ok: boolean; readonly why: string } | undefined {
  if (outgoing.isInstalled) return { ok: true, why: 'it is installed' };
  const { rejection, source } = outgoing;
  if (rejection !== undefined)
    return nowMs < rejection.untilMs ? undefined : { ok: false, why: rejection.why };
  const silentMs = nowMs - outgoing.lastMessageMs;
  const stuckMs = nowMs - outgoing.progressMs;
  if (outgoing.received === source.bytes.totalBytes) {
    const installMs = INSTALL_MS_MIN + (source.bytes.totalBytes / 2 ** 20) * INSTALL_MS_PER_MIB;
    if (stuckMs < installMs) return undefined;
    return { ok: false, why: `it is not installed after ${Math.round(stuckMs)} ms` };
  }
  if (silentMs >= SILENCE_TIMEOUT_MS) return { ok: false, why: `no message for ${Math.round(silentMs)} ms` };
  if (stuckMs >= PROGRESS_TIMEOUT_MS) return { ok: false, why: `no progress for ${Math.round(stuckMs)} ms` };
  return undefined;
}

function* generateParts(outgoing: OutgoingTransfer, nowMs: number): IterableIterator<SnapshotPart> {
  const { bytes } = outgoing.source;
  if (nowMs >= outgoing.probeAtMs) {
    outgoing.probeAtMs = nowMs + outgoing.probeMs;
    outgoing.probeMs = Math.min(outgoing.probeMs * 2, PROBE_MS_MAX);
    yield createPart(outgoing, outgoing.received, new Uint8Array(0));
  }
  const bytesSinceLoss = outgoing.received - outgoing.noLossFrom;
  const windowBytes = Math.min(IN_FLIGHT_BYTES_MIN + bytesSinceLoss, IN_FLIGHT_BYTES_MAX);
  const end = Math.min(outgoing.received + windowBytes, bytes.totalBytes);
  while (!outgoing.isProbing && outgoing.next < end) {
    const part = bytes.read(outgoing.next);
    yield createPart(outgoing, outgoing.next, part);
    outgoing.next += part.length;
  }
}

function createPart(outgoing: OutgoingTransfer, offset: number, bytes: Uint8Array): SnapshotPart {
  const { term, transfer, source } = outgoing;
  return {
    kind: 'snapshotPart',
    term,
    transfer,
    position: source.position,
    totalBytes: source.bytes.totalBytes,
    crc32: source.bytes.crc32,
    offset,
    partCrc32: crc32(bytes),
    bytes,
  };
}
