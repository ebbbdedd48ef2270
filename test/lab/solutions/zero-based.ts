// A 0-based log without placeholder, Map/Set, one periodic tick, 1-2 s timeout, request ids.
const TICK = 100;

export default class Raft {
  role = 'follower';
  currentTerm = 0;
  votedFor: number | null = null;
  log: { term: number; command: string | null }[] = [];
  commitIndex = -1;
  lastApplied = -1;
  nextIndex = new Map<number, number>();
  matchIndex = new Map<number, number>();
  votes = new Set<number>();
  pending = new Map<string, { prev: number; n: number }>();
  seq = 0;
  elapsed = 0;
  timeout = 0;
  io: any;

  constructor(io: any, saved?: any) {
    this.io = io;
    if (saved) Object.assign(this, saved);
    this.draw();
    io.setTimer('tick', TICK);
  }

  draw() {
    this.elapsed = 0;
    this.timeout = 1000 + this.io.random() * 1000;
  }

  save() {
    this.io.persist({ currentTerm: this.currentTerm, votedFor: this.votedFor, log: this.log });
  }

  termAt(i: number) {
    return i < 0 ? 0 : this.log[i]?.term;
  }

  get majority() {
    return ((this.io.peers.length + 1) >> 1) + 1;
  }

  onTimer() {
    this.io.setTimer('tick', TICK);
    if (this.role === 'leader') return this.broadcast();
    if ((this.elapsed += TICK) < this.timeout) return;
    this.draw();
    this.role = 'candidate';
    this.currentTerm++;
    this.votedFor = this.io.id;
    this.votes = new Set([this.io.id]);
    this.save();
    for (const p of this.io.peers)
      this.io.send(p, {
        type: 'RequestVote',
        term: this.currentTerm,
        lastLogIndex: this.log.length - 1,
        lastLogTerm: this.termAt(this.log.length - 1),
      });
  }

  broadcast() {
    for (const p of this.io.peers) this.replicate(p);
  }

  replicate(p: number) {
    const prev = this.nextIndex.get(p)! - 1,
      entries = this.log.slice(prev + 1),
      id = `${this.currentTerm}.${++this.seq}`;
    this.pending.set(id, { prev, n: entries.length });
    this.io.send(p, {
      type: 'AppendEntries',
      id,
      term: this.currentTerm,
      prevLogIndex: prev,
      prevLogTerm: this.termAt(prev),
      entries,
      leaderCommit: this.commitIndex,
    });
  }

  applyAll() {
    while (this.lastApplied < this.commitIndex) this.io.apply(this.log[++this.lastApplied].command);
  }

  onMessage(from: number, m: any) {
    if (m.term > this.currentTerm) {
      this.currentTerm = m.term;
      this.role = 'follower';
      this.votedFor = null;
      this.pending.clear();
      this.save();
    }
    switch (m.type) {
      case 'RequestVote': {
        const i = this.log.length - 1,
          t = this.termAt(i);
        const voteGranted =
          m.term === this.currentTerm &&
          (this.votedFor ?? from) === from &&
          (m.lastLogTerm > t || (m.lastLogTerm === t && m.lastLogIndex >= i));
        if (voteGranted) {
          this.votedFor = from;
          this.elapsed = 0;
          this.save();
        }
        return this.io.send(from, { type: 'RequestVoteReply', term: this.currentTerm, voteGranted });
      }
      case 'RequestVoteReply':
        if (
          this.role !== 'candidate' ||
          m.term !== this.currentTerm ||
          !m.voteGranted ||
          this.votes.add(from).size < this.majority
        )
          return;
        this.role = 'leader';
        this.elapsed = 0;
        for (const p of this.io.peers) {
          this.nextIndex.set(p, this.log.length);
          this.matchIndex.set(p, -1);
        }
        return this.broadcast();
      case 'AppendEntries': {
        const reply = (success: boolean) =>
          this.io.send(from, { type: 'AppendEntriesReply', id: m.id, term: this.currentTerm, success });
        if (m.term < this.currentTerm) return reply(false);
        this.role = 'follower';
        this.elapsed = 0;
        if (this.termAt(m.prevLogIndex) !== m.prevLogTerm) return reply(false);
        m.entries.forEach((e: any, k: number) => {
          const i = m.prevLogIndex + 1 + k;
          if (this.termAt(i) !== e.term) {
            this.log.length = i;
            this.log.push(e);
          }
        });
        this.save();
        this.commitIndex = Math.max(this.commitIndex, Math.min(m.leaderCommit, m.prevLogIndex + m.entries.length));
        this.applyAll();
        return reply(true);
      }
      case 'AppendEntriesReply': {
        const req = this.pending.get(m.id);
        this.pending.delete(m.id);
        if (!req || this.role !== 'leader') return;
        if (!m.success) {
          if (req.prev === this.nextIndex.get(from)! - 1) {
            this.nextIndex.set(from, Math.max(req.prev, this.matchIndex.get(from)! + 1));
            this.replicate(from);
          }
          return;
        }
        const match = Math.max(this.matchIndex.get(from)!, req.prev + req.n);
        this.matchIndex.set(from, match);
        this.nextIndex.set(from, match + 1);
        const n = [this.log.length - 1, ...this.matchIndex.values()].sort((a, b) => b - a)[this.majority - 1];
        if (n > this.commitIndex && this.log[n].term === this.currentTerm) {
          this.commitIndex = n;
          this.applyAll();
        }
      }
    }
  }

  onCommand(command: string) {
    this.log.push({ term: this.currentTerm, command });
    this.save();
    this.broadcast();
  }
}
