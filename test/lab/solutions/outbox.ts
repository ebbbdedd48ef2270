// Handlers never send. They put letters into an outbox, and a short timer sends one envelope to each peer. An envelope holds
// all letters for that peer, and a letter holds at most eight entries. A follower that refuses asks for everything after its commitIndex.

import type { Entry, Io } from './types.ts';

export default class Raft {
  role = 'follower';
  currentTerm = 0;
  votedFor: number | null = null;
  log: Entry[] = [{ term: 0, command: null }];
  commitIndex = 0;
  lastApplied = 0;
  supporters: number[] = [];
  nextIndex = new Map<number, number>();
  matchIndex = new Map<number, number>();
  outbox = new Map<number, object[]>();

  constructor(
    readonly io: Io,
    saved?: any,
  ) {
    if (saved) {
      this.currentTerm = saved.term;
      this.votedFor = saved.vote;
      this.log = saved.log;
    }
    this.restartClock();
  }

  restartClock() {
    this.io.setTimer('election', 200 + 200 * this.io.random());
  }

  store() {
    this.io.persist({ term: this.currentTerm, vote: this.votedFor, log: this.log });
  }

  post(to: number, kind: string, fields: object) {
    if (this.outbox.size === 0) this.io.setTimer('flush', 3);
    this.outbox.set(to, [...(this.outbox.get(to) ?? []), { kind, term: this.currentTerm, ...fields }]);
  }

  onTimer(name: string) {
    if (name === 'flush') {
      for (const [to, letters] of this.outbox) this.io.send(to, { type: 'Envelope', letters });
      this.outbox.clear();
    } else if (name === 'heartbeat') {
      if (this.role === 'leader') this.offerToAll();
    } else if (this.role !== 'leader') {
      this.role = 'candidate';
      this.currentTerm++;
      this.votedFor = this.io.id;
      this.supporters = [this.io.id];
      this.store();
      this.restartClock();
      const last = this.log.length - 1;
      for (const peer of this.io.peers) this.post(peer, 'ask', { last, lastTerm: this.log[last].term });
    }
  }

  onCommand(command: string) {
    this.log.push({ term: this.currentTerm, command });
    this.store();
    this.offerToAll();
  }

  offerToAll() {
    for (const peer of this.io.peers) this.offer(peer);
    this.io.setTimer('heartbeat', 60);
  }

  offer(peer: number) {
    const prev = this.nextIndex.get(peer)! - 1;
    const entries = this.log.slice(prev + 1, prev + 9);
    this.post(peer, 'offer', { prev, prevTerm: this.log[prev].term, entries, commit: this.commitIndex });
  }

  onMessage(from: number, envelope: any) {
    for (const letter of envelope.letters) this.read(from, letter);
    while (this.lastApplied < this.commitIndex) this.io.apply(this.log[++this.lastApplied].command);
  }

  read(from: number, m: any) {
    if (m.term > this.currentTerm) {
      if (this.role === 'leader') this.restartClock();
      this.role = 'follower';
      this.currentTerm = m.term;
      this.votedFor = null;
      this.store();
    }
    const isCurrent = m.term === this.currentTerm;
    const size = this.io.peers.length + 1;
    switch (m.kind) {
      case 'ask': {
        const myTerm = this.log.at(-1)!.term;
        const isBehind = m.lastTerm < myTerm || (m.lastTerm === myTerm && m.last < this.log.length - 1);
        const isTaken = this.votedFor !== null && this.votedFor !== from;
        if (!isCurrent || isBehind || isTaken) return this.post(from, 'no', {});
        this.votedFor = from;
        this.store();
        this.restartClock();
        return this.post(from, 'yes', {});
      }
      case 'yes':
        if (this.role !== 'candidate' || !isCurrent) return;
        if (!this.supporters.includes(from)) this.supporters.push(from);
        if (this.supporters.length <= size / 2) return;
        this.role = 'leader';
        this.nextIndex = new Map(this.io.peers.map((peer) => [peer, this.log.length]));
        this.matchIndex = new Map(this.io.peers.map((peer) => [peer, 0]));
        return this.offerToAll();
      case 'offer': {
        if (!isCurrent) return this.post(from, 'no', {});
        this.role = 'follower';
        this.restartClock();
        if (this.log[m.prev]?.term !== m.prevTerm) return this.post(from, 'refused', { retryAt: this.commitIndex + 1 });
        m.entries.forEach((entry: Entry, i: number) => {
          if (this.log[m.prev + 1 + i]?.term !== entry.term) this.log.splice(m.prev + 1 + i, Infinity, entry);
        });
        this.store();
        const upTo = m.prev + m.entries.length;
        this.commitIndex = Math.max(this.commitIndex, Math.min(m.commit, upTo));
        return this.post(from, 'taken', { upTo });
      }
      case 'refused':
        if (this.role !== 'leader' || !isCurrent || m.retryAt >= this.nextIndex.get(from)!) return;
        this.nextIndex.set(from, Math.max(this.matchIndex.get(from)! + 1, m.retryAt));
        return this.offer(from);
      case 'taken': {
        if (this.role !== 'leader' || !isCurrent || m.upTo <= this.matchIndex.get(from)!) return;
        this.matchIndex.set(from, m.upTo);
        this.nextIndex.set(from, this.matchIndex.get(from)! + 1);
        const stored = [this.log.length - 1, ...this.matchIndex.values()].sort((a, b) => a - b);
        const n = stored[(size - 1) >> 1];
        if (n > this.commitIndex && this.log[n].term === this.currentTerm) this.commitIndex = n;
        if (this.nextIndex.get(from)! < this.log.length) this.offer(from);
      }
    }
  }
}
