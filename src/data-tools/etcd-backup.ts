/**
 * Reads a file of `etcdctl snapshot save`, from this store or from an etcd: a bbolt database (storage/bolt-file.ts), followed
 * by its SHA-256. A restore needs only the newest version of each key.
 */
// oxlint-disable-next-line no-restricted-imports -- SHA-256, which depends on its input alone
import { createHash } from 'node:crypto';
import { type EtcdLease, leaseIdOf, leaseOfRow, revisionKey, versionOfRow } from '../kv/etcd-rows.ts';
import { LEASES_MAX, LEASE_TTL_SECONDS_MAX } from '../kv/operation.ts';
import { equalBytes, latin1 } from '../lib/bytes.ts';
import { CorruptionError, OxideError } from '../lib/errors.ts';
import { BoltReader, type PlacedRow } from '../storage/bolt-reader.ts';
import type { Version } from '../storage/version-engine.ts';
import type { KeyPosition, PortableLease, PortableSnapshot, Readable } from './portable.ts';
import type { ReadProgress } from './report.ts';

const CHUNK_BYTES = 1_048_576;
const SHA256_BYTES = 32;
const ROWS_A_STEP = 2000;

/** Reads and checks all of a file. @throws CorruptionError when it is damaged */
export function* verifyEtcdBackup(file: Readable, path: string): Generator<ReadProgress, PortableSnapshot> {
  const reader = new BoltReader(file, path);
  yield* verifyHash(file, reader.bytes, path);
  const keys = new Map<string, KeyPosition>();
  let revision = 1;
  let number = 0;
  for (const row of reader.rows('key')) {
    const { key, version, revision: changed } = readRow(versionOfRow, row, path);
    revision = changed;
    number += 1;
    // Deleted first, so that the map is in the order of revisions.
    keys.delete(key);
    if (version > 0) keys.set(key, { revision, offset: row.offset, bytes: row.value.length, number });
    if (number % ROWS_A_STEP === 0) yield { file: path, bytes: 0 };
  }
  const leases = new Map<bigint, PortableLease>();
  for (const row of reader.rows('lease')) {
    const lease = leaseFrom(readRow(leaseOfRow, row, path));
    leases.set(lease.id, lease);
  }
  if (leases.size > LEASES_MAX)
    throw refused(path, `it has ${leases.size} leases, and a store has at most ${LEASES_MAX}`);
  const hadUsers = Array.from(reader.rows('auth')).some(
    ({ key, value }) => latin1(key) === 'authEnabled' && value[0] === 1,
  );
  return {
    revision,
    keys: [...keys.values()],
    leases,
    ...(hadUsers && { hadUsers }),
    versionAt: (position) => versionAt(file, position),
  };
}

function* verifyHash(file: Readable, bytes: number, path: string): Generator<ReadProgress, void> {
  if (file.size() !== bytes + SHA256_BYTES)
    throw refused(path, 'it lacks the SHA-256 that "etcdctl snapshot save" writes at the end');
  const hash = createHash('sha256');
  for (let offset = 0; offset < bytes; offset += CHUNK_BYTES) {
    const chunk = file.read(offset, Math.min(CHUNK_BYTES, bytes - offset));
    hash.update(chunk);
    yield { file: path, bytes: chunk.length };
  }
  if (!equalBytes(hash.digest(), file.read(bytes, SHA256_BYTES))) throw refused(path, 'its SHA-256 is wrong');
}

/** The version at a position, without its place among the changes of its revision. */
function versionAt(file: Readable, { revision, offset, bytes }: KeyPosition): Version {
  const version = versionOfRow({ key: revisionKey(revision, 0), value: file.read(offset, bytes) });
  return { ...version, lease: leaseIdOf(version.lease) };
}

/** etcd stores the remaining time of a lease only if its leader checkpoints leases. */
function leaseFrom({ id, ttlSeconds, remainingSeconds }: EtcdLease): PortableLease {
  const grantedTtlSeconds = Math.min(Math.max(1, ttlSeconds), LEASE_TTL_SECONDS_MAX);
  const leftSeconds =
    remainingSeconds > 0 ? Math.min(remainingSeconds, grantedTtlSeconds) : grantedTtlSeconds;
  return { id: leaseIdOf(id), ttlMs: 1000 * leftSeconds, grantedTtlSeconds };
}

function readRow<T>(read: (row: PlacedRow) => T, row: PlacedRow, path: string): T {
  try {
    return read(row);
  } catch (error) {
    if (!(error instanceof OxideError)) throw error;
    throw refused(path, `the row at ${row.offset}: ${error.message}`);
  }
}

function refused(path: string, why: string): CorruptionError {
  return new CorruptionError(`Cannot restore "${path}": ${why}`);
}
