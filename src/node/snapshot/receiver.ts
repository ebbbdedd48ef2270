/**
 * Receives a snapshot from the leader (§7) and writes it to disk part by part, in order. Each part and the whole
 * snapshot are verified before they are used; lost and damaged parts are requested again. Success is reported to the
 * leader only when the snapshot is installed durably.
 */

import { type EnvelopeOf, LIMITS, type SnapshotOutcome } from '../../net/protocol.ts';
import type { LogIndex, NodeId, Term } from '../../raft/entry.ts';
import type { LogPosition } from '../../raft/messages.ts';
import { type IncomingCheckpoint, isSameIdentity } from '../../storage/checkpoint.ts';
import { crc32 } from '../../storage/checksum.ts';
import type { Checkpoints } from './checkpoints.ts';

type SnapshotPart = EnvelopeOf<'snapshotPart'>;
type Ack = EnvelopeOf<'snapshotAck'>;
type SnapshotEnd = EnvelopeOf<'snapshotEnd'>;

/**
 * A complete, verified snapshot. The receiver owns it until it is installed or {@link SnapshotReceiver.endTransfer} is
 * called.
 */
export interface VerifiedSnapshot {
  readonly from: NodeId;
  readonly term: Term;
  readonly position: LogPosition;
  readonly checkpoint: IncomingCheckpoint;
}

/** The message that ends a transfer, and the leader to send it to. */
export interface TransferEnd {
  readonly to: NodeId;
  readonly message: SnapshotEnd;
}

interface IncomingSnapshot extends VerifiedSnapshot {
  /** The id that the leader assigned to the transfer. It is taken from the most recently received part. */
  readonly transferId: number;
  /** Whether the snapshot is complete, verified, and passed to the core. */
  readonly isVerified: boolean;
}

/** The state of this node that determines how a part is handled. */
export interface ReceiverView {
  /** This node's own term. */
  readonly term: Term;
  /** Returns whether this node needs a snapshot that ends at `index` (rule `shouldInstallSnapshot`). */
  readonly needsSnapshot: (index: LogIndex) => boolean;
}

export class SnapshotReceiver {
  readonly #checkpoints: Pick<Checkpoints, 'receive'>;
  /** The snapshot that is being received or is already verified. It is kept until {@link endTransfer} is called. */
  incoming: IncomingSnapshot | undefined;

  constructor(checkpoints: Pick<Checkpoints, 'receive'>) {
    this.#checkpoints = checkpoints;
  }

  /** The snapshot that is complete and verified, if there is one. It is kept until {@link endTransfer} is called. */
  get verified(): VerifiedSnapshot | undefined {
    return this.incoming?.isVerified === true ? this.incoming : undefined;
  }

  /** Whether all parts were received and are being verified. */
  get isVerifying(): boolean {
    return this.incoming?.checkpoint.isComplete === true && !this.incoming.isVerified;
  }

  /**
   * Handles a part.
   *
   * @returns the response, or undefined if the part is late or repeated, or if the leader should retry later
   * @throws StorageError if the part cannot be written
   */
  receive(from: NodeId, part: SnapshotPart, view: ReceiverView): Ack | SnapshotEnd | undefined {
    const { term, transferId, offset, bytes } = part;
    // A part from a deposed leader is ignored. The Raft core tells that leader the new term.
    if (term < Math.max(view.term, this.incoming?.term ?? 0)) return undefined;

    const outcome = findEarlyOutcome(part, view);
    // The core has accepted the snapshot, but the snapshot is not durable yet, so `installed` must not be reported yet.
    if (outcome === 'installed' && this.verified !== undefined) return undefined;
    if (outcome !== undefined) return { kind: 'snapshotEnd', term, transferId, outcome };

    const checkpoint = this.#selectCheckpoint(from, part);
    if (checkpoint === undefined) return undefined;
    if (bytes.length > 0) {
      if (offset < checkpoint.receivedBytes) return undefined;
      if (crc32(bytes) === part.partCrc32) checkpoint.write(offset, bytes);
    }
    return { kind: 'snapshotAck', term, transferId, offset: checkpoint.receivedBytes };
  }

  /**
   * Verifies about 1 MiB more of the snapshot.
   *
   * @returns the snapshot if this call completes its verification, or the response for the leader if the snapshot is
   *   unusable
   */
  advance(view: ReceiverView): { readonly verified: VerifiedSnapshot } | TransferEnd | undefined {
    const incoming = this.incoming;
    if (incoming === undefined || incoming.isVerified) return undefined;
    const { checkpoint, position } = incoming;
    if (!view.needsSnapshot(position.index)) {
      this.discardUnverified();
    } else if (checkpoint.isComplete) {
      const { kind } = checkpoint.verify();
      if (kind === 'valid') {
        this.incoming = { ...incoming, isVerified: true };
        return { verified: incoming };
      }
      if (kind !== 'inProgress') return this.endTransfer(kind === 'otherFormat' ? 'unreadable' : kind);
    }
    return undefined;
  }

  /**
   * Ends the transfer, and returns the response for the leader. The outcome may be `installed` only if everything up to
   * the snapshot's position is durable on this node.
   */
  endTransfer(outcome: SnapshotOutcome): TransferEnd | undefined {
    if (this.incoming === undefined) return undefined;
    const { from, term, transferId, checkpoint } = this.incoming;
    checkpoint.discard();
    this.incoming = undefined;
    return { to: from, message: { kind: 'snapshotEnd', term, transferId, outcome } };
  }

  /** Stops receiving. The parts stay on disk, since the next leader may have the same snapshot. */
  suspend(): void {
    this.incoming?.checkpoint.close();
    this.incoming = undefined;
  }

  /** Deletes a snapshot that is not verified yet, to free its space. */
  discardUnverified(): void {
    if (this.verified !== undefined) return;
    this.incoming?.checkpoint.discard();
    this.incoming = undefined;
  }

  /**
   * Returns the checkpoint that a part belongs to. Returns undefined if a newer snapshot is being received, or if a
   * snapshot is waiting to be installed.
   */
  #selectCheckpoint(from: NodeId, part: SnapshotPart): IncomingCheckpoint | undefined {
    const { term, transferId, position, totalBytes } = part;
    const identity = { ...position, totalBytes, crc32: part.crc32 };
    const currentSnapshot = this.incoming;
    if (currentSnapshot !== undefined && isSameIdentity(currentSnapshot.checkpoint.identity, identity)) {
      this.incoming = {
        ...currentSnapshot,
        from,
        term,
        transferId: Math.max(transferId, currentSnapshot.transferId),
      };
      return currentSnapshot.checkpoint;
    }

    const isOlderTransfer = currentSnapshot?.term === term && currentSnapshot.transferId > transferId;
    if (currentSnapshot?.isVerified === true || isOlderTransfer) return undefined;

    this.suspend();
    const checkpoint = this.#checkpoints.receive(identity);
    this.incoming = { from, term, transferId, position, checkpoint, isVerified: false };
    return checkpoint;
  }
}

/**
 * Returns the outcome of a transfer that can be ended without receiving any part, or undefined if its parts are needed.
 */
function findEarlyOutcome(part: SnapshotPart, view: ReceiverView): SnapshotOutcome | undefined {
  if (!view.needsSnapshot(part.position.index)) return 'installed';
  return part.totalBytes > LIMITS.snapshotBytesMax ? 'tooLarge' : undefined;
}
