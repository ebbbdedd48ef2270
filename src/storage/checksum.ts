/**
 * Computes CRC-32 with Node.js's native function, which on large inputs is several times as fast as the one in `lib`.
 */

import { crc32 as nativeCrc32 } from 'node:zlib';
import { crc32 as portableCrc32 } from '../lib/crc32.ts';

/** Below this size, calling the native function costs more time than it saves. */
const NATIVE_BYTES_MIN = 256;

/**
 * Returns the checksum of `bytes[start..end)`.
 *
 * @param seed the checksum of the preceding bytes, or 0 to start a new checksum
 */
export function crc32(bytes: Uint8Array, start = 0, end: number = bytes.length, seed = 0): number {
  if (end - start < NATIVE_BYTES_MIN) return portableCrc32(bytes, start, end, seed);
  return nativeCrc32(bytes.subarray(start, end), seed);
}
