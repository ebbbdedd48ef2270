/** Converts the status of an etcd member to Oxide-KV's status format. */

import type { TypeOf } from '../../lib/codec/schema.ts';
import { getValueAtPath } from '../../lib/validate.ts';
import type { MembersResponse, StatusResponse } from '../../net/grpc/etcd-messages.ts';
import { type StatusDocument, parseStatusMembers } from '../status-document.ts';

/**
 * Converts the responses of the MemberList and Status calls. etcd's 64-bit member ids do not fit into a JavaScript
 * number, so the members are numbered from 1 in the order of `etcdctl member list`.
 */
export function convertEtcdStatus(
  { members }: TypeOf<typeof MembersResponse>,
  status: TypeOf<typeof StatusResponse>,
): StatusDocument {
  const { header, leader, raftTerm: term, raftIndex: commit, raftAppliedIndex: applied } = status;
  const listedIds = members.map(({ ID }) => ID).toSorted((a, b) => (a < b ? -1 : 1));
  // `etcd grpc-proxy` lists only itself, with the id 0, but passes on the status of a member.
  const ids = [...new Set([...listedIds, header?.member_id, leader])];
  const toNodeId = (id = 0n): number => ids.indexOf(id) + 1;
  const memberEntries = members.map(({ ID, isLearner, peerURLs, clientURLs }) => ({
    id: toNodeId(ID),
    role: isLearner ? 'learner' : 'voter',
    address: getFirstAddress(peerURLs),
    client: getFirstAddress(clientURLs),
  }));

  const id = toNodeId(header?.member_id);
  const leaderId = leader === 0n ? 0 : toNodeId(leader);
  const leaderEntry = memberEntries.find((member) => member.id === leaderId);
  return {
    version: `etcd ${status.version}`,
    cluster: (header?.cluster_id ?? 0n).toString(16),
    raft: { id, role: id === leaderId ? 'leader' : 'follower', term, leader: leaderId, commit, applied },
    members: memberEntries,
    leader: leaderId === 0 ? null : { id: leaderId, client: leaderEntry?.client ?? '' },
    revision: header?.revision ?? 0,
    problems: status.errors,
  };
}

/** Whether a status came through `etcd grpc-proxy`, which does not list the member that has responded. */
export function isProxyStatus(document: StatusDocument): boolean {
  const responderId = getValueAtPath(document, 'raft', 'id');
  return !parseStatusMembers(document).some(({ id }) => id === responderId);
}

/** Returns the first URL without its scheme. */
function getFirstAddress([url = '']: readonly string[]): string {
  return url.replace(/^https?:\/\//, '');
}
