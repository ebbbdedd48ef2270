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

const INDENTED_OBJECT_PATTERN = /^\s*\{[ \t\r]*\n\s*"/;
/** Matches an object that describes one key, as a line of an export does. Settings may have a "key" too, as for TLS. */
const KEY_RECORD_PATTERN = /^(?=.*"value(?:Base64)?"\s*:)\s*\{(?:[^{}"]|"(?:[^"\\]|\\.)*")*"key(?:Base64)?"\s*:/s;

/** How other forms of text begin, and what to tell the user. */
const OTHER_TEXT_FORMS = [
  [/^(?:\xff\xfe|\xfe\xff|\0\{|\{\0)/, 'it is UTF-16; save it as UTF-8'],
  [/^\s*\[\s*[[\]{"]/, `it is a JSON array, ${JSON_LINES_RULE}, as \`jq -c '.[]'\` writes them`],
  [INDENTED_OBJECT_PATTERN, `it is JSON that spans several lines, ${JSON_LINES_RULE}, as \`jq -c .\` writes them`],
  [/^[^\n\r]*\}[ \t]*\r+[ \t]*\{/, 'its lines end with CR alone; save it with LF or CR LF'],
] as const;

/** Says what to do with a file that begins with `head`, if it is an archive. */
export function describeArchive(head: Uint8Array): string | undefined {
  const text = toLatin1(head);
  const [name] = ARCHIVE_FORMATS.find(([, offset, magic]) => text.startsWith(magic, offset)) ?? [];
  if (name === undefined) return undefined;
  return `it is ${name === 'tar' ? 'an archive made' : 'compressed'} with ${name}; unpack it first`;
}

/** Says why a file that begins with `head` does not consist of JSON lines, if its beginning shows that. */
export function describeNonJsonLines(head: Uint8Array): string | undefined {
  const text = toLatin1(stripByteOrderMark(head));
  return describeArchive(head) ?? OTHER_TEXT_FORMS.find(([pattern]) => pattern.test(text))?.[1];
}

/** Works like {@link describeNonJsonLines}, for a file of keys. It may also be an object whose fields are the keys. */
export function describeNonKeyLines(head: Uint8Array): string | undefined {
  const text = toLatin1(stripByteOrderMark(head));
  const isSettings = INDENTED_OBJECT_PATTERN.test(text) && !KEY_RECORD_PATTERN.test(text);
  if (!isSettings) return describeNonJsonLines(head);
  const command = "jq -c 'to_entries[] | .value |= tostring'";
  return `it is JSON that spans several lines, expected one line for each key, as \`${command}\` writes them`;
}
