/**
 * Checks availability. A leader without a majority (thesis §6.2) or with a stalled disk (hashicorp/raft #503) must step down in
 * time. A replica that hears from a live leader must not help to depose it (thesis §4.2.3, §9.6). Cases in which time or order
 * are uncertain are ignored.
 */
import { at } from '../../../lib/assert.ts';
import type { NodeId, Term } from '../../../raft/entry.ts';
import { listSuccessors } from '../../../raft/membership.ts';
import type { Event, Message } from '../../../raft/messages.ts';
import { isQuorum } from '../config-checker.ts';
import type { Replica } from './replica.ts';
import type { Tuning } from './plan.ts';
import { fail } from '../violation.ts';

/** The extra time that a leader gets to notice a problem, in heartbeat intervals. */
const SLACK_HEARTBEATS = 4;

/** When a node last heard from its peers and its disk. Times are on the node's own clock. */
interface Contact {
  /** The time of each peer's last response in the leader's term, indexed by id - 1. */
  readonly repliedMs: number[];
  /** Missing responses before this time do not count, for example because the leader was not yet elected or was paused. */
  excusedMs: number;
  /** The time of the last message from the leader of `heardTerm`, or -Infinity if there was none. */
  heardMs: number;
  heardTerm: Term;
  /** Whether a pre-vote request has just arrived while the leader is alive. */
  mustReject: boolean;
  /** Writes that were not reported to the core as durable, oldest first. */
  writes: { readonly seq: number; readonly givenMs: number }[];
}

export class StabilityChecker {
  readonly #contacts: readonly Contact[];

  constructor(count: number) {
    this.#contacts = Array.from({ length: count }, () => ({
      repliedMs: Array.from({ length: count }, () => -Infinity),
      excusedMs: -Infinity,
      heardMs: -Infinity,
      heardTerm: 0,
      mustReject: false,
      writes: [],
    }));
  }

  started(node: Replica, nowMs: number): void {
    const contact = this.#getContact(node.id);
    contact.heardMs = -Infinity;
    contact.excusedMs = nowMs;
    contact.writes = [];
  }

  wrote(node: Replica, seq: number, nowMs: number): void {
    this.#getContact(node.id).writes.push({ seq, givenMs: nowMs });
  }

  /** Records that the writes up to `seq` were reported to a core as durable. */
  persisted(node: Replica, seq: number): void {
    const { writes } = this.#getContact(node.id);
    let durableCount = 0;
    while (durableCount < writes.length && at(writes, durableCount).seq <= seq) durableCount += 1;
    writes.splice(0, durableCount);
  }

  /** Restarts the time limits of a node, after a pause or while its disk is full. */
  resetDeadlines(node: Replica, nowMs: number): void {
    this.#getContact(node.id).excusedMs = nowMs;
  }

  /** Records a message that a node receives. `isAlone` is true if the message is the only input of the turn. */
  recordMessage(node: Replica, message: Message, nowMs: number, isAlone: boolean, electionMs: number): void {
    const contact = this.#getContact(node.id);
    const isFollower = isAlone && node.role === 'follower';
    contact.mustReject = false;
    if (message.kind === 'append' || message.kind === 'heartbeat') {
      if (message.term < node.term) return;
      contact.heardMs = isFollower ? nowMs : -Infinity;
      contact.heardTerm = message.term;
    } else if (message.kind === 'vote') {
      const isPlainPreVote = message.pre && message.transfer === undefined;
      const isLeaderAlive = contact.heardTerm === node.term && nowMs - contact.heardMs < electionMs;
      contact.mustReject = isFollower && isPlainPreVote && isLeaderAlive;
    } else if (message.kind !== 'voteReply' && message.term === node.term) {
      contact.repliedMs[message.from - 1] = nowMs;
    }
  }

  event(node: Replica, event: Event, nowMs: number): void {
    const contact = this.#getContact(node.id);
    if (event.kind === 'role') {
      contact.heardMs = -Infinity;
      if (event.to === 'leader') {
        contact.repliedMs.fill(-Infinity);
        contact.excusedMs = nowMs;
      }
    }
    // After a membership change, a leadership transfer or quiescence, the leader may have sent no heartbeats for a while.
    if (event.kind === 'config' || event.kind === 'transfer' || event.kind === 'quiesce')
      contact.excusedMs = nowMs;
    if (event.kind === 'vote' && event.pre && event.granted && contact.mustReject)
      fail(
        'availability',
        `n${node.id} helps n${event.candidate} to depose the leader of term ${contact.heardTerm}, which it has just heard from`,
      );
  }

  /**
   * Checks a leader whose timer has fired. A majority must have responded recently, and the leader's disk must have finished its
   * writes.
   */
  checkTick(node: Replica, nowMs: number, config: Tuning, lateMs: number): void {
    if (node.role !== 'leader' || node.isPaused) return;
    // A leader with a full disk stays leader as long as no majority could write without it.
    if (!node.isDiskFull) this.#checkDisk(node, nowMs, config, lateMs);
    if (config.checkQuorum === false) return;
    const { repliedMs, excusedMs } = this.#getContact(node.id);
    const allowedMs = config.electionMs + SLACK_HEARTBEATS * (config.heartbeatMs + lateMs);
    const hasReplied = (id: NodeId): boolean =>
      id === node.id || nowMs - Math.max(at(repliedMs, id - 1), excusedMs) <= allowedMs;
    if (isQuorum(node.memory.config, hasReplied)) return;
    fail(
      'availability',
      `n${node.id} still leads term ${node.term}, but has no replies from a majority for ${Math.round(allowedMs)} ms`,
    );
  }

  /** Checks that the leader's disk has not stalled, unless no other node could replace the leader. */
  #checkDisk(node: Replica, nowMs: number, config: Tuning, lateMs: number): void {
    const { writes, excusedMs } = this.#getContact(node.id);
    const [oldest] = writes;
    const { config: members } = node.memory;
    if (oldest === undefined || listSuccessors(members, node.id).length === 0) return;
    const waitedMs = nowMs - Math.max(oldest.givenMs, excusedMs);
    if (waitedMs <= config.storageStallMs + SLACK_HEARTBEATS * (config.heartbeatMs + lateMs)) return;
    fail(
      'availability',
      `n${node.id} still leads term ${node.term}, but its disk has not finished a write for ${Math.round(waitedMs)} ms`,
    );
  }

  #getContact(id: NodeId): Contact {
    return at(this.#contacts, id - 1);
  }
}
