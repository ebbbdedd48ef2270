// The state pattern: one object per role, a log class, private fields behind getters, and a no-op entry in each term.
// Messages are named as in etcd. Heartbeats are messages of their own, which carry a commit index that the follower has.

import type { Io } from '../types.ts';
import { Log } from './log.ts';
import { Follower, type Role } from './roles.ts';

export default class Raft {
  #term = 0;
  #vote: number | null = null;
  #committed = 0;
  #role: Role;
  readonly entries: Log;

  constructor(
    readonly io: Io,
    saved?: any,
  ) {
    this.#term = saved?.hardState.term ?? 0;
    this.#vote = saved?.hardState.vote ?? null;
    this.entries = new Log(saved?.entries ?? []);
    this.#role = new Follower(this);
    this.restartElectionTimer();
  }

  get role() {
    return this.#role.name;
  }

  get currentTerm() {
    return this.#term;
  }

  get votedFor() {
    return this.#vote;
  }

  get log() {
    return this.entries.after(0);
  }

  get commitIndex() {
    return this.#committed;
  }

  get quorum() {
    return Math.floor((this.io.peers.length + 1) / 2) + 1;
  }

  become(role: Role) {
    console.log(`${this.role} -> ${role.name} in term ${this.#term}`);
    this.#role.leave();
    this.#role = role;
    role.enter();
  }

  setHardState(term: number, vote: number | null) {
    this.#term = term;
    this.#vote = vote;
    this.sync();
  }

  sync() {
    this.io.persist({ hardState: { term: this.#term, vote: this.#vote }, entries: this.log });
  }

  restartElectionTimer() {
    this.io.setTimer('campaign', 200 + Math.floor(this.io.random() * 200));
  }

  send(to: number, type: string, body: object = {}) {
    this.io.send(to, { type, header: { epoch: this.#term }, body });
  }

  commitTo(index: number) {
    while (this.#committed < index) this.io.apply(this.entries.at(++this.#committed).command);
  }

  onTimer() {
    this.#role.timeOut();
  }

  onCommand(command: string) {
    this.#role.propose(command);
  }

  onMessage(from: number, { type, header, body }: any) {
    if (header.epoch < this.#term) {
      if (type === 'MsgApp' || type === 'MsgHeartbeat') this.send(from, 'MsgStale');
      return;
    }
    if (header.epoch > this.#term) this.setHardState(header.epoch, null);
    else if (this.role !== 'candidate' || (type !== 'MsgApp' && type !== 'MsgHeartbeat')) {
      return this.#role.receive(from, type, body);
    }
    this.become(new Follower(this));
    this.#role.receive(from, type, body);
  }
}
