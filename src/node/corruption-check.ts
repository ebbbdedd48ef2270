/**
 * Compares the states of all replicas now and then, as etcd's corruption check does: equal logs must lead to equal states. The leader sends
 * the last index of its log, which no node has applied yet, and each node sends the hash of its state at that index to all
 * others. If a majority agrees on a different hash, the node's own data are corrupt.
 */
import { defined } from '../lib/assert.ts';
import { DiskDamageError } from '../lib/errors.ts';
import type { StateMachine } from '../kv/state-machine.ts';
import type { EnvelopeOf } from '../net/protocol.ts';
import type { LogIndex, NodeId } from '../raft/entry.ts';
import { majority } from '../raft/quorum.ts';

/** Interval of the audits, if the log grows. */
const AUDIT_MS = 10_000;

type Audit = EnvelopeOf<'audit'>;

export interface StateAuditOptions {
  readonly id: NodeId;
  readonly machine: Pick<StateMachine, 'applied' | 'stateHash'>;
  /** All members, including this node. */
  readonly members: () => readonly NodeId[];
  readonly send: (to: NodeId, audit: Audit) => void;
  /** Reports different states as an event. */
  readonly report: (text: string) => void;
}

/**
 * The audits as seen by one node. The methods throw DiskDamageError when this node's state differs from that of a majority: the hash
 * is a checksum, and the majority that agrees on it keeps its data.
 */
export class StateAudit {
  readonly #options: StateAuditOptions;
  #index: LogIndex = 0;
  /** The hashes of the states at `#index`, including this node's. */
  #hashes: Map<NodeId, string> = new Map();
  #nextMs = -Infinity;
  #differing: readonly NodeId[] = [];

  constructor(options: StateAuditOptions) {
    this.#options = options;
  }

  /** The result of the last audit, in a sentence; undefined when all agree. */
  get problem(): string | undefined {
    if (this.#differing.length === 0) return undefined;
    const others = this.#differing.map((id) => `n${id}`).join(' and ');
    return `It has another state than ${others} at entry ${this.#index}: one of them is wrong`;
  }

  /** Starts an audit if one is due. To be called on a leader. @param last the end of its log */
  lead(nowMs: number, last: LogIndex): void {
    if (nowMs < this.#nextMs || last <= this.#index) return;
    this.#nextMs = nowMs + AUDIT_MS;
    this.#begin(last);
    this.#sendToAll({ kind: 'audit', index: last, hash: '' });
    this.applied(this.#options.machine.applied);
  }

  /** The state machine has applied the entry at `index`, and no later one. */
  applied(index: LogIndex): void {
    const { id, machine } = this.#options;
    if (index !== this.#index || index === 0 || this.#hashes.has(id)) return;
    const hash = machine.stateHash();
    this.#hashes.set(id, hash);
    this.#sendToAll({ kind: 'audit', index, hash });
    this.#judge();
  }

  /** Another node requests the hash at an index, or sends its own hash. */
  receive(from: NodeId, { index, hash }: Audit): void {
    this.#begin(index);
    if (index === this.#index && hash !== '') this.#hashes.set(from, hash);
    this.applied(this.#options.machine.applied);
    this.#judge();
  }

  /** Starts the audit at `index`, unless it is an old one. */
  #begin(index: LogIndex): void {
    if (index <= this.#index) return;
    this.#index = index;
    this.#hashes = new Map();
  }

  #judge(): void {
    const { id, report } = this.#options;
    const own = this.#hashes.get(id);
    const members = this.#options.members();
    const received = members.filter((member) => this.#hashes.has(member));
    if (own === undefined || received.length < majority(members.length)) return;
    const before = this.#differing;
    this.#differing = received.filter((member) => this.#hashes.get(member) !== own);
    if (this.#differing.some((other) => this.#supporters(other, received) >= majority(members.length)))
      throw new DiskDamageError(`At entry ${this.#index} a majority has another state than this node`);
    if (this.#differing.some((other) => !before.includes(other)))
      report(defined(this.problem, 'a difference'));
  }

  /** The number of nodes with the same state as `id`, itself included. */
  #supporters(id: NodeId, received: readonly NodeId[]): number {
    return received.filter((member) => this.#hashes.get(member) === this.#hashes.get(id)).length;
  }

  #sendToAll(audit: Audit): void {
    for (const to of this.#options.members()) if (to !== this.#options.id) this.#options.send(to, audit);
  }
}
