// After etcd: one step function for each role, pre-vote for the next term, followers that ignore candidates while they have a
// leader, a leader that steps down without a quorum, a no-op at the start of a term, and at most four entries a message.

import type { Entry, Io } from './types.ts';

const TIMEOUT_MS = 200;

export default class Raft {
  role = 'follower';
  currentTerm = 0;
  votedFor: number | null = null;
  log: Entry[] = [{ term: 0, command: null }];
  commitIndex = 0;
  applied = 0;
  lead: number | null = null;
  granted: number[] = [];
  active = new Set<number>();
  nextIndex: Record<number, number> = {};
  matchIndex: Record<number, number> = {};

  constructor(
    readonly io: Io,
    saved?: any,
  ) {
    if (saved) ({ term: this.currentTerm, vote: this.votedFor, entries: this.log } = saved);
    this.resetElectionTimer();
  }

  get quorum() {
    return Math.floor((this.io.peers.length + 1) / 2) + 1;
  }

  saveHardState() {
    this.io.persist({ term: this.currentTerm, vote: this.votedFor, entries: this.log });
  }

  send(to: number, type: string, fields: object = {}) {
    this.io.send(to, { type, term: this.currentTerm, ...fields });
  }

  resetElectionTimer() {
    this.io.setTimer('election', TIMEOUT_MS * (1 + this.io.random()));
  }

  becomeFollower(term: number, lead: number | null) {
    if (this.role === 'leader') {
      this.io.clearTimer('heartbeat');
      this.io.clearTimer('quorum');
      this.resetElectionTimer();
    }
    this.role = 'follower';
    this.lead = lead;
    if (term === this.currentTerm) return;
    this.currentTerm = term;
    this.votedFor = null;
    this.saveHardState();
  }

  campaign(type: 'MsgPreVote' | 'MsgVote') {
    this.lead = null;
    this.granted = [this.io.id];
    this.resetElectionTimer();
    const term = this.currentTerm + 1;
    this.role = type === 'MsgVote' ? 'candidate' : 'precandidate';
    if (type === 'MsgVote') {
      this.currentTerm = term;
      this.votedFor = this.io.id;
      this.saveHardState();
    }
    const index = this.log.length - 1;
    for (const to of this.io.peers) this.send(to, type, { term, index, logTerm: this.log[index].term });
  }

  becomeLeader() {
    this.role = 'leader';
    this.lead = this.io.id;
    this.active.clear();
    for (const id of this.io.peers) {
      this.nextIndex[id] = this.log.length;
      this.matchIndex[id] = 0;
    }
    this.io.clearTimer('election');
    this.io.clearTimer('lease');
    this.io.setTimer('quorum', 2 * TIMEOUT_MS);
    this.onCommand(null);
  }

  onCommand(command: string | null) {
    this.log.push({ term: this.currentTerm, command });
    this.saveHardState();
    this.onTimer('heartbeat');
  }

  onTimer(name: string) {
    if (name === 'election') this.campaign('MsgPreVote');
    if (name === 'lease') this.lead = null;
    if (name === 'heartbeat') {
      for (const to of this.io.peers) this.sendAppend(to);
      this.io.setTimer('heartbeat', 50);
    }
    if (name === 'quorum') {
      if (this.active.size + 1 < this.quorum) return this.becomeFollower(this.currentTerm, null);
      this.active.clear();
      this.io.setTimer('quorum', 2 * TIMEOUT_MS);
    }
  }

  sendAppend(to: number) {
    const index = this.nextIndex[to] - 1;
    const entries = this.log.slice(index + 1, index + 5);
    this.send(to, 'MsgApp', { index, logTerm: this.log[index].term, entries, commit: this.commitIndex });
  }

  onMessage(from: number, m: any) {
    const isRequest = m.type === 'MsgPreVote' || m.type === 'MsgVote';
    if (m.term > this.currentTerm) {
      if (isRequest && this.lead !== null) return;
      // A pre-vote and its grant carry a term that has not begun.
      const isFuture = m.type === 'MsgPreVote' || (m.type === 'MsgPreVoteResp' && !m.reject);
      if (!isFuture) this.becomeFollower(m.term, null);
    } else if (m.term < this.currentTerm) {
      if (isRequest || m.type === 'MsgApp') this.send(from, 'MsgStale');
      return;
    }
    if (isRequest) this.answerCandidate(from, m);
    else if (this.role === 'leader') this.stepLeader(from, m);
    else if (this.role === 'follower') this.stepFollower(from, m);
    else this.stepCandidate(from, m);
    while (this.applied < this.commitIndex) this.io.apply(this.log[++this.applied].command);
  }

  answerCandidate(from: number, m: any) {
    const lastTerm = this.log.at(-1)!.term;
    const isUpToDate = m.logTerm > lastTerm || (m.logTerm === lastTerm && m.index >= this.log.length - 1);
    const canVote = m.type === 'MsgPreVote' ? m.term > this.currentTerm : (this.votedFor ?? from) === from;
    if (!canVote || !isUpToDate) return this.send(from, `${m.type}Resp`, { reject: true });
    if (m.type === 'MsgVote') {
      this.votedFor = from;
      this.saveHardState();
      this.resetElectionTimer();
    }
    this.send(from, `${m.type}Resp`, { term: m.term });
  }

  stepCandidate(from: number, m: any) {
    if (m.type === 'MsgApp') return this.stepFollower(from, m);
    const isAnswer =
      this.role === 'candidate'
        ? m.type === 'MsgVoteResp'
        : m.type === 'MsgPreVoteResp' && m.term === this.currentTerm + 1;
    if (!isAnswer || m.reject) return;
    if (!this.granted.includes(from)) this.granted.push(from);
    if (this.granted.length < this.quorum) return;
    if (this.role === 'candidate') this.becomeLeader();
    else this.campaign('MsgVote');
  }

  stepFollower(from: number, m: any) {
    if (m.type !== 'MsgApp') return;
    this.becomeFollower(m.term, from);
    this.resetElectionTimer();
    this.io.setTimer('lease', TIMEOUT_MS);
    if (this.log[m.index]?.term !== m.logTerm)
      return this.send(from, 'MsgAppResp', { reject: true, index: Math.min(m.index, this.log.length) });
    const conflict = m.entries.findIndex(({ term }: Entry, i: number) => this.log[m.index + 1 + i]?.term !== term);
    if (conflict >= 0) {
      this.log = [...this.log.slice(0, m.index + 1 + conflict), ...m.entries.slice(conflict)];
      this.saveHardState();
    }
    const lastNew = m.index + m.entries.length;
    this.commitIndex = Math.max(this.commitIndex, Math.min(m.commit, lastNew));
    this.send(from, 'MsgAppResp', { index: lastNew });
  }

  stepLeader(from: number, m: any) {
    if (m.type !== 'MsgAppResp') return;
    this.active.add(from);
    if (m.reject) {
      if (m.index >= this.nextIndex[from]) return;
      this.nextIndex[from] = Math.max(this.matchIndex[from] + 1, m.index);
      return this.sendAppend(from);
    }
    if (m.index <= this.matchIndex[from]) return;
    this.matchIndex[from] = m.index;
    this.nextIndex[from] = this.matchIndex[from] + 1;
    const matches = [this.log.length - 1, ...Object.values(this.matchIndex)].sort((a, b) => a - b);
    const index = matches[matches.length - this.quorum];
    if (index > this.commitIndex && this.log[index].term === this.currentTerm) this.commitIndex = index;
    if (this.nextIndex[from] < this.log.length) this.sendAppend(from);
  }
}
