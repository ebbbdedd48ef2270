/** Reads the JSON document in which a node reports its status. */

import { getValueAtPath, isObject } from '../lib/validate.ts';
import { isLoopback, tryParseAddress } from '../net/address.ts';
import type { MemberStatus } from '../net/protocol.ts';

/** A node may be broken or hostile. These limits, which no correct node reaches, bound the work that it can cause. */
export const STATUS_MEMBERS_MAX = 32;
export const STATUS_PROBLEMS_MAX = 64;
const TEXT_CHARS_MAX = 1000;

/** Field names are in snake_case (see server/json-lines/replies.ts). */
export type StatusDocument = Readonly<Record<string, unknown>>;

/**
 * A member as listed in a status. Its role may be any string, because another version of the server may have more
 * roles.
 */
export interface MemberEntry extends Omit<MemberStatus, 'role'> {
  readonly role: string;
}

export function parseStatusMembers({ members }: StatusDocument): readonly MemberEntry[] {
  return (Array.isArray(members) ? members : [])
    .slice(0, STATUS_MEMBERS_MAX)
    .filter(isObject)
    .map((member) => ({
      id: typeof member['id'] === 'number' ? member['id'] : NaN,
      role: toText(member['role']),
      address: toText(member['address']),
      client: toText(member['client']),
    }));
}

/**
 * Whether a member is out of reach because it accepts only local clients (the default with `--secret`) and runs on
 * another machine. "Another machine" is relative to the node that reported `status`.
 */
export function isLocalOnly({ address, client }: MemberEntry, status: StatusDocument): boolean {
  const self = parseStatusMembers(status).find(({ id }) => id === getValueAtPath(status, 'raft', 'id'));
  const [host, clientHost, ownHost] = [address, client, self?.address ?? ''].map((text) => tryParseAddress(text)?.host);
  if (host === undefined || clientHost === undefined || ownHost === undefined) return false;
  return isLoopback(clientHost) && !isLoopback(host) && host !== ownHost;
}

/**
 * Whether the node is to become a voter, but its promotion may not be committed yet. A status does not say what its
 * newest configuration has changed, so this holds for any voter until that configuration is committed.
 */
export function isBeingPromoted(status: StatusDocument): boolean {
  const readNumber = (field: string): number => Number(getValueAtPath(status, 'raft', field));
  const role = parseStatusMembers(status).find(({ id }) => id === readNumber('id'))?.role;
  if (role === 'voter') return readNumber('config_index') > readNumber('commit');
  return role === 'promoting' || role === 'joining';
}

/**
 * Whether the members of a status include all changes up to `readIndex`, and none that may still be lost. A node uses
 * the newest configuration in its log, even before that is committed (§6). An etcd reports only committed members.
 */
export function hasCommittedMembers(status: StatusDocument, readIndex: number): boolean {
  const configIndex = Number(getValueAtPath(status, 'raft', 'config_index') ?? 0);
  return Number(getValueAtPath(status, 'raft', 'commit')) >= Math.max(configIndex, readIndex);
}

export function getClusterName({ cluster }: StatusDocument): string {
  return toText(cluster);
}

export function describeClusterMismatch(endpoint: string, otherEndpoint: string): string {
  return `${endpoint} and ${otherEndpoint} belong to different clusters: list the endpoints of one cluster, or separate shards with +`;
}

/** Shortens a text from a node, such as a problem or an error message. The result is not yet safe to print. */
export function limitText(text: string): string {
  return text.length > TEXT_CHARS_MAX ? `${text.slice(0, TEXT_CHARS_MAX - 1)}…` : text;
}

function toText(value: unknown): string {
  return typeof value === 'string' ? limitText(value) : '';
}
