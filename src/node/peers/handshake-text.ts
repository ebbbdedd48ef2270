/**
 * Explains why two nodes with different cluster names refuse each other. Neither node can know which of them is wrong,
 * and both log the same text. So the text blames neither, and gives up no directory that may hold data.
 */
import type { NodeId } from '../../raft/entry.ts';
import { describeListDifference, listExtraAddresses, parseClusterMembers } from '../../storage/cluster-name.ts';

/** The remedy when a node that was started with `--join` seems to belong to another cluster. */
const JOIN_REMEDY =
  'a node that joins needs an empty directory, an --id of its own, ' +
  'and the same --cluster as the members or, if they have none, --peers with the addresses of all initial members';
const ADDRESS_REMEDY =
  'Correct --peers or --addr on the wrong node; if it never joined a cluster, give it a new --data directory';

/** What one of the two nodes of a handshake says about its cluster. */
interface Claim {
  readonly id: NodeId;
  readonly cluster: string;
  /** Whether the node was started to join a cluster, and has not been added yet. */
  readonly isWaitingToJoin: boolean;
}

export function describeClusterMismatch(peer: Claim, own: Claim): string {
  const isEitherJoining = peer.isWaitingToJoin || own.isWaitingToJoin;
  const peerMembers = parseClusterMembers(peer.cluster);
  const ownMembers = parseClusterMembers(own.cluster);
  if (peerMembers === undefined || ownMembers === undefined) {
    const problem = `n${peer.id} belongs to another cluster: to "${peer.cluster}", not to "${own.cluster}"`;
    return isEitherJoining ? `${problem}; ${JOIN_REMEDY}` : problem;
  }

  // A wrong list can give the peer the id of another node, so only its address tells which machine is meant.
  const peerAddress = peerMembers.get(peer.id);
  const peerName = peerAddress === undefined ? `n${peer.id}` : `n${peer.id} at ${peerAddress}`;
  const difference = describeListDifference([peerName, peerMembers], [`n${own.id}`, ownMembers]);
  if (isEitherJoining) return `${difference}; ${JOIN_REMEDY}`;

  // A node adds its own address to its list. If that address has changed, its list is therefore longer by one.
  const differing = [...listExtraAddresses(peerMembers, ownMembers), ...listExtraAddresses(ownMembers, peerMembers)];
  const unlistedNode = [peer, own].find(({ id }) => {
    const address = id === peer.id ? peerAddress : ownMembers.get(id);
    return differing.length === 1 && differing[0] === address;
  });
  if (unlistedNode === undefined) return `${difference}. ${ADDRESS_REMEDY}`;

  const otherName = unlistedNode === peer ? `n${own.id}` : peerName;
  const problem = `${otherName} does not list ${differing[0]}, the --addr of n${unlistedNode.id}`;
  return `${problem}. Has that address changed? ${ADDRESS_REMEDY}`;
}
