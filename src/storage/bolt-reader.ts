/**
 * Reads bbolt files (bolt-file.ts describes the format) from untrusted sources: any page size is accepted, and a file
 * may be damaged.
 */

import { equalBytes, readUint64, encodeUtf8, createView } from '../lib/bytes.ts';
import { CorruptionError } from '../lib/errors.ts';
import { fnv64 } from '../lib/fnv64.ts';
import {
  type BoltKeyValue,
  ELEMENT_BYTES,
  PAGE_FLAGS,
  PAGE_HEADER_BYTES,
  MAGIC,
  META_BYTES,
  PAGE_BYTES,
  VERSION,
} from './bolt-file.ts';
import type { File } from './fs.ts';

/** bbolt uses the page size of the operating system. */
const PAGE_BYTES_MAX = 65_536;
/** The maximum depth of a tree. Even billions of keys need far fewer levels. */
const DEPTH_MAX = 64;

/** Whether a file begins like a bbolt file. */
export function isBoltFile(file: Pick<File, 'read'>): boolean {
  const magic = file.read(PAGE_HEADER_BYTES, 4);
  return magic.length === 4 && createView(magic).getUint32(0, true) === MAGIC;
}

/** A key-value, with the offset of its value in the file. */
export interface LocatedKeyValue extends BoltKeyValue {
  readonly offset: number;
}

interface Meta {
  readonly pageBytes: number;
  readonly root: number;
  readonly pageCount: number;
  readonly transaction: number;
}

/** A page with its overflow pages, or an inline page that is stored inside a bucket's value. */
interface Page {
  readonly bytes: Uint8Array;
  /** The offset of the page in the file. */
  readonly offset: number;
}

export class BoltReader {
  readonly #file: Pick<File, 'size' | 'read'>;
  readonly #path: string;
  readonly #meta: Meta;
  /**
   * The number of pages that a tree traversal may still read. Each page has one parent, so a traversal that reads more
   * pages than the file has must be in a cycle.
   */
  #pagesLeft = 0;

  /** @throws CorruptionError if the file is not a bbolt file. All methods throw this error when they find damage. */
  constructor(file: Pick<File, 'size' | 'read'>, path: string) {
    this.#file = file;
    this.#path = path;
    this.#meta = this.#readNewestMeta();
  }

  /** The total size of the pages. Any bytes after the last page are not counted. */
  get totalBytes(): number {
    return this.#meta.pageCount * this.#meta.pageBytes;
  }

  hasBucket(bucket: string): boolean {
    return this.#findBucket(bucket) !== undefined;
  }

  /** Yields the key-values of a bucket in key order, or nothing if the bucket does not exist. */
  *readBucket(bucket: string): IterableIterator<LocatedKeyValue> {
    const bucketEntry = this.#findBucket(bucket);
    if (bucketEntry === undefined) return;

    const { value, offset } = bucketEntry;
    if (value.length < PAGE_HEADER_BYTES) throw this.#createError(offset, 'a bucket is truncated');
    const root = readUint64(createView(value), 0);
    // A small bucket is stored inline, as a page in the value.
    const inlinePage = { bytes: value.subarray(PAGE_HEADER_BYTES), offset: offset + PAGE_HEADER_BYTES };
    yield* this.#walkInOrder(root === 0 ? inlinePage : this.#readPage(root));
  }

  #findBucket(bucket: string): LocatedKeyValue | undefined {
    const name = encodeUtf8(bucket);
    this.#pagesLeft = this.#meta.pageCount;
    return [...this.#walkInOrder(this.#readPage(this.#meta.root))].find(({ key }) => equalBytes(key, name));
  }

  *#walkInOrder(root: Page): IterableIterator<LocatedKeyValue> {
    let previousKey: Uint8Array | undefined;
    for (const keyValue of this.#walk(root, 0)) {
      if (previousKey !== undefined && Buffer.compare(previousKey, keyValue.key) >= 0) {
        throw this.#createError(keyValue.offset, 'the keys are out of order');
      }
      previousKey = keyValue.key;
      yield keyValue;
    }
  }

  *#walk({ bytes, offset }: Page, depth: number): IterableIterator<LocatedKeyValue> {
    const view = createView(bytes);
    if (bytes.length < PAGE_HEADER_BYTES) throw this.#createError(offset, 'a page is truncated');
    const flags = view.getUint16(8, true);
    const count = view.getUint16(10, true);
    const isBranch = flags === PAGE_FLAGS.branch;
    const isValidPage = isBranch ? depth < DEPTH_MAX && count > 0 : flags === PAGE_FLAGS.leaf;
    const elementsEnd = PAGE_HEADER_BYTES + count * ELEMENT_BYTES;
    if (!isValidPage || elementsEnd > bytes.length) {
      throw this.#createError(offset, 'this is not a valid branch or leaf page');
    }

    let end = elementsEnd;
    for (let elementOffset = PAGE_HEADER_BYTES; elementOffset < elementsEnd; elementOffset += ELEMENT_BYTES) {
      if (isBranch) {
        yield* this.#walk(this.#readPage(readUint64(view, elementOffset + 8)), depth + 1);
        continue;
      }

      const keyOffset = elementOffset + view.getUint32(elementOffset + 4, true);
      const valueOffset = keyOffset + view.getUint32(elementOffset + 8, true);
      if (keyOffset !== end) {
        throw this.#createError(offset + elementOffset, 'a key does not start where the previous value ends');
      }
      end = valueOffset + view.getUint32(elementOffset + 12, true);
      if (end > bytes.length) throw this.#createError(offset + elementOffset, 'a value extends past its page');

      yield {
        key: bytes.subarray(keyOffset, valueOffset),
        value: bytes.subarray(valueOffset, end),
        offset: offset + valueOffset,
      };
    }
  }

  #readPage(pageNumber: number): Page {
    const { pageBytes, pageCount } = this.#meta;
    const offset = pageNumber * pageBytes;
    this.#pagesLeft -= 1;
    if (pageNumber < 2 || pageNumber >= pageCount || this.#pagesLeft < 0) {
      throw this.#createError(
        Math.min(offset, this.totalBytes),
        'a page number is out of range, or the pages form a cycle',
      );
    }

    const header = this.#read(offset, PAGE_HEADER_BYTES);
    const pageSpan = 1 + createView(header).getUint32(12, true);
    this.#pagesLeft -= pageSpan - 1;
    if (readUint64(createView(header), 0) !== pageNumber) {
      throw this.#createError(offset, 'a page header has the wrong page number');
    }
    if (pageNumber + pageSpan > pageCount) throw this.#createError(offset, 'a page is longer than the file');
    return { bytes: this.#read(offset, pageSpan * pageBytes), offset };
  }

  /** Returns the valid meta page with the newest transaction. The other meta page may have been torn by a crash. */
  #readNewestMeta(): Meta {
    let newestMeta: Meta | undefined;
    for (let pageBytes = PAGE_BYTES / 4; pageBytes <= PAGE_BYTES_MAX; pageBytes *= 2) {
      for (const offset of [0, pageBytes]) {
        const meta = this.#readMeta(offset);
        if (meta?.pageBytes !== pageBytes) continue;
        if (newestMeta === undefined || meta.transaction > newestMeta.transaction) newestMeta = meta;
      }
    }

    if (newestMeta === undefined) throw this.#createError(0, 'it is not an etcd database');
    if (newestMeta.pageCount * newestMeta.pageBytes > this.#file.size()) {
      throw this.#createError(this.#file.size(), 'the rest is missing: the file was truncated');
    }
    return newestMeta;
  }

  #readMeta(offset: number): Meta | undefined {
    const bytes = this.#file.read(offset + PAGE_HEADER_BYTES, META_BYTES + 8);
    if (bytes.length < META_BYTES + 8) return undefined;

    const view = createView(bytes);
    const isChecksumValid = view.getBigUint64(META_BYTES, true) === fnv64(bytes.subarray(0, META_BYTES));
    if (view.getUint32(0, true) !== MAGIC || view.getUint32(4, true) !== VERSION || !isChecksumValid) return undefined;

    return {
      pageBytes: view.getUint32(8, true),
      root: readUint64(view, 16),
      pageCount: readUint64(view, 40),
      transaction: readUint64(view, 48),
    };
  }

  #read(offset: number, length: number): Uint8Array {
    const bytes = this.#file.read(offset, length);
    if (bytes.length < length) throw this.#createError(offset, 'the rest is missing: the file was truncated');
    return bytes;
  }

  #createError(offset: number, reason: string): CorruptionError {
    return new CorruptionError(`Cannot read "${this.#path}" at ${offset}: ${reason}`);
  }
}
