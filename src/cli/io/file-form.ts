/**
 * Recognizes a file that has another form than a command expects, so that the user gets one message with the cause
 * instead of one for each line.
 */

import { stripByteOrderMark, toLatin1 } from '../../lib/bytes.ts';

/** The archive formats in which files are often kept, as `[name, offset, magic bytes]`. */
const ARCHIVE_FORMATS = [
  ['gzip', 0, '\x1f\x8b'],
  ['zstd', 0, '\x28\xb5\x2f\xfd'],
  ['xz', 0, '\xfd7zXZ'],
  ['bzip2', 0, 'BZh'],
  ['lz4', 0, '\x04\x22\x4d\x18'],
  ['zip', 0, 'PK\x03\x04'],
  ['tar', 257, 'ustar\0'],
  ['tar', 257, 'ustar  \0'],
] as const;

export const JSON_LINES_RULE = 'expected one JSON object on each line';

/** How other forms of text begin, and what to tell the user. */
const OTHER_TEXT_FORMS = [
  [/^\s*\[\s*[[\]{"]/, `it is a JSON array, ${JSON_LINES_RULE}`],
  [/^\s*\{[ \t\r]*\n\s*"/, `it is JSON that spans several lines, ${JSON_LINES_RULE}`],
  [/^[^\n\r]*\}[ \t]*\r+[ \t]*\{/, 'its lines end with CR alone; save it with LF or CR LF'],
] as const;

/** Says what to do with a file that begins with `head`, if it is an archive. */
export function describeArchive(head: Uint8Array): string | undefined {
  const text = toLatin1(head);
  const [name] = ARCHIVE_FORMATS.find(([, offset, magic]) => text.startsWith(magic, offset)) ?? [];
  if (name === undefined) return undefined;
  return `it is ${name === 'tar' ? 'an archive made' : 'compressed'} with ${name}; unpack it first`;
}

/** Says what to do with a file that begins with `head`, if it is UTF-16, with a byte order mark or without one. */
export function describeUtf16(head: Uint8Array): string | undefined {
  const isUtf16 = /^(?:\xff\xfe|\xfe\xff|\0[\s#{]|[\s#{]\0)/.test(toLatin1(head.subarray(0, 2)));
  return isUtf16 ? 'it is UTF-16; save it as UTF-8' : undefined;
}

/** Says why a file that begins with `head` does not consist of JSON lines, if its beginning shows that. */
export function describeNonJsonLines(head: Uint8Array): string | undefined {
  const text = toLatin1(stripByteOrderMark(head));
  return describeArchive(head) ?? describeUtf16(head) ?? OTHER_TEXT_FORMS.find(([pattern]) => pattern.test(text))?.[1];
}
