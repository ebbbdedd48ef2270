// One ticking timer, a log without placeholder, own message names, pre-vote, followers that stick to a living leader,
// a leader that resigns without a quorum, a no-op, and one entry per message.

import type { Entry, Io } from './types.ts';

export default class Raft {
  role = 'follower';
  currentTerm = 0;
  votedFor: number | null = null;
  log: Entry[] = [];
  commitIndex = 0;
  applied = 0;
  idle = 0;
  patience = 0;
  hasLeader = false;
  yes = new Set<number>();
  heard = new Set<number>();
  next: number[] = [];
  match: number[] = [];

  constructor(
    readonly io: Io,
    saved?: [number, number | null, Entry[]],
  ) {
    if (saved) [this.currentTerm, this.votedFor, this.log] = saved;
    this.wait();
    io.setTimer('tick', 25);
  }

  wait() {
    this.idle = 0;
    this.patience = 10 + Math.floor(10 * this.io.random());
  }

  termAt(index: number) {
    return index === 0 ? 0 : this.log[index - 1]?.term;
  }

  wins(others: number) {
    return 2 * (others + 1) > this.io.peers.length + 1;
  }

  tell(to: number, type: string, body: object) {
    this.io.persist([this.currentTerm, this.votedFor, this.log]);
    this.io.send(to, { type, term: this.currentTerm, ...body });
  }

  ask(role: string, type: string) {
    this.role = role;
    this.hasLeader = false;
    this.yes.clear();
    this.wait();
    for (const p of this.io.peers) this.tell(p, type, { size: this.log.length, top: this.termAt(this.log.length) });
  }

  feed(p: number) {
    const at = this.next[p] - 1;
    this.tell(p, 'append', { at, atTerm: this.termAt(at), entry: this.log[at], commit: this.commitIndex });
  }

  onTimer() {
    this.io.setTimer('tick', 25);
    this.idle += 1;
    if (this.role !== 'leader') return this.idle >= this.patience && this.ask('precandidate', 'poll');
    if (this.idle % 3 === 0) this.io.peers.forEach((p) => this.feed(p));
    if (this.idle < 15) return;
    if (!this.wins(this.heard.size)) {
      this.role = 'follower';
      this.hasLeader = false;
    }
    this.heard.clear();
    this.wait();
  }

  onCommand(command: string | null) {
    this.log.push({ term: this.currentTerm, command });
    this.io.peers.forEach((p) => this.feed(p));
  }

  onMessage(from: number, m: any) {
    const fits = (m.top - this.termAt(this.log.length) || m.size - this.log.length) >= 0;
    const isLoyal = this.role === 'leader' || (this.hasLeader && this.idle < 10);
    if (m.type === 'poll')
      return this.tell(from, 'polled', { asked: m.term, ok: fits && !isLoyal && m.term >= this.currentTerm });
    if (m.term > this.currentTerm)
      Object.assign(this, { currentTerm: m.term, votedFor: null, role: 'follower', hasLeader: false });
    if (
      m.type === 'polled' &&
      this.role === 'precandidate' &&
      m.ok &&
      m.asked === this.currentTerm &&
      this.wins(this.yes.add(from).size)
    ) {
      this.currentTerm += 1;
      this.votedFor = this.io.id;
      return this.ask('candidate', 'vote');
    }
    if (m.term < this.currentTerm) return m.type === 'append' && this.tell(from, 'stale', {});
    if (m.type === 'vote' && fits && (this.votedFor ?? from) === from) {
      this.votedFor = from;
      this.wait();
      this.tell(from, 'voted', {});
    }
    if (m.type === 'voted' && this.role === 'candidate' && this.wins(this.yes.add(from).size)) {
      this.role = 'leader';
      this.heard.clear();
      this.wait();
      for (const p of this.io.peers) {
        this.next[p] = this.log.length + 1;
        this.match[p] = 0;
      }
      this.onCommand(null);
    }
    if (m.type === 'append') {
      this.role = 'follower';
      this.hasLeader = true;
      this.wait();
      if (this.termAt(m.at) !== m.atTerm) return this.tell(from, 'appended', { ok: false, upTo: m.at });
      if (m.entry && this.termAt(m.at + 1) !== m.entry.term) this.log = [...this.log.slice(0, m.at), m.entry];
      const upTo = m.at + (m.entry ? 1 : 0);
      this.commitIndex = Math.max(this.commitIndex, Math.min(m.commit, upTo));
      this.tell(from, 'appended', { ok: true, upTo });
    }
    if (m.type === 'appended' && this.role === 'leader') {
      const before = this.next[from];
      this.heard.add(from);
      if (m.ok) this.match[from] = Math.max(this.match[from], m.upTo);
      this.next[from] = Math.max(this.match[from] + 1, m.ok ? 0 : Math.min(before, m.upTo));
      const n = this.match[from];
      if (
        n > this.commitIndex &&
        this.termAt(n) === this.currentTerm &&
        this.wins(this.io.peers.filter((p) => this.match[p] >= n).length)
      )
        this.commitIndex = n;
      if (this.next[from] !== before && this.next[from] <= this.log.length) this.feed(from);
    }
    for (; this.applied < this.commitIndex; this.applied++)
      if (this.log[this.applied].command) this.io.apply(this.log[this.applied].command);
  }
}
