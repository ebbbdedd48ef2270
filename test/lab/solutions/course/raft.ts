// The style of MIT 6.5840: await-ed RPCs, a ticker loop, Date.now, Math.random, conflict backup, two files.

import { State, Persistent } from './state';
const sleep = (ms: number) => new Promise((r) => setTimeout(r, ms));

export default class Raft extends Persistent {
  role = State.Follower;
  commitIndex = 0;
  lastApplied = 0;
  nextIndex: number[] = [];
  matchIndex: number[] = [];
  deadline = 0;
  calls = new Map<string, (r: any) => void>();
  seq = 0;

  constructor(
    readonly io: any,
    saved?: any,
  ) {
    super();
    if (saved) Object.assign(this, JSON.parse(saved));
    this.resetElection();
    this.ticker();
  }

  persist() {
    this.io.persist(JSON.stringify({ currentTerm: this.currentTerm, votedFor: this.votedFor, log: this.log }));
  }

  resetElection() {
    this.deadline = Date.now() + 300 + Math.random() * 300;
  }

  async ticker() {
    for (;;) {
      await sleep(50);
      if (this.role === State.Leader) this.broadcast();
      else if (Date.now() > this.deadline) this.startElection();
    }
  }

  call(to: number, m: any): Promise<any> {
    const id = `${m.term}.${++this.seq}`;
    return new Promise((r) => {
      this.calls.set(id, r);
      this.io.send(to, { ...m, id });
    });
  }

  becomeFollower(term: number) {
    this.role = State.Follower;
    if (term > this.currentTerm) {
      this.currentTerm = term;
      this.votedFor = -1;
      this.persist();
    }
    this.resetElection();
  }

  get last() {
    return this.log.length - 1;
  }

  startElection() {
    this.role = State.Candidate;
    const term = ++this.currentTerm;
    this.votedFor = this.io.id;
    this.persist();
    this.resetElection();
    let votes = 1;
    this.io.peers.forEach(async (p: number) => {
      const r = await this.call(p, {
        type: 'RequestVote',
        term,
        lastLogIndex: this.last,
        lastLogTerm: this.log[this.last].term,
      });
      if (r.term > this.currentTerm) return this.becomeFollower(r.term);
      if (
        this.role !== State.Candidate ||
        this.currentTerm !== term ||
        !r.voteGranted ||
        ++votes * 2 <= this.io.peers.length + 1
      )
        return;
      this.role = State.Leader;
      for (const q of this.io.peers) {
        this.nextIndex[q] = this.last + 1;
        this.matchIndex[q] = 0;
      }
      this.broadcast();
    });
  }

  broadcast() {
    for (const p of this.io.peers) this.replicate(p);
  }

  async replicate(p: number) {
    const term = this.currentTerm,
      prev = this.nextIndex[p] - 1,
      entries = this.log.slice(prev + 1);
    const r = await this.call(p, {
      type: 'AppendEntries',
      term,
      prevLogIndex: prev,
      prevLogTerm: this.log[prev].term,
      entries,
      leaderCommit: this.commitIndex,
    });
    if (r.term > this.currentTerm) return this.becomeFollower(r.term);
    if (this.role !== State.Leader || this.currentTerm !== term) return;
    if (r.success) {
      this.matchIndex[p] = Math.max(this.matchIndex[p], prev + entries.length);
      this.nextIndex[p] = this.matchIndex[p] + 1;
      for (let n = this.last; n > this.commitIndex && this.log[n].term === term; n--)
        if ((1 + this.io.peers.filter((q: number) => this.matchIndex[q] >= n).length) * 2 > this.io.peers.length + 1)
          this.commitIndex = n;
      this.applier();
    } else if (this.nextIndex[p] === prev + 1) {
      const i = this.log.map((e) => e.term).lastIndexOf(r.conflictTerm);
      this.nextIndex[p] = Math.max(this.matchIndex[p] + 1, Math.min(prev, i > 0 ? i + 1 : r.conflictIndex));
      this.replicate(p);
    }
  }

  applier() {
    while (this.lastApplied < this.commitIndex) this.io.apply(this.log[++this.lastApplied].command);
  }

  onTimer() {}

  onMessage(from: number, m: any) {
    if (m.type.endsWith('Reply')) {
      this.calls.get(m.id)?.(m);
      this.calls.delete(m.id);
      return;
    }
    const reply = (r: any) => this.io.send(from, { type: m.type + 'Reply', id: m.id, term: this.currentTerm, ...r });
    if (m.term > this.currentTerm) this.becomeFollower(m.term);
    if (m.type === 'RequestVote') {
      const t = this.log[this.last].term;
      const voteGranted =
        m.term === this.currentTerm &&
        (this.votedFor === -1 || this.votedFor === from) &&
        (m.lastLogTerm > t || (m.lastLogTerm === t && m.lastLogIndex >= this.last));
      if (voteGranted) {
        this.votedFor = from;
        this.persist();
        this.resetElection();
      }
      return reply({ voteGranted });
    }
    if (m.term < this.currentTerm) return reply({ success: false, conflictTerm: -1, conflictIndex: 1 });
    this.becomeFollower(m.term);
    if (m.prevLogIndex > this.last) return reply({ success: false, conflictTerm: -1, conflictIndex: this.last + 1 });
    const conflictTerm = this.log[m.prevLogIndex].term;
    if (conflictTerm !== m.prevLogTerm)
      return reply({
        success: false,
        conflictTerm,
        conflictIndex: this.log.findIndex((e) => e.term === conflictTerm),
      });
    m.entries.forEach((e: any, k: number) => {
      const i = m.prevLogIndex + 1 + k;
      if (this.log[i]?.term !== e.term) {
        this.log.length = i;
        this.log.push(e);
      }
    });
    this.persist();
    this.commitIndex = Math.max(this.commitIndex, Math.min(m.leaderCommit, m.prevLogIndex + m.entries.length));
    this.applier();
    reply({ success: true });
  }

  onCommand(command: string) {
    this.log.push({ term: this.currentTerm, command });
    this.persist();
    this.broadcast();
  }
}
