// Written like a game: messages and commands only wait in an inbox, and all work happens in one tick every 20 ms. A tick reads
// the inbox, updates the state, saves, and then sends. Deadlines are counted in frames.

import type { Entry, Io } from './types.ts';

const FRAME_MS = 20;
const BATCH = 5;

export default class Raft {
  role = 'follower';
  currentTerm = 0;
  votedFor: number | null = null;
  log: Entry[] = [];
  commitIndex = 0;
  applied = 0;
  frame = 0;
  deadline = 0;
  tally: number[] = [];
  peers: { id: number; sent: number; stored: number; dueFrame: number }[] = [];
  inbox: any[] = [];
  output: any[] = [];

  constructor(
    readonly io: Io,
    saved?: object,
  ) {
    Object.assign(this, saved);
    this.postpone();
    io.setTimer('tick', FRAME_MS);
  }

  onMessage(from: number, message: object) {
    this.inbox.push({ ...message, from });
  }

  onCommand(command: string) {
    this.log.push({ term: this.currentTerm, command });
    for (const peer of this.peers) peer.dueFrame = 0;
  }

  onTimer() {
    this.io.setTimer('tick', FRAME_MS);
    this.frame++;
    for (const m of this.inbox.splice(0)) this.input(m);
    this.update();
    if (this.output.length > 0)
      this.io.persist({ currentTerm: this.currentTerm, votedFor: this.votedFor, log: this.log });
    for (const { to, ...message } of this.output.splice(0)) this.io.send(to, message);
    while (this.applied < this.commitIndex) this.io.apply(this.log[this.applied++].command);
  }

  postpone() {
    this.deadline = this.frame + 12 + Math.floor(12 * this.io.random());
  }

  termAt(length: number) {
    return length === 0 ? 0 : this.log[length - 1]?.term;
  }

  say(to: number, type: string, fields: object) {
    this.output.push({ to, type, term: this.currentTerm, ...fields });
  }

  input(m: any) {
    if (m.term > this.currentTerm) {
      if (this.role === 'leader') this.postpone();
      Object.assign(this, { role: 'follower', currentTerm: m.term, votedFor: null });
    }
    if (m.term < this.currentTerm) {
      if (m.type === 'Append' || m.type === 'Elect') this.say(m.from, 'Outdated', {});
    } else if (m.type === 'Elect') {
      const lead = m.lastTerm - this.termAt(this.log.length) || m.length - this.log.length;
      if (lead < 0 || (this.votedFor ?? m.from) !== m.from) return;
      this.votedFor = m.from;
      this.postpone();
      this.say(m.from, 'Vote', {});
    } else if (m.type === 'Vote') {
      if (!this.tally.includes(m.from)) this.tally.push(m.from);
    } else if (m.type === 'Append') {
      this.role = 'follower';
      this.postpone();
      if (this.termAt(m.after) !== m.afterTerm) return this.say(m.from, 'Mismatch', { length: this.commitIndex });
      let length = m.after;
      for (const entry of m.entries) {
        if (this.termAt(length + 1) !== entry.term) this.log = [...this.log.slice(0, length), entry];
        length++;
      }
      this.commitIndex = Math.max(this.commitIndex, Math.min(m.commit, length));
      this.say(m.from, 'Stored', { length });
    } else if (this.role === 'leader' && m.type !== 'Outdated') {
      const peer = this.peers.find(({ id }) => id === m.from)!;
      if (m.type === 'Stored') peer.stored = Math.max(peer.stored, m.length);
      peer.sent = Math.max(peer.stored, Math.min(peer.sent, m.length));
      if (peer.sent < this.log.length) peer.dueFrame = 0;
    }
  }

  update() {
    const quorum = ((this.io.peers.length + 1) >> 1) + 1;
    if (this.role === 'candidate' && this.tally.length >= quorum) {
      this.role = 'leader';
      this.peers = this.io.peers.map((id) => ({ id, sent: this.log.length, stored: 0, dueFrame: 0 }));
    }
    if (this.role === 'leader') {
      const lengths = [this.log.length, ...this.peers.map(({ stored }) => stored)].sort((a, b) => a - b);
      const safe = lengths.at(-quorum)!;
      if (safe > this.commitIndex && this.termAt(safe) === this.currentTerm) this.commitIndex = safe;
      for (const peer of this.peers.filter(({ dueFrame }) => dueFrame <= this.frame)) {
        peer.dueFrame = this.frame + 4;
        const entries = this.log.slice(peer.sent, peer.sent + BATCH);
        this.say(peer.id, 'Append', {
          after: peer.sent,
          afterTerm: this.termAt(peer.sent),
          entries,
          commit: this.commitIndex,
        });
      }
    } else if (this.frame >= this.deadline) {
      Object.assign(this, { role: 'candidate', currentTerm: this.currentTerm + 1, votedFor: this.io.id });
      this.tally = [this.io.id];
      this.postpone();
      for (const id of this.io.peers)
        this.say(id, 'Elect', { length: this.log.length, lastTerm: this.termAt(this.log.length) });
    }
  }
}
