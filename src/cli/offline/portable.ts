/**
 * A portable snapshot, independent of any cluster: a file of JSON lines that `snapshot save` writes and `snapshot restore` reads. It
 * contains all keys at one revision, with their revisions, and the leases, but no history and no sessions.
 *
 *   {"oxideKvSnapshot":1,"revision":1234}                                                  format, revision
 *   {"key":"color","value":"blue","revision":9,"sub":0,"created":4,"version":3}            keys, as in version-lines.ts, in
 *                                                                                          key order; each sub is 0
 *   {"lease":"-7","ttlMs":41500,"grantedTtlSeconds":60}                                    leases, with their remaining time
 *   {"end":true,"keys":1,"leases":1,"crc32":"0123abcd"}                                    CRC-32 of all bytes before this line
 */
import { laterFormat } from '../../storage/files.ts';
import { latin1, textOf } from '../../lib/bytes.ts';
import { crc32 } from '../../storage/checksum.ts';
import { CorruptionError, StorageError, messageOf } from '../../lib/errors.ts';
import { LineSplitter } from '../../lib/line-splitter.ts';
import { ifValid, natural, object, parseJson, objectOf, via } from '../../lib/validate.ts';
import { type KeyValue, LEASE_TTL_SECONDS_MAX } from '../../kv/operation.ts';
import { leaseId } from '../../kv/state-lines.ts';
import type { File } from '../../storage/fs.ts';
import { hex32 } from '../../storage/wal/record.ts';
import type { Version } from '../../storage/version-engine.ts';
import { parseVersion, versionLine } from '../../storage/version-lines.ts';
import type { ReadProgress } from './report.ts';

const FORMAT = 1;
const CHUNK_BYTES = 262_144;
/** Enough for the largest value with every byte escaped, and its key. */
const LINE_BYTES_MAX = 16_777_216;
const NEWLINE = Uint8Array.of(0x0a);
const HEADER = objectOf({ revision: natural(1) });
const LEASE = via(
  objectOf({ lease: leaseId, ttlMs: natural(1), grantedTtlSeconds: natural(1, LEASE_TTL_SECONDS_MAX) }),
  ({ lease: id, ...times }) => (times.ttlMs <= 1000 * times.grantedTtlSeconds ? { id, ...times } : undefined),
);

/** A lease, which continues after the restore. */
export interface PortableLease {
  readonly id: bigint;
  /** Its remaining time. */
  readonly ttlMs: number;
  /** Its time to live after a renewal. */
  readonly grantedTtlSeconds: number;
}

/** Formats a snapshot: header, rows, leases, end, in this order. Each call returns the next part of the text. */
export class PortableWriter {
  #crc32 = 0;
  #keys = 0;
  #leases = 0;

  header(revision: number): string {
    return this.#counted(`${JSON.stringify({ oxideKvSnapshot: FORMAT, revision })}\n`);
  }

  /** @param rows in key order, also from call to call */
  rows(rows: readonly KeyValue[]): string {
    let text = '';
    for (const { key, value, createRevision, modRevision, version, lease } of rows) {
      const revisions = { revision: modRevision, sub: 0, created: createRevision, version };
      text += `${versionLine({ key, value: latin1(value), ...revisions, lease })}\n`;
    }
    this.#keys += rows.length;
    return this.#counted(text);
  }

  leases(leases: readonly PortableLease[]): string {
    this.#leases += leases.length;
    const lines = leases.map(({ id, ...times }) => `${JSON.stringify({ lease: String(id), ...times })}\n`);
    return this.#counted(lines.join(''));
  }

  end(): string {
    const crc = hex32(this.#crc32);
    return `${JSON.stringify({ end: true, keys: this.#keys, leases: this.#leases, crc32: crc })}\n`;
  }

  #counted(text: string): string {
    const bytes = Buffer.from(text);
    this.#crc32 = crc32(bytes, 0, bytes.length, this.#crc32);
    return text;
  }
}

/** A file, or bytes that were read from a pipe. */
export type Readable = Pick<File, 'size' | 'read'>;

/** The position of a key in the file. */
export interface KeyPosition {
  readonly revision: number;
  readonly offset: number;
  readonly bytes: number;
  readonly number: number;
}

/** The contents of a verified file, except for the values, which stay in the file. */
export interface PortableSnapshot {
  readonly revision: number;
  /** In the order of their revisions. */
  readonly keys: readonly KeyPosition[];
  readonly leases: ReadonlyMap<bigint, PortableLease>;
  /** The file is from an etcd with authentication enabled. This store has no users or roles. */
  readonly hadUsers?: true;
  /** The file is the database of an etcd, so only its structure could be checked. */
  readonly lacksChecksum?: true;
  /** Reads a key. @throws CorruptionError when the file has changed since */
  versionAt(position: KeyPosition): Version;
}

/**
 * Reads and checks all of a file.
 *
 * @throws CorruptionError when it is damaged, StorageError when it has a later format
 */
export function* verifyPortable(file: Readable, path: string): Generator<ReadProgress, PortableSnapshot> {
  const check = new PortableCheck(path);
  const splitter = new LineSplitter(LINE_BYTES_MAX);
  const size = file.size();
  for (let offset = 0; offset < size; offset += CHUNK_BYTES) {
    const chunk = file.read(offset, Math.min(CHUNK_BYTES, size - offset));
    splitter.push(chunk);
    for (let line = splitter.next(); line !== undefined; line = splitter.next()) check.take(line);
    if (splitter.overflowed) throw check.corrupt('a line is too long');
    yield { file: path, bytes: chunk.length };
  }
  return { ...check.finish(size), versionAt: (position) => readKey(file, position) };
}

function readKey(file: Readable, position: KeyPosition): Version {
  const line = textOf(file.read(position.offset, position.bytes));
  if (line === undefined) throw new CorruptionError(`Cannot restore: line ${position.number} has changed`);
  return parseVersion(line, position.number);
}

class PortableCheck {
  readonly #path: string;
  #number = 0;
  #offset = 0;
  #crc32 = 0;
  #revision: number | undefined;
  #lastKey: string | undefined;
  readonly #keys: KeyPosition[] = [];
  readonly #leases = new Map<bigint, PortableLease>();
  #isEnded = false;

  constructor(path: string) {
    this.#path = path;
  }

  take(line: Uint8Array): void {
    this.#number += 1;
    const text = textOf(line);
    if (text === undefined) throw this.corrupt('it is not UTF-8');
    if (this.#isEnded) throw this.corrupt('it follows the last line of the snapshot');
    if (this.#number === 1) this.#header(text);
    else if (text.startsWith('{"end":')) this.#end(text);
    else if (text.startsWith('{"lease":')) this.#lease(text);
    else this.#key(text, line.length);
    this.#crc32 = crc32(NEWLINE, 0, 1, crc32(line, 0, line.length, this.#crc32));
    this.#offset += line.length + 1;
  }

  finish(size: number): Omit<PortableSnapshot, 'versionAt'> {
    if (!this.#isEnded || this.#revision === undefined) throw this.corrupt('the end is missing');
    if (this.#offset !== size) throw this.corrupt('its line endings have changed');
    return {
      revision: this.#revision,
      keys: this.#keys.toSorted((a, b) => a.revision - b.revision || a.offset - b.offset),
      leases: this.#leases,
    };
  }

  corrupt(why: string): CorruptionError {
    return new CorruptionError(`Cannot restore "${this.#path}": line ${this.#number}: ${why}`);
  }

  #header(text: string): void {
    const { oxideKvSnapshot: format, ...fields } = ifValid(object, parseJson(text)) ?? {};
    if (typeof format === 'number' && format > FORMAT)
      throw new StorageError(`Cannot restore "${this.#path}": ${laterFormat(format, FORMAT)}`);
    const header = format === FORMAT ? ifValid(HEADER, fields) : undefined;
    if (header === undefined)
      throw this.corrupt(
        'it is not the first line of a snapshot; for a file from `export`, use `oxide-kv import`',
      );
    this.#revision = header.revision;
  }

  #key(text: string, bytes: number): void {
    let version: Version;
    try {
      version = parseVersion(text, this.#number);
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      throw this.corrupt(messageOf(error));
    }
    const { key, revision } = version;
    const isInOrder = this.#lastKey === undefined || this.#lastKey < key;
    const isPossible = version.version > 0 && version.sub === 0 && revision <= (this.#revision ?? 0);
    if (!isInOrder || !isPossible) throw this.corrupt('it is out of order, or not a key of this snapshot');
    this.#lastKey = key;
    this.#keys.push({ revision, offset: this.#offset, bytes, number: this.#number });
  }

  #lease(text: string): void {
    const found = ifValid(LEASE, parseJson(text));
    if (found === undefined || this.#leases.has(found.id)) throw this.corrupt('it is not a lease');
    this.#leases.set(found.id, found);
  }

  #end(text: string): void {
    const { keys, leases, crc32: expected } = ifValid(object, parseJson(text)) ?? {};
    const actual = hex32(this.#crc32);
    if (expected !== actual) throw this.corrupt(`checksum is ${actual}, expected ${String(expected)}`);
    if (keys !== this.#keys.length || leases !== this.#leases.size) throw this.corrupt('lines are missing');
    this.#isEnded = true;
  }
}
