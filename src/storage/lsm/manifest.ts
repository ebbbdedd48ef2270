/**
 * The manifest: a log of edits that names the files of the tree. All other files are orphans.
 *
 *   CURRENT           MANIFEST-000007 1234 0a1b2c3d     the current manifest, its durable size when it became current, and the
 *                                                       CRC-32 of the text before; replaced atomically
 *   MANIFEST-000007   records (../record.ts) whose segment is the number of the manifest: the whole state as one edit,
 *                     then edits, each followed by a mark once it is durable
 *
 * An invalid record without a mark after it is a torn tail, and is dropped. Records before a mark were durable, so an invalid one
 * means corruption. If a crash left a torn tail or an edit without its mark, the state is written to a new manifest.
 */
import { assert, at } from '../../lib/assert.ts';
import { decodeUtf8, encodeUtf8 } from '../../lib/bytes.ts';
import { crc32 } from '../checksum.ts';
import { CorruptionError, DiskDamageError, StorageError } from '../../lib/errors.ts';
import { describeNewerFormat, readFile, removeQuietly, replaceFile } from '../files.ts';
import type { File, FileSystem } from '../fs.ts';
import { RECORD_HEADER_BYTES, RecordEncoder, decodeRecord, hex32 } from '../wal/record.ts';
import { classifyTail } from '../wal/segment.ts';
import { formatManifestName } from './file-names.ts';
import {
  EMPTY_STATE,
  LSM_FORMAT,
  type TreeEdit,
  type TreeState,
  createFullEdit,
  editState,
  formatEdit,
  parseEdit,
} from './tree-state.ts';

const EDIT_RECORD = 1;
const MARK_RECORD = 2;

/** A new manifest is begun when the edits have this size, and are larger than the state itself. */
export const MANIFEST_EDIT_BYTES_MAX: number = 256 * 1024;

/** The file that names the current manifest. */
export const CURRENT = 'CURRENT';

export interface ManifestOptions {
  readonly fs: FileSystem;
  readonly directory: string;
  /** Defaults to {@link MANIFEST_EDIT_BYTES_MAX}. */
  readonly editBytesMax?: number;
  /** This function is called with an existing manifest before that is changed. It throws to reject the manifest. */
  readonly verify?: (found: StoredManifest) => void;
}

/** The result of reading a manifest from disk. */
export interface StoredManifest {
  readonly number: number;
  readonly state: TreeState;
  /** The offset at which the valid records end. */
  readonly end: number;
  /** The file is known to be durable up to this offset. */
  readonly durable: number;
  /** The size of the first record, which holds the whole state. */
  readonly baseBytes: number;
  /** Whether invalid bytes follow the valid records. Damage to both the last edit and its mark looks the same. */
  readonly isTorn: boolean;
  /** Whether there is no torn tail, and the last edit is known to be durable. */
  readonly isClean: boolean;
}

export class Manifest {
  /** Whether a torn tail was dropped when the manifest was opened. */
  readonly wasTorn: boolean;
  readonly #fs: FileSystem;
  readonly #directory: string;
  readonly #editBytesMax: number;
  readonly #encoder = new RecordEncoder();
  #state: TreeState = EMPTY_STATE;
  #number = 0;
  #file: File | undefined;
  #end = 0;
  /** The file is durable up to this offset. */
  #durableOffset = 0;
  #baseBytes = 0;
  /** Whether a write has failed, so that it is unknown which manifest on disk is current, or where it ends. */
  #isUncertain = false;
  /** The numbers of older manifests, which are removed once a newer one is current. */
  #supersededNumbers: number[] = [];

  /**
   * Opens the manifest in an existing directory, or creates one for a new tree.
   *
   * @throws CorruptionError when it is damaged, StorageError when it is of a later format
   */
  constructor(options: ManifestOptions) {
    this.#fs = options.fs;
    this.#directory = options.directory;
    this.#editBytesMax = options.editBytesMax ?? MANIFEST_EDIT_BYTES_MAX;
    const found = findManifest(options);
    if (found !== undefined) options.verify?.(found);
    this.wasTorn = found?.isTorn ?? false;
    this.#number = found?.number ?? 0;
    if (found === undefined || !found.isClean) {
      this.#replaceOrClose(found?.state ?? EMPTY_STATE);
      return;
    }
    this.#state = found.state;
    this.#file = this.#fs.open(this.#getPath(found.number), 'readWrite');
    this.#end = found.end;
    this.#durableOffset = found.durable;
    this.#baseBytes = found.baseBytes;
  }

  /** The state that is known to be durable. */
  get state(): TreeState {
    return this.#state;
  }

  get name(): string {
    return formatManifestName(this.#number);
  }

  /**
   * Appends an edit, which is durable on return. After a StorageError it is unknown whether the edit is durable, so the files of
   * both states must be kept until another edit succeeds.
   */
  append(edit: TreeEdit): void {
    const newState = editState(this.#state, edit);
    if (typeof newState === 'string') assert(false, `Bad edit of the tree: ${newState}`);
    const isLarge = this.#end - this.#baseBytes > Math.max(this.#editBytesMax, this.#baseBytes);
    if (this.#isUncertain || isLarge) {
      this.replace(newState);
      return;
    }
    this.#isUncertain = true;
    const file = this.#file;
    assert(file !== undefined, 'The manifest is open');
    const end =
      this.#end +
      this.#write(file, { type: EDIT_RECORD, offset: this.#end, synced: this.#durableOffset }, edit);
    file.sync();
    this.#durableOffset = end;
    // The mark only becomes durable together with the next edit, so that edit must not claim that the mark is durable.
    this.#end = end + this.#write(file, { type: MARK_RECORD, offset: end, synced: end });
    this.#state = newState;
    this.#isUncertain = false;
  }

  /** Starts a new manifest that holds only `state`. It is durable on return, and fails like {@link append}. */
  replace(state: TreeState): void {
    this.#isUncertain = true;
    this.#file?.close();
    this.#file = undefined;
    if (this.#number > 0) this.#supersededNumbers.push(this.#number);
    const number = this.#number + 1;
    this.#number = number; // A retry needs a new name, because this manifest may be current already.
    if (this.#fs.exists(this.#getPath(number))) this.#fs.remove(this.#getPath(number));
    const file = this.#fs.open(this.#getPath(number), 'create');
    this.#file = file;
    const baseBytes = this.#write(file, { type: EDIT_RECORD, offset: 0, synced: 0 }, createFullEdit(state));
    file.sync();
    this.#fs.syncDirectory(this.#directory);
    const text = `${formatManifestName(number)} ${baseBytes}`;
    const line = `${text} ${hex32(crc32(encodeUtf8(text)))}\n`;
    replaceFile(this.#fs, this.#directory, CURRENT, [encodeUtf8(line)]);
    this.#state = state;
    this.#end = baseBytes;
    this.#durableOffset = baseBytes;
    this.#baseBytes = baseBytes;
    this.#isUncertain = false;
    for (const old of this.#supersededNumbers) removeQuietly(this.#fs, this.#getPath(old));
    this.#supersededNumbers = [];
  }

  close(): void {
    this.#file?.close();
    this.#file = undefined;
  }

  /** Calls {@link replace} for the constructor. It closes the file after an error, because the caller has no object to close. */
  #replaceOrClose(state: TreeState): void {
    try {
      this.replace(state);
    } catch (error) {
      this.close();
      throw error;
    }
  }

  #write(
    file: File,
    { type, offset, synced }: { readonly type: number; readonly offset: number; readonly synced: number },
    edit?: TreeEdit,
  ): number {
    const parts = edit === undefined ? [] : [encodeUtf8(formatEdit(edit))];
    const record = this.#encoder.encode({ type, shard: 0, synced, segment: this.#number, offset }, parts);
    file.write(record, offset);
    return record.length;
  }

  #getPath(number: number): string {
    return `${this.#directory}/${formatManifestName(number)}`;
  }
}

/**
 * Reads the current manifest. In a new directory it returns undefined, and removes the leftover of an interrupted first start.
 *
 * @throws CorruptionError when it is damaged, StorageError when it is of a later format
 */
export function findManifest({ fs, directory }: ManifestOptions): StoredManifest | undefined {
  // Names created or removed just before the crash may not be durable yet.
  fs.syncDirectory(directory);
  const current = readCurrent(fs, directory);
  if (current === undefined) return undefined;
  const path = `${directory}/${formatManifestName(current.number)}`;
  if (!fs.exists(path)) throw createCorruptionError(path, 'it is missing');
  const bytes = readFile(fs, path);
  let state = EMPTY_STATE;
  let end = 0;
  let durable = current.durable;
  while (end < bytes.length) {
    const record = decodeRecord(bytes, { segment: current.number, offset: end });
    if (typeof record === 'string') {
      checkTailIsTorn(path, bytes, { number: current.number, end, durable, why: record });
      break;
    }
    if (record.type === EDIT_RECORD) state = applyEditRecord(path, end, state, record.payload);
    else if (record.type !== MARK_RECORD)
      throw createCorruptionError(path, `record at offset ${end} has type ${record.type}`);
    durable = Math.max(durable, record.synced);
    end += record.bytes;
  }
  if (end < durable) throw createDamageError(path, `it ends at ${end}, expected ${durable} bytes at least`);
  // Only a mark may follow the durable part.
  const isTorn = end < bytes.length;
  const isClean = !isTorn && end - durable <= RECORD_HEADER_BYTES;
  return { number: current.number, state, end, durable, baseBytes: current.durable, isTorn, isClean };
}

/** Reads `CURRENT`, or returns undefined in a new directory. */
function readCurrent(
  fs: FileSystem,
  directory: string,
): { readonly number: number; readonly durable: number } | undefined {
  const path = `${directory}/${CURRENT}`;
  if (!fs.exists(path)) {
    // An interrupted first start leaves its first manifest and nothing else.
    const isNew = fs
      .list(directory)
      .every((name) => name.startsWith('.') || name === `${CURRENT}.tmp` || name === formatManifestName(1));
    if (!isNew) throw createCorruptionError(path, 'it is missing');
    const leftoverPath = `${directory}/${formatManifestName(1)}`;
    if (fs.exists(leftoverPath)) fs.remove(leftoverPath);
    return undefined;
  }
  const line = decodeUtf8(readFile(fs, path)) ?? '';
  const parts = /^((MANIFEST-\d{6,}) (\d+)) ([0-9a-f]{8})\n$/.exec(line);
  const text = parts?.[1] ?? '';
  const sum = hex32(crc32(encodeUtf8(text)));
  if (parts === null) throw createDamageError(path, 'it does not name a manifest');
  if (sum !== parts[4]) throw createDamageError(path, `checksum is ${sum}, expected ${at(parts, 4)}`);
  return { number: Number(at(parts, 2).slice('MANIFEST-'.length)), durable: Number(parts[3]) };
}

/** Throws unless the invalid record at `end` may be a torn tail. */
function checkTailIsTorn(
  path: string,
  bytes: Uint8Array,
  invalidRecord: {
    readonly number: number;
    readonly end: number;
    readonly durable: number;
    readonly why: string;
  },
): void {
  const where = `damaged at offset ${invalidRecord.end}: ${invalidRecord.why}`;
  if (invalidRecord.end < invalidRecord.durable) throw createDamageError(path, where);
  const verdict = classifyTail(bytes, invalidRecord.number, invalidRecord.end);
  if (verdict !== 'torn') throw createDamageError(path, `${where}; ${verdict.why}`);
}

function applyEditRecord(path: string, offset: number, state: TreeState, payload: Uint8Array): TreeState {
  const parsed = parseEdit(decodeUtf8(payload));
  if (parsed.kind === 'newer') {
    throw new StorageError(
      `Cannot open manifest "${path}": ${describeNewerFormat(parsed.format, LSM_FORMAT)}`,
    );
  }
  const newState = parsed.kind === 'bad' ? 'it has invalid fields' : editState(state, parsed.edit);
  if (typeof newState === 'string')
    throw createCorruptionError(path, `edit at offset ${offset}: ${newState}`);
  return newState;
}

function createCorruptionError(path: string, why: string): CorruptionError {
  return new CorruptionError(`Cannot open manifest "${path}": ${why}`);
}

function createDamageError(path: string, why: string): DiskDamageError {
  return new DiskDamageError(`Cannot open manifest "${path}": ${why}`);
}
