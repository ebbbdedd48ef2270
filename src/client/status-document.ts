/** A node's status as its server sends it. */
import { isObject } from '../lib/validate.ts';
import type { MemberStatus } from '../net/protocol.ts';

/** Names are in snake_case, see server/json-lines/replies.ts. */
export type StatusDocument = Readonly<Record<string, unknown>>;

/** A member in a status; another version may know other standings. */
export interface MemberEntry extends Omit<MemberStatus, 'standing'> {
  readonly standing: string;
}

/** The members in a status. */
export function membersIn({ members }: StatusDocument): readonly MemberEntry[] {
  return (Array.isArray(members) ? members : []).filter(isObject).map((member) => ({
    id: Number(member['id']),
    standing: textIn(member['standing']),
    address: textIn(member['address']),
    client: textIn(member['client']),
  }));
}

/** The name of the cluster that the node of a status belongs to. */
export function clusterIn({ cluster }: StatusDocument): string {
  return textIn(cluster);
}

/** The error message for endpoints of different clusters. */
export function differentClustersText(one: string, other: string): string {
  return `${one} and ${other} belong to different clusters: list the endpoints of one cluster, or separate shards with +`;
}

function textIn(value: unknown): string {
  return typeof value === 'string' ? value : '';
}
