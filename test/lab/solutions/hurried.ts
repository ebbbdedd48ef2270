// Written in a hurry: one long handler, and a log that is saved at every AppendEntries.

import type { Entry, Io, Message } from './types.ts';

export default class Raft {
  role: 'follower' | 'candidate' | 'leader' = 'follower';
  currentTerm = 0;
  votedFor: number | null = null;
  log: Entry[] = [{ term: 0, command: null }];
  commitIndex = 0;
  lastApplied = 0;
  matchIndex: number[] = [];
  nextIndex: number[] = [];
  votes = new Set<number>();

  constructor(
    readonly io: Io,
    saved?: any,
  ) {
    if (saved) Object.assign(this, saved);
    this.resetTimer();
  }

  save() {
    this.io.persist({ currentTerm: this.currentTerm, votedFor: this.votedFor, log: this.log });
  }

  resetTimer() {
    this.io.setTimer('election', 150 + this.io.random() * 150);
  }

  onTimer(name: string) {
    if (name === 'election') {
      this.role = 'candidate';
      this.currentTerm++;
      this.votedFor = this.io.id;
      this.votes = new Set([this.io.id]);
      this.save();
      this.resetTimer();
      for (const p of this.io.peers)
        this.io.send(p, {
          type: 'RequestVote',
          term: this.currentTerm,
          lastLogIndex: this.log.length - 1,
          lastLogTerm: this.log.at(-1)!.term,
        });
    } else if (this.role === 'leader') this.heartbeat();
  }

  sendTo(p: number) {
    const prev = this.nextIndex[p] - 1;
    this.io.send(p, {
      type: 'AppendEntries',
      term: this.currentTerm,
      prevLogIndex: prev,
      prevLogTerm: this.log[prev].term,
      entries: this.log.slice(prev + 1),
      leaderCommit: this.commitIndex,
    });
  }

  heartbeat() {
    for (const p of this.io.peers) this.sendTo(p);
    this.io.setTimer('heartbeat', 50);
  }

  applyAll() {
    while (this.lastApplied < this.commitIndex) this.io.apply(this.log[++this.lastApplied].command);
  }

  onMessage(from: number, m: Message) {
    if (m.term > this.currentTerm) {
      if (this.role === 'leader') this.resetTimer();
      this.currentTerm = m.term;
      this.role = 'follower';
      this.votedFor = null;
      this.save();
    }
    if (m.type === 'RequestVote') {
      const last = this.log.at(-1)!.term,
        fresh = m.lastLogTerm > last || (m.lastLogTerm === last && m.lastLogIndex >= this.log.length - 1);
      const ok = fresh && m.term === this.currentTerm && (this.votedFor === null || this.votedFor === from);
      if (ok) {
        this.votedFor = from;
        this.save();
        this.resetTimer();
      }
      this.io.send(from, { type: 'RequestVoteReply', term: this.currentTerm, voteGranted: ok });
    } else if (m.type === 'RequestVoteReply') {
      if (
        this.role === 'candidate' &&
        m.term === this.currentTerm &&
        m.voteGranted &&
        this.votes.add(from).size > (this.io.peers.length + 1) / 2
      ) {
        this.role = 'leader';
        this.io.clearTimer('election');
        for (const p of this.io.peers) {
          this.nextIndex[p] = this.log.length;
          this.matchIndex[p] = 0;
        }
        this.heartbeat();
      }
    } else if (m.type === 'AppendEntries') {
      const reply = (success: boolean, matchIndex = 0) =>
        this.io.send(from, { type: 'AppendEntriesReply', term: this.currentTerm, success, matchIndex });
      if (m.term < this.currentTerm) return reply(false);
      this.role = 'follower';
      this.resetTimer();
      if (this.log[m.prevLogIndex]?.term !== m.prevLogTerm) return reply(false);
      m.entries.forEach((e, k) => {
        const i = m.prevLogIndex + 1 + k;
        if (this.log[i]?.term !== e.term) {
          this.log.length = i;
          this.log.push(e);
        }
      });
      this.save();
      if (m.leaderCommit > this.commitIndex)
        this.commitIndex = Math.max(this.commitIndex, Math.min(m.leaderCommit, m.prevLogIndex + m.entries.length));
      this.applyAll();
      reply(true, m.prevLogIndex + m.entries.length);
    } else if (this.role === 'leader' && m.term === this.currentTerm) {
      if (m.success) {
        this.matchIndex[from] = m.matchIndex;
        this.nextIndex[from] = m.matchIndex + 1;
        for (let n = this.log.length - 1; n > this.commitIndex; n--)
          if (
            this.log[n].term === this.currentTerm &&
            1 + this.io.peers.filter((p) => this.matchIndex[p] >= n).length > (this.io.peers.length + 1) / 2
          ) {
            this.commitIndex = n;
            break;
          }
        this.applyAll();
      } else {
        this.nextIndex[from] = Math.max(1, this.nextIndex[from] - 1);
        this.sendTo(from);
      }
    }
  }

  onCommand(command: string) {
    this.log.push({ term: this.currentTerm, command });
    this.save();
    this.heartbeat();
  }
}
