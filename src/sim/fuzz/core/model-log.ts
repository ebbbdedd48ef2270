/**
 * A log with a rolling hash at each index, so that two logs can be compared in constant time. It is used by the disk
 * models, and for the checker's copies of the cores' logs. The base of a log is its last compacted index.
 */

import { assert, at, defined } from '../../../lib/assert.ts';
import { crc32 } from '../../../lib/crc32.ts';
import { ENTRY_HEADER_BYTES, type Entry, type LogIndex, type Term } from '../../../raft/entry.ts';
import { type Config, decodeConfig } from '../../../raft/membership.ts';
import type { LogPosition, Write } from '../../../raft/messages.ts';
import { LogHashes, extendHash } from '../log-hashes.ts';

/**
 * A model of a snapshot. Instead of the state of a state machine, it holds the hash of the log up to the snapshot's
 * position.
 */
export interface ModelSnapshot {
  readonly position: LogPosition;
  readonly hash: number;
  /** The configuration in effect at the position. */
  readonly config: Config;
}

interface IndexedConfig {
  readonly index: LogIndex;
  readonly config: Config;
}

/** Returns the hash of a log after one more entry. */
export function hashWithEntry(previousHash: number, entry: Entry): number {
  return extendHash(
    previousHash,
    entry.term,
    entry.kind === 'command' ? decodeProposalId(entry) : crc32(entry.encoded),
  );
}

/** Encodes the command of a simulated client as a 4-byte id, followed by arbitrary bytes. */
export function encodeCommand(id: number, rest: Uint8Array): Uint8Array {
  const payload = new Uint8Array(4 + rest.length);
  for (let i = 0; i < 4; i++) payload[i] = (id >>> (8 * i)) & 0xff;
  payload.set(rest, 4);
  return payload;
}

/** Decodes the id at the start of a simulated client's command. */
export function decodeProposalId(entry: Entry): number {
  const { encoded } = entry;
  const i = ENTRY_HEADER_BYTES;
  return at(encoded, i) | (at(encoded, i + 1) << 8) | (at(encoded, i + 2) << 16) | (at(encoded, i + 3) << 24);
}

export class ModelLog {
  baseTerm: Term = 0;
  /** The configuration in effect at `baseIndex`, followed by all later configurations. */
  #configs: IndexedConfig[];
  #entries: Entry[] = [];
  #hashes: LogHashes = new LogHashes();

  /** @param config the configuration in effect at the base of the log */
  constructor(config: Config) {
    this.#configs = [{ index: 0, config }];
  }

  /** The configuration in effect: the newest in the log, committed or not. */
  get config(): Config {
    return at(this.#configs, this.#configs.length - 1).config;
  }

  /** The index of the configuration in effect. */
  get configIndex(): LogIndex {
    return at(this.#configs, this.#configs.length - 1).index;
  }

  /** Returns the index of the last configuration before `index`, or 0 if there is none. */
  findConfigIndexBefore(index: LogIndex): LogIndex {
    return this.#configs.findLast((each) => each.index < index)?.index ?? 0;
  }

  get baseIndex(): LogIndex {
    return this.#hashes.firstIndex;
  }

  get entries(): readonly Entry[] {
    return this.#entries;
  }

  get lastIndex(): LogIndex {
    return this.#hashes.lastIndex;
  }

  get lastTerm(): Term {
    return this.#entries.at(-1)?.term ?? this.baseTerm;
  }

  get lastHash(): number {
    return this.#hashes.lastHash;
  }

  /** Returns the hash of the log up to `index`, or undefined if `index` is after its end or before its base. */
  hashAt(index: LogIndex): number | undefined {
    return this.#hashes.at(index);
  }

  entryAt(index: LogIndex): Entry | undefined {
    return this.#entries[index - this.baseIndex - 1];
  }

  termAt(index: LogIndex): Term | undefined {
    return index === this.baseIndex ? this.baseTerm : this.entryAt(index)?.term;
  }

  /** Executes a write, which may install `snapshot`. Returns the last index that the write left unchanged. */
  write(write: Write, snapshot: ModelSnapshot | undefined): LogIndex {
    let lastKeptIndex = this.lastIndex;
    if (write.snapshot !== undefined) {
      lastKeptIndex = write.snapshot.position.index;
      this.resetToSnapshot(defined(snapshot, 'the snapshot of a write'), write.snapshot.keepLog);
    }
    if (write.append === undefined) return lastKeptIndex;
    const { after } = write.append;
    assert(after >= this.baseIndex && after <= this.lastIndex, 'A write must not leave a gap in the log');
    lastKeptIndex = Math.min(lastKeptIndex, after);
    this.truncateAfter(after);
    for (const entry of write.append.entries) this.push(entry);
    return lastKeptIndex;
  }

  push(entry: Entry): void {
    assert(entry.index === this.lastIndex + 1, 'A gap in the log');
    this.#hashes.push(hashWithEntry(this.lastHash, entry));
    this.#entries.push(entry);
    if (entry.kind !== 'config') return;
    const config = defined(decodeConfig(entry.payload), 'a configuration');
    this.#configs.push({ index: entry.index, config });
  }

  truncateAfter(index: LogIndex): void {
    const lastKeptIndex = Math.max(this.baseIndex, index);
    this.#entries.splice(lastKeptIndex - this.baseIndex);
    this.#hashes.truncateAfter(lastKeptIndex);
    while (this.#configs.length > 1 && at(this.#configs, this.#configs.length - 1).index > index) this.#configs.pop();
  }

  /** Compacts the log up to `index`. */
  compact(index: LogIndex): void {
    if (index <= this.baseIndex) return;
    const count = index - this.baseIndex;
    assert(count <= this.#entries.length, 'Cannot compact beyond the end of the log');
    this.baseTerm = at(this.#entries, count - 1).term;
    this.#entries.splice(0, count);
    this.#hashes.compactBefore(index);
    while (this.#configs.length > 1 && at(this.#configs, 1).index <= index) this.#configs.shift();
  }

  copy(): ModelLog {
    const log = new ModelLog(this.config);
    log.#configs = this.#configs.slice();
    log.baseTerm = this.baseTerm;
    log.#entries = this.#entries.slice();
    log.#hashes = this.#hashes.copy();
    return log;
  }

  /** Resets the log to begin after a snapshot. With `keepLog`, the entries after the snapshot are kept. */
  resetToSnapshot({ position, hash, config }: ModelSnapshot, keepLog = false): void {
    const keptEntries = keepLog ? this.#entries.filter((entry) => entry.index > position.index) : [];
    this.baseTerm = position.term;
    this.#entries = [];
    this.#hashes.reset(position.index, hash);
    this.#configs = [{ index: position.index, config }];
    for (const entry of keptEntries) this.push(entry);
  }
}
