// As simple and slow as Raft can be: plain functions over a record, one entry per message, and nothing is sent in answer to a
// reply. The leader therefore moves one entry forwards or backwards per heartbeat. A reply quotes its request.

import type { Entry, Io } from './types.ts';

function save(n: Raft) {
  n.io.persist([n.currentTerm, n.votedFor, n.log]);
}

function sleep(n: Raft) {
  n.io.setTimer('election', 150 + 150 * n.io.random());
}

function isMajority(n: Raft, others: number) {
  return others + 1 > (n.io.peers.length + 1) / 2;
}

function beat(n: Raft) {
  for (const p of n.io.peers) {
    const at = n.cursor[p];
    const before = n.log[at - 1]?.term ?? 0;
    n.io.send(p, { type: 'put', term: n.currentTerm, at, before, entry: n.log[at] ?? null, commit: n.commitIndex });
  }
  n.io.setTimer('beat', 50);
}

function answerVote(n: Raft, from: number, request: any) {
  const top = n.log.at(-1)?.term ?? 0;
  if (request.top < top || (request.top === top && request.size < n.log.length)) return false;
  if (n.votedFor !== null && n.votedFor !== from) return false;
  n.votedFor = from;
  save(n);
  sleep(n);
  return true;
}

function answerPut(n: Raft, { at, before, entry, commit }: any) {
  n.role = 'follower';
  sleep(n);
  if (at > 0 && n.log[at - 1]?.term !== before) return false;
  if (entry && n.log[at]?.term !== entry.term) {
    n.log = n.log.slice(0, at).concat(entry);
    save(n);
  }
  n.commitIndex = Math.max(n.commitIndex, Math.min(commit, entry ? at + 1 : at));
  return true;
}

function countVote(n: Raft, from: number) {
  if (!n.fans.includes(from)) n.fans.push(from);
  if (!isMajority(n, n.fans.length)) return;
  n.role = 'leader';
  n.io.clearTimer('election');
  for (const p of n.io.peers) [n.cursor[p], n.known[p]] = [n.log.length, 0];
  beat(n);
}

function moveCursor(n: Raft, from: number, ok: boolean, { at, entry }: any) {
  if (!ok) {
    if (at === n.cursor[from]) n.cursor[from] = Math.max(0, at - 1);
    return;
  }
  const size = Math.max(n.known[from], entry ? at + 1 : at);
  n.cursor[from] = n.known[from] = size;
  const copies = n.io.peers.filter((p) => n.known[p] >= size).length;
  if (size > n.commitIndex && isMajority(n, copies) && n.log[size - 1].term === n.currentTerm) n.commitIndex = size;
}

export default class Raft {
  role = 'follower';
  currentTerm = 0;
  votedFor: number | null = null;
  log: Entry[] = [];
  commitIndex = 0;
  done = 0;
  fans: number[] = [];
  cursor: number[] = [];
  known: number[] = [];

  constructor(
    readonly io: Io,
    saved?: any,
  ) {
    if (saved) [this.currentTerm, this.votedFor, this.log] = saved;
    sleep(this);
  }

  onCommand(command: string) {
    this.log.push({ term: this.currentTerm, command });
    save(this);
  }

  onTimer(name: string) {
    if (name === 'beat') return beat(this);
    this.role = 'candidate';
    this.currentTerm++;
    this.votedFor = this.io.id;
    this.fans = [];
    save(this);
    sleep(this);
    const request = { type: 'vote', term: this.currentTerm, size: this.log.length, top: this.log.at(-1)?.term ?? 0 };
    for (const p of this.io.peers) this.io.send(p, request);
  }

  onMessage(from: number, m: any) {
    if (m.term > this.currentTerm) {
      if (this.role === 'leader') sleep(this);
      this.io.clearTimer('beat');
      this.role = 'follower';
      this.currentTerm = m.term;
      this.votedFor = null;
      save(this);
    }
    if (m.type !== 'answer') {
      const ok = m.term === this.currentTerm && (m.type === 'vote' ? answerVote(this, from, m) : answerPut(this, m));
      this.io.send(from, { type: 'answer', term: this.currentTerm, ok, request: m });
    } else if (m.request.type === 'vote') {
      if (this.role === 'candidate' && m.request.term === this.currentTerm && m.ok) countVote(this, from);
    } else if (this.role === 'leader' && m.request.term === this.currentTerm) moveCursor(this, from, m.ok, m.request);
    while (this.done < this.commitIndex) this.io.apply(this.log[this.done++].command);
  }
}
