// The log and each follower's pipeline are classes of their own. After a rejection, a pipeline starts again at its last acknowledgement. It keeps up to three messages of four entries in flight. Heartbeats are separate messages without entries.

import type { Entry, Io } from './types.ts';

const WINDOW = 3;
const BATCH = 4;

class Log {
  constructor(public entries: Entry[]) {}

  get last() {
    return this.entries.length;
  }

  term(index: number) {
    return index === 0 ? 0 : this.entries[index - 1]?.term;
  }

  isAheadOf(index: number, term: number) {
    return this.term(this.last) === term ? this.last > index : this.term(this.last) > term;
  }

  merge(prev: number, prevTerm: number, entries: Entry[]) {
    if (this.term(prev) !== prevTerm) return false;
    for (const [i, entry] of entries.entries()) {
      if (this.term(prev + i + 1) === entry.term) continue;
      this.entries.length = prev + i;
      this.entries.push(entry);
    }
    return true;
  }
}

class Pipeline {
  match = 0;
  isProbing = true;
  /** The last index of each message in flight. */
  inFlight: number[] = [];

  constructor(public next: number) {}

  get isFull() {
    return this.inFlight.length >= (this.isProbing ? 1 : WINDOW);
  }

  acknowledge(index: number) {
    this.match = Math.max(this.match, index);
    this.next = Math.max(this.next, this.match + 1);
    this.inFlight = this.inFlight.filter((last) => last > index);
    this.isProbing = false;
  }

  rewind() {
    this.next = this.match + 1;
    this.inFlight = [];
    this.isProbing = true;
  }
}

export default class Raft {
  role = 'follower';
  currentTerm: number;
  votedFor: number | null;
  commitIndex = 0;
  #applied = 0;
  #store: Log;
  #voters: number[] = [];
  #pipelines = new Map<number, Pipeline>();

  constructor(
    readonly io: Io,
    saved?: any,
  ) {
    this.currentTerm = saved?.term ?? 0;
    this.votedFor = saved?.vote ?? null;
    this.#store = new Log(saved?.entries ?? []);
    this.#arm();
  }

  get log() {
    return this.#store.entries;
  }

  #arm() {
    this.io.setTimer('timeout', this.role === 'leader' ? 50 : 150 + 150 * this.io.random());
  }

  #save() {
    this.io.persist({ term: this.currentTerm, vote: this.votedFor, entries: this.log });
  }

  #send(to: number, type: string, fields: object = {}) {
    this.io.send(to, { type, term: this.currentTerm, ...fields });
  }

  #append(to: number, prev: number, entries: Entry[]) {
    this.#send(to, 'Append', { prev, prevTerm: this.#store.term(prev), entries, commit: this.commitIndex });
  }

  #pump(to: number, pipe: Pipeline) {
    while (!pipe.isFull && pipe.next <= this.#store.last) {
      const entries = this.log.slice(pipe.next - 1, pipe.next - 1 + BATCH);
      this.#append(to, pipe.next - 1, entries);
      pipe.next += entries.length;
      pipe.inFlight.push(pipe.next - 1);
    }
  }

  onCommand(command: string) {
    this.log.push({ term: this.currentTerm, command });
    this.#save();
    for (const [to, pipe] of this.#pipelines) this.#pump(to, pipe);
  }

  onTimer() {
    if (this.role === 'leader') {
      // If a message was lost, the follower rejects this heartbeat, and the pipeline rewinds.
      for (const [to, pipe] of this.#pipelines) this.#append(to, pipe.next - 1, []);
    } else {
      this.role = 'candidate';
      this.currentTerm += 1;
      this.votedFor = this.io.id;
      this.#voters = [];
      this.#save();
      const { last } = this.#store;
      for (const to of this.io.peers) this.#send(to, 'Solicit', { last, lastTerm: this.#store.term(last) });
    }
    this.#arm();
  }

  onMessage(from: number, m: any) {
    if (m.term > this.currentTerm) {
      const wasLeader = this.role === 'leader';
      [this.role, this.currentTerm, this.votedFor] = ['follower', m.term, null];
      this.#save();
      if (wasLeader) this.#arm();
    }
    if (m.term < this.currentTerm) {
      if (m.type === 'Append' || m.type === 'Solicit') this.#send(from, 'NewTerm');
      return;
    }
    if (m.type === 'Solicit') this.#onSolicit(from, m);
    else if (m.type === 'Append') this.#onAppend(from, m);
    else if (m.type === 'Ballot' && this.role === 'candidate') this.#onBallot(from);
    else if (m.type === 'Ack' && this.role === 'leader') this.#onAck(from, m);
    for (; this.#applied < this.commitIndex; this.#applied++) this.io.apply(this.log[this.#applied].command);
  }

  #onSolicit(from: number, m: any) {
    if (this.votedFor !== null && this.votedFor !== from) return;
    if (this.#store.isAheadOf(m.last, m.lastTerm)) return;
    this.votedFor = from;
    this.#save();
    this.#arm();
    this.#send(from, 'Ballot');
  }

  #onBallot(from: number) {
    this.#voters = [...new Set([...this.#voters, from])];
    if (2 * this.#voters.length < this.io.peers.length) return;
    this.role = 'leader';
    this.#pipelines = new Map(this.io.peers.map((id) => [id, new Pipeline(this.#store.last + 1)]));
    this.onTimer();
  }

  #onAppend(from: number, m: any) {
    this.role = 'follower';
    this.#arm();
    if (!this.#store.merge(m.prev, m.prevTerm, m.entries)) return this.#send(from, 'Ack', { ok: false });
    if (m.entries.length > 0) this.#save();
    const index = m.prev + m.entries.length;
    this.commitIndex = Math.max(this.commitIndex, Math.min(m.commit, index));
    this.#send(from, 'Ack', { ok: true, index });
  }

  #onAck(from: number, m: any) {
    const pipe = this.#pipelines.get(from)!;
    if (m.ok) pipe.acknowledge(m.index);
    else pipe.rewind();
    const matches = Array.from(this.#pipelines.values(), ({ match }) => match).sort((a, b) => a - b);
    const index = matches[matches.length >> 1];
    if (index > this.commitIndex && this.#store.term(index) === this.currentTerm) this.commitIndex = index;
    this.#pump(from, pipe);
  }
}
