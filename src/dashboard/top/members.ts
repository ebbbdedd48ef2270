/** Derives the members of a cluster, and its leader, from the answers of the endpoints. */

import { resolveReportedAddress, tryParseAddress } from '../../net/address.ts';
import type { MemberStatus } from '../../net/protocol.ts';
import type { Quorums } from '../../raft/membership.ts';
import { countVoters, lacksMajority } from '../majorities.ts';
import type { ProbeState } from './probe.ts';
import type { RemoteStatus } from './status.ts';

/** The failure of a member whose address is now used by a node of another cluster. */
export const OTHER_CLUSTER_FAILURE = 'a node of another cluster answers at its address';

export interface Member extends Pick<MemberStatus, 'id' | 'role'> {
  /** Where the member is asked, or an empty string if it cannot be asked. */
  readonly endpoint: string;
  /** The address that names the member's machine: its endpoint, or else its address for peers. */
  readonly address: string;
  /** The present status. It is undefined unless the member answers. */
  readonly status: RemoteStatus | undefined;
  /** The last status, however old. It is undefined if the member has never answered. */
  readonly lastStatus: RemoteStatus | undefined;
  /** Why there is no present status. It is undefined if there is one, or if the first request is under way. */
  readonly failure: string | undefined;
}

interface Answer {
  readonly endpoint: string;
  readonly status: RemoteStatus;
}

/**
 * Returns the members according to the most up-to-date log among the nodes that answer, or else the previous members.
 * An answer counts for the id that it names, and only if it comes from the given cluster.
 */
export function updateMembers(
  previousMembers: readonly Member[],
  probes: ReadonlyMap<string, ProbeState>,
  cluster: string,
): readonly Member[] {
  const answers = [...probes]
    .flatMap(([endpoint, { status, failure }]) =>
      status?.cluster === cluster && failure === undefined ? { endpoint, status } : [],
    )
    .toSorted(
      ({ status: { raft: a } }, { status: { raft: b } }) => b.last.term - a.last.term || b.last.index - a.last.index,
    );
  const newestMembers = answers.find(({ status }) => status.members.length > 0)?.status.members;

  // If one node has begun anew, the others may have too. Their last answers would then be from another history.
  const hasBegunAnew = answers.some(({ status }) =>
    previousMembers.some(({ id, lastStatus }) => id === status.raft.id && hasLostHistory(lastStatus, status)),
  );

  return (newestMembers ?? previousMembers).map(({ id, role, address }) => {
    const previous = previousMembers.find((member) => member.id === id);
    const answer = answers.find(({ status }) => status.raft.id === id);
    const endpoint = answer?.endpoint ?? findReportedEndpoint(id, answers) ?? previous?.endpoint ?? '';
    return {
      id,
      role,
      endpoint,
      address: endpoint === '' ? address : endpoint,
      status: answer?.status,
      lastStatus: answer?.status ?? (hasBegunAnew ? undefined : previous?.lastStatus),
      failure: answer === undefined ? explainMissingAnswer(id, endpoint, probes.get(endpoint), answers) : undefined,
    };
  });
}

/** Within one history, a node's term never goes back, and its log keeps every entry that it has applied. */
function hasLostHistory(earlier: RemoteStatus | undefined, { raft }: RemoteStatus): boolean {
  return earlier !== undefined && (raft.term < earlier.raft.term || raft.last.index < earlier.raft.applied);
}

function findReportedEndpoint(id: number, answers: readonly Answer[]): string | undefined {
  for (const { endpoint, status } of answers) {
    const member = status.members.find((each) => each.id === id);
    const isUsable = member !== undefined && !member.isLocalOnly && tryParseAddress(member.client) !== undefined;
    if (isUsable) return resolveReportedAddress(endpoint, member.client);
  }
  return undefined;
}

function explainMissingAnswer(
  id: number,
  endpoint: string,
  probe: ProbeState | undefined,
  answers: readonly Answer[],
): string | undefined {
  if (endpoint === '') {
    const isLocalOnly = answers.some(({ status }) => status.members.some((each) => each.id === id && each.isLocalOnly));
    return isLocalOnly ? 'it accepts only local clients' : 'its client address is unknown';
  }
  if (probe?.failure !== undefined) return probe.failure.reason;
  if (probe?.status === undefined) return undefined;
  const isSameCluster = answers.some((answer) => answer.endpoint === endpoint);
  return isSameCluster ? `n${probe.status.raft.id} answers at its address` : OTHER_CLUSTER_FAILURE;
}

/** The leader of the highest term that has one. `status` is undefined if only its followers say that it leads. */
export interface Leader {
  readonly id: number;
  readonly term: number;
  readonly status: RemoteStatus | undefined;
}

export function findLeader(members: readonly Member[]): Leader | undefined {
  const claims = members.flatMap(({ status }) => (status === undefined || status.raft.leader === 0 ? [] : status.raft));
  const [claim] = claims.toSorted((a, b) => b.term - a.term);
  if (claim === undefined) return undefined;

  const { leader: id, term } = claim;
  const status = members.find((member) => member.id === id)?.status;
  // The node's own word counts more than that of its followers, unless it is from an earlier term.
  if (status === undefined || status.raft.term < term) return { id, term, status: undefined };
  return status.raft.role === 'leader' ? { id, term, status } : undefined;
}

/** Whether a member says that it follows the leader. This includes the leader itself. */
export function isFollowing({ status }: Member, leader: Leader): boolean {
  return status?.raft.leader === leader.id && status.raft.term === leader.term;
}

/** Returns the voters, or during joint consensus those of C-old and those of C-new. */
export function listQuorums(members: readonly Member[]): Quorums {
  const isJoint = members.some(({ role }) => role === 'leaving' || role === 'joining');
  return (isJoint ? ['leaving', 'joining'] : ['voter']).map((side) =>
    members.filter(({ role }) => role === 'voter' || role === side).map(({ id }) => id),
  );
}

/** Whether the members that answer are a majority, so that no leader can commit without one of them. */
export function doesMajorityAnswer(members: readonly Member[]): boolean {
  const answeringIds = members.filter(({ status }) => status !== undefined).map(({ id }) => id);
  return !countVoters(listQuorums(members), answeringIds).some(lacksMajority);
}
