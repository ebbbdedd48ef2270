/** A node whose state a test sets, to give the checkers of a simulation good and bad histories. */
import { at } from '../../../src/lib/assert.ts';
import type { LogIndex, NodeId, Term } from '../../../src/raft/entry.ts';
import { type Config, bootstrapConfig } from '../../../src/raft/membership.ts';
import type { PeerProgress, Role } from '../../../src/raft/messages.ts';
import type { SentVote, Observation } from '../../../src/sim/engine/host.ts';

export interface FakeEntry {
  readonly term: Term;
  readonly what: string;
}

export class FakeNode {
  readonly id: NodeId;
  role: Role = 'follower';
  term: Term = 0;
  vote: NodeId = 0;
  leader: NodeId = 0;
  commit: LogIndex = 0;
  applied: LogIndex = 0;
  durable: LogIndex | undefined;
  first: LogIndex = 1;
  snapshotIndex: LogIndex = 0;
  storage: 'ok' | 'full' | 'failed' = 'ok';
  isAbstaining = false;
  config: Config;
  configIndex: LogIndex = 0;
  stateHash: string | undefined;
  peers: readonly PeerProgress[] = [];
  transferTo: NodeId = 0;
  leaseUntilMs = 0;
  isQuiesced = false;
  granted: SentVote[] = [];
  /** The term at which the snapshot ends, if it differs from that of the entry in the log. */
  baseTerm: Term | undefined;
  /** The whole log, including the entries that a snapshot has replaced. */
  entries: FakeEntry[] = [];
  #observedEntries: FakeEntry[] = [];
  #isNew = true;

  constructor(id: NodeId, voters: readonly NodeId[] = [1, 2, 3]) {
    this.id = id;
    this.config = bootstrapConfig(voters);
  }

  /** Appends one entry for each letter. */
  append(term: Term, what: string): this {
    for (const c of what) this.entries.push({ term, what: c });
    return this;
  }

  /** Commits and applies everything up to `index`. */
  commits(index: LogIndex): this {
    this.commit = index;
    this.applied = index;
    return this;
  }

  /** Makes the node the leader, and appends its no-op entry. */
  leads(term: Term): this {
    this.term = term;
    this.vote = this.id;
    this.role = 'leader';
    this.leader = this.id;
    return this.append(term, '-');
  }

  votes(term: Term, candidate: NodeId): this {
    this.term = term;
    this.vote = candidate;
    this.granted.push({ term, candidate });
    return this;
  }

  /** Copies the log of another node. */
  copies(other: FakeNode, upTo: LogIndex = other.entries.length): this {
    this.entries = other.entries.slice(0, upTo);
    this.term = Math.max(this.term, other.term);
    this.role = 'follower';
    this.leader = other.id;
    return this;
  }

  /** Makes the next observation the first one after a restart. */
  restarts(): this {
    this.#isNew = true;
    this.role = 'follower';
    this.leader = 0;
    return this;
  }

  /** Returns the node's state, with the changes since the last call. */
  show(): Observation {
    const base = this.first - 1;
    const unchangedCount = this.#isNew ? base : Math.max(base, this.#countUnchangedEntries());
    const isCut = !this.#isNew && unchangedCount < this.#observedEntries.length;
    const appended = this.entries
      .slice(unchangedCount)
      .map(({ term, what }, i) => ({ index: unchangedCount + i + 1, term, crc: what.charCodeAt(0) }));
    this.#observedEntries = [...this.entries];
    this.#isNew = false;
    const last = this.entries.length;
    return {
      raft: {
        id: this.id,
        role: this.role,
        term: this.term,
        vote: this.vote,
        leader: this.leader,
        commit: this.commit,
        applied: this.applied,
        first: this.first,
        last: { index: last, term: this.#termAt(last) },
        durable: this.durable ?? last,
        deadlineMs: 0,
        peers: this.peers,
        votes: [],
        config: this.config,
        configIndex: this.configIndex,
        transferTo: this.transferTo,
        leaseUntilMs: this.leaseUntilMs,
        isQuiesced: this.isQuiesced,
      },
      storage: this.storage,
      isAbstaining: this.isAbstaining,
      base: { index: base, term: this.baseTerm ?? this.#termAt(base) },
      truncatedAfter: isCut ? unchangedCount : undefined,
      appended,
      snapshotIndex: this.snapshotIndex,
      stateHash:
        this.stateHash ??
        this.entries
          .slice(0, this.applied)
          .map(({ what }) => what)
          .join(''),
    };
  }

  #termAt(index: LogIndex): Term {
    return index === 0 ? 0 : at(this.entries, index - 1).term;
  }

  #countUnchangedEntries(): number {
    let i = 0;
    while (
      i < this.#observedEntries.length &&
      i < this.entries.length &&
      this.#observedEntries[i] === this.entries[i]
    )
      i += 1;
    return i;
  }
}
