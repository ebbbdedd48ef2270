/** Generates keys and values on demand for large loads. Each key occurs once, in a scattered order. */
import { Random } from '../../src/lib/random.ts';

const KEY_BYTES = 16;
const VALUE_POOL_BYTES = 2 ** 20;
/**
 * The stride is a prime. As long as `count` is not a multiple of it, `i * STRIDE % count` therefore visits every number below
 * `count`.
 */
const STRIDE = 611_953;

export class KeyValueGenerator {
  readonly count: number;
  /** The size of a key together with its value. */
  readonly entryBytes: number;
  readonly #valueBytes: number;
  readonly #valuePool: Buffer;

  constructor(count: number, valueBytes: number) {
    if (count % STRIDE === 0) throw new Error(`The number of keys must not be a multiple of ${STRIDE}`);
    this.count = count;
    this.entryBytes = KEY_BYTES + valueBytes;
    this.#valueBytes = valueBytes;
    const random = new Random(1);
    this.#valuePool = Buffer.alloc(VALUE_POOL_BYTES + valueBytes);
    for (let i = 0; i < this.#valuePool.length; i++) this.#valuePool[i] = random.int(0, 255);
  }

  /** Returns the `i`-th key to write. */
  key(i: number): Buffer {
    const rank = (i * STRIDE) % this.count;
    return Buffer.from(`key-${String(rank).padStart(KEY_BYTES - 4, '0')}`, 'latin1');
  }

  /** Returns random bytes in a buffer of their own, like a value that arrives from a client. */
  value(i: number): Buffer {
    const start = (i * 997) % VALUE_POOL_BYTES;
    return Buffer.from(this.#valuePool.subarray(start, start + this.#valueBytes));
  }
}
