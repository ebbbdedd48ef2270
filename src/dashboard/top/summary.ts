/**
 * Summarizes the answers of the members for the dashboard. A node that does not answer may have crashed, or may only be
 * out of reach from here, so nothing is concluded from its silence: the leader knows whether that node replies.
 */

import { isLearner } from '../../net/protocol.ts';
import { type VoterCounts, countVoters, describeJointConsensus, nameLackingConfigs } from '../majorities.ts';
import type { ClusterSummary, InspectedNode, NodeFault, NodeSummary } from '../state/dashboard-state.ts';
import type { EventText } from '../state/event-text.ts';
import { makePrintable } from '../terminal/text.ts';
import {
  doesMajorityAnswer,
  findLeader,
  isFollowing,
  type Leader,
  listQuorums,
  type Member,
  OTHER_CLUSTER_FAILURE,
} from './members.ts';

export function summarizeMembers(members: readonly Member[]): readonly NodeSummary[] {
  const leader = findLeader(members);
  return members.map((member) => summarizeMember(member, leader));
}

function summarizeMember(member: Member, leader: Leader | undefined): NodeSummary {
  const { id, role: memberRole, address, status, lastStatus } = member;
  const raft = lastStatus?.raft;
  const peer = id === leader?.id ? undefined : leader?.status?.raft.peers.find((each) => each.id === id);

  // Nodes answer at slightly different moments. Of two indexes that contradict each other, the earlier one is shown, so
  // that a follower is not ahead of its leader, and a matchIndex is not ahead of the log.
  const isInStep = leader !== undefined && isFollowing(member, leader) && raft?.last.term === leader.term;
  const leaderRaft = isInStep ? leader.status?.raft : undefined;
  const commitIndex = Math.min(raft?.commit ?? 0, leaderRaft?.commit ?? Infinity);
  const lastIndex = Math.min(raft?.last.index ?? 0, leaderRaft?.last.index ?? Infinity);

  return {
    id,
    role: findRole(member),
    state: status === undefined ? 'stopped' : 'running',
    memberRole,
    faults: listFaults(member, leader),
    threadId: undefined,
    remote: {
      address: makePrintable(address),
      hasAnswered: lastStatus !== undefined,
      quotaPercent: status?.quotaBytes ? Math.floor((100 * status.quotaUsedBytes) / status.quotaBytes) : undefined,
    },
    term: raft?.term ?? 0,
    votedFor: raft?.vote ?? 0,
    commitIndex,
    lastApplied: Math.min(raft?.applied ?? 0, commitIndex),
    firstIndex: raft?.first ?? 1,
    lastIndex,
    terms: lastStatus?.termStarts ?? [],
    entryNames: nameConfigEntry(lastStatus),
    progress: peer && { matchIndex: Math.min(peer.match, isInStep ? lastIndex : Infinity), nextIndex: peer.next },
  };
}

/** A status tells only of the latest configuration, and not whether that has added a learner or changed the voters. */
function nameConfigEntry(status: Member['status']): ReadonlyMap<number, string> {
  if (status === undefined) return new Map();
  const roles = status.members.map(({ role }) => role);
  const plainName = roles.some(isLearner) ? 'members' : 'C-new';
  return new Map([
    [status.configIndex, roles.includes('joining') || roles.includes('leaving') ? 'C-old,new' : plainName],
  ]);
}

/** A node is a learner until its own log makes it a voter (§6). */
function findRole({ id, role, status }: Member): NodeSummary['role'] {
  if (status === undefined) return 'unknown';
  const ownRole = status.members.find((member) => member.id === id)?.role ?? role;
  return isLearner(ownRole) && status.raft.role === 'follower' ? 'learner' : status.raft.role;
}

function listFaults(member: Member, leader: Leader | undefined): readonly NodeFault[] {
  const { status } = member;
  if (status === undefined) return ['no answer'];
  const { storage } = status;
  const faults: readonly (NodeFault | false)[] = [
    storage !== 'ok' && (storage === 'full' || storage === 'conflict' ? storage : `disk ${storage}`),
    status.isDisputed && 'disputed',
    leader?.status !== undefined && !isInContact(member, leader) && 'no contact',
  ];
  return faults.filter((fault) => fault !== false);
}

function isInContact(member: Member, leader: Leader): boolean {
  return isFollowing(member, leader) && leader.status?.silentPeers.includes(member.id) !== true;
}

export function summarizeRemoteCluster(members: readonly Member[]): ClusterSummary {
  const leader = findLeader(members);
  const health = assessHealth(members, leader);
  const answeringMembers = members.filter(({ status }) => status !== undefined);
  const isStale = answeringMembers.length === 0;

  const statuses = members.flatMap(({ status, lastStatus }) => (isStale ? lastStatus : status) ?? []);
  const [newest] = statuses.toSorted((a, b) => b.revision - a.revision);
  const voterCounts = countVoters(
    listQuorums(members),
    answeringMembers.map(({ id }) => id),
  );
  const keysLabel = newest?.keys === 1 ? 'key' : 'keys';

  return {
    isRemote: true,
    title: { wide: 'running cluster · read-only', narrow: 'read-only' },
    health,
    leader: leader?.id ?? 0,
    term: leader?.term ?? Math.max(0, ...statuses.map(({ raft }) => raft.term)),
    voterCounts,
    acknowledgedCount: newest?.keys ?? 0,
    countLabel: { wide: keysLabel, narrow: keysLabel },
    verdict: { text: `${isStale ? 'last seen at ' : ''}revision ${newest?.revision ?? '?'}`, tone: 'plain' },
    outcome: describeJointSituation(voterCounts, leader) ?? describeSituation(members, leader, health),
    alert: describeProblems(members),
    hasProgress: true,
    clientAddress: makePrintable(answeringMembers[0]?.endpoint ?? ''),
    loadRate: 0,
  };
}

function assessHealth(members: readonly Member[], leader: Leader | undefined): ClusterSummary['health'] {
  // If only a minority answers, the others may well have a leader.
  if (leader === undefined) return doesMajorityAnswer(members) ? 'NO LEADER' : 'UNKNOWN';
  if (leader.status === undefined) return 'UNKNOWN';
  const voters = members.filter(({ role }) => !isLearner(role));
  const isWorking = (voter: Member): boolean =>
    voter.status === undefined ? doesReplyToLeader(voter, leader) : listFaults(voter, leader).length === 0;
  return voters.every(isWorking) ? 'HEALTHY' : 'DEGRADED';
}

function doesReplyToLeader({ id }: Member, { status }: Leader): boolean {
  return status !== undefined && status.raft.peers.some((peer) => peer.id === id) && !status.silentPeers.includes(id);
}

/** Only a leader knows which nodes reach it. Without one, all that is known is which nodes answer here. */
function describeJointSituation(counts: VoterCounts, leader: Leader | undefined): EventText | undefined {
  if (counts.every(({ upCount }) => upCount === 0) || counts.length === 1) return undefined;
  if (leader?.status === undefined) {
    const names = nameLackingConfigs(counts);
    return describeJointConsensus(counts, names === undefined ? [] : [`No majority of ${names} answers here.`]);
  }

  const quorums = counts.map(({ voters }) => voters);
  const { silentPeers } = leader.status;
  const names = nameLackingConfigs(
    countVoters(
      quorums,
      quorums.flat().filter((id) => !silentPeers.includes(id)),
    ),
  );
  return describeJointConsensus(counts, names === undefined ? [] : [`n${leader.id} hears no majority of ${names}.`]);
}

function describeSituation(
  members: readonly Member[],
  leader: Leader | undefined,
  health: ClusterSummary['health'],
): EventText {
  if (members.every(({ status }) => status === undefined)) {
    const text = members.some(({ failure }) => failure === OTHER_CLUSTER_FAILURE)
      ? 'No node of this cluster answers, but another cluster does. To see that one, quit and start top again.'
      : 'No node answers. They may be down, or this machine may be cut off.';
    return { text, tone: 'bad' };
  }

  const nameMembers = (label: string, isNamed: (member: Member) => boolean): string => {
    const names = members.filter(isNamed).map(({ id }) => `n${id}`);
    return names.length === 0 ? '' : ` ${label} ${names.join(' ')}.`;
  };
  const missingText = nameMembers('No answer here from', ({ status }) => status === undefined);
  if (leader === undefined) return { text: `No node that answers is the leader.${missingText}`, tone: 'bad' };

  if (leader.status === undefined) {
    const witnessText = nameMembers('according to', (member) => isFollowing(member, leader));
    return { text: `n${leader.id} leads in term ${leader.term}${witnessText}${missingText}`, tone: 'warning' };
  }

  const { silentPeers } = leader.status;
  const isFollower = (member: Member): boolean =>
    member.status === undefined ? doesReplyToLeader(member, leader) : isFollowing(member, leader);
  const followerText = nameMembers('It is followed by', (each) => each.id !== leader.id && isFollower(each));
  const silentText = nameMembers('It gets no replies from', ({ id }) => silentPeers.includes(id));
  return {
    text: `n${leader.id} leads in term ${leader.term}.${followerText}${silentText}${missingText}`,
    tone: health === 'HEALTHY' ? 'good' : 'warning',
  };
}

function describeProblems(members: readonly Member[]): string | undefined {
  const problems = members.flatMap(({ id, status }) => status?.problems.map((text) => `n${id}: ${text}`) ?? []);
  const [first, ...others] = problems;
  if (first === undefined) return undefined;
  return makePrintable(first) + (others.length === 0 ? '' : ` (${others.length} more in the nodes' details)`);
}

export function inspectMember({ id, endpoint, status, lastStatus, failure }: Member): InspectedNode {
  const failureText = failure === undefined ? '' : `No answer: ${failure}.`;
  const staleText = status === undefined && lastStatus !== undefined ? ' All values are from its last answer.' : '';
  return {
    id,
    state: status === undefined ? 'stopped' : 'running',
    reason: (failureText + staleText).trim(),
    client: makePrintable(endpoint),
    status: lastStatus && { ...lastStatus, problems: status?.problems ?? [] },
  };
}
