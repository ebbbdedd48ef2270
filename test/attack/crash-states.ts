/**
 * Generates the disk images that a power cut can leave. Synced changes survive, and so may any subset of the rest
 * (Pillai et al., "All File Systems Are Not Created Equal", 2014). A write is kept, lost or torn. A torn write keeps a
 * prefix, or any of its sectors of 512 or 4096 bytes. The file may still have grown to its new size, with zeros in
 * place of the lost bytes.
 */

import { at } from '../../src/lib/assert.ts';
import type { Random } from '../../src/lib/random.ts';
import type { Change, Effect } from './effects.ts';
import { type DiskImage, getParentDirectory } from './images.ts';
import type { CandidateRange } from './oracle.ts';

const EMPTY_BYTES = new Uint8Array(0);
const SECTOR_BYTES = [512, 4096];
/** With up to this many pending changes, every combination of kept and lost changes is generated. */
const EXHAUSTIVE_CHANGES_MAX = 10;
const RANDOM_COMBINATIONS = 200;
const TEARS_MAX = 24;
const RANDOM_PREFIXES = 12;

/** What a power cut does to a change that was not synced. */
type Outcome = 'lost' | 'kept' | Tear;

interface Tear {
  /** The byte ranges [start, end) of the write that reached the disk. */
  readonly keptRanges: readonly (readonly [number, number])[];
  /** Whether the file has the size that the whole write would have given it. */
  readonly hasFullSize: boolean;
}

/** A disk image after a power cut, with the contents that a restart is allowed to recover from that image. */
export interface CrashState {
  readonly image: DiskImage;
  readonly allowedCandidates: CandidateRange;
}

/** A disk that keeps changes pending until they are synced. */
class BufferedDisk {
  readonly #directories: Set<string>;
  readonly #inodesByPath: Map<string, number>;
  readonly #contents: Map<number, Uint8Array> = new Map();
  pendingChanges: readonly Change[] = [];

  constructor(image: DiskImage, inodes: ReadonlyMap<string, number>) {
    this.#directories = new Set(image.directories);
    this.#inodesByPath = new Map(inodes);
    for (const [path, inode] of inodes) this.#contents.set(inode, image.files.get(path) ?? EMPTY_BYTES);
  }

  sync(inode: number): void {
    const isSynced = (change: Change): boolean => change.kind !== 'directoryEntries' && change.inode === inode;
    for (const change of this.pendingChanges) if (isSynced(change)) applyToFile(this.#contents, change, 'kept');
    this.pendingChanges = this.pendingChanges.filter((change) => !isSynced(change));
  }

  syncDirectory(directory: string): void {
    const isSynced = (change: Change): boolean =>
      change.kind === 'directoryEntries' && change.changes.some(({ path }) => getParentDirectory(path) === directory);
    for (const change of this.pendingChanges) {
      if (isSynced(change)) applyToDirectoryEntries(this.#inodesByPath, this.#directories, change);
    }
    this.pendingChanges = this.pendingChanges.filter((change) => !isSynced(change));
  }

  /** Builds the image that results when `outcomes[i]` happens to pending change i. */
  buildImage(outcomes: readonly Outcome[]): DiskImage {
    const directories = new Set(this.#directories);
    const inodesByPath = new Map(this.#inodesByPath);
    const contents = new Map(this.#contents);
    for (const [i, change] of this.pendingChanges.entries()) {
      const outcome = at(outcomes, i);
      if (outcome === 'lost') continue;
      if (change.kind === 'directoryEntries') applyToDirectoryEntries(inodesByPath, directories, change);
      else applyToFile(contents, change, outcome);
    }
    const reachableDirectories = new Set([...directories].filter((path) => isReachable(path, directories)));
    const files = new Map<string, Uint8Array>();
    for (const [path, inode] of inodesByPath) {
      if (isReachable(path, directories)) files.set(path, contents.get(inode) ?? EMPTY_BYTES);
    }
    return { directories: reachableDirectories, files };
  }
}

function isReachable(path: string, directories: ReadonlySet<string>): boolean {
  const parent = getParentDirectory(path);
  return parent === '' || (directories.has(parent) && isReachable(parent, directories));
}

function applyToDirectoryEntries(inodesByPath: Map<string, number>, directories: Set<string>, change: Change): void {
  if (change.kind !== 'directoryEntries') return;
  for (const { path, inode } of change.changes) {
    if (inode === 'directory') directories.add(path);
    else if (inode === undefined) inodesByPath.delete(path);
    else inodesByPath.set(path, inode);
  }
}

function applyToFile(contents: Map<number, Uint8Array>, change: Change, outcome: 'kept' | Tear): void {
  if (change.kind === 'directoryEntries') return;
  const before = contents.get(change.inode) ?? EMPTY_BYTES;
  contents.set(change.inode, applyChange(before, change, outcome));
}

function applyChange(
  before: Uint8Array,
  change: Exclude<Change, { readonly kind: 'directoryEntries' }>,
  outcome: 'kept' | Tear,
): Uint8Array {
  if (change.kind === 'truncate') return resize(before, change.size);
  const { offset, bytes } = change;
  const keptRanges = outcome === 'kept' ? [[0, bytes.length] as const] : outcome.keptRanges;
  let end = before.length;
  if (outcome === 'kept' || outcome.hasFullSize) end = Math.max(end, offset + bytes.length);
  for (const [, rangeEnd] of keptRanges) end = Math.max(end, offset + rangeEnd);
  const after = resize(before, end);
  for (const [start, stop] of keptRanges) after.set(bytes.subarray(start, stop), offset + start);
  return after;
}

function resize(bytes: Uint8Array, size: number): Uint8Array {
  const after = new Uint8Array(size);
  after.set(bytes.subarray(0, size));
  return after;
}

/**
 * Yields the disk images that a power cut can leave after each effect. A few images may be yielded more than once.
 *
 * @param options.imagesPerEffect the maximum number of images for each effect
 */
export function* generateCrashStates(
  initial: { readonly image: DiskImage; readonly inodes: ReadonlyMap<string, number> },
  effects: readonly Effect[],
  options: { readonly random: Random; readonly imagesPerEffect: number },
): IterableIterator<CrashState> {
  const disk = new BufferedDisk(initial.image, initial.inodes);
  let allowedCandidates: CandidateRange = { from: 0, to: 0 };
  for (const effect of effects) {
    let isNewChange = false;
    if (effect.kind === 'allowedCandidates') {
      ({ allowedCandidates } = effect);
    } else if (effect.kind === 'sync') {
      disk.sync(effect.inode);
    } else if (effect.kind === 'syncDirectory') {
      disk.syncDirectory(effect.directory);
    } else {
      disk.pendingChanges = [...disk.pendingChanges, effect];
      isNewChange = true;
    }
    // An image without the newest change was already generated for an earlier effect, so it is skipped.
    const combinations = generateOutcomes(disk.pendingChanges, options.random).filter(
      (outcomes) => !isNewChange || outcomes.at(-1) !== 'lost',
    );
    for (const outcomes of sample(combinations, options.imagesPerEffect, options.random)) {
      yield { image: disk.buildImage(outcomes), allowedCandidates };
    }
  }
}

/**
 * Picks at most `count` items at random. If `count` is above 2, the first two items, which are the extreme cases, are
 * always picked.
 */
function sample<T>(list: readonly T[], count: number, random: Random): readonly T[] {
  if (list.length <= count) return list;
  const extremes = count > 2 ? 2 : 0;
  const chosen = list.slice(0, extremes);
  const rest = list.slice(extremes);
  while (chosen.length < count) {
    const i = random.int(0, rest.length - 1);
    chosen.push(at(rest, i));
    rest[i] = at(rest, rest.length - 1);
    rest.length -= 1;
  }
  return chosen;
}

/**
 * Generates combinations of outcomes for the pending changes. The first combination keeps all changes, and the second
 * loses all.
 */
function generateOutcomes(pending: readonly Change[], random: Random): readonly (readonly Outcome[])[] {
  const count = pending.length;
  const fillWith = (outcome: Outcome): Outcome[] => pending.map(() => outcome);
  const combinations: Outcome[][] = [fillWith('kept'), fillWith('lost')];
  if (count <= EXHAUSTIVE_CHANGES_MAX) {
    for (let bits = 1; bits < 2 ** count - 1; bits++) {
      combinations.push(pending.map((_, i) => ((bits >> i) & 1 ? 'kept' : 'lost')));
    }
  } else {
    for (let i = 0; i < count; i++) {
      combinations.push(pending.map((_, j) => (j < i ? 'kept' : 'lost')));
      combinations.push(pending.map((_, j) => (j === i ? 'lost' : 'kept')));
      combinations.push(pending.map((_, j) => (j === i ? 'kept' : 'lost')));
    }
    for (let i = 0; i < RANDOM_COMBINATIONS; i++) {
      combinations.push(pending.map(() => (random.chance(0.5) ? 'kept' : 'lost')));
    }
  }
  const tearsByChange = pending.map((change) => (change.kind === 'write' ? generateTears(change.bytes, random) : []));
  for (const [i, tears] of tearsByChange.entries()) {
    for (const tear of tears) {
      combinations.push(fillWith('kept').with(i, tear), fillWith('lost').with(i, tear));
      combinations.push(pending.map((_, j) => (j < i ? 'kept' : j === i ? tear : 'lost')));
      combinations.push(pending.map((_, j) => (j === i ? tear : random.chance(0.5) ? 'kept' : 'lost')));
    }
  }
  if (tearsByChange.filter((tears) => tears.length > 0).length > 1) {
    for (let i = 0; i < TEARS_MAX; i++) combinations.push(tearsByChange.map((tears) => pickOutcome(tears, random)));
  }
  return combinations;
}

function pickOutcome(tears: readonly Tear[], random: Random): Outcome {
  if (tears.length === 0 || random.chance(0.4)) return random.chance(0.5) ? 'kept' : 'lost';
  return at(tears, random.int(0, tears.length - 1));
}

/** Generates ways in which a write can be torn. */
function generateTears(bytes: Uint8Array, random: Random): readonly Tear[] {
  const { length } = bytes;
  const rangeLists: (readonly (readonly [number, number])[])[] = [[]];
  // The offsets 15 and 24 are the sizes of a record header and a segment header of the write-ahead log.
  const ends = [1, length >> 1, length - 1, 15, 24];
  for (let i = 0; i < RANDOM_PREFIXES; i++) ends.push(random.int(1, length));
  for (const end of new Set(ends)) if (end > 0 && end < length) rangeLists.push([[0, end]]);
  for (const sectorBytes of SECTOR_BYTES) {
    const sectors: (readonly [number, number])[] = [];
    for (let start = 0; start < length; start += sectorBytes) {
      sectors.push([start, Math.min(length, start + sectorBytes)]);
    }
    if (sectors.length < 2) continue;
    const subsetCount = 2 ** sectors.length - 2;
    for (let i = 1; i <= Math.min(subsetCount, TEARS_MAX); i++) {
      const bits = subsetCount <= TEARS_MAX ? i : random.int(1, subsetCount);
      rangeLists.push(sectors.filter((_, s) => Math.floor(bits / 2 ** s) % 2 === 1));
    }
  }
  return rangeLists.flatMap((keptRanges) => [
    ...(keptRanges.length > 0 ? [{ keptRanges, hasFullSize: false }] : []),
    { keptRanges, hasFullSize: true },
  ]);
}
