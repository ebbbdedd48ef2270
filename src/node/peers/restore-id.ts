/**
 * Keeps nodes that began from different states out of one cluster.
 *
 * Raft compares logs only by index and term, and assumes that all state machines begin in the same state. A restore
 * breaks that assumption: it writes a state that no leader has sent, at the same index and term as any other restore,
 * and at those of the first entries of a new cluster. Two restores of one file differ too, because each takes its first
 * revision from the clock. Such nodes would accept each other's entries, and apply them with different results.
 *
 * So each restore has a random id, which the nodes compare in their handshake. A cluster that began without data has
 * the empty id. A node that joins a restored cluster adopts the id, and records it before it accepts any entry.
 *
 * Empty nodes have nothing to load, so they may elect a leader before they meet a restored member. From that meeting on
 * they serve no keys, unless their store has taken a write by then. Such a store has users, and a stray restored
 * directory must not stop it.
 */
import type { EnvelopeOf } from '../../net/protocol.ts';
import type { NodeId } from '../../raft/entry.ts';

const RESTORE_REMEDY = 'stop all nodes, restore once, and copy the directories to their machines';

/** What one of the two nodes of a handshake says about its beginning. */
export interface Origin extends Pick<EnvelopeOf<'hello'>, 'restoreId' | 'isLogEmpty' | 'isReceiverAdded'> {
  readonly id: NodeId;
}

/**
 * Returns whether `node` takes over the restore id of `peer`. It must not take the id of the first node that it meets,
 * which may come from a stray restore. It waits for a node whose cluster has added it.
 */
export function shouldAdoptRestoreId(node: Origin, peer: Origin): boolean {
  return canAdoptRestoreId(node) && peer.restoreId !== '' && peer.isReceiverAdded;
}

/** A node without any state has nothing that could differ from the state of a restored cluster. */
export function canAdoptRestoreId({ restoreId, isLogEmpty }: Origin): boolean {
  return restoreId === '' && isLogEmpty;
}

/**
 * Explains why two nodes with different restore ids refuse each other. A restored directory may hold the only good copy
 * of the data, so no remedy gives one up.
 *
 * @param describeReplacement returns the commands that replace a member that has lost its data
 */
export function describeRestoreMismatch(a: Origin, b: Origin, describeReplacement: (id: NodeId) => string): string {
  if (a.restoreId !== '' && b.restoreId !== '') {
    return `n${a.id} and n${b.id} come from separate restores, so their data differ: ${RESTORE_REMEDY}`;
  }

  const [restored, other] = a.restoreId === '' ? [b, a] : [a, b];
  const problem = `n${restored.id} comes from the restore of a backup, but n${other.id} does not`;
  const text = `${problem}. To restore a cluster, ${RESTORE_REMEDY}`;
  return other.isLogEmpty ? `${text}. If n${other.id} has only lost its disk, ${describeReplacement(other.id)}` : text;
}

/** Explains why a node with an empty store serves no keys while a restored member runs. */
export function describeEmptyStore(restoredMember: NodeId): string {
  const problem = `n${restoredMember} comes from the restore of a backup, but this node does not, so it serves no keys`;
  return `${problem}. To restore a cluster, ${RESTORE_REMEDY}`;
}
