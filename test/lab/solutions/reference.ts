// Figure 2, word for word: no no-op entry, all missing entries in one message, and nextIndex goes back by one.

import type { Entry, Io, Message } from './types.ts';

type MessageOfType<T> = Extract<Message, { type: T }>;

export default class Raft {
  role = 'follower';
  currentTerm = 0;
  votedFor: number | null = null;
  log: Entry[] = [{ term: 0, command: null }];
  commitIndex = 0;
  lastApplied = 0;
  nextIndex: number[] = [];
  matchIndex: number[] = [];
  votes = new Set<number>();

  constructor(
    readonly io: Io,
    saved?: object,
  ) {
    Object.assign(this, saved);
    this.resetTimer();
  }

  get lastIndex() {
    return this.log.length - 1;
  }

  isMajority(count: number) {
    return count > (this.io.peers.length + 1) / 2;
  }

  resetTimer() {
    this.io.setTimer('election', 150 + 150 * this.io.random());
  }

  save() {
    this.io.persist({ currentTerm: this.currentTerm, votedFor: this.votedFor, log: this.log });
  }

  onTimer(name: string) {
    if (name === 'heartbeat') this.broadcast();
    else this.startElection();
  }

  onCommand(command: string) {
    this.log.push({ term: this.currentTerm, command });
    this.save();
    this.broadcast();
  }

  onMessage(from: number, m: Message) {
    if (m.term > this.currentTerm) this.stepDown(m.term);
    if (m.type === 'RequestVote') this.onRequestVote(from, m);
    if (m.type === 'RequestVoteReply') this.onRequestVoteReply(from, m);
    if (m.type === 'AppendEntries') this.onAppendEntries(from, m);
    if (m.type === 'AppendEntriesReply') this.onAppendEntriesReply(from, m);
    while (this.lastApplied < this.commitIndex) this.io.apply(this.log[++this.lastApplied].command);
  }

  stepDown(term: number) {
    if (this.role === 'leader') this.resetTimer();
    this.role = 'follower';
    this.currentTerm = term;
    this.votedFor = null;
    this.save();
  }

  startElection() {
    this.role = 'candidate';
    this.currentTerm += 1;
    this.votedFor = this.io.id;
    this.votes = new Set([this.io.id]);
    this.save();
    this.resetTimer();
    const lastLogIndex = this.lastIndex;
    const lastLogTerm = this.log[lastLogIndex].term;
    for (const peer of this.io.peers) {
      this.io.send(peer, { type: 'RequestVote', term: this.currentTerm, lastLogIndex, lastLogTerm });
    }
  }

  onRequestVote(from: number, m: MessageOfType<'RequestVote'>) {
    const lastTerm = this.log[this.lastIndex].term;
    const isUpToDate = m.lastLogTerm > lastTerm || (m.lastLogTerm === lastTerm && m.lastLogIndex >= this.lastIndex);
    const isFree = this.votedFor === null || this.votedFor === from;
    const voteGranted = m.term === this.currentTerm && isFree && isUpToDate;
    if (voteGranted) {
      this.votedFor = from;
      this.save();
      this.resetTimer();
    }
    this.io.send(from, { type: 'RequestVoteReply', term: this.currentTerm, voteGranted });
  }

  onRequestVoteReply(from: number, m: MessageOfType<'RequestVoteReply'>) {
    if (this.role !== 'candidate' || m.term !== this.currentTerm || !m.voteGranted) return;
    this.votes.add(from);
    if (!this.isMajority(this.votes.size)) return;
    this.role = 'leader';
    this.io.clearTimer('election');
    for (const peer of this.io.peers) {
      this.nextIndex[peer] = this.lastIndex + 1;
      this.matchIndex[peer] = 0;
    }
    this.broadcast();
  }

  broadcast() {
    if (this.role !== 'leader') return;
    for (const peer of this.io.peers) this.replicate(peer);
    this.io.setTimer('heartbeat', 50);
  }

  replicate(peer: number) {
    const prevLogIndex = this.nextIndex[peer] - 1;
    this.io.send(peer, {
      type: 'AppendEntries',
      term: this.currentTerm,
      prevLogIndex,
      prevLogTerm: this.log[prevLogIndex].term,
      entries: this.log.slice(prevLogIndex + 1),
      leaderCommit: this.commitIndex,
    });
  }

  onAppendEntries(from: number, m: MessageOfType<'AppendEntries'>) {
    if (m.term < this.currentTerm) return this.reply(from, false, 0);
    this.role = 'follower';
    this.resetTimer();
    if (this.log[m.prevLogIndex]?.term !== m.prevLogTerm) return this.reply(from, false, 0);
    let index = m.prevLogIndex;
    for (const entry of m.entries) {
      index += 1;
      if (this.log[index]?.term !== entry.term) this.log.splice(index, Infinity, entry);
    }
    if (m.entries.length > 0) this.save();
    if (m.leaderCommit > this.commitIndex) this.commitIndex = Math.min(m.leaderCommit, index);
    this.reply(from, true, index);
  }

  reply(to: number, success: boolean, matchIndex: number) {
    this.io.send(to, { type: 'AppendEntriesReply', term: this.currentTerm, success, matchIndex });
  }

  onAppendEntriesReply(from: number, m: MessageOfType<'AppendEntriesReply'>) {
    if (this.role !== 'leader' || m.term !== this.currentTerm) return;
    if (!m.success) {
      this.nextIndex[from] = Math.max(1, this.nextIndex[from] - 1);
      return this.replicate(from);
    }
    this.matchIndex[from] = Math.max(this.matchIndex[from], m.matchIndex);
    this.nextIndex[from] = this.matchIndex[from] + 1;
    this.advanceCommitIndex();
  }

  advanceCommitIndex() {
    for (let n = this.commitIndex + 1; n <= this.lastIndex; n++) {
      const copies = 1 + this.io.peers.filter((peer) => this.matchIndex[peer] >= n).length;
      if (this.isMajority(copies) && this.log[n].term === this.currentTerm) this.commitIndex = n;
    }
  }
}
