/**
 * Periodically checks that equal logs have led to equal states on all replicas, like etcd's corruption check. The leader
 * announces the last index of its log, which no node has applied yet, and each node sends the hash of its state at that index to
 * all others. If a majority agrees on a different hash, the node's own data are corrupt.
 */
import { defined } from '../lib/assert.ts';
import { DiskDamageError } from '../lib/errors.ts';
import type { StateMachine } from '../kv/state-machine.ts';
import type { EnvelopeOf } from '../net/protocol.ts';
import type { LogIndex, NodeId } from '../raft/entry.ts';
import { majority } from '../raft/quorum.ts';

/** The interval between checks, as long as the log grows. */
const CHECK_INTERVAL_MS = 10_000;

type CheckMessage = EnvelopeOf<'audit'>;

export interface CorruptionCheckOptions {
  readonly id: NodeId;
  readonly machine: Pick<StateMachine, 'applied' | 'stateHash'>;
  /** Returns all members, including this node. */
  readonly members: () => readonly NodeId[];
  readonly send: (to: NodeId, message: CheckMessage) => void;
  /** Reports a mismatch as an event. */
  readonly report: (text: string) => void;
}

/**
 * The methods throw DiskDamageError if this node's state differs from that of a majority. That error is justified because the
 * hash acts as a checksum, and the majority that agrees on it keeps its data.
 */
export class CorruptionCheck {
  readonly #options: CorruptionCheckOptions;
  #index: LogIndex = 0;
  /** The hashes of the states at `#index`, including this node's. */
  #hashes: Map<NodeId, string> = new Map();
  #nextCheckMs = -Infinity;
  #differingNodes: readonly NodeId[] = [];

  constructor(options: CorruptionCheckOptions) {
    this.#options = options;
  }

  /** Describes the mismatch that the last check found. It is undefined if all replicas agree. */
  get problem(): string | undefined {
    if (this.#differingNodes.length === 0) return undefined;
    const others = this.#differingNodes.map((id) => `n${id}`).join(' and ');
    return `Its state differs from that of ${others} at entry ${this.#index}: one of them is wrong`;
  }

  /** Starts a check if one is due. Call it on the leader, with the last index of its log. */
  startIfDue(nowMs: number, last: LogIndex): void {
    if (nowMs < this.#nextCheckMs || last <= this.#index) return;
    this.#nextCheckMs = nowMs + CHECK_INTERVAL_MS;
    this.#begin(last);
    this.#sendToAll({ kind: 'audit', index: last, hash: '' });
    this.onApplied(this.#options.machine.applied);
  }

  /** Call this when the state machine has applied the entry at `index`, and no later one. */
  onApplied(index: LogIndex): void {
    const { id, machine } = this.#options;
    if (index !== this.#index || index === 0 || this.#hashes.has(id)) return;
    const hash = machine.stateHash();
    this.#hashes.set(id, hash);
    this.#sendToAll({ kind: 'audit', index, hash });
    this.#compareHashes();
  }

  /** Handles a message in which another node requests the hash at an index, or sends its own hash. */
  receive(from: NodeId, { index, hash }: CheckMessage): void {
    this.#begin(index);
    if (index === this.#index && hash !== '') this.#hashes.set(from, hash);
    this.onApplied(this.#options.machine.applied);
    this.#compareHashes();
  }

  /** Starts the check at `index`, unless that check or a newer one has already started. */
  #begin(index: LogIndex): void {
    if (index <= this.#index) return;
    this.#index = index;
    this.#hashes = new Map();
  }

  #compareHashes(): void {
    const { id, report } = this.#options;
    const ownHash = this.#hashes.get(id);
    const members = this.#options.members();
    const received = members.filter((member) => this.#hashes.has(member));
    if (ownHash === undefined || received.length < majority(members.length)) return;
    const before = this.#differingNodes;
    this.#differingNodes = received.filter((member) => this.#hashes.get(member) !== ownHash);
    if (
      this.#differingNodes.some((other) => this.#countMatching(other, received) >= majority(members.length))
    )
      throw new DiskDamageError(
        `At entry ${this.#index} the state of a majority differs from that of this node`,
      );
    if (this.#differingNodes.some((other) => !before.includes(other)))
      report(defined(this.problem, 'a difference'));
  }

  /** Counts the nodes that have the same state as node `id`, including that node. */
  #countMatching(id: NodeId, received: readonly NodeId[]): number {
    return received.filter((member) => this.#hashes.get(member) === this.#hashes.get(id)).length;
  }

  #sendToAll(message: CheckMessage): void {
    for (const to of this.#options.members()) if (to !== this.#options.id) this.#options.send(to, message);
  }
}
