/** A file on the simulated disk, with its current bytes and the changes that a power cut may undo. */

type DataChange =
  | { readonly kind: 'write'; readonly offset: number; readonly bytes: Uint8Array }
  | { readonly kind: 'truncate'; readonly size: number };

/** The bytes of a file, in a buffer that grows by doubling. All bytes beyond `size` are zero. */
export interface FileContent {
  bytes: Uint8Array;
  size: number;
  /**
   * The offset at which the sparse end of the file begins. That region reads as zeros and takes no space. If the file
   * is not sparse, this equals `size`.
   */
  holeStart: number;
}

/** The bytes that a change replaced. */
interface UndoRecord {
  readonly size: number;
  readonly holeStart: number;
  readonly offset: number;
  readonly bytes: Uint8Array;
}

/** A change to a file. A `dropped` change is visible to reads, but a power cut will certainly lose it. */
interface LoggedChange {
  readonly change: DataChange;
  readonly undo: UndoRecord;
  state: 'pending' | 'durable' | 'dropped';
}

export interface DiskFile {
  readonly kind: 'file';
  /** The bytes that reads return. */
  readonly content: FileContent;
  /** Changes since the whole file was last durable, oldest first. */
  changes: LoggedChange[];
}

/** Creates a durable file, which takes ownership of `bytes`. */
export function createFile(bytes: Uint8Array = new Uint8Array(0)): DiskFile {
  return createFileFromContent({ bytes, size: bytes.length, holeStart: bytes.length });
}

/** Creates a durable file, which takes ownership of `content`. */
export function createFileFromContent(content: FileContent): DiskFile {
  return { kind: 'file', content, changes: [] };
}

/** Changes a file. The change is pending until the next {@link resolvePendingChanges}. */
export function changeFile(file: DiskFile, change: DataChange): void {
  file.changes.push({ change, undo: applyChange(file.content, change), state: 'pending' });
}

/** Marks the pending changes as `durable` after a sync, or as `dropped` after a failed sync. */
export function resolvePendingChanges(file: DiskFile, state: 'durable' | 'dropped'): void {
  for (const logged of file.changes) if (logged.state === 'pending') logged.state = state;
  if (file.changes.every((logged) => logged.state === 'durable')) file.changes = [];
}

/**
 * Computes the content of a file after a power cut. `applySurviving` is called for each pending change, oldest first,
 * and applies whatever part of it survives.
 */
export function computeContentAfterPowerCut(
  file: DiskFile,
  applySurviving: (change: DataChange, content: FileContent) => void,
): FileContent {
  const content = copyContent(file.content);
  for (const { undo } of file.changes.toReversed()) revert(content, undo);
  for (const { change, state } of file.changes) {
    if (state === 'durable') applyChange(content, change);
    else if (state === 'pending') applySurviving(change, content);
  }
  return content;
}

/** Reads a range of bytes into `into` if that buffer is large enough, and otherwise into a new one. */
export function readRange(content: FileContent, offset: number, length: number, into?: Uint8Array): Uint8Array {
  const end = Math.min(offset + length, content.size);
  if (into === undefined || into.length < end - offset) return content.bytes.slice(offset, end);
  const bytes = content.bytes.subarray(offset, end);
  into.set(bytes);
  return into.subarray(0, bytes.length);
}

/** Returns a copy of all bytes. */
export function readAll(content: FileContent): Uint8Array {
  return readRange(content, 0, content.size);
}

export function copyContent(content: FileContent): FileContent {
  return { ...content, bytes: readAll(content) };
}

/** Applies a change and returns the data that is needed to undo it. */
export function applyChange(content: FileContent, change: DataChange): UndoRecord {
  const { size, holeStart } = content;
  const offset = change.kind === 'truncate' ? change.size : change.offset;
  const replacedByteCount = change.kind === 'truncate' ? size - offset : change.bytes.length;
  const undo = { size, holeStart, offset, bytes: readRange(content, offset, Math.max(0, replacedByteCount)) };
  if (change.kind === 'truncate') {
    resize(content, change.size);
  } else if (change.bytes.length > 0) {
    resize(content, Math.max(size, offset + change.bytes.length));
    content.bytes.set(change.bytes, offset);
    content.holeStart = Math.max(holeStart, offset + change.bytes.length);
  }
  return undo;
}

/** Undoes a change. Changes must be undone from the newest to the oldest. */
function revert(content: FileContent, { size, holeStart, offset, bytes }: UndoRecord): void {
  resize(content, size);
  content.holeStart = holeStart;
  if (bytes.length > 0) content.bytes.set(bytes, offset);
}

/** Truncates the content, or extends it with a hole. */
export function resize(content: FileContent, size: number): void {
  if (size > content.bytes.length) {
    const largerBuffer = new Uint8Array(Math.max(size, content.bytes.length * 2));
    largerBuffer.set(content.bytes.subarray(0, content.size));
    content.bytes = largerBuffer;
  }
  if (size < content.size) content.bytes.fill(0, size, content.size);
  content.size = size;
  content.holeStart = Math.min(content.holeStart, size);
}
