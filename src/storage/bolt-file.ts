/**
 * Writes a bbolt file, the format of etcd's database, sequentially. Such a file is a B+ tree of pages of 4 KiB; all
 * integers are little-endian:
 *
 * ```text
 * page          number u64, flags u16 (1 branch, 2 leaf, 4 meta, 16 free list), count u16, number of overflow pages u32;
 *               then `count` elements, followed by their keys and values
 * leaf element  flags u32 (1: its value is a bucket), offset of the key from this element u32, key length u32, value length u32
 * branch        key offset u32, key length u32, child page u64; the key is the first key in the child's subtree
 * bucket        root page u64, sequence u64: each bucket is a separate tree
 * meta          magic u32, version u32, page size u32, flags u32, root bucket (16 bytes), free list u64, number of pages u64, transaction u64,
 *               FNV-1a checksum of the preceding fields u64
 * ```
 *
 * The meta pages, 0 and 1, point to the root, whose page number is known only at the end. So the writer goes through
 * all key-values twice: first it only counts pages, then it writes them. It keeps one page of each level of the tree in
 * memory.
 */

import { assert, at } from '../lib/assert.ts';
import { encodeUtf8, writeUint64, createView } from '../lib/bytes.ts';
import { fnv64 } from '../lib/fnv64.ts';

export const PAGE_BYTES = 4096;
export const PAGE_HEADER_BYTES = 16;
/** An element has the same size in leaf pages and in branch pages. */
export const ELEMENT_BYTES = 16;
export const PAGE_FLAGS = { branch: 1, leaf: 2, meta: 4, freeList: 16 } as const;
export const MAGIC = 0xed0cdaed;
export const VERSION = 2;
/** The size of the fields of a meta page, without their checksum. */
export const META_BYTES = 56;
/** The page number of the free list, which follows the two meta pages and is always empty. */
const FREE_LIST_PAGE = 2;
/** Pages are collected into parts of about this size. A part is larger if it contains a larger value. */
const PART_BYTES = 128 * 1024;
/** These limits keep one step of the generator to about a millisecond. */
const KEY_VALUES_PER_STEP = 512;
const BYTES_PER_STEP = 64 * 1024;

export interface BoltKeyValue {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

export interface BoltBucket {
  readonly name: string;
  /**
   * Returns the key-values in key order. It is called twice, and must return the same key-values both times. The bytes
   * of a key-value must not change while later ones are read.
   */
  readonly keyValues: () => Iterable<BoltKeyValue | undefined>;
}

/** The next pages of the file, and the number of bytes still to come. */
export interface BoltPart {
  /** The bytes are valid only until the next step of the generator, which reuses their memory. */
  readonly bytes: Uint8Array;
  readonly remainingBytes: number;
}

/**
 * Generates a bbolt file in short steps. A step yields undefined if no part is ready yet. The buckets must be sorted by
 * name.
 */
export function* encodeBoltFile(buckets: readonly BoltBucket[]): Generator<BoltPart | undefined, void> {
  const pageCounter = new PageWriter();
  const root = yield* writeBuckets(pageCounter, buckets);

  const pageWriter = new PageWriter({ root, pageCount: pageCounter.nextPageNumber });
  const writtenRoot = yield* writeBuckets(pageWriter, buckets);
  assert(
    writtenRoot === root && pageWriter.nextPageNumber === pageCounter.nextPageNumber,
    'Expected both passes to produce the same pages',
  );
  yield pageWriter.takePart();
}

/** Writes one tree for each bucket, and a root tree that lists the buckets. Returns the page number of the root. */
function* writeBuckets(
  pageWriter: PageWriter,
  buckets: readonly BoltBucket[],
): Generator<BoltPart | undefined, number> {
  const rootTree = new TreeBuilder(pageWriter, 'bucket');
  for (const { name, keyValues } of buckets) {
    const tree = new TreeBuilder(pageWriter, 'bytes');
    let count = 0;
    let bytes = 0;
    for (const keyValue of keyValues()) {
      if (keyValue !== undefined) tree.add(keyValue);
      count += 1;
      bytes += keyValue?.value.length ?? BYTES_PER_STEP;
      if (count < KEY_VALUES_PER_STEP && bytes < BYTES_PER_STEP) continue;

      yield pageWriter.takePart();
      count = 0;
      bytes = 0;
    }

    rootTree.add({ key: encodeUtf8(name), value: encodePageNumber(tree.finish(), 16) });
  }
  return rootTree.finish();
}

/** What the values in a page are: plain bytes, bucket headers (in the root tree), or the page numbers of children. */
type PageContentKind = 'bytes' | 'bucket' | 'branch';

/** Builds a B+ tree from sorted key-values. Each level has one open page, which is written when it is full. */
class TreeBuilder {
  readonly #pageWriter: PageWriter;
  readonly #contentKind: PageContentKind;
  #keyValues: BoltKeyValue[] = [];
  #pageBytes = PAGE_HEADER_BYTES;
  /** The level above this one. It is undefined while this level has a single page. */
  #parent: TreeBuilder | undefined;

  constructor(pageWriter: PageWriter, contentKind: PageContentKind) {
    this.#pageWriter = pageWriter;
    this.#contentKind = contentKind;
  }

  add(keyValue: BoltKeyValue): void {
    const bytes = measureKeyValue(keyValue, this.#contentKind);
    // bbolt cannot delete from a branch page with a single child. The last child of a full branch page therefore moves
    // to the next page, so that the next page starts with two children.
    const carriedCount = this.#contentKind === 'branch' ? 1 : 0;
    if (this.#pageBytes + bytes > PAGE_BYTES && this.#keyValues.length > 2 * carriedCount) this.#endPage(carriedCount);
    this.#keyValues.push(keyValue);
    this.#pageBytes += bytes;
  }

  /** Writes the open pages, and returns the page number of the root. */
  finish(): number {
    if (this.#parent === undefined) return this.#writePage(this.#keyValues, this.#pageBytes);
    this.#endPage(0);
    return this.#parent.finish();
  }

  #endPage(carriedCount: number): void {
    const carriedKeyValues = this.#keyValues.splice(this.#keyValues.length - carriedCount);
    const carriedBytes = carriedKeyValues.reduce(
      (sum, keyValue) => sum + measureKeyValue(keyValue, this.#contentKind),
      0,
    );

    const pageNumber = this.#writePage(this.#keyValues, this.#pageBytes - carriedBytes);
    this.#parent ??= new TreeBuilder(this.#pageWriter, 'branch');
    this.#parent.add({ key: at(this.#keyValues, 0).key, value: encodePageNumber(pageNumber, 8) });

    this.#keyValues = carriedKeyValues;
    this.#pageBytes = PAGE_HEADER_BYTES + carriedBytes;
  }

  #writePage(keyValues: readonly BoltKeyValue[], contentBytes: number): number {
    const kind = this.#contentKind === 'branch' ? 'branch' : 'leaf';
    return this.#pageWriter.add(kind, keyValues.length, contentBytes, (page) =>
      writeElements(page, this.#contentKind, keyValues),
    );
  }
}

/**
 * Returns the size of a key-value in a page. In a branch page the value is a page number, which is part of the element.
 */
function measureKeyValue({ key, value }: BoltKeyValue, contentKind: PageContentKind): number {
  return ELEMENT_BYTES + key.length + (contentKind === 'branch' ? 0 : value.length);
}

interface FileLayout {
  readonly root: number;
  readonly pageCount: number;
}

/** Assigns page numbers. In the second pass, when the layout is known, it also encodes the pages. */
class PageWriter {
  nextPageNumber = 0;
  readonly #layout: FileLayout | undefined;
  /** This buffer is reused for each part, because a large file would otherwise create a lot of garbage. */
  #partBuffer: Uint8Array = new Uint8Array(0);
  #partLength = 0;

  /** @param layout the result of the first pass. Without it, pages are only counted. */
  constructor(layout?: FileLayout) {
    this.#layout = layout;
    for (const transaction of [0, 1]) this.add('meta', 0, PAGE_BYTES, (bytes) => writeMeta(bytes, transaction, layout));
    this.add('freeList', 0, PAGE_BYTES, () => undefined);
  }

  /** Adds a page, followed by overflow pages if its content needs them. Returns its page number. */
  add(
    kind: keyof typeof PAGE_FLAGS,
    elementCount: number,
    contentBytes: number,
    write: (page: Uint8Array) => void,
  ): number {
    const pageNumber = this.nextPageNumber;
    const pageSpan = Math.ceil(contentBytes / PAGE_BYTES);
    this.nextPageNumber += pageSpan;
    if (this.#layout === undefined) return pageNumber;

    const buffer = this.#allocate(pageSpan * PAGE_BYTES);
    const view = createView(buffer);
    writeUint64(view, 0, pageNumber);
    view.setUint16(8, PAGE_FLAGS[kind], true);
    view.setUint16(10, elementCount, true);
    view.setUint32(12, pageSpan - 1, true);
    write(buffer);
    return pageNumber;
  }

  /**
   * Returns the pages added since the last call, once they fill a part or the file is complete. The bytes are valid
   * until the next call of {@link add}.
   */
  takePart(): BoltPart | undefined {
    const remainingPages = (this.#layout?.pageCount ?? 0) - this.nextPageNumber;
    if (this.#partLength === 0 || (this.#partLength < PART_BYTES && remainingPages > 0)) return undefined;
    const bytes = this.#partBuffer.subarray(0, this.#partLength);
    this.#partLength = 0;
    return { bytes, remainingBytes: remainingPages * PAGE_BYTES };
  }

  #allocate(length: number): Uint8Array {
    const start = this.#partLength;
    this.#partLength += length;
    if (this.#partLength > this.#partBuffer.length) {
      const largerBuffer = new Uint8Array(Math.max(this.#partLength, 2 * PART_BYTES));
      largerBuffer.set(this.#partBuffer.subarray(0, start));
      this.#partBuffer = largerBuffer;
    }
    return this.#partBuffer.subarray(start, this.#partLength).fill(0);
  }
}

/** Writes the elements, keys and values of a page after its header. */
function writeElements(page: Uint8Array, contentKind: PageContentKind, keyValues: readonly BoltKeyValue[]): void {
  const view = createView(page);
  let elementOffset = PAGE_HEADER_BYTES;
  let offset = PAGE_HEADER_BYTES + keyValues.length * ELEMENT_BYTES;
  for (const { key, value } of keyValues) {
    const keyOffset = offset - elementOffset;
    page.set(key, offset);
    offset += key.length;

    if (contentKind === 'branch') {
      view.setUint32(elementOffset, keyOffset, true);
      view.setUint32(elementOffset + 4, key.length, true);
      page.set(value, elementOffset + 8);
    } else {
      view.setUint32(elementOffset, contentKind === 'bucket' ? 1 : 0, true);
      view.setUint32(elementOffset + 4, keyOffset, true);
      view.setUint32(elementOffset + 8, key.length, true);
      view.setUint32(elementOffset + 12, value.length, true);
      page.set(value, offset);
      offset += value.length;
    }
    elementOffset += ELEMENT_BYTES;
  }
}

function writeMeta(
  page: Uint8Array,
  transaction: number,
  { root, pageCount }: FileLayout = { root: 0, pageCount: 0 },
): void {
  const meta = page.subarray(PAGE_HEADER_BYTES);
  const view = createView(meta);
  const fields32 = [MAGIC, VERSION, PAGE_BYTES, 0];
  const fields64 = [root, 0, FREE_LIST_PAGE, pageCount, transaction];

  for (const [i, field] of fields32.entries()) view.setUint32(4 * i, field, true);
  for (const [i, field] of fields64.entries()) writeUint64(view, 16 + 8 * i, field);
  view.setBigUint64(META_BYTES, fnv64(meta.subarray(0, META_BYTES)), true);
}

/** Encodes a page number as the value of a branch element (8 bytes), or as a bucket whose sequence is 0 (16 bytes). */
function encodePageNumber(pageNumber: number, length: 8 | 16): Uint8Array {
  const value = new Uint8Array(length);
  writeUint64(createView(value), 0, pageNumber);
  return value;
}
