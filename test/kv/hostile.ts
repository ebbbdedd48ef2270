/**
 * Byte strings that break careless code, such as names of object properties, the bytes 0x00 and 0xff, and invalid
 * UTF-8.
 */

import { toLatin1, encodeUtf8 } from '../../src/lib/bytes.ts';

export const HOSTILE_BYTES: readonly Uint8Array[] = [
  encodeUtf8('__proto__'),
  encodeUtf8('constructor'),
  encodeUtf8('hasOwnProperty'),
  new Uint8Array(0),
  Uint8Array.of(0),
  Uint8Array.of(0xff),
  Uint8Array.of(0xff, 0xff, 0x00),
  Uint8Array.of(0xef, 0xbb, 0xbf, 0x61),
  Uint8Array.of(0xed, 0xa0, 0x80),
  Uint8Array.of(0xf0, 0x9f, 0x92),
  encodeUtf8('🦀🧪'),
  encodeUtf8('é́'),
  encodeUtf8('line\nbreak\r\u2028"quote"\\'),
  encodeUtf8('\u001b[2Jescape'),
  encodeUtf8('{"base64":"AA=="}'),
];

/** The same byte strings as latin-1 keys. */
export const HOSTILE_KEYS: readonly string[] = HOSTILE_BYTES.map((bytes) => toLatin1(bytes));
