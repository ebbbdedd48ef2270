/**
 * Checks the invariants of a cluster: the properties in Figure 3 of the Raft paper, and the invariants that those
 * properties depend on. The checks run after every turn. The checker uses only the observed states of the nodes, and
 * tracks them across crashes. To stay fast, it examines only what has changed.
 *
 * The checker throws at the first violation, which ends the run.
 */

import { assert, defined } from '../../lib/assert.ts';
import { hasStopped } from '../../net/protocol.ts';
import type { LogIndex, NodeId, Term } from '../../raft/entry.ts';
import type { LogPosition, RaftStatus } from '../../raft/messages.ts';
import type { SentVote, HostResult, Observation } from '../engine/host.ts';
import { ConfigChecker, isQuorum } from './config-checker.ts';
import { ElectionChecker, formatNodes } from './elections.ts';
import { LogHashes, extendHash } from './log-hashes.ts';
import { fail } from './violation.ts';

/** No run has this many entries, so a term and an index can be encoded in one safe integer. */
const INDEX_LIMIT = 2 ** 32;

type RunningNodeResult = Extract<HostResult, { readonly kind: 'up' }>;
type StoppedNodeResult = Pick<Extract<HostResult, { readonly kind: 'down' }>, 'cause' | 'reason' | 'sentVotes'>;
type MonotonicState = Pick<RaftStatus, 'id' | 'term' | 'vote' | 'commit' | 'applied'>;

/** The state of one node, across its restarts. */
interface TrackedNode {
  readonly id: NodeId;
  /**
   * How many data directories the node had before its current one. For Raft, a node with a new directory is a new node.
   */
  readonly diskGeneration: number;
  /** Increases with each start of the node. */
  bootId: number;
  /**
   * Whether the checker counts the node as having all committed entries, regardless of its observed log. There are two
   * cases:
   *
   * - The node crashed or its disk failed in the middle of a turn, so the disk may hold more entries than were
   *   observed.
   * - The disk may have lost entries. The node then abstains from voting, so it cannot help to elect a candidate that
   *   lacks those entries. The flag stays set until the node has received the entries again and made them durable,
   *   because it would abstain again after an earlier crash.
   */
  isAssumedToHaveCommittedEntries: boolean;
  readonly log: LogHashes;
  durableIndex: LogIndex;
  /** The last observation of the node since it started. */
  observation: Observation | undefined;
  /** The durable term and vote, which survive a crash. */
  durableTerm: Term;
  durableVote: NodeId;
  /** The highest applied index that clients could see while its entry was on the disk. */
  shownIndex: LogIndex;
}

/** The committed entry at an index. */
interface CommittedEntry {
  readonly hash: number;
  /** The term in which the entry was observed as committed. Leaders of later terms must have the entry. */
  readonly term: Term;
}

/** Checks the invariants of one run. The caller must report every event of the run, in order. */
export class InvariantChecker {
  readonly #configs: ConfigChecker;
  readonly #nodes: Map<NodeId, TrackedNode> = new Map();
  readonly #elections: ElectionChecker = new ElectionChecker();
  /**
   * Maps each log position (term and index) that has occurred in any log to the hash of the log up to that position.
   */
  readonly #hashesByPosition: Map<number, number> = new Map([[0, 0]]);
  readonly #committedEntries: Map<LogIndex, CommittedEntry> = new Map();
  #commitIndex: LogIndex = 0;
  /** The hash of the state machine at each applied index that was observed. */
  readonly #stateHashes: Map<LogIndex, string> = new Map();

  /** @param options.voters the initial voters of the cluster */
  constructor(options: { readonly voters: readonly NodeId[] }) {
    this.#configs = new ConfigChecker(options.voters);
  }

  /** Records that the nodes start with a snapshot from before this run, as they do after a restore. */
  recordRestore({ term, index }: LogPosition): void {
    this.#hashesByPosition.set(encodePosition(term, index), extendHash(0, term, index));
  }

  /** Records that a node has started with the given boot id. */
  recordStart(node: NodeId, bootId: number): void {
    const tracked = this.#getTracked(node);
    tracked.bootId = bootId;
    tracked.observation = undefined;
  }

  /**
   * Records that a node went down and kept its data directory.
   *
   * @param isMidTurn whether the node went down during a turn or a start, so that the state of its disk is unknown
   */
  recordDown(node: NodeId, { cause, reason, sentVotes }: StoppedNodeResult, isMidTurn: boolean): void {
    const tracked = this.#getTracked(node);
    for (const { term, candidate } of sentVotes) this.#elections.recordVote(tracked, term, candidate);
    tracked.observation = undefined;
    tracked.isAssumedToHaveCommittedEntries ||= isMidTurn;
    if (cause === 'bug') fail('assertion', `n${node} died: ${reason}`);
  }

  /** Records that the data directory of a node was deleted, with its log and votes. */
  recordWipe(node: NodeId): void {
    const { diskGeneration } = this.#getTracked(node);
    this.#nodes.set(node, createTrackedNode(node, diskGeneration + 1));
  }

  /** Checks the state of a node after a turn or a start. */
  checkNode(node: NodeId, { observation, sentVotes }: Pick<RunningNodeResult, 'observation' | 'sentVotes'>): void {
    const tracked = this.#getTracked(node);
    const previous = tracked.observation;
    if (previous !== undefined && sentVotes.length === 0 && isUnchanged(previous, observation)) return;

    this.#checkVotes(tracked, observation.raft, sentVotes);
    if (hasStopped(observation.storage)) {
      this.#handleFailedDisk(tracked, observation);
      return;
    }

    this.#checkIndexOrder(tracked, observation);
    // The term and vote are also compared with their durable values from before a restart.
    const { durableTerm, durableVote } = tracked;
    checkMonotonic({ id: node, term: durableTerm, vote: durableVote, commit: 0, applied: 0 }, observation.raft);
    if (previous !== undefined) checkMonotonic(previous.raft, observation.raft);

    // The append-only check needs the tracked log as it was. All later checks need it up to date.
    const wasLeader = previous !== undefined && isStillLeader(previous.raft, observation.raft);
    if (wasLeader) this.#checkAppendOnly(tracked, observation);
    if (previous === undefined) this.#checkRecoveredLog(tracked, observation);
    else this.#updateLog(tracked, observation);
    if (observation.raft.role === 'leader' && !wasLeader) this.#checkNewLeader(tracked, previous, observation.raft);

    tracked.durableIndex = Math.min(observation.raft.durable, tracked.log.lastIndex);
    const isRecoveringEntries =
      previous !== undefined && tracked.isAssumedToHaveCommittedEntries && tracked.durableIndex < tracked.log.lastIndex;
    tracked.isAssumedToHaveCommittedEntries = observation.isAbstaining || isRecoveringEntries;

    if (observation.raft.role === 'leader') this.#checkMatchIndexes(tracked, previous, observation.raft);
    this.#checkCommit(tracked, previous, observation);
    this.#checkStateMachine(tracked, previous, observation);
    if (observation.isCaughtUp) checkShownState(tracked, observation.raft);

    tracked.observation = observation;
    // During resource exhaustion, the new term and vote may not be durable yet, so a crash may undo them. That is safe,
    // because the node has not sent the vote.
    if (!isResourceExhausted(observation)) {
      tracked.durableTerm = observation.raft.term;
      tracked.durableVote = observation.raft.vote;
    }
  }

  #getTracked(id: NodeId): TrackedNode {
    const tracked = this.#nodes.get(id) ?? createTrackedNode(id, 0);
    this.#nodes.set(id, tracked);
    return tracked;
  }

  /** Checks that a node votes at most once per term, even across restarts. */
  #checkVotes(tracked: TrackedNode, raft: RaftStatus, sentVotes: readonly SentVote[]): void {
    if (raft.role === 'leader') this.#elections.recordVote(tracked, raft.term, tracked.id);
    for (const { term, candidate } of sentVotes) {
      this.#elections.recordVote(tracked, term, candidate);
      if (term > raft.term || (term === raft.term && raft.vote !== candidate)) {
        fail(
          'durable before reply',
          `n${tracked.id} announced its vote for n${candidate} in term ${term} but has voted for n${raft.vote} in term ${raft.term}`,
        );
      }
    }
  }

  /** Handles a node whose disk has failed. The contents of the disk are observed at the next start. */
  #handleFailedDisk(tracked: TrackedNode, observation: Observation): void {
    if (observation.raft.role === 'leader') {
      fail('durable before reply', `n${tracked.id} is still the leader, although its disk has failed`);
    }
    tracked.isAssumedToHaveCommittedEntries = true;
    tracked.observation = undefined;
  }

  /**
   * Checks that compacted index <= snapshot index <= applied index <= commit index <= last index. Also checks that
   * durable index <= last index, and that the last entry's term <= current term.
   *
   * The compacted index may exceed the snapshot index during resource exhaustion, when a node has accepted a snapshot
   * that it cannot write yet.
   */
  #checkIndexOrder(tracked: TrackedNode, observation: Observation): void {
    const { raft, snapshotIndex, base } = observation;
    const durableBaseIndex = Math.min(raft.durable, raft.first - 1);
    const isSnapshotPending =
      isResourceExhausted(observation) &&
      (durableBaseIndex < raft.first - 1 || durableBaseIndex <= tracked.durableIndex);
    const isOrdered =
      (isSnapshotPending || (base.index <= snapshotIndex && raft.first - 1 <= snapshotIndex)) &&
      snapshotIndex <= raft.applied &&
      raft.applied <= raft.commit &&
      raft.commit <= raft.last.index &&
      raft.durable <= raft.last.index &&
      raft.last.term <= raft.term;
    if (isOrdered) return;

    fail(
      'index order',
      `n${tracked.id} has first ${raft.first}, snapshot ${snapshotIndex}, applied ${raft.applied}, commit ${raft.commit}, ` +
        `durable ${raft.durable}, last ${raft.last.index}@${raft.last.term}, term ${raft.term}`,
    );
  }

  /**
   * Checks the first observation after a start, which contains the whole log. Every committed entry that was durable on
   * this disk must still be there.
   */
  #checkRecoveredLog(tracked: TrackedNode, observation: Observation): void {
    const { log } = tracked;
    const index = Math.min(this.#commitIndex, tracked.durableIndex);
    const previousHash = log.at(index);
    log.reset(observation.base.index, this.#verifyAndGetBaseHash(tracked, observation));
    this.#recordAppended(tracked, observation);
    const hadCommittedEntry = previousHash !== undefined && previousHash === this.#committedEntries.get(index)?.hash;
    const mustHaveEntry = hadCommittedEntry && !observation.isAbstaining && observation.base.index <= index;
    if (mustHaveEntry && log.at(index) !== previousHash) {
      fail('committed is durable', `n${tracked.id} lost entry ${index}, which it had on its disk`);
    }
  }

  #updateLog(tracked: TrackedNode, observation: Observation): void {
    const { log } = tracked;
    const { base, truncatedAfter } = observation;
    if (truncatedAfter !== undefined && truncatedAfter >= log.firstIndex) log.truncateAfter(truncatedAfter);

    if (base.index !== log.firstIndex) {
      const hash = this.#verifyAndGetBaseHash(tracked, observation);
      // A snapshot from a peer may end at an entry that conflicts with this node's log.
      if (log.at(base.index) === hash) {
        log.compactBefore(base.index);
      } else if (base.index < log.firstIndex || log.lastIndex <= base.index) {
        log.reset(base.index, hash);
      } else {
        const conflict = `n${tracked.id} installed a snapshot at index ${base.index} that conflicts with its log`;
        fail('log matching', `${conflict}, but kept the later entries`);
      }
    }

    this.#recordAppended(tracked, observation);
  }

  /**
   * Returns the hash of the log up to the node's last compacted entry (its base). Checks that the compacted entries are
   * the committed ones.
   */
  #verifyAndGetBaseHash({ id }: TrackedNode, { base }: Observation): number {
    const hash = this.#hashesByPosition.get(encodePosition(base.term, base.index));
    if (hash === undefined) {
      fail('log matching', `n${id} has compacted its log up to an entry that never existed in any log`);
    }
    const committedHash = this.#committedEntries.get(base.index)?.hash;
    if (committedHash !== undefined && committedHash !== hash) {
      fail(
        'committed is immutable',
        `n${id} has compacted its log up to index ${base.index}, but its entry there differs from the committed entry`,
      );
    }
    return hash;
  }

  /**
   * Records new entries and checks Log Matching: two logs with the same term at an index are equal up to that index.
   */
  #recordAppended({ id, log }: TrackedNode, { appendedEntries, raft }: Observation): void {
    for (const { index, term, crc } of appendedEntries) {
      const hash = extendHash(log.lastHash, term, crc);
      log.push(hash);
      const position = encodePosition(term, index);
      const knownHash = this.#hashesByPosition.get(position);
      if (knownHash === undefined) {
        this.#hashesByPosition.set(position, hash);
      } else if (knownHash !== hash) {
        fail('log matching', `n${id} and another log both have entry ${index}@${term}, but differ up to that entry`);
      }
    }
    assert(
      log.lastIndex === raft.last.index && (appendedEntries.at(-1)?.term ?? raft.last.term) === raft.last.term,
      `n${id} has an observed log up to index ${log.lastIndex}, but reports ${raft.last.index}@${raft.last.term} as its last entry`,
    );
  }

  /** Checks Leader Append-Only: a leader never truncates its log. */
  #checkAppendOnly({ id, log }: TrackedNode, { truncatedAfter, raft }: Observation): void {
    if (truncatedAfter !== undefined && truncatedAfter < log.lastIndex) {
      fail(
        'leader append-only',
        `n${id} truncated its log after index ${truncatedAfter} as leader of term ${raft.term}`,
      );
    }
  }

  /** Checks Election Safety and Leader Completeness. */
  #checkNewLeader(tracked: TrackedNode, previous: Observation | undefined, raft: RaftStatus): void {
    const { id, log } = tracked;
    const { term } = raft;
    this.#elections.checkWinner(
      tracked,
      term,
      previous === undefined ? [raft.config] : [raft.config, previous.raft.config],
    );
    // A candidate's votes may arrive so late that leaders of later terms have already committed entries. The candidate
    // need not have those entries, so only the entries committed in earlier terms are checked.
    let index = this.#commitIndex;
    while (index > 0 && (this.#committedEntries.get(index)?.term ?? Infinity) >= term) index -= 1;
    const committedEntry = this.#committedEntries.get(index);
    if (committedEntry === undefined || index < log.firstIndex) return;
    if (log.at(index) !== committedEntry.hash) {
      fail('leader completeness', `n${id} leads term ${term} without entry ${index}`);
    }
  }

  /**
   * Checks that each follower has the leader's entries on its disk up to its match index. The check is skipped for a
   * follower in a later term, because a later leader may have changed its log.
   */
  #checkMatchIndexes({ log }: TrackedNode, previous: Observation | undefined, { id, term, peers }: RaftStatus): void {
    for (const [i, { id: peer, match }] of peers.entries()) {
      const before = previous?.raft.peers[i];
      if (match === 0 || (before?.id === peer && before.match === match)) continue;
      const follower = this.#nodes.get(peer);
      if (follower === undefined || follower.isAssumedToHaveCommittedEntries || follower.diskGeneration > 0) continue;
      if (getHighestTerm(follower) > term || match <= follower.log.firstIndex || match <= log.firstIndex) continue;
      if (follower.durableIndex >= match && follower.log.at(match) === log.at(match)) continue;
      fail(
        'durable before reply',
        `leader n${id} has match index ${match} for n${peer}, whose log differs there or is durable only up to ${follower.durableIndex}`,
      );
    }
  }

  /** Checks that committed entries are the same on all nodes, and stay on the disks of a majority. */
  #checkCommit(tracked: TrackedNode, previous: Observation | undefined, observation: Observation): void {
    const { log, id } = tracked;
    const { commit, term } = observation.raft;
    const from = Math.max(previous?.raft.commit ?? 0, log.firstIndex);
    for (let index = from + 1; index <= commit; index++) {
      const hash = defined(log.at(index), 'hash of a committed entry');
      const committedEntry = this.#committedEntries.get(index);
      if (committedEntry === undefined) {
        this.#committedEntries.set(index, { hash, term });
      } else if (committedEntry.hash !== hash) {
        fail(
          'committed is immutable',
          `n${id} commits an entry at index ${index} that differs from the entry committed there earlier`,
        );
      }
    }

    const hasAdvanced = commit > this.#commitIndex;
    this.#commitIndex = Math.max(this.#commitIndex, commit);
    this.#configs.checkNode(observation, previous, log.at(observation.raft.configIndex), this.#commitIndex);

    if (hasAdvanced || previous === undefined || observation.truncatedAfter !== undefined) this.#checkDurable();
    if (observation.raft.role === 'leader' && previous !== undefined && commit > previous.raft.commit) {
      this.#checkCommitQuorum(previous, observation);
    }
  }

  /** Checks that the last committed entry is on the disks of a majority. */
  #checkDurable(): void {
    const nodesWithEntry = this.#findNodesWithEntry(this.#commitIndex);
    if (nodesWithEntry === undefined) return;
    // A new configuration takes effect before it is committed, while other nodes may still use the previous one. So a
    // majority of either configuration is enough.
    const hasEntry = (id: NodeId): boolean => nodesWithEntry.has(id);
    const { committedConfig: committed, leaderConfig } = this.#configs;
    // A leader that has committed a joint configuration (C_old,new) switches to C_new in the same turn. If it crashes
    // in that turn, the checker does not observe the switch.
    const mayHaveLeftJointConfig = this.#commitIndex > committed.index;
    const committedConfig = mayHaveLeftJointConfig ? { ...committed.config, outgoing: [] } : committed.config;
    if (isQuorum(committedConfig, hasEntry) || isQuorum(leaderConfig.config, hasEntry)) return;
    fail(
      'committed is durable',
      `entry ${this.#commitIndex} is committed, but is durable only on ${formatNodes(nodesWithEntry)}`,
    );
  }

  /**
   * Checks that the entries that a leader has just committed are on the disks of a majority of that leader's
   * configuration.
   */
  #checkCommitQuorum(previous: Observation, { raft }: Observation): void {
    const nodesWithEntry = this.#findNodesWithEntry(raft.commit);
    if (nodesWithEntry === undefined) return;
    const hasEntry = (id: NodeId): boolean => nodesWithEntry.has(id);
    if (isQuorum(raft.config, hasEntry)) return;
    // The leader may have committed the entries first, and then appended a new configuration in the same turn.
    if (raft.configIndex !== previous.raft.configIndex && isQuorum(previous.raft.config, hasEntry)) return;
    fail(
      'committed is durable',
      `n${raft.id} commits entry ${raft.commit}, which is durable only on ${formatNodes(nodesWithEntry)}`,
    );
  }

  /** Returns the nodes whose disks have the committed log up to `index`, or undefined if that is unknown. */
  #findNodesWithEntry(index: LogIndex): ReadonlySet<NodeId> | undefined {
    const hash = this.#committedEntries.get(index)?.hash;
    if (hash === undefined) return undefined;
    const nodesWithEntry = new Set<NodeId>();
    for (const tracked of this.#nodes.values()) {
      if (hasDurableEntry(tracked, index, hash)) nodesWithEntry.add(tracked.id);
    }
    return nodesWithEntry;
  }

  /** Checks that state machines are equal at equal applied indexes. */
  #checkStateMachine(tracked: TrackedNode, previous: Observation | undefined, observation: Observation): void {
    const { applied } = observation.raft;
    if (previous !== undefined && previous.raft.applied === applied && previous.stateHash === observation.stateHash) {
      return;
    }
    const knownHash = this.#stateHashes.get(applied);
    if (knownHash === undefined) {
      this.#stateHashes.set(applied, observation.stateHash);
    } else if (knownHash !== observation.stateHash) {
      fail(
        'equal states',
        `n${tracked.id} has state hash ${observation.stateHash} at applied index ${applied}, but ${knownHash} was observed there before`,
      );
    }
  }
}

function createTrackedNode(id: NodeId, diskGeneration: number): TrackedNode {
  const log = new LogHashes();
  const initialState = {
    isAssumedToHaveCommittedEntries: false,
    durableIndex: 0,
    observation: undefined,
    durableTerm: 0,
    durableVote: 0,
    shownIndex: 0,
  };
  return { id, diskGeneration, bootId: 0, log, ...initialState };
}

/**
 * Checks that the term, commit index and applied index never decrease, and that a vote does not change within its term.
 */
export function checkMonotonic(before: MonotonicState, current: MonotonicState): void {
  const failDecrease = (field: string, from: number, to: number): never =>
    fail('monotonic state', `the ${field} of n${current.id} went from ${from} to ${to}`);
  if (current.term < before.term) failDecrease('term', before.term, current.term);
  if (current.commit < before.commit) failDecrease('commit index', before.commit, current.commit);
  if (current.applied < before.applied) failDecrease('applied index', before.applied, current.applied);
  if (current.term === before.term && before.vote !== 0 && current.vote !== before.vote) {
    failDecrease(`vote in term ${current.term}`, before.vote, current.vote);
  }
}

/** Checks that the state that a node shows to clients never goes back, even across restarts. */
function checkShownState(tracked: TrackedNode, { id, applied, durable }: RaftStatus): void {
  const { shownIndex } = tracked;
  if (applied < shownIndex) fail('monotonic state', `n${id} serves reads at index ${applied} after ${shownIndex}`);
  tracked.shownIndex = Math.max(shownIndex, Math.min(applied, durable));
}

function hasDurableEntry(tracked: TrackedNode, index: LogIndex, hash: number): boolean {
  if (tracked.isAssumedToHaveCommittedEntries || tracked.log.firstIndex > index) return true;
  return tracked.durableIndex >= index && tracked.log.at(index) === hash;
}

function isStillLeader(before: RaftStatus, now: RaftStatus): boolean {
  return before.role === 'leader' && now.role === 'leader' && before.term === now.term;
}

/**
 * Whether the node's state is the same as at the last observation. This is the usual case, so the comparison must be
 * fast.
 */
function isUnchanged(previous: Observation, observation: Observation): boolean {
  const a = previous.raft;
  const b = observation.raft;
  return (
    a.term === b.term &&
    a.role === b.role &&
    a.vote === b.vote &&
    a.commit === b.commit &&
    a.applied === b.applied &&
    previous.isAbstaining === observation.isAbstaining &&
    previous.isCaughtUp === observation.isCaughtUp &&
    a.durable === b.durable &&
    a.first === b.first &&
    a.configIndex === b.configIndex &&
    a.last.index === b.last.index &&
    a.last.term === b.last.term &&
    observation.appendedEntries.length === 0 &&
    observation.truncatedAfter === undefined &&
    previous.base.index === observation.base.index &&
    previous.snapshotIndex === observation.snapshotIndex &&
    previous.storage === observation.storage &&
    previous.stateHash === observation.stateHash
  );
}

/** Returns the highest term in which a node was observed. */
function getHighestTerm({ observation, durableTerm }: TrackedNode): Term {
  return observation === undefined ? durableTerm : Math.max(observation.raft.term, durableTerm);
}

/** Whether a lack of disk space, file descriptors or memory may delay the node's writes. */
function isResourceExhausted({ storage }: Observation): boolean {
  return storage === 'full' || storage === 'exhausted';
}

function encodePosition(term: Term, index: LogIndex): number {
  return term * INDEX_LIMIT + index;
}
