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

/** What one of the two nodes of a handshake says about its beginning. */
export type Origin = Pick<EnvelopeOf<'hello'>, 'restoreId' | 'isLogEmpty' | 'isReceiverAdded'>;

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
