/**
 * The manifest: a log of edits that lists the files of the tree. Files that it does not list are called orphans.
 *
 * ```text
 * CURRENT           MANIFEST-000007 1234 0a1b2c3d     the current manifest, its durable size when it became current, and the
 *                                                     CRC-32 of the preceding text; replaced atomically
 * MANIFEST-000007   records (../wal/record.ts), whose segment number is the manifest's number: first the whole state,
 *                   then edits, each followed by a sync mark (an empty record) once it is durable
 * ```
 *
 * An invalid record with no later sync mark is a torn tail, and is dropped. Records before a sync mark were durable, so
 * an invalid one means corruption. If a crash left a torn tail or an edit without its sync mark, the state is written
 * to a new manifest.
 */

import { assert, at } from '../../lib/assert.ts';
import { decodeUtf8, encodeUtf8, formatHex32 } from '../../lib/bytes.ts';
import { CorruptionError, DiskDamageError, StorageError } from '../../lib/errors.ts';
import { crc32 } from '../checksum.ts';
import { describeOtherFormat, readFile, removeQuietly, replaceFile } from '../files.ts';
import type { File, FileSystem } from '../fs.ts';
import { RECORD_HEADER_BYTES, RecordEncoder, decodeRecord } from '../wal/record.ts';
import { classifyTail } from '../wal/segment.ts';
import { formatManifestName } from './file-names.ts';
import {
  EMPTY_STATE,
  LSM_FORMAT,
  type TreeEdit,
  type TreeState,
  createFullEdit,
  applyTreeEdit,
  formatEdit,
  parseEdit,
} from './tree-state.ts';

const EDIT_RECORD = 1;
const SYNC_MARK_RECORD = 2;
/** The tag of the records need not be secret, because an edit is UTF-8 text, which never has the byte 0xff. */
const RECORD_TAG = 0xffff_ffff;

/** A new manifest is started when the edits exceed both this size and the size of the state itself. */
const MANIFEST_EDIT_BYTES_MAX: number = 256 * 1024;

/** The file that names the current manifest. */
export const CURRENT_FILE_NAME = 'CURRENT';

interface ManifestOptions {
  readonly fs: FileSystem;
  readonly directory: string;
  /** Defaults to {@link MANIFEST_EDIT_BYTES_MAX}. */
  readonly editBytesMax?: number | undefined;
  /**
   * This function is called with an existing manifest before anything is changed on disk. It throws to reject the
   * manifest.
   */
  readonly verify?: (manifest: StoredManifest) => void;
}

/** The result of reading a manifest from disk. */
export interface StoredManifest {
  readonly number: number;
  readonly state: TreeState;
  /** The offset at which the valid records end. */
  readonly endOffset: number;
  /** The file is known to be durable up to this offset. */
  readonly durableOffset: number;
  /** The size of the first record, which holds the whole state. */
  readonly firstRecordBytes: number;
  /**
   * Whether invalid bytes follow the valid records. This is usually a torn tail, but damage to both the last edit and
   * its sync mark looks the same.
   */
  readonly isTorn: boolean;
  /** Whether there is no torn tail, and the last edit is known to be durable. */
  readonly isClean: boolean;
}

export class Manifest {
  /** Whether a torn tail was dropped when the manifest was opened. */
  readonly hadTornTail: boolean;
  /**
   * Whether the next edit starts a new manifest. The flag is also set before each write, and cleared once the write
   * succeeds. After a failure it is unknown which manifest on disk is current, or where that manifest ends.
   */
  mustReplace: boolean = false;
  readonly #fs: FileSystem;
  readonly #directory: string;
  readonly #editBytesMax: number;
  readonly #encoder = new RecordEncoder();
  #state: TreeState = EMPTY_STATE;
  #number = 0;
  #file: File | undefined;
  #endOffset = 0;
  /** The file is durable up to this offset. */
  #durableOffset = 0;
  #firstRecordBytes = 0;
  /** The numbers of older manifests, which are removed once a newer one is current. */
  #supersededNumbers: number[] = [];

  /**
   * Opens the manifest in an existing directory, or creates one for a new tree.
   *
   * @throws CorruptionError if the manifest is damaged, StorageError if it has a newer format
   */
  constructor(options: ManifestOptions) {
    this.#fs = options.fs;
    this.#directory = options.directory;
    this.#editBytesMax = options.editBytesMax ?? MANIFEST_EDIT_BYTES_MAX;

    // Directory entries that were created or removed just before a crash may not be durable yet.
    this.#fs.syncDirectory(this.#directory);
    const stored = readManifest(options);
    if (stored !== undefined) options.verify?.(stored);
    this.hadTornTail = stored?.isTorn ?? false;
    this.#number = stored?.number ?? 0;

    if (stored === undefined || !stored.isClean) {
      this.#replaceOrClose(stored?.state ?? EMPTY_STATE);
      return;
    }

    this.#state = stored.state;
    this.#file = this.#fs.open(this.#getPath(stored.number), 'readWrite');
    this.#endOffset = stored.endOffset;
    this.#durableOffset = stored.durableOffset;
    this.#firstRecordBytes = stored.firstRecordBytes;
  }

  /** The state that is known to be durable. */
  get state(): TreeState {
    return this.#state;
  }

  get name(): string {
    return formatManifestName(this.#number);
  }

  /**
   * Appends an edit, which is durable on return. After a StorageError it is unknown whether the edit is durable, so the
   * files of both the old and the new state must be kept until another edit succeeds.
   */
  append(edit: TreeEdit): void {
    const newState = applyTreeEdit(this.#state, edit);
    if (typeof newState === 'string') assert(false, `Bad edit of the tree: ${newState}`);

    const isTooLarge = this.#endOffset - this.#firstRecordBytes > Math.max(this.#editBytesMax, this.#firstRecordBytes);
    if (this.mustReplace || isTooLarge) {
      this.replace(newState);
      return;
    }

    // The flag stays set if a write throws. The next edit then starts a new manifest instead of trusting this one.
    this.mustReplace = true;
    const file = this.#file;
    assert(file !== undefined, 'Expected the manifest to be open');
    const editFields = { type: EDIT_RECORD, offset: this.#endOffset, syncedOffset: this.#durableOffset };
    const editBytes = this.#writeRecord(file, editFields, edit);
    const editEnd = this.#endOffset + editBytes;
    file.sync();
    this.#durableOffset = editEnd;

    // The sync mark itself becomes durable only when the next edit is synced, so `#durableOffset` does not include it.
    const markBytes = this.#writeRecord(file, { type: SYNC_MARK_RECORD, offset: editEnd, syncedOffset: editEnd });
    this.#endOffset = editEnd + markBytes;

    this.#state = newState;
    this.mustReplace = false;
  }

  /** Starts a new manifest that holds only `state`. It is durable on return. Errors are as for {@link append}. */
  replace(state: TreeState): void {
    this.mustReplace = true;
    this.#file?.close();
    this.#file = undefined;
    if (this.#number > 0) this.#supersededNumbers.push(this.#number);

    const number = this.#number + 1;
    this.#number = number; // A retry needs a new name, because this manifest may be current already.
    if (this.#fs.exists(this.#getPath(number))) this.#fs.remove(this.#getPath(number));
    const file = this.#fs.open(this.#getPath(number), 'create');
    this.#file = file;
    const firstRecordBytes = this.#writeRecord(
      file,
      { type: EDIT_RECORD, offset: 0, syncedOffset: 0 },
      createFullEdit(state),
    );
    file.sync();
    this.#fs.syncDirectory(this.#directory);

    // The new manifest is durable, so CURRENT may name it. That rename is the moment at which the state changes.
    const text = `${formatManifestName(number)} ${firstRecordBytes}`;
    const line = `${text} ${formatHex32(crc32(encodeUtf8(text)))}\n`;
    replaceFile(this.#fs, this.#directory, CURRENT_FILE_NAME, [encodeUtf8(line)]);

    this.#state = state;
    this.#endOffset = firstRecordBytes;
    this.#durableOffset = firstRecordBytes;
    this.#firstRecordBytes = firstRecordBytes;
    this.mustReplace = false;

    for (const oldNumber of this.#supersededNumbers) removeQuietly(this.#fs, this.#getPath(oldNumber));
    this.#supersededNumbers = [];
  }

  close(): void {
    this.#file?.close();
    this.#file = undefined;
  }

  /**
   * Calls {@link replace}, and closes the file if that fails. The constructor needs this, because its caller cannot
   * call {@link close} after it throws.
   */
  #replaceOrClose(state: TreeState): void {
    try {
      this.replace(state);
    } catch (error) {
      this.close();
      throw error;
    }
  }

  /** Writes an edit, or a sync mark if there is no edit. Returns the size of the record. */
  #writeRecord(
    file: File,
    { type, offset, syncedOffset }: { readonly type: number; readonly offset: number; readonly syncedOffset: number },
    edit?: TreeEdit,
  ): number {
    const parts = edit === undefined ? [] : [encodeUtf8(formatEdit(edit))];
    const record = this.#encoder.encode({ type, syncedOffset, segment: this.#number, offset, tag: RECORD_TAG }, parts);
    file.write(record, offset);
    return record.length;
  }

  #getPath(number: number): string {
    return `${this.#directory}/${formatManifestName(number)}`;
  }
}

/**
 * Reads the current manifest. In a new directory it returns undefined, and removes any manifest left by an interrupted
 * first start.
 */
export function readManifest({ fs, directory }: ManifestOptions): StoredManifest | undefined {
  const current = readCurrent(fs, directory);
  if (current === undefined) return undefined;
  const path = `${directory}/${formatManifestName(current.number)}`;
  if (!fs.exists(path)) throw createCorruptionError(path, 'it is missing');
  const bytes = readFile(fs, path);

  let state = EMPTY_STATE;
  let endOffset = 0;
  let durableOffset = current.durableOffset;
  while (endOffset < bytes.length) {
    const record = decodeRecord(bytes, { segment: current.number, offset: endOffset });
    if (typeof record === 'string') {
      checkTailIsTorn(path, bytes, { number: current.number, endOffset, durableOffset, reason: record });
      break;
    }
    if (record.type === EDIT_RECORD) {
      state = applyEditRecord(path, endOffset, state, record.payload);
    } else if (record.type !== SYNC_MARK_RECORD) {
      throw createCorruptionError(path, `record at offset ${endOffset} has type ${record.type}`);
    }
    durableOffset = Math.max(durableOffset, record.syncedOffset);
    endOffset += record.bytes;
  }

  if (endOffset < durableOffset) {
    throw createDamageError(path, `it ends at ${endOffset}, expected ${durableOffset} bytes at least`);
  }

  // The manifest is clean if at most one sync mark follows its durable part.
  const isTorn = endOffset < bytes.length;
  const isClean = !isTorn && endOffset - durableOffset <= RECORD_HEADER_BYTES;
  return {
    number: current.number,
    state,
    endOffset,
    durableOffset,
    firstRecordBytes: current.durableOffset,
    isTorn,
    isClean,
  };
}

/** Reads the CURRENT file, or returns undefined in a new directory. */
function readCurrent(
  fs: FileSystem,
  directory: string,
): { readonly number: number; readonly durableOffset: number } | undefined {
  const path = `${directory}/${CURRENT_FILE_NAME}`;
  if (!fs.exists(path)) {
    // An interrupted first start leaves its first manifest and nothing else.
    const isNew = fs
      .list(directory)
      .every((name) => name.startsWith('.') || name === `${CURRENT_FILE_NAME}.tmp` || name === formatManifestName(1));
    if (!isNew) throw createCorruptionError(path, 'it is missing');
    const leftoverPath = `${directory}/${formatManifestName(1)}`;
    if (fs.exists(leftoverPath)) fs.remove(leftoverPath);
    return undefined;
  }

  const line = decodeUtf8(readFile(fs, path)) ?? '';
  const parts = /^((MANIFEST-\d{6,}) (\d+)) ([0-9a-f]{8})\n$/.exec(line);
  const text = parts?.[1] ?? '';
  const checksum = formatHex32(crc32(encodeUtf8(text)));
  if (parts === null) throw createDamageError(path, 'it does not name a manifest');
  if (checksum !== parts[4]) throw createDamageError(path, `checksum is ${checksum}, expected ${at(parts, 4)}`);
  return { number: Number(at(parts, 2).slice('MANIFEST-'.length)), durableOffset: Number(parts[3]) };
}

/** Throws a {@link DiskDamageError} if the invalid record cannot be explained as a torn tail. */
function checkTailIsTorn(
  path: string,
  bytes: Uint8Array,
  invalidRecord: {
    readonly number: number;
    readonly endOffset: number;
    readonly durableOffset: number;
    readonly reason: string;
  },
): void {
  const description = `damaged at offset ${invalidRecord.endOffset}: ${invalidRecord.reason}`;
  if (invalidRecord.endOffset < invalidRecord.durableOffset) throw createDamageError(path, description);
  const tailKind = classifyTail(bytes, {
    segment: invalidRecord.number,
    offset: invalidRecord.endOffset,
    tag: RECORD_TAG,
  });
  if (tailKind !== 'torn') throw createDamageError(path, `${description}; ${tailKind.reason}`);
}

function applyEditRecord(path: string, offset: number, state: TreeState, payload: Uint8Array): TreeState {
  const parsed = parseEdit(decodeUtf8(payload));
  if (parsed.kind === 'otherFormat') {
    throw new StorageError(`Cannot open manifest "${path}": ${describeOtherFormat(parsed.format, LSM_FORMAT)}`);
  }
  const newState = parsed.kind === 'invalid' ? 'it has invalid fields' : applyTreeEdit(state, parsed.edit);
  if (typeof newState === 'string') throw createCorruptionError(path, `edit at offset ${offset}: ${newState}`);
  return newState;
}

function createCorruptionError(path: string, reason: string): CorruptionError {
  return new CorruptionError(`Cannot open manifest "${path}": ${reason}`);
}

function createDamageError(path: string, reason: string): DiskDamageError {
  return new DiskDamageError(`Cannot open manifest "${path}": ${reason}`);
}
