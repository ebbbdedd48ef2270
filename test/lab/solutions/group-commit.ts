// Writes are expensive, so a change only marks the state as dirty, and one write 10 ms later covers all changes until then.
// Whatever depends on the write waits for it as a callback. A message holds at most ten entries, and a rejection halves nextIndex.

import type { Entry, Io, Message } from './types.ts';

class Disk {
  isDirty = false;
  waiting: (() => void)[] = [];

  constructor(
    readonly io: Io,
    readonly snapshot: () => object,
  ) {}

  touch() {
    if (!this.isDirty) this.io.setTimer('sync', 10);
    this.isDirty = true;
  }

  whenDurable(callback: () => void) {
    if (this.isDirty) this.waiting.push(callback);
    else callback();
  }

  sync() {
    this.io.persist(this.snapshot());
    this.isDirty = false;
    for (const callback of this.waiting.splice(0)) callback();
  }
}

export default class Raft {
  role = 'follower';
  currentTerm = 0;
  votedFor: number | null = null;
  log: Entry[] = [{ term: 0, command: null }];
  commitIndex = 0;
  lastApplied = 0;
  nextIndex: number[] = [];
  matchIndex: number[] = [];
  votes: number[] = [];
  disk: Disk;

  constructor(
    readonly io: Io,
    saved?: object,
  ) {
    Object.assign(this, saved);
    this.disk = new Disk(io, () => ({ currentTerm: this.currentTerm, votedFor: this.votedFor, log: this.log }));
    this.waitForLeader();
  }

  waitForLeader() {
    this.io.setTimer('election', 300 + 300 * this.io.random());
  }

  send(to: number, message: Message) {
    this.disk.whenDurable(() => this.io.send(to, message));
  }

  onTimer(name: string) {
    if (name === 'sync') return this.disk.sync();
    if (name === 'heartbeat') return this.replicateToAll();
    this.role = 'candidate';
    this.votedFor = this.io.id;
    const term = ++this.currentTerm;
    this.votes = [this.io.id];
    this.disk.touch();
    this.waitForLeader();
    const [lastLogIndex, lastLogTerm] = [this.log.length - 1, this.log.at(-1)!.term];
    for (const to of this.io.peers) this.send(to, { type: 'RequestVote', term, lastLogIndex, lastLogTerm });
  }

  onCommand(command: string) {
    this.log.push({ term: this.currentTerm, command });
    // The first command of a group asks for the round that carries the whole group.
    const isFirst = !this.disk.isDirty;
    this.disk.touch();
    if (isFirst) this.disk.whenDurable(() => this.replicateToAll());
  }

  replicateToAll() {
    if (this.role !== 'leader') return;
    for (const to of this.io.peers) this.replicate(to);
    this.io.setTimer('heartbeat', 80);
  }

  replicate(to: number) {
    const prevLogIndex = this.nextIndex[to] - 1;
    this.send(to, {
      type: 'AppendEntries',
      term: this.currentTerm,
      prevLogIndex,
      prevLogTerm: this.log[prevLogIndex].term,
      entries: this.log.slice(prevLogIndex + 1, prevLogIndex + 11),
      leaderCommit: this.commitIndex,
    });
  }

  onMessage(from: number, m: Message) {
    if (m.term > this.currentTerm) {
      if (this.role === 'leader') this.waitForLeader();
      this.role = 'follower';
      this.currentTerm = m.term;
      this.votedFor = null;
      this.disk.touch();
    }
    const term = this.currentTerm;
    if (m.type === 'RequestVote') {
      this.send(from, { type: 'RequestVoteReply', term, voteGranted: m.term === term && this.vote(from, m) });
    } else if (m.type === 'AppendEntries') {
      const success = m.term === term && this.append(m);
      const matchIndex = success ? m.prevLogIndex + m.entries.length : m.prevLogIndex >> 1;
      this.send(from, { type: 'AppendEntriesReply', term, success, matchIndex });
    } else if (m.type === 'RequestVoteReply') {
      if (m.term === term && this.role === 'candidate' && m.voteGranted) this.count(from);
    } else if (m.term === term && this.role === 'leader') this.track(from, m.success, m.matchIndex);
    while (this.lastApplied < this.commitIndex) this.io.apply(this.log[++this.lastApplied].command);
  }

  vote(candidate: number, m: any) {
    const lastTerm = this.log.at(-1)!.term;
    if (m.lastLogTerm < lastTerm) return false;
    if (m.lastLogTerm === lastTerm && m.lastLogIndex < this.log.length - 1) return false;
    if (this.votedFor !== null && this.votedFor !== candidate) return false;
    this.votedFor = candidate;
    this.disk.touch();
    this.waitForLeader();
    return true;
  }

  count(voter: number) {
    if (!this.votes.includes(voter)) this.votes.push(voter);
    if (2 * this.votes.length <= this.io.peers.length + 1) return;
    this.role = 'leader';
    this.io.clearTimer('election');
    for (const peer of this.io.peers) [this.nextIndex[peer], this.matchIndex[peer]] = [this.log.length, 0];
    this.replicateToAll();
  }

  append(m: any) {
    this.role = 'follower';
    this.waitForLeader();
    if (this.log[m.prevLogIndex]?.term !== m.prevLogTerm) return false;
    let index = m.prevLogIndex;
    for (const entry of m.entries) {
      if (this.log[++index]?.term === entry.term) continue;
      this.log.splice(index, Infinity, entry);
      this.disk.touch();
    }
    this.commitIndex = Math.max(this.commitIndex, Math.min(m.leaderCommit, index));
    return true;
  }

  track(peer: number, success: boolean, index: number) {
    const before = this.nextIndex[peer];
    if (success) this.matchIndex[peer] = Math.max(this.matchIndex[peer], index);
    this.nextIndex[peer] = Math.max(this.matchIndex[peer] + 1, Math.min(before, index + 1));
    // The leader sends only what it has written, so its own copy always counts.
    const others = this.io.peers.map((id) => this.matchIndex[id]).sort((a, b) => a - b);
    const n = others[others.length >> 1];
    if (n > this.commitIndex && this.log[n].term === this.currentTerm) this.commitIndex = n;
    if (this.nextIndex[peer] !== before && this.nextIndex[peer] < this.log.length) this.replicate(peer);
  }
}
