/**
 * Checks configuration safety: configurations change one at a time, and voters change only through joint consensus (§6,
 * thesis §4.3). This file also counts majorities for the other checks, in the simplest way and independently of the
 * Raft core.
 */

import type { LogIndex, NodeId } from '../../raft/entry.ts';
import { type Config, describeConfig } from '../../raft/membership.ts';
import type { RaftStatus } from '../../raft/messages.ts';
import type { Observation } from '../engine/host.ts';
import { fail } from './violation.ts';

export type VoterConfig = Pick<Config, 'voters' | 'outgoing'>;

export class ConfigChecker {
  /**
   * The configuration at each observed log position, as text. A position is an index together with the hash of the log
   * up to that index.
   */
  readonly #configsByPosition: Map<string, string> = new Map();
  /** The newest committed configuration. */
  committedConfig: { readonly index: LogIndex; readonly config: VoterConfig };
  /** The configuration of the leader of the highest term, committed or not. */
  leaderConfig: { readonly term: number; readonly config: VoterConfig };

  /** @param voters the initial voters of the cluster */
  constructor(voters: readonly NodeId[]) {
    const config: VoterConfig = { voters, outgoing: [] };
    this.committedConfig = { index: 0, config };
    this.leaderConfig = { term: 0, config };
  }

  /**
   * Checks the configuration of a node after a turn.
   *
   * @param previous the previous observation of the node since it started
   * @param hash the hash of the node's log up to the configuration entry, or undefined if that entry is compacted
   * @param commit the highest index that any node has committed
   */
  checkNode(
    observation: Observation,
    previous: Observation | undefined,
    hash: number | undefined,
    commit: LogIndex,
  ): void {
    const { raft } = observation;
    const isNew =
      previous === undefined ||
      previous.raft.configIndex !== raft.configIndex ||
      observation.truncatedAfter !== undefined;
    if (isNew) {
      this.#checkSameConfigAtPosition(raft, hash);
      if (previous !== undefined) this.#checkTransition(observation, previous, commit);
    }

    if (raft.role === 'leader' && raft.term >= this.leaderConfig.term) {
      this.leaderConfig = { term: raft.term, config: raft.config };
    }

    // A node may commit one configuration and append the next in the same turn, so the previous configuration is
    // considered too. It is skipped if a snapshot has replaced its entry, because that entry may never have been
    // committed.
    const isInLog =
      previous !== undefined &&
      isConfigStillInLog(previous, observation) &&
      previous.raft.configIndex > observation.base.index;
    for (const { configIndex: index, config } of isInLog ? [previous.raft, raft] : [raft]) {
      if (index <= raft.commit && index > this.committedConfig.index) this.committedConfig = { index, config };
    }
  }

  /** Checks that equal logs have the same configuration at the same position. */
  #checkSameConfigAtPosition({ id, config, configIndex }: RaftStatus, hash: number | undefined): void {
    if (hash === undefined || configIndex === 0) return;
    const position = `${configIndex}/${hash}`;
    const text = formatConfig(config);
    const knownText = this.#configsByPosition.get(position);
    if (knownText === undefined) {
      this.#configsByPosition.set(position, text);
    } else if (knownText !== text) {
      fail(
        'configuration safety',
        `n${id} has the configuration ${text} at index ${configIndex}, but another node with the same log has ${knownText}`,
      );
    }
  }

  #checkTransition(observation: Observation, previous: Observation, commit: LogIndex): void {
    const current = observation.raft;
    const before = previous.raft;
    if (current.configIndex <= before.configIndex || !isConfigStillInLog(previous, observation)) return;
    if (before.configIndex > commit) {
      fail(
        'configuration safety',
        `n${current.id} has two uncommitted configurations, at indexes ${before.configIndex} and ${current.configIndex}`,
      );
    }
    // The transition is checked only on a leader, and only if there can be no other configuration between the two.
    const isDirectSuccessor = current.configIndex === before.last.index + 1 || current.commit <= before.last.index;
    const isSameLeader = current.role === 'leader' && before.role === 'leader' && current.term === before.term;
    if (!isSameLeader || !isDirectSuccessor || canFollow(before.config, current.config)) return;
    const changeText = `from ${formatConfig(before.config)} to ${formatConfig(current.config)}`;
    fail(
      'configuration safety',
      `n${current.id} changed its configuration ${changeText} at index ${current.configIndex}`,
    );
  }
}

/** Whether the entry of the previously observed configuration is still in the log, that is, has not been truncated. */
function isConfigStillInLog(previous: Observation, { truncatedAfter = Infinity }: Observation): boolean {
  return truncatedAfter >= previous.raft.configIndex;
}

/**
 * Whether `after` may directly follow `before`. Voters change only through a joint configuration (C_old,new), and a
 * joint configuration must be followed by C_new.
 */
function canFollow(before: VoterConfig, after: VoterConfig): boolean {
  if (before.outgoing.length > 0) return after.outgoing.length === 0 && haveSameNodes(after.voters, before.voters);
  return haveSameNodes(after.outgoing.length > 0 ? after.outgoing : after.voters, before.voters);
}

function haveSameNodes(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  return a.length === b.length && a.every((id) => b.includes(id));
}

function formatConfig(config: Config): string {
  return [describeConfig(config), ...config.promoting.map((id) => `promoting n${id}`)].join(', ');
}

/** Whether a majority of the voters agrees, and in a joint configuration also a majority of the old voters (§6). */
export function isQuorum({ voters, outgoing }: VoterConfig, agrees: (id: NodeId) => boolean): boolean {
  return isMajority(voters, agrees) && (outgoing.length === 0 || isMajority(outgoing, agrees));
}

function isMajority(voters: readonly NodeId[], agrees: (id: NodeId) => boolean): boolean {
  let count = 0;
  for (const id of voters) if (agrees(id)) count += 1;
  return 2 * count > voters.length;
}

/**
 * Whether the running nodes are a quorum, whichever of the pending promotions happen. A learner that is down may still
 * be promoted, because of an acknowledgement that it sent just before it crashed. The leader promotes learners one at a
 * time and in any order, so in the worst case it promotes those that are down before any that runs.
 */
export function keepsQuorum(config: Config, isUp: (id: NodeId) => boolean): boolean {
  const downLearners = config.promoting.filter((id) => !isUp(id));
  return isQuorum({ ...config, voters: [...config.voters, ...downLearners] }, isUp);
}
