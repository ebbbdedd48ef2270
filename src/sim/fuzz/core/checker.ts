/**
 * Checks the invariants of Raft cores after each event: the properties in Figure 3 of the Raft paper, and the
 * invariants that those properties depend on. The checker observes all messages, writes and turns, across crashes. (In
 * a turn, a core handles a batch of inputs and produces one output.) The checker shares no code with the Raft
 * implementation. To stay fast, it examines only what has changed.
 */

import { at, defined } from '../../../lib/assert.ts';
import type { Entry, LogIndex, NodeId, Term } from '../../../raft/entry.ts';
import { type Config, decodeConfig, describeConfig } from '../../../raft/membership.ts';
import type { Message, RaftStatus, Write } from '../../../raft/messages.ts';
import { isQuorum } from '../config-checker.ts';
import { ElectionChecker } from '../elections.ts';
import { checkMonotonic } from '../invariants.ts';
import { fail } from '../violation.ts';
import { type ModelSnapshot, hashWithEntry, decodeProposalId } from './model-log.ts';
import type { Replica } from './replica.ts';

/** No run has this many entries, so a term and an index can be encoded in one small integer. */
const INDEX_LIMIT = 16_384;

/**
 * Identifies the entries of a log up to `index` by their hash. `term` is the node's current term at the time of the
 * observation.
 */
interface LogPrefix {
  readonly term: Term;
  readonly index: LogIndex;
  readonly hash: number;
}

/** The last observation of a node. */
interface ObservedNode {
  bootId: number;
  status: RaftStatus | undefined;
  /** For a leader, its term and the end of its log. */
  leaderLog: LogPrefix | undefined;
  /** For a leader, the match index of each peer, with the index at which that peer joined the cluster. */
  readonly matchIndexes: Map<NodeId, { readonly match: LogIndex; readonly addedAtIndex: LogIndex }>;
  durableTerm: Term;
  /**
   * The log prefix that the node last acknowledged. The node's disk must keep that prefix while the node follows the
   * same leader.
   */
  ackedLog: LogPrefix | undefined;
}

interface CommittedEntry {
  /** The hash of the log up to this entry. */
  readonly hash: number;
  readonly term: Term;
  /** The id of the client's proposal, or 0 if the entry is not a command. */
  readonly proposalId: number;
  /** The term in which the entry was committed. It never decreases along the log. */
  readonly commitTerm: Term;
}

export class CoreChecker {
  readonly #nodes: readonly Replica[];
  readonly #observedNodes: readonly ObservedNode[];
  readonly #elections: ElectionChecker = new ElectionChecker();
  /**
   * Maps each log position (index and term) that has occurred in any log to the hash of the log up to that position.
   */
  readonly #hashes: Map<number, number> = new Map();
  /** The committed log, by index. */
  readonly #committedEntries: CommittedEntry[] = [{ hash: 0, term: 0, proposalId: 0, commitTerm: 0 }];
  /**
   * The configuration of the leader that most recently committed entries. A majority of its voters has all committed
   * entries.
   */
  #config: Config;

  constructor(nodes: readonly Replica[]) {
    this.#nodes = nodes;
    this.#config = at(nodes, 0).appliedConfig;
    this.#observedNodes = nodes.map(() => ({
      bootId: 0,
      status: undefined,
      leaderLog: undefined,
      matchIndexes: new Map(),
      durableTerm: 0,
      ackedLog: undefined,
    }));
  }

  get committedIndex(): LogIndex {
    return this.#committedEntries.length - 1;
  }

  /** The index and hash of the last committed entry. */
  get lastCommitted(): { readonly index: LogIndex; readonly hash: number } {
    return { index: this.committedIndex, hash: at(this.#committedEntries, this.committedIndex).hash };
  }

  /**
   * Records that a node has a new disk. The checker forgets the term and the acknowledgements that the old disk had to
   * preserve.
   */
  recordWipe(node: Replica): void {
    Object.assign(this.#getObserved(node), { durableTerm: 0, ackedLog: undefined });
  }

  /**
   * Returns the id of the proposal that is committed at `index`. Returns 0 if that entry is not a proposal, and
   * undefined if `index` is not committed.
   */
  getProposalId(index: LogIndex): number | undefined {
    return this.#committedEntries[index]?.proposalId;
  }

  /** Whether `index` is committed, and the committed log up to that index has the given hash. */
  isCommitted(index: LogIndex, hash: number | undefined): boolean {
    return hash !== undefined && this.#committedEntries[index]?.hash === hash;
  }

  /** Returns the hash of the log up to a position, or undefined if no log ever had that position. */
  getHash(index: LogIndex, term: Term): number | undefined {
    return index === 0 ? 0 : this.#hashes.get(encodePosition(index, term));
  }

  /**
   * Checks a message that a node has sent. The state on which the message depends must be durable, and a node may vote
   * only once per term.
   */
  checkMessage(node: Replica, message: Message): void {
    if (message.kind === 'appendReply') {
      this.#checkAck(node, message);
    } else if (message.kind === 'voteReply' && message.granted && !message.isPreVote) {
      this.#checkVote(node, message.term, message.to);
    } else if (message.kind === 'vote' && !message.isPreVote) {
      this.#checkVote(node, message.term, node.id);
    }
  }

  /**
   * Checks a node that has won an election. No other node may lead the term (Election Safety), and the winner's log
   * must have all entries committed in earlier terms (Leader Completeness). Entries committed in later terms are not
   * required, because delayed votes can elect a node after later terms have begun.
   */
  checkWinner(node: Replica, term: Term): void {
    const { hardState } = node.disk;
    // Record the node's vote for itself, which appears in no message if it has no peers.
    if (hardState.term === term && hardState.vote === node.id) this.#checkVote(node, term, node.id);
    this.#elections.checkWinner(node, term, [node.memoryLog.config]);
    const { memoryLog } = node;
    let requiredIndex = this.committedIndex;
    while (at(this.#committedEntries, requiredIndex).commitTerm >= term) requiredIndex -= 1;
    const isInSnapshot = requiredIndex <= memoryLog.baseIndex;
    if (!isInSnapshot && memoryLog.hashAt(requiredIndex) !== at(this.#committedEntries, requiredIndex).hash) {
      fail('leader completeness', `n${node.id} leads term ${term} without the committed entry ${requiredIndex}`);
    }
  }

  /**
   * Checks a write that a core has output. Logs with the same term at an index must be equal up to that index (Log
   * Matching).
   */
  checkWrite(node: Replica, write: Write): void {
    for (const { index, term, kind } of write.append?.entries ?? []) {
      const hash = defined(node.memoryLog.hashAt(index), 'hash of a new entry');
      const position = encodePosition(index, term);
      const knownHash = this.#hashes.get(position);
      if (knownHash === undefined) {
        this.#hashes.set(position, hash);
      } else if (knownHash !== hash) {
        fail(
          'log matching',
          `n${node.id} and another log both have entry ${index}@${term}, but differ up to that entry`,
        );
      }
      if (kind === 'config' && node.role === 'leader' && node.term === term) this.#checkConfigChange(node, index);
    }

    const { memoryLog } = node;
    const first = memoryLog.entries[0];
    if (first !== undefined && first.term < memoryLog.baseTerm) {
      fail(
        'log matching',
        `entry ${first.index}@${first.term} of n${node.id} follows a snapshot of term ${memoryLog.baseTerm}`,
      );
    }
  }

  /**
   * Checks a leader that has committed its log up to `index`. Newly committed entries must be on a majority of disks,
   * and no node that lacks them may be able to win an election. Entries that were committed before must be unchanged.
   *
   * @param onNewProposal called for each newly committed proposal
   */
  checkCommit(node: Replica, index: LogIndex, onNewProposal: (proposal: number, index: LogIndex) => void): void {
    const previousCommit = this.committedIndex;
    for (let i = previousCommit + 1; i <= index; i++) {
      const entry = defined(node.memoryLog.entryAt(i), 'a committed entry');
      const hash = defined(node.memoryLog.hashAt(i), 'hash of a committed entry');
      const proposalId = entry.kind === 'command' ? decodeProposalId(entry) : 0;
      const commitTerm = Math.max(node.term, at(this.#committedEntries, i - 1).commitTerm);
      this.#committedEntries.push({ hash, term: entry.term, proposalId, commitTerm });
      if (proposalId !== 0) onNewProposal(proposalId, i);
    }
    this.#checkMatchesCommittedLog(node, index);
    if (this.committedIndex === previousCommit) return;
    this.#config = node.effectiveConfig;
    this.#checkDurable();
    this.#checkNoStaleNodeCanWin();
  }

  /** Checks that the entries that a core wants applied are committed, and the same on all nodes. */
  checkEntriesToApply(node: Replica, entries: readonly Entry[]): void {
    for (const { index } of entries) this.#checkMatchesCommittedLog(node, index);
  }

  /**
   * Applies an entry to a node's state machine. Checks that the entry is the next in order, and the same as on all
   * other nodes (State Machine Safety).
   */
  applyEntry(node: Replica, entry: Entry): void {
    if (entry.index !== node.appliedIndex + 1) {
      fail('state machine safety', `n${node.id} applies ${entry.index} after ${node.appliedIndex}`);
    }
    node.appliedIndex = entry.index;
    node.stateHash = hashWithEntry(node.stateHash, entry);
    if (entry.kind === 'config') node.appliedConfig = defined(decodeConfig(entry.payload), 'a configuration');
    this.#checkStateMachine(node);
  }

  /** Replaces the state machine of a node with a snapshot, and checks that the state does not move backwards. */
  installSnapshot(node: Replica, snapshot: ModelSnapshot): void {
    const { index } = snapshot.position;
    if (index < node.appliedIndex) {
      fail(
        'monotonic state',
        `a snapshot moves the applied index of n${node.id} back from ${node.appliedIndex} to ${index}`,
      );
    }
    node.appliedIndex = index;
    node.stateHash = snapshot.hash;
    node.appliedConfig = snapshot.config;
    this.#checkStateMachine(node);
  }

  /**
   * Checks a disk after a write has become durable.
   *
   * @param lastKeptIndex the last index of the log that the write left unchanged
   */
  checkPersisted(node: Replica, lastKeptIndex: LogIndex): void {
    const observedNode = this.#getObserved(node);
    const { hardState, log } = node.disk;
    if (hardState.term < log.lastTerm) {
      fail('index order', `the disk of n${node.id} has an entry of term ${log.lastTerm} but a lower current term`);
    }
    if (hardState.term < observedNode.durableTerm) {
      fail(
        'monotonic state',
        `the durable term of n${node.id} went from ${observedNode.durableTerm} to ${hardState.term}`,
      );
    }
    observedNode.durableTerm = hardState.term;

    if (lastKeptIndex < this.committedIndex) this.#checkDurable();

    // A node must keep the entries that it has acknowledged for as long as it follows the same leader (§5.3).
    const { ackedLog } = observedNode;
    if (ackedLog?.term !== hardState.term || log.baseIndex > ackedLog.index || node.disk.isMissingLostEntries) return;
    if (log.hashAt(ackedLog.index) !== ackedLog.hash) {
      const promise = `n${node.id} has acknowledged entry ${ackedLog.index} in term ${hardState.term}`;
      fail('durable before reply', `${promise}, but the entry is no longer on its disk`);
    }
  }

  /** Checks a node after a turn that may have changed its state. */
  checkTurn(node: Replica, status: RaftStatus): void {
    const { commit, applied, last } = status;
    const base = status.first - 1;
    if (base > commit || applied > commit || commit > last.index) {
      fail('index order', `n${node.id} has base ${base}, applied ${applied}, commit ${commit}, last ${last.index}`);
    }

    // The index of a configuration is no longer known once its entry is compacted.
    const { configIndex } = node.memoryLog;
    if (Math.max(base, status.configIndex) !== Math.max(base, configIndex) && !node.hasDiskFailed) {
      fail(
        'configuration safety',
        `n${node.id} uses the configuration at index ${status.configIndex}, but the newest in its log is at ${configIndex}`,
      );
    }
    if (last.index !== node.memoryLog.lastIndex && !node.hasDiskFailed) {
      fail('index order', `the last index of n${node.id} does not match the entries that it has written`);
    }

    node.commitIndex = commit;
    const observedNode = this.#getObserved(node);
    if (observedNode.bootId === node.bootId && observedNode.status !== undefined) {
      checkMonotonic(observedNode.status, status);
    }
    observedNode.bootId = node.bootId;
    observedNode.status = status;

    if (status.role === 'leader') this.#checkLeader(node, observedNode, status);
    else observedNode.leaderLog = undefined;
  }

  /**
   * Checks a leader that changes the membership. Both the previous change and an entry of the leader's own term must
   * already be committed (§6; Ongaro, raft-dev, July 2015).
   */
  #checkConfigChange(node: Replica, index: LogIndex): void {
    const { memoryLog, term } = node;
    const { commit } = node.core.status;
    const previousConfigIndex = memoryLog.findConfigIndexBefore(index);
    if (previousConfigIndex > commit) {
      fail('configuration safety', `n${node.id} has uncommitted configurations at ${previousConfigIndex} and ${index}`);
    }
    if (memoryLog.termAt(commit) !== term) {
      fail(
        'configuration safety',
        `n${node.id} changes the membership at index ${index} before it has committed an entry of its term ${term}`,
      );
    }
  }

  #checkMatchesCommittedLog(node: Replica, index: LogIndex): void {
    const committedHash = this.#committedEntries[index]?.hash;
    // A snapshot may have replaced the entry within the turn.
    if (index < node.memoryLog.baseIndex && committedHash !== undefined) return;
    if (committedHash !== undefined && committedHash === node.memoryLog.hashAt(index)) return;
    const reason =
      committedHash === undefined
        ? 'which no leader has committed'
        : 'but different entries were already committed up to that index';
    fail('committed is immutable', `n${node.id} commits ${index}, ${reason}`);
  }

  #checkVote(node: Replica, term: Term, candidate: NodeId): void {
    this.#elections.recordVote({ id: node.id, diskGeneration: node.disk.createdAtIndex }, term, candidate);
    const { hardState } = node.disk;
    if (hardState.term > term || (hardState.term === term && hardState.vote === candidate)) return;
    fail(
      'durable before reply',
      `n${node.id} announces its vote for n${candidate} in term ${term}, but its disk has a vote for n${hardState.vote} in ${hardState.term}`,
    );
  }

  #checkAck(node: Replica, message: Extract<Message, { readonly kind: 'appendReply' }>): void {
    const { hardState, log } = node.disk;
    const { match, term } = message;
    const diskHash = log.hashAt(match);
    const memoryHash = node.memoryLog.hashAt(match);
    const isCompacted = match < log.baseIndex;
    // If the node has moved to a later term, it may have truncated the entries that this message acknowledges.
    const isDifferentOnDisk = memoryHash !== undefined && memoryHash !== diskHash && node.term === term;
    const isMissingOnDisk = !isCompacted && (diskHash === undefined || isDifferentOnDisk);
    if (hardState.term < term || isMissingOnDisk) {
      const diskText = `its disk has last index ${log.lastIndex} and term ${hardState.term}`;
      fail('durable before reply', `n${node.id} acknowledges entry ${match} in term ${term}, but ${diskText}`);
    }

    const leader = at(this.#nodes, message.to - 1);
    const leaderHash = leader.role === 'leader' && leader.term === term ? leader.memoryLog.hashAt(match) : undefined;
    if (!isCompacted && leaderHash !== undefined && leaderHash !== diskHash) {
      fail('log matching', `n${node.id} acknowledges ${match} to n${leader.id}, but their logs differ`);
    }

    const observedNode = this.#getObserved(node);
    const wasAckedBefore = observedNode.ackedLog?.term === term && observedNode.ackedLog.index >= match;
    if (diskHash === undefined || wasAckedBefore) return;
    observedNode.ackedLog = { term, index: match, hash: diskHash };
  }

  /** Checks that a leader only appends to its log (Leader Append-Only), and that its match indexes are correct. */
  #checkLeader(node: Replica, observedNode: ObservedNode, status: RaftStatus): void {
    const { memoryLog } = node;
    const { term } = status;
    const { leaderLog } = observedNode;
    if (leaderLog?.term !== term) {
      observedNode.matchIndexes.clear();
    } else if (memoryLog.baseIndex <= leaderLog.index && memoryLog.hashAt(leaderLog.index) !== leaderLog.hash) {
      fail('leader append-only', `n${node.id} changed its log as leader of term ${term}`);
    }
    observedNode.leaderLog = { term, index: memoryLog.lastIndex, hash: memoryLog.lastHash };

    for (const { id, match } of status.peers) {
      // If a member is removed and added again, its match index is reset to 0.
      const addedAtIndex = memoryLog.config.addedAtIndex.get(id) ?? 0;
      const lastObserved = observedNode.matchIndexes.get(id);
      const previousMatch =
        lastObserved === undefined || lastObserved.addedAtIndex !== addedAtIndex ? 0 : lastObserved.match;
      const { disk } = at(this.#nodes, id - 1);
      // The match index may decrease if the follower's disk is damaged, because the follower then reports that it has
      // lost entries.
      if (match < previousMatch && !disk.isDamaged) {
        fail('monotonic state', `the match index of n${id} at n${node.id} went from ${previousMatch} to ${match}`);
      }

      if (match === lastObserved?.match && addedAtIndex === lastObserved.addedAtIndex) continue;
      observedNode.matchIndexes.set(id, { match, addedAtIndex });

      // The follower may since have followed a later leader, compacted the entry, or been given a new disk.
      if (disk.hardState.term > term || match <= disk.log.baseIndex || addedAtIndex < disk.createdAtIndex) continue;
      const leaderHash = memoryLog.hashAt(match);
      if (leaderHash !== undefined && disk.log.hashAt(match) !== leaderHash) {
        fail('committed is durable', `n${node.id} has match index ${match} for n${id}, whose disk lacks that entry`);
      }
    }
  }

  #checkStateMachine(node: Replica): void {
    const committedHash = this.#committedEntries[node.appliedIndex]?.hash;
    if (committedHash === undefined) {
      fail('state machine safety', `n${node.id} applies ${node.appliedIndex}, which is not committed`);
    }
    if (committedHash !== node.stateHash) {
      fail(
        'state machine safety',
        `n${node.id} has applied up to index ${node.appliedIndex}, but its state does not match the committed log`,
      );
    }
  }

  /** Checks that the last committed entry, and therefore every earlier one, is on the disks of a majority. */
  #checkDurable(): void {
    const { index, hash } = this.lastCommitted;
    const hasEntry = (id: NodeId): boolean => {
      const { log, isMissingLostEntries } = at(this.#nodes, id - 1).disk;
      return log.baseIndex > index || log.hashAt(index) === hash || isMissingLostEntries;
    };
    if (isQuorum(this.#config, hasEntry)) return;
    const holders = this.#nodes.filter(({ id }) => hasEntry(id)).map(({ id }) => `n${id}`);
    fail(
      'committed is durable',
      `entry ${index} is committed, but is durable only on ${holders.join(' ')}: ${describeConfig(this.#config)}`,
    );
  }

  /**
   * Checks that no node that lacks the last committed entry could win an election, given the logs that are now on the
   * disks (§5.4.1, §5.4.2).
   */
  #checkNoStaleNodeCanWin(): void {
    const { index, hash } = this.lastCommitted;
    for (const candidate of this.#nodes) {
      const { log, isMissingLostEntries } = candidate.disk;
      if (log.baseIndex > index || log.hashAt(index) === hash || isMissingLostEntries) continue;

      const wouldVote = (id: NodeId): boolean => {
        const { log: voterLog, isMissingLostEntries: abstains } = at(this.#nodes, id - 1).disk;
        if (abstains) return false;
        return (
          voterLog.lastTerm < log.lastTerm ||
          (voterLog.lastTerm === log.lastTerm && voterLog.lastIndex <= log.lastIndex)
        );
      };
      if (isQuorum(log.config, wouldVote)) {
        fail(
          'leader completeness',
          `entry ${index}@${at(this.#committedEntries, index).term} is committed, and n${candidate.id} could win without it`,
        );
      }
    }
  }

  #getObserved(node: Replica): ObservedNode {
    return at(this.#observedNodes, node.id - 1);
  }
}

function encodePosition(index: LogIndex, term: Term): number {
  return term * INDEX_LIMIT + index;
}
