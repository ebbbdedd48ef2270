/**
 * Encodes a level in a URL fragment, which consists of `level=` and the compressed text of the level. In that text,
 * unlike in a file, an indented line has no meaning, and nor has a second `# cluster` or `# broken`. Links that are in
 * use rely on this.
 */

import { decodeUtf8, encodeUtf8 } from '../../lib/bytes.ts';
import { getErrorMessage, throwBadRequest } from '../../lib/errors.ts';
import { splitScript } from '../../script/script.ts';
import { packBytes, unpackBytes } from '../../sim/virtual/run-text.ts';
import { type Level, LEVEL_CHARACTERS_MAX, parseLevel } from './level.ts';

const PREFIX = 'level=';
/** A UTF-16 unit takes at most three bytes in UTF-8. */
const BYTES_MAX = 3 * LEVEL_CHARACTERS_MAX;
/**
 * An upper bound on the length of a valid link. Deflate expands its input only slightly at worst, and base64 adds
 * another third.
 */
const LINK_CHARS_MAX = 2 * BYTES_MAX;

/** Returns the URL fragment, without the `#`, that contains the text of a valid level. */
export async function createLevelFragment(source: string): Promise<string> {
  return PREFIX + (await packBytes(encodeUtf8(splitScript(source).join('\n'))));
}

/** Whether a URL fragment contains a level, rather than the name of a built-in lesson. */
export function isLevelFragment(fragment: string): boolean {
  return fragment.startsWith(PREFIX);
}

/**
 * Parses the level in an untrusted URL fragment.
 *
 * @throws OxideError that names the first invalid line
 */
export async function parseLevelFragment(fragment: string): Promise<Level> {
  const text = fragment.slice(PREFIX.length);
  const isWellFormed = text.length <= LINK_CHARS_MAX && /^[\w-]+$/.test(text);
  const source = isWellFormed ? await unpackBytes(text, BYTES_MAX).then(decodeUtf8, () => undefined) : undefined;
  if (source === undefined) throwBadRequest('The level in this link is incomplete or too long');
  try {
    return parseLevel(source.replaceAll(/^[^\S\r\n].*/gm, ''), true);
  } catch (error) {
    return throwBadRequest(`Cannot read the level in this link, ${getErrorMessage(error)}`);
  }
}
