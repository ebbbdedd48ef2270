/**
 * Checks configuration safety: configurations change one at a time, and voters change only through joint consensus (§6, thesis
 * §4.3). This file also counts majorities for the other checks, in the simplest way and independently of the Raft core.
 */
import type { LogIndex, NodeId } from '../../raft/entry.ts';
import type { RaftStatus } from '../../raft/messages.ts';
import { type Config, describeConfig } from '../../raft/membership.ts';
import type { Observation } from '../engine/host.ts';
import { fail } from './violation.ts';

/** The voters of a configuration. */
export type Members = Pick<Config, 'voters' | 'outgoing'>;

export class ConfigChecker {
  /** The configuration at each observed position, as text. */
  readonly #configsByPosition: Map<string, string> = new Map();
  /** The newest committed configuration. */
  committed: { readonly index: LogIndex; readonly config: Members };
  /** The configuration of the leader of the highest term, committed or not. */
  leaderConfig: { readonly term: number; readonly config: Members };

  /** @param voters the initial voters of the cluster */
  constructor(voters: readonly NodeId[]) {
    const config: Members = { voters, outgoing: [] };
    this.committed = { index: 0, config };
    this.leaderConfig = { term: 0, config };
  }

  /**
   * Checks the configuration of a node after a turn.
   *
   * @param last the previous observation of the node since it started
   * @param hash the hash of the node's log up to the configuration entry, or undefined if that entry is compacted
   * @param commit the highest index that any node has committed
   */
  observed(
    observation: Observation,
    last: Observation | undefined,
    hash: number | undefined,
    commit: LogIndex,
  ): void {
    const { raft } = observation;
    const isNew =
      last === undefined || last.raft.configIndex !== raft.configIndex || observation.cutAfter !== undefined;
    if (isNew) {
      this.#comparePosition(raft, hash);
      if (last !== undefined) this.#compareWithLast(observation, last, commit);
    }
    if (raft.role === 'leader' && raft.term >= this.leaderConfig.term)
      this.leaderConfig = { term: raft.term, config: raft.config };
    // A node may commit one configuration and append the next in the same turn. A configuration that a snapshot replaced may
    // never have been committed.
    const isInLog =
      last !== undefined &&
      isConfigStillInLog(last, observation) &&
      last.raft.configIndex > observation.base.index;
    for (const { configIndex: index, config } of isInLog ? [last.raft, raft] : [raft])
      if (index <= raft.commit && index > this.committed.index) this.committed = { index, config };
  }

  /** Checks that equal logs have the same configuration at the same position. */
  #comparePosition({ id, config, configIndex }: RaftStatus, hash: number | undefined): void {
    if (hash === undefined || configIndex === 0) return;
    const position = `${configIndex}/${hash}`;
    const text = formatConfig(config);
    const known = this.#configsByPosition.get(position);
    if (known === undefined) this.#configsByPosition.set(position, text);
    else if (known !== text)
      fail('configuration safety', `n${id} has the members ${text} at ${configIndex}, another has ${known}`);
  }

  #compareWithLast(observation: Observation, last: Observation, commit: LogIndex): void {
    const now = observation.raft;
    const before = last.raft;
    if (now.configIndex <= before.configIndex || !isConfigStillInLog(last, observation)) return;
    if (before.configIndex > commit)
      fail(
        'configuration safety',
        `n${now.id} has the configurations ${before.configIndex} and ${now.configIndex} uncommitted at once`,
      );
    // The transition is checked only on a leader, and only if there can be no other configuration between the two.
    const isNext = now.configIndex === before.last.index + 1 || now.commit <= before.last.index;
    const isSameLeader = now.role === 'leader' && before.role === 'leader' && now.term === before.term;
    if (!isSameLeader || !isNext || canFollow(before.config, now.config)) return;
    fail(
      'configuration safety',
      `n${now.id} goes from the members ${formatConfig(before.config)} to ${formatConfig(now.config)} at ${now.configIndex}`,
    );
  }
}

/** Whether the last configuration that was observed is still in the log. */
function isConfigStillInLog(last: Observation, { cutAfter = Infinity }: Observation): boolean {
  return cutAfter >= last.raft.configIndex;
}

/**
 * Whether `after` may directly follow `before`. Voters change only through a joint configuration, and a joint configuration is
 * followed by its new voters alone.
 */
function canFollow(before: Members, after: Members): boolean {
  if (before.outgoing.length > 0)
    return after.outgoing.length === 0 && haveSameNodes(after.voters, before.voters);
  return haveSameNodes(after.outgoing.length > 0 ? after.outgoing : after.voters, before.voters);
}

function haveSameNodes(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  return a.length === b.length && a.every((id) => b.includes(id));
}

function formatConfig(config: Config): string {
  return [describeConfig(config), ...config.promoting.map((id) => `promoting n${id}`)].join(', ');
}

/** Whether a majority of the voters agrees, and in a joint configuration also a majority of the old voters (§6). */
export function isQuorum(
  { voters, outgoing }: Pick<Config, 'voters' | 'outgoing'>,
  agrees: (id: NodeId) => boolean,
): boolean {
  return isMajority(voters, agrees) && (outgoing.length === 0 || isMajority(outgoing, agrees));
}

function isMajority(voters: readonly NodeId[], agrees: (id: NodeId) => boolean): boolean {
  let count = 0;
  for (const id of voters) if (agrees(id)) count += 1;
  return 2 * count > voters.length;
}

/** Returns the configuration that results once all pending promotions are complete. */
export function applyPromotions(config: Config): Config {
  const { voters, promoting } = config;
  return { ...config, voters: [...voters, ...promoting.filter((id) => !voters.includes(id))] };
}
