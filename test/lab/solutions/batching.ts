// Slow timers as in course labs, a timer for each peer, commands wait for the next round, at most three entries a message,
// nextIndex runs ahead of the replies, fast backup by conflicting term, commit by median, an outbox, and applying on a timer.

import type { Entry, Io } from './types.ts';

export default class Raft {
  role = 'follower';
  currentTerm = 0;
  votedFor: number | null = null;
  log: Entry[] = [{ term: 0, command: null }];
  commitIndex = 0;
  lastApplied = 0;
  ballots: Record<number, boolean> = {};
  outbox: [number, any][] = [];
  progress: Record<number, { next: number; match: number }> = {};

  constructor(
    readonly io: Io,
    saved?: object,
  ) {
    Object.assign(this, saved);
    this.snooze();
  }

  snooze() {
    this.io.setTimer('election', 500 + 400 * this.io.random());
  }

  flush() {
    this.io.persist({ currentTerm: this.currentTerm, votedFor: this.votedFor, log: this.log });
    for (const [to, message] of this.outbox.splice(0)) this.io.send(to, { term: this.currentTerm, ...message });
  }

  commit(index: number) {
    if (index > this.commitIndex) {
      this.commitIndex = index;
      this.io.setTimer('apply', 10);
    }
  }

  onCommand(command: string) {
    this.log.push({ term: this.currentTerm, command });
    this.flush();
  }

  onTimer(name: string) {
    if (name === 'apply')
      while (this.lastApplied < this.commitIndex) this.io.apply(this.log[++this.lastApplied].command);
    else if (name === 'election') {
      this.snooze();
      if (this.role === 'leader') return;
      Object.assign(this, {
        role: 'candidate',
        currentTerm: this.currentTerm + 1,
        votedFor: this.io.id,
        ballots: { [this.io.id]: true },
      });
      for (const p of this.io.peers)
        this.outbox.push([
          p,
          { type: 'RequestVote', lastLogIndex: this.log.length - 1, lastLogTerm: this.log.at(-1)!.term },
        ]);
    } else if (this.role === 'leader') this.round(Number(name.slice(5)));
    this.flush();
  }

  round(p: number) {
    const prevLogIndex = this.progress[p].next - 1,
      entries = this.log.slice(prevLogIndex + 1, prevLogIndex + 4);
    this.outbox.push([
      p,
      {
        type: 'AppendEntries',
        prevLogIndex,
        prevLogTerm: this.log[prevLogIndex].term,
        entries,
        leaderCommit: this.commitIndex,
      },
    ]);
    this.progress[p].next += entries.length;
    this.io.setTimer(`peer ${p}`, 100);
  }

  onMessage(from: number, m: any) {
    if (m.term > this.currentTerm) Object.assign(this, { role: 'follower', currentTerm: m.term, votedFor: null });
    const result =
      m.term < this.currentTerm ? (m.type.endsWith('Reply') ? undefined : {}) : (this as any)[m.type](from, m);
    if (result) this.outbox.push([from, { type: `${m.type}Reply`, ...result }]);
    this.flush();
  }

  RequestVote(from: number, m: any) {
    const mine = this.log.at(-1)!.term;
    if (this.votedFor !== null && this.votedFor !== from) return {};
    if (m.lastLogTerm !== mine ? m.lastLogTerm < mine : m.lastLogIndex < this.log.length - 1) return {};
    this.votedFor = from;
    this.snooze();
    return { voteGranted: true };
  }

  RequestVoteReply(from: number, m: any) {
    if (m.voteGranted) this.ballots[from] = true;
    if (this.role !== 'candidate' || Object.keys(this.ballots).length * 2 <= this.io.peers.length + 1) return;
    this.role = 'leader';
    for (const p of this.io.peers) {
      this.progress[p] = { next: this.log.length, match: 0 };
      this.round(p);
    }
  }

  AppendEntries(_: number, m: any) {
    this.role = 'follower';
    this.snooze();
    const conflictTerm = this.log[m.prevLogIndex]?.term;
    if (conflictTerm === undefined) return { conflictIndex: this.log.length };
    if (conflictTerm !== m.prevLogTerm)
      return { conflictTerm, conflictIndex: this.log.findIndex((e) => e.term === conflictTerm) };
    const news = m.entries.findIndex((e: Entry, i: number) => this.log[m.prevLogIndex + 1 + i]?.term !== e.term);
    if (news >= 0) this.log = this.log.slice(0, m.prevLogIndex + 1 + news).concat(m.entries.slice(news));
    this.commit(Math.min(m.leaderCommit, m.prevLogIndex + m.entries.length));
    return { success: true, matchIndex: m.prevLogIndex + m.entries.length };
  }

  AppendEntriesReply(from: number, m: any) {
    const peer = this.progress[from];
    if (this.role !== 'leader') return;
    if (m.conflictIndex)
      peer.next = Math.max(
        peer.match + 1,
        this.log.findLastIndex((e) => e.term === m.conflictTerm) + 1 || m.conflictIndex,
      );
    if (m.success) peer.match = Math.max(peer.match, m.matchIndex);
    const sorted = [this.log.length - 1, ...this.io.peers.map((p) => this.progress[p].match)].sort((a, b) => b - a);
    const median = sorted[sorted.length >> 1];
    if (this.log[median]?.term === this.currentTerm) this.commit(median);
  }
}
