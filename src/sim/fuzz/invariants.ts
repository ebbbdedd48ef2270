/**
 * Checks the invariants of a cluster after every turn: the properties in Figure 3 of the paper, and the invariants that they
 * depend on. The checker uses only the observed states of the nodes, and tracks them across crashes. The cost of a check depends
 * on how much has changed.
 *
 * The checker throws the first violation, which ends the run.
 */
import { assert, defined } from '../../lib/assert.ts';
import type { LogIndex, NodeId, Term } from '../../raft/entry.ts';
import type { LogPosition, RaftStatus } from '../../raft/messages.ts';
import { ConfigChecker, isQuorum } from './config-checker.ts';
import { ElectionChecker, formatNodes } from './elections.ts';
import type { SentVote, HostResult, Observation } from '../engine/host.ts';
import { LogHashes, extendHash } from './log-hashes.ts';
import { fail } from './violation.ts';

/** No run has this many entries, so a term and an index can be encoded in one safe integer. */
const INDEX_LIMIT = 2 ** 32;

type UpResult = Extract<HostResult, { readonly kind: 'up' }>;
type DownResult = Pick<Extract<HostResult, { readonly kind: 'down' }>, 'cause' | 'reason' | 'granted'>;
type Progress = Pick<RaftStatus, 'id' | 'term' | 'vote' | 'commit' | 'applied'>;

/** The state of one node, across its restarts. */
interface TrackedNode {
  readonly id: NodeId;
  /** How many data directories the node had before this one. With a new directory, it is a new node to Raft. */
  readonly directory: number;
  bootId: number;
  /**
   * Whether the node counts as having all committed entries. There are two reasons for this. First, its disk may hold more than
   * was observed, because the node crashed or the disk failed in the middle of a turn. Second, the disk may have lost entries, in
   * which case the node abstains and cannot elect a candidate that lacks them. The second case lasts until the restored entries
   * are durable, because after an earlier crash the node would abstain again.
   */
  mayHoldMore: boolean;
  readonly log: LogHashes;
  /** The last durable index that was observed. */
  durable: LogIndex;
  /** The last observation of the node since it started. */
  seen: Observation | undefined;
  /** The durable term and vote, which survive a crash. */
  hardTerm: Term;
  hardVote: NodeId;
}

/** The committed entry at an index. */
interface CommittedEntry {
  readonly hash: number;
  /** The term in which the entry was observed as committed. Leaders of later terms must have the entry. */
  readonly term: Term;
}

/** Checks one run. Every event must be reported to it, in order. */
export class Invariants {
  readonly #configs: ConfigChecker;
  readonly #nodes: Map<NodeId, TrackedNode> = new Map();
  readonly #elections: ElectionChecker = new ElectionChecker();
  /** Maps each (term, index) that any log has ever had to the hash of the log up to that position. */
  readonly #hashesByPosition: Map<number, number> = new Map([[0, 0]]);
  readonly #committed: Map<LogIndex, CommittedEntry> = new Map();
  #commit: LogIndex = 0;
  /** The hash of the state machine at each applied index that was observed. */
  readonly #stateHashes: Map<LogIndex, string> = new Map();

  /** @param options.voters the initial voters of the cluster */
  constructor(options: { readonly voters: readonly NodeId[] }) {
    this.#configs = new ConfigChecker(options.voters);
  }

  /** Records that the nodes start with a snapshot from before this run, as they do after a restore. */
  restored({ term, index }: LogPosition): void {
    this.#hashesByPosition.set(encodePosition(term, index), extendHash(0, term, index));
  }

  /** Records that a node has started with the given boot id. */
  started(node: NodeId, bootId: number): void {
    const tracked = this.#getTracked(node);
    tracked.bootId = bootId;
    tracked.seen = undefined;
  }

  /**
   * Records that a node went down and kept its data directory.
   *
   * @param inTurn whether the node went down during a turn or a start, so that the state of its disk is unknown
   */
  wentDown(node: NodeId, { cause, reason, granted }: DownResult, inTurn: boolean): void {
    const tracked = this.#getTracked(node);
    for (const { term, candidate } of granted) this.#elections.recordVote(tracked, term, candidate);
    tracked.seen = undefined;
    tracked.mayHoldMore ||= inTurn;
    if (cause === 'bug') fail('assertion', `n${node} died: ${reason}`);
  }

  /** Records that the data directory of a node was deleted, with its log and votes. */
  wiped(node: NodeId): void {
    const { directory } = this.#getTracked(node);
    this.#nodes.set(node, createTrackedNode(node, directory + 1));
  }

  /** Checks the state of a node after a turn or a start. */
  observed(node: NodeId, { seen, granted }: Pick<UpResult, 'seen' | 'granted'>): void {
    const tracked = this.#getTracked(node);
    const last = tracked.seen;
    if (last !== undefined && granted.length === 0 && isUnchanged(last, seen)) return;
    this.#checkVotes(tracked, seen.raft, granted);
    if (seen.storage === 'failed') {
      this.#handleFailedDisk(tracked, seen);
      return;
    }
    this.#checkOrder(tracked, seen);
    this.#checkMonotonic(tracked, last, seen.raft);
    const wasLeader = last !== undefined && isStillLeader(last.raft, seen.raft);
    if (wasLeader) this.#checkAppendOnly(tracked, seen);
    if (last === undefined) this.#checkRecoveredLog(tracked, seen);
    else this.#updateLog(tracked, seen);
    if (seen.raft.role === 'leader' && !wasLeader) this.#checkNewLeader(tracked, last, seen.raft);
    tracked.durable = Math.min(seen.raft.durable, tracked.log.last);
    const isRestoring = last !== undefined && tracked.mayHoldMore && tracked.durable < tracked.log.last;
    tracked.mayHoldMore = seen.isAbstaining || isRestoring;
    if (seen.raft.role === 'leader') this.#checkMatches(tracked, last, seen.raft);
    this.#checkCommit(tracked, last, seen);
    this.#checkState(tracked, last, seen);
    tracked.seen = seen;
    // During resource exhaustion, the term and vote may not be durable yet. No vote has left the node, and a crash undoes both.
    if (!isExhausted(seen)) {
      tracked.hardTerm = seen.raft.term;
      tracked.hardVote = seen.raft.vote;
    }
  }

  #getTracked(id: NodeId): TrackedNode {
    const tracked = this.#nodes.get(id) ?? createTrackedNode(id, 0);
    this.#nodes.set(id, tracked);
    return tracked;
  }

  /** Checks that a node votes once per term, also across restarts. */
  #checkVotes(tracked: TrackedNode, raft: RaftStatus, granted: readonly SentVote[]): void {
    if (raft.role === 'leader') this.#elections.recordVote(tracked, raft.term, tracked.id);
    for (const { term, candidate } of granted) {
      this.#elections.recordVote(tracked, term, candidate);
      if (term > raft.term || (term === raft.term && raft.vote !== candidate))
        fail(
          'durable before reply',
          `n${tracked.id} announced its vote for n${candidate} in term ${term} but has voted for n${raft.vote} in term ${raft.term}`,
        );
    }
  }

  /** Handles a node whose disk has failed. The contents of the disk are observed at the next start. */
  #handleFailedDisk(tracked: TrackedNode, seen: Observation): void {
    if (seen.raft.role === 'leader')
      fail('durable before reply', `n${tracked.id} leads with a disk that failed`);
    tracked.mayHoldMore = true;
    tracked.seen = undefined;
  }

  /**
   * Checks the order of the node's indexes, each of which is a bound for the next. During resource exhaustion, an accepted
   * snapshot may not be written yet.
   */
  #checkOrder(tracked: TrackedNode, seen: Observation): void {
    const { raft, snapshotIndex, base } = seen;
    const durableBaseIndex = Math.min(raft.durable, raft.first - 1);
    const isWaiting =
      isExhausted(seen) && (durableBaseIndex < raft.first - 1 || durableBaseIndex <= tracked.durable);
    const isOrdered =
      (isWaiting || (base.index <= snapshotIndex && raft.first - 1 <= snapshotIndex)) &&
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

  /** Checks monotonicity. The durable term and vote are also checked across restarts. */
  #checkMonotonic(
    { id, hardTerm, hardVote }: TrackedNode,
    last: Observation | undefined,
    now: RaftStatus,
  ): void {
    checkMonotonic({ id, term: hardTerm, vote: hardVote, commit: 0, applied: 0 }, now);
    if (last !== undefined) checkMonotonic(last.raft, now);
  }

  /**
   * Checks the first observation after a start, which contains the whole log. No committed entry that was durable on this disk
   * may be missing.
   */
  #checkRecoveredLog(tracked: TrackedNode, seen: Observation): void {
    const { log } = tracked;
    const index = Math.min(this.#commit, tracked.durable);
    const previousHash = log.at(index);
    log.reset(seen.base.index, this.#checkBaseHash(tracked, seen));
    this.#append(tracked, seen);
    const hadCommittedEntry = previousHash !== undefined && previousHash === this.#committed.get(index)?.hash;
    if (hadCommittedEntry && !seen.isAbstaining && seen.base.index <= index && log.at(index) !== previousHash)
      fail('committed is durable', `n${tracked.id} lost entry ${index}, which it had on its disk`);
  }

  #updateLog(tracked: TrackedNode, seen: Observation): void {
    const { log } = tracked;
    const { base, cutAfter } = seen;
    if (cutAfter !== undefined && cutAfter >= log.first) log.cutAfter(cutAfter);
    if (base.index !== log.first) {
      const hash = this.#checkBaseHash(tracked, seen);
      // A snapshot from a peer may end at an entry that conflicts with this node's log.
      if (log.at(base.index) === hash) log.forgetBelow(base.index);
      else if (base.index < log.first || log.last <= base.index) log.reset(base.index, hash);
      else
        fail(
          'log matching',
          `n${tracked.id} keeps entries after a snapshot at ${base.index} that contradicts them`,
        );
    }
    this.#append(tracked, seen);
  }

  /**
   * Returns the hash of the log up to the node's snapshot, and checks that the snapshot contains exactly the committed entries.
   */
  #checkBaseHash({ id }: TrackedNode, { base }: Observation): number {
    const hash = this.#hashesByPosition.get(encodePosition(base.term, base.index));
    if (hash === undefined)
      fail('log matching', `n${id} begins its log after a position that no log ever had`);
    const known = this.#committed.get(base.index)?.hash;
    if (known !== undefined && known !== hash)
      fail(
        'committed is immutable',
        `the log of n${id} begins after an entry ${base.index} that is not the committed one`,
      );
    return hash;
  }

  /** Records new entries and checks Log Matching: two logs with the same term at an index are equal up to that index. */
  #append({ id, log }: TrackedNode, { appended, raft }: Observation): void {
    for (const { index, term, crc } of appended) {
      const hash = extendHash(log.end, term, crc);
      log.push(hash);
      const position = encodePosition(term, index);
      const known = this.#hashesByPosition.get(position);
      if (known === undefined) this.#hashesByPosition.set(position, hash);
      else if (known !== hash)
        fail('log matching', `the logs up to ${index}@${term} differ, as n${id} shows`);
    }
    assert(
      log.last === raft.last.index && (appended.at(-1)?.term ?? raft.last.term) === raft.last.term,
      `n${id} reports a log up to ${log.last} and claims ${raft.last.index}@${raft.last.term}`,
    );
  }

  /** Checks Leader Append-Only: a leader never truncates its log. */
  #checkAppendOnly({ id, log }: TrackedNode, { cutAfter, raft }: Observation): void {
    if (cutAfter !== undefined && cutAfter < log.last)
      fail('leader append-only', `n${id} cut its log after ${cutAfter} as leader of term ${raft.term}`);
  }

  /** Checks Election Safety and Leader Completeness. */
  #checkNewLeader(tracked: TrackedNode, last: Observation | undefined, raft: RaftStatus): void {
    const { id, log } = tracked;
    const { term } = raft;
    this.#elections.checkWinner(
      tracked,
      term,
      last === undefined ? [raft.config] : [raft.config, last.raft.config],
    );
    // A node that wins late may lack entries that later terms have committed already.
    let index = this.#commit;
    while (index > 0 && (this.#committed.get(index)?.term ?? Infinity) >= term) index -= 1;
    const known = this.#committed.get(index);
    if (known === undefined || index < log.first) return;
    if (log.at(index) !== known.hash)
      fail('leader completeness', `n${id} leads term ${term} without entry ${index}`);
  }

  /** Checks that the entries that a follower has acknowledged are on its disk, unless a later leader has changed its log. */
  #checkMatches({ log }: TrackedNode, last: Observation | undefined, { id, term, peers }: RaftStatus): void {
    for (const [i, { id: peer, match }] of peers.entries()) {
      const before = last?.raft.peers[i];
      if (match === 0 || (before?.id === peer && before.match === match)) continue;
      const follower = this.#nodes.get(peer);
      if (follower === undefined || follower.mayHoldMore || follower.directory > 0) continue;
      if (getHighestTerm(follower) > term || match <= follower.log.first || match <= log.first) continue;
      if (follower.durable >= match && follower.log.at(match) === log.at(match)) continue;
      fail(
        'durable before reply',
        `n${id} believes that n${peer} has its entry ${match} on disk, which has ${follower.durable} entries`,
      );
    }
  }

  /** Checks that committed entries are the same on all nodes, and stay on the disks of a majority. */
  #checkCommit(tracked: TrackedNode, last: Observation | undefined, seen: Observation): void {
    const { log, id } = tracked;
    const { commit, term } = seen.raft;
    const from = Math.max(last?.raft.commit ?? 0, log.first);
    for (let index = from + 1; index <= commit; index++) {
      const hash = defined(log.at(index), 'hash of a committed entry');
      const known = this.#committed.get(index);
      if (known === undefined) this.#committed.set(index, { hash, term });
      else if (known.hash !== hash)
        fail(
          'committed is immutable',
          `n${id} commits an entry ${index} that differs from the one committed before`,
        );
    }
    const hasAdvanced = commit > this.#commit;
    this.#commit = Math.max(this.#commit, commit);
    this.#configs.observed(seen, last, log.at(seen.raft.configIndex), this.#commit);
    if (hasAdvanced || last === undefined || seen.cutAfter !== undefined) this.#checkDurable();
    if (seen.raft.role === 'leader' && last !== undefined && commit > last.raft.commit)
      this.#checkCommitQuorum(last, seen);
  }

  /** Checks that the last committed entry is on the disks of a majority. */
  #checkDurable(): void {
    const holders = this.#findHolders(this.#commit);
    if (holders === undefined) return;
    // A new configuration takes effect before it is committed, and other nodes may still use the one before.
    const isHolder = (id: NodeId): boolean => holders.has(id);
    const { committed, leaderConfig } = this.#configs;
    // A leader that has committed a joint configuration continues with the new voters in the same turn, in which it may crash unobserved.
    const isReplaced = this.#commit > committed.index;
    const committedConfig = isReplaced ? { ...committed.config, outgoing: [] } : committed.config;
    if (isQuorum(committedConfig, isHolder) || isQuorum(leaderConfig.config, isHolder)) return;
    fail(
      'committed is durable',
      `entry ${this.#commit} is committed and on the disk of ${formatNodes(holders)} only`,
    );
  }

  /** Checks that the entries that a leader has just committed are on a majority of its own configuration. */
  #checkCommitQuorum(last: Observation, { raft }: Observation): void {
    const holders = this.#findHolders(raft.commit);
    if (holders === undefined) return;
    const isHolder = (id: NodeId): boolean => holders.has(id);
    if (isQuorum(raft.config, isHolder)) return;
    // The leader may have committed the entries first, and then appended a new configuration in the same turn.
    if (raft.configIndex !== last.raft.configIndex && isQuorum(last.raft.config, isHolder)) return;
    fail(
      'committed is durable',
      `n${raft.id} commits entry ${raft.commit}, which is on the disk of ${formatNodes(holders)} only`,
    );
  }

  /** Returns the nodes whose disks have the committed log up to `index`, or undefined if that is unknown. */
  #findHolders(index: LogIndex): ReadonlySet<NodeId> | undefined {
    const hash = this.#committed.get(index)?.hash;
    if (hash === undefined) return undefined;
    const holders = new Set<NodeId>();
    for (const tracked of this.#nodes.values())
      if (hasDurableEntry(tracked, index, hash)) holders.add(tracked.id);
    return holders;
  }

  /** Checks that state machines are equal at equal applied indexes. */
  #checkState(tracked: TrackedNode, last: Observation | undefined, seen: Observation): void {
    const { applied } = seen.raft;
    if (last !== undefined && last.raft.applied === applied && last.stateHash === seen.stateHash) return;
    const known = this.#stateHashes.get(applied);
    if (known === undefined) this.#stateHashes.set(applied, seen.stateHash);
    else if (known !== seen.stateHash)
      fail('equal states', `n${tracked.id} at ${applied} has state ${seen.stateHash}, another had ${known}`);
  }
}

function createTrackedNode(id: NodeId, directory: number): TrackedNode {
  const log = new LogHashes();
  const known = { mayHoldMore: false, durable: 0, seen: undefined, hardTerm: 0, hardVote: 0 };
  return { id, directory, bootId: 0, log, ...known };
}

/** Checks that the term, commit index and applied index never decrease, and that a vote does not change within its term. */
export function checkMonotonic(before: Progress, now: Progress): void {
  const failDecrease = (what: string, from: number, to: number): never =>
    fail('monotonic state', `the ${what} of n${now.id} went from ${from} to ${to}`);
  if (now.term < before.term) failDecrease('term', before.term, now.term);
  if (now.commit < before.commit) failDecrease('commit index', before.commit, now.commit);
  if (now.applied < before.applied) failDecrease('applied index', before.applied, now.applied);
  if (now.term === before.term && before.vote !== 0 && now.vote !== before.vote)
    failDecrease(`vote in term ${now.term}`, before.vote, now.vote);
}

function hasDurableEntry(tracked: TrackedNode, index: LogIndex, hash: number): boolean {
  if (tracked.mayHoldMore || tracked.log.first > index) return true;
  return tracked.durable >= index && tracked.log.at(index) === hash;
}

function isStillLeader(before: RaftStatus, now: RaftStatus): boolean {
  return before.role === 'leader' && now.role === 'leader' && before.term === now.term;
}

/** Whether the node's state is the same as at the last observation. This is the usual case, so the comparison must be fast. */
function isUnchanged(last: Observation, seen: Observation): boolean {
  const a = last.raft;
  const b = seen.raft;
  return (
    a.term === b.term &&
    a.role === b.role &&
    a.vote === b.vote &&
    a.commit === b.commit &&
    a.applied === b.applied &&
    last.isAbstaining === seen.isAbstaining &&
    a.durable === b.durable &&
    a.first === b.first &&
    a.configIndex === b.configIndex &&
    a.last.index === b.last.index &&
    a.last.term === b.last.term &&
    seen.appended.length === 0 &&
    seen.cutAfter === undefined &&
    last.base.index === seen.base.index &&
    last.snapshotIndex === seen.snapshotIndex &&
    last.storage === seen.storage &&
    last.stateHash === seen.stateHash
  );
}

/** Returns the highest term in which a node was observed. */
function getHighestTerm({ seen, hardTerm }: TrackedNode): Term {
  return seen === undefined ? hardTerm : Math.max(seen.raft.term, hardTerm);
}

/** Whether a lack of disk space, file descriptors or memory may delay the node's writes. */
function isExhausted({ storage }: Observation): boolean {
  return storage === 'full' || storage === 'short';
}

function encodePosition(term: Term, index: LogIndex): number {
  return term * INDEX_LIMIT + index;
}
