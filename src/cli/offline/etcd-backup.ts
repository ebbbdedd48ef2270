/**
 * Reads a file of `snapshot save`, from this store or from an etcd: a bbolt database (storage/bolt-file.ts), followed
 * by its SHA-256. The file `member/snap/db` of an etcd is the same without the SHA-256. A restore needs only the newest version of each key.
 */
// oxlint-disable-next-line no-restricted-imports -- SHA-256, which depends on its input alone
import { createHash } from 'node:crypto';
import {
  encodeBigEndian,
  toEtcdLeaseId,
  decodeLeaseRow,
  encodeRevisionKey,
  decodeVersionRow,
} from '../../kv/etcd-rows.ts';
import { LEASE_TTL_SECONDS_MAX } from '../../kv/operation.ts';
import { equalBytes, toLatin1 } from '../../lib/bytes.ts';
import { CorruptionError, OxideError, throwBadRequest } from '../../lib/errors.ts';
import { BoltReader, type LocatedKeyValue, isBoltFile } from '../../storage/bolt-reader.ts';
import type { File } from '../../storage/fs.ts';
import type { Version } from '../../storage/version-engine.ts';
import type { ReadProgress } from './report.ts';

const CHUNK_BYTES = 1_048_576;
const SHA256_BYTES = 32;
const ROWS_PER_STEP = 2000;
/** A database consists of whole pages, whose size is a multiple of this. etcd recognizes the SHA-256 in the same way. */
const SECTOR_BYTES = 512;
/** A higher revision would leave a restored store too few safe integers. */
const REVISION_MAX = 2 ** 52;

/** The formats in which backups are often kept: each has a name, and magic bytes at an offset. */
const ARCHIVES = [
  ['gzip', 0, '\x1f\x8b'],
  ['zstd', 0, '\x28\xb5\x2f\xfd'],
  ['xz', 0, '\xfd7zXZ'],
  ['bzip2', 0, 'BZh'],
  ['lz4', 0, '\x04\x22\x4d\x18'],
  ['zip', 0, 'PK\x03\x04'],
  ['tar', 257, 'ustar\0'],
  ['tar', 257, 'ustar  \0'],
] as const;

export type Readable = Pick<File, 'size' | 'read'>;

interface SavedLease {
  readonly id: bigint;
  /** The remaining time of the lease. */
  readonly ttlMs: number;
  /** The time to live that a renewal restores. */
  readonly grantedTtlSeconds: number;
}

/** The position of a key in the file. */
export interface KeyPosition {
  readonly revision: number;
  readonly offset: number;
  readonly bytes: number;
}

/** The contents of a verified file, except for the values, which stay in the file. */
export interface VerifiedBackup {
  readonly revision: number;
  /** The keys are in the order of their revisions. */
  readonly keys: readonly KeyPosition[];
  readonly leases: ReadonlyMap<bigint, SavedLease>;
  /** The file is from an etcd with authentication enabled. This store has no users or roles. */
  readonly hadUsers?: true;
  /** The file is the database of an etcd, so only its structure could be checked. */
  readonly lacksChecksum?: true;
  /** Reads the version of a key from the file. */
  readVersion(position: KeyPosition): Version;
}

/** Says what to do with a file that is not a bbolt database. */
function describeOtherFile(file: Readable): string {
  const head = toLatin1(file.read(0, SECTOR_BYTES));
  const [name] = ARCHIVES.find(([, offset, magic]) => head.startsWith(magic, offset)) ?? [];
  if (name === undefined)
    return 'it is not a file of `snapshot save`; for a file from `export`, use `oxide-kv import`';
  return `it is ${name === 'tar' ? 'an archive made' : 'compressed'} with ${name}; unpack it first`;
}

/** Reads and checks all of a file. @throws CorruptionError when it is damaged or inconsistent */
export function* verifyEtcdBackup(file: Readable, path: string): Generator<ReadProgress, VerifiedBackup> {
  if (!isBoltFile(file)) throw createRestoreError(path, describeOtherFile(file));
  const reader = new BoltReader(file, path);
  const lacksChecksum = file.size() % SECTOR_BYTES === 0;
  if (!lacksChecksum) yield* verifyHash(file, path);
  if (!reader.hasBucket('key')) throw createRestoreError(path, 'it is a bbolt database, but not one of etcd');
  const leases = new Map<bigint, SavedLease>();
  for (const row of reader.readBucket('lease')) {
    const lease = readRow(parseLease, row, path);
    leases.set(lease.id, lease);
  }
  const keys = new Map<string, KeyPosition & { readonly lease: bigint }>();
  let revision = 1;
  let rowCount = 0;
  for (const row of reader.readBucket('key')) {
    const { key, version, lease, revision: changeRevision } = readRow(parseVersion, row, path);
    revision = changeRevision;
    rowCount += 1;
    // The key is deleted first, so that the map stays in the order of revisions.
    keys.delete(key);
    if (version > 0) keys.set(key, { revision, offset: row.offset, bytes: row.value.length, lease });
    if (rowCount % ROWS_PER_STEP === 0) yield { file: path, bytes: 0 };
  }
  // A key without its lease expires at once. Without a checksum, damage is the more likely reason for the missing lease.
  for (const { lease, offset } of lacksChecksum ? keys.values() : [])
    if (lease !== 0n && !leases.has(lease))
      throw createRestoreError(path, `the row at ${offset}: its lease is missing`);
  // A compaction may have removed the newest changes, if they were deletions.
  for (const row of reader.readBucket('meta')) {
    if (toLatin1(row.key) === 'finishedCompactRev')
      revision = Math.max(revision, readRow(parseCompacted, row, path));
  }
  const hadUsers = Array.from(reader.readBucket('auth')).some(
    ({ key, value }) => toLatin1(key) === 'authEnabled' && value[0] === 1,
  );
  return {
    revision,
    keys: [...keys.values()],
    leases,
    ...(hadUsers && { hadUsers }),
    ...(lacksChecksum && { lacksChecksum }),
    readVersion: (position) => readVersion(file, position),
  };
}

function* verifyHash(file: Readable, path: string): Generator<ReadProgress, void> {
  const bytes = file.size() - SHA256_BYTES;
  if (bytes % SECTOR_BYTES !== 0)
    throw createRestoreError(
      path,
      'it ends neither with a whole page nor with a SHA-256, so it was truncated or extended',
    );
  const hash = createHash('sha256');
  for (let offset = 0; offset < bytes; offset += CHUNK_BYTES) {
    const chunk = file.read(offset, Math.min(CHUNK_BYTES, bytes - offset));
    hash.update(chunk);
    yield { file: path, bytes: chunk.length };
  }
  if (!equalBytes(hash.digest(), file.read(bytes, SHA256_BYTES)))
    throw createRestoreError(path, 'its SHA-256 is wrong');
}

/** Parses a row of the bucket `key`. @throws OxideError unless a store can hold the version */
function parseVersion(row: LocatedKeyValue): Version {
  const parsed = decodeVersionRow(row);
  const { revision, created, version } = parsed;
  if (revision < 1 || revision > REVISION_MAX) throwBadRequest(`its revision ${revision} is out of range`);
  if (version === 0) return parsed;
  if (created < 1 || created > revision || version > REVISION_MAX)
    throwBadRequest(
      `its revision is ${revision}, but it claims to be version ${version} of a key created at ${created}`,
    );
  return { ...parsed, lease: convertLeaseId(parsed.lease) };
}

function parseCompacted({ value }: LocatedKeyValue): number {
  const revision = value.length < 8 ? Infinity : Number(Buffer.from(value).readBigUint64BE());
  return revision > REVISION_MAX ? throwBadRequest('the compacted revision is out of range') : revision;
}

function convertLeaseId(id: bigint): bigint {
  const converted = toEtcdLeaseId(id);
  return BigInt.asIntN(64, converted) === converted
    ? converted
    : throwBadRequest(`its lease id ${id} is out of range`);
}

/** Reads the version at a position. Its sub-revision is not preserved. */
function readVersion(file: Readable, { revision, offset, bytes }: KeyPosition): Version {
  const version = decodeVersionRow({ key: encodeRevisionKey(revision, 0), value: file.read(offset, bytes) });
  return { ...version, lease: toEtcdLeaseId(version.lease) };
}

/** Parses a row of the bucket `lease`. etcd stores the remaining time of a lease only if its leader checkpoints leases. */
function parseLease(row: LocatedKeyValue): SavedLease {
  const { id, ttlSeconds, remainingSeconds } = decodeLeaseRow(row);
  if (id === 0n || !equalBytes(row.key, encodeBigEndian(id)))
    throwBadRequest(`its lease id ${id} is 0, or differs from its key`);
  const grantedTtlSeconds = Math.min(Math.max(1, ttlSeconds), LEASE_TTL_SECONDS_MAX);
  const leftSeconds =
    remainingSeconds > 0 ? Math.min(remainingSeconds, grantedTtlSeconds) : grantedTtlSeconds;
  return { id: convertLeaseId(id), ttlMs: 1000 * leftSeconds, grantedTtlSeconds };
}

function readRow<T>(read: (row: LocatedKeyValue) => T, row: LocatedKeyValue, path: string): T {
  try {
    return read(row);
  } catch (error) {
    if (!(error instanceof OxideError)) throw error;
    throw createRestoreError(path, `the row at ${row.offset}: ${error.message}`);
  }
}

function createRestoreError(path: string, why: string): CorruptionError {
  return new CorruptionError(`Cannot restore "${path}": ${why}`);
}
