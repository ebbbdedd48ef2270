/**
 * A configuration lists the members of the cluster, and is stored as an entry of the log (§6, thesis §4.3). A change of
 * voters goes through a joint configuration, in which majorities of both the old and the new voters must agree. This
 * file has only pure functions. The leader and the rules decide when a change is allowed.
 */

import { decodeUtf8, encodeUtf8 } from '../lib/bytes.ts';
import {
  type Validator,
  tryValidate,
  expectList,
  expectNatural,
  expectPair,
  parseJson,
  expectFields,
  expectText,
  mapValidator,
} from '../lib/validate.ts';
import type { LogIndex, NodeId } from './entry.ts';

/**
 * The lists of a configuration are sorted. `promoting` is a subset of `learners`, and `outgoing` may overlap any other
 * list.
 */
export interface Config {
  readonly voters: readonly NodeId[];
  /** The old voters of a joint configuration. The list is empty in any other configuration. */
  readonly outgoing: readonly NodeId[];
  /** Members that receive the log without a vote (thesis §4.2.1). */
  readonly learners: readonly NodeId[];
  /** Learners that become voters when they have caught up. */
  readonly promoting: readonly NodeId[];
  /** The network addresses, which are opaque to Raft. An address is missing if the host knows it from elsewhere. */
  readonly addresses: ReadonlyMap<NodeId, string>;
  /**
   * Maps each member to the index of the entry that added it. Initial members are omitted. If a node is removed and
   * added again, the index distinguishes the new membership from the old one.
   */
  readonly addedAtIndex: ReadonlyMap<NodeId, LogIndex>;
}

/** A change that an operator requests. Several changes in one request take effect together. */
export type MemberChange =
  /** Adds a learner that is promoted to a voter when it has caught up. */
  | { readonly kind: 'add'; readonly node: NodeId; readonly address: string }
  /** Adds a learner that is not promoted automatically. */
  | { readonly kind: 'addLearner'; readonly node: NodeId; readonly address: string }
  /** Promotes a learner to a voter immediately. */
  | { readonly kind: 'promote'; readonly node: NodeId }
  | { readonly kind: 'remove'; readonly node: NodeId };

/** A machine-readable reason why a change is invalid. */
export type ChangeProblem =
  | 'named_twice'
  /** No majority of the new voters has replied recently. */
  | 'no_majority'
  /** The new voters have no majority without a node that has run out of disk space or of another resource. */
  | 'no_write_majority'
  /** A learner is to be promoted before it has received enough of the log. */
  | 'not_caught_up'
  | 'already_member'
  | 'not_member'
  | 'cannot_remove_last_server'
  | 'too_many_members'
  | 'empty_change';

/** The maximum number of members, including learners. */
export const MEMBERS_MAX = 15;
const ADDRESS_PATTERN = /^[^]{0,256}$/;

/**
 * The groups of voters, each of which must agree by a majority. A joint configuration has two groups, and any other has
 * one.
 */
export type Quorums = readonly (readonly NodeId[])[];

/** Creates the first configuration of a cluster. */
export function bootstrapConfig(voters: readonly NodeId[], addresses: ReadonlyMap<NodeId, string> = new Map()): Config {
  const noNodes: readonly NodeId[] = [];
  const config = { voters: sortIds(voters), outgoing: noNodes, learners: noNodes, promoting: noNodes };
  return dropNonMembers({ ...config, addresses, addedAtIndex: new Map() });
}

/** Whether majorities of both the old and the new voters must agree. */
export function isJoint(config: Config): boolean {
  return config.outgoing.length > 0;
}

/**
 * A `learner` receives the log but does not vote. A `promoting` member is a learner that becomes a voter once it has
 * caught up. During joint consensus, a `joining` member votes only in the new configuration, and a `leaving` member
 * only in the old one.
 */
export type MemberRole = 'voter' | 'learner' | 'promoting' | 'joining' | 'leaving';

/** Returns the role of a node that is a member of `config`. */
export function getMemberRole(config: Config, id: NodeId): MemberRole {
  const isInNewConfig = config.voters.includes(id);
  const isInOldConfig = config.outgoing.includes(id);
  if (!isInNewConfig && !isInOldConfig) return config.promoting.includes(id) ? 'promoting' : 'learner';
  if (!isJoint(config) || isInNewConfig === isInOldConfig) return 'voter';
  return isInNewConfig ? 'joining' : 'leaving';
}

/** Returns all nodes that receive the log, sorted. */
export function listMembers(config: Config): readonly NodeId[] {
  return sortIds([...config.voters, ...config.outgoing, ...config.learners]);
}

/** Whether a node is among the voters, or among the old voters of a joint configuration. */
export function isVoter(config: Config, id: NodeId): boolean {
  return config.voters.includes(id) || config.outgoing.includes(id);
}

function isAddition(change: MemberChange): change is Extract<MemberChange, { readonly address: string }> {
  return 'address' in change;
}

/**
 * Returns the configuration to append for `changes`. It is a joint configuration if the voters change.
 *
 * @param config the current configuration, which must not be joint
 * @param index the index of the entry that will hold the new configuration
 * @returns the problem and the node concerned if a change is invalid
 */
export function applyMemberChanges(
  config: Config,
  changes: readonly MemberChange[],
  index: LogIndex,
):
  | { readonly ok: true; readonly config: Config }
  | { readonly ok: false; readonly problem: ChangeProblem; readonly node: NodeId } {
  const voters = new Set(config.voters);
  const learners = new Set(config.learners);
  const promoting = new Set(config.promoting);
  const addresses = new Map(config.addresses);
  const addedAtIndex = new Map(config.addedAtIndex);
  const changedNodes = new Set<NodeId>();
  if (changes.length === 0) return { ok: false, problem: 'empty_change', node: 0 };

  for (const change of changes) {
    const { node } = change;
    const isMember = voters.has(node) || learners.has(node);
    // A node may be named only once. If it were removed and added in one step, it might have lost its data, but would
    // still count among the old voters.
    if (changedNodes.has(node)) return { ok: false, problem: 'named_twice', node };
    changedNodes.add(node);
    const isNew = isAddition(change);
    if (isNew && isMember) return { ok: false, problem: 'already_member', node };
    if (!isNew && !isMember) return { ok: false, problem: 'not_member', node };

    if (isNew) {
      // A new node begins without a vote, so that it delays no commit while it catches up (§6).
      learners.add(node);
      if (change.kind !== 'addLearner') promoting.add(node);
      addresses.set(node, change.address);
      addedAtIndex.set(node, index);
    } else if (change.kind === 'promote') {
      if (voters.has(node)) return { ok: false, problem: 'already_member', node };
      learners.delete(node);
      promoting.delete(node);
      voters.add(node);
    } else {
      voters.delete(node);
      learners.delete(node);
      promoting.delete(node);
    }

    if (voters.size === 0) return { ok: false, problem: 'cannot_remove_last_server', node };
    if (voters.size + learners.size > MEMBERS_MAX) return { ok: false, problem: 'too_many_members', node };
  }

  // Only a change of the voters needs a joint configuration (§6).
  const hasSameVoters = voters.size === config.voters.length && config.voters.every((id) => voters.has(id));
  const next: Config = {
    voters: sortIds(voters),
    outgoing: hasSameVoters ? [] : config.voters,
    learners: sortIds(learners),
    promoting: sortIds(promoting),
    addresses,
    addedAtIndex,
  };
  return { ok: true, config: dropNonMembers(next) };
}

/** Returns the configuration that follows a joint configuration. It has only the new voters. */
export function leaveJointConfig(joint: Config): Config {
  return dropNonMembers({ ...joint, outgoing: [] });
}

/** Drops the `addresses` and `addedAtIndex` entries of nodes that are not members. */
function dropNonMembers(config: Config): Config {
  const members = listMembers(config);
  return {
    ...config,
    addresses: new Map([...config.addresses].filter(([id]) => members.includes(id))),
    addedAtIndex: new Map([...config.addedAtIndex].filter(([id]) => members.includes(id))),
  };
}

/** Formats a configuration for people, such as `n1 n2 n3` or `joint: n1 n2 n3 → n1 n2 n4 learning: n5`. */
export function describeConfig(config: Config): string {
  const parts = [formatNodeIds(config.voters)];
  if (isJoint(config)) parts.unshift(`joint: ${formatNodeIds(config.outgoing)} →`);
  if (config.learners.length > 0) parts.push(`learning: ${formatNodeIds(config.learners)}`);
  return parts.join(' ');
}

/** Names the entry at `index` that holds a configuration, as in §6: `add n4`, `C-old,new` or `C-new`. */
export function nameConfigEntry(config: Config, index: LogIndex): string {
  if (isJoint(config)) return 'C-old,new';
  const learner = config.learners.find((id) => config.addedAtIndex.get(id) === index);
  return learner === undefined ? 'C-new' : `add n${learner}`;
}

export function formatNodeIds(ids: readonly NodeId[]): string {
  return ids.map((id) => `n${id}`).join(' ');
}

/** Encodes the payload of a config entry. It is JSON, so that people can read it in the log. */
export function encodeConfig(config: Config): Uint8Array {
  return encodeUtf8(JSON.stringify(toPlainConfig(config)));
}

/** The inverse of {@link encodeConfig}. Returns undefined for an invalid payload. */
export function decodeConfig(payload: Uint8Array): Config | undefined {
  return tryValidate(CONFIG_VALIDATOR, parseJson(decodeUtf8(payload)));
}

const SORTED_IDS_VALIDATOR: Validator<readonly NodeId[]> = mapValidator(
  expectList(expectNatural(1), 2 * MEMBERS_MAX),
  (ids) => (ids.every((id, i) => i === 0 || (ids[i - 1] ?? 0) < id) ? ids : undefined),
);

function expectNodeMap<T>(validator: Validator<T>): Validator<ReadonlyMap<NodeId, T>> {
  return mapValidator(expectList(expectPair(expectNatural(1), validator)), (pairs) => new Map(pairs));
}

/** Validates and reads the result of {@link toPlainConfig}. */
export const CONFIG_VALIDATOR: Validator<Config> = mapValidator(
  expectFields({
    voters: SORTED_IDS_VALIDATOR,
    outgoing: SORTED_IDS_VALIDATOR,
    learners: SORTED_IDS_VALIDATOR,
    promoting: SORTED_IDS_VALIDATOR,
    addresses: expectNodeMap(expectText(ADDRESS_PATTERN)),
    addedAtIndex: expectNodeMap(expectNatural(1)),
  }),
  (config) => {
    const { voters, learners, promoting } = config;
    const members = listMembers(config);
    const isValid =
      (voters.length > 0 || members.length === 0) &&
      !learners.some((id) => voters.includes(id)) &&
      promoting.every((id) => learners.includes(id));
    return isValid ? config : undefined;
  },
);

/** Converts a configuration to plain data for JSON, which {@link CONFIG_VALIDATOR} reads. */
export function toPlainConfig(config: Config): unknown {
  return { ...config, addresses: [...config.addresses], addedAtIndex: [...config.addedAtIndex] };
}

function sortIds(ids: Iterable<NodeId>): readonly NodeId[] {
  return [...new Set(ids)].toSorted((a, b) => a - b);
}

/** Returns the voters other than this node, which may succeed it as leader. */
export function listPossibleSuccessors({ voters }: Config, ownId: NodeId): readonly NodeId[] {
  return voters.filter((id) => id !== ownId);
}

/** Whether the configuration has a voter other than this node, from which this node could recover lost entries. */
export function hasOtherVoters(config: Config, ownId: NodeId): boolean {
  return [...config.voters, ...config.outgoing].some((id) => id !== ownId);
}
