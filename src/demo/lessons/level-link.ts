/** A level in a link: after `#`, `level=` and its compressed text. */
import { type Level, CHARACTERS_MAX, readLevel } from './level.ts';
import { textOf, utf8 } from '../../lib/bytes.ts';
import { messageOf, OxideError } from '../../lib/errors.ts';
import { packed, unpacked } from '../../sim/time-travel/run-text.ts';

const MARK = 'level=';
/** A UTF-16 unit takes at most three bytes in UTF-8. */
const BYTES_MAX = 3 * CHARACTERS_MAX;
/** Deflate hardly makes a text longer, and base64 takes four characters for three bytes. */
const LINK_CHARS_MAX = 2 * BYTES_MAX;

/** @param source of a valid level */
export async function levelAddress(source: string): Promise<string> {
  return MARK + (await packed(utf8(source)));
}

/** Whether an address contains a level, instead of naming a position. */
export function isLevelAddress(address: string): boolean {
  return address.startsWith(MARK);
}

/** The level in an address, which may come from anywhere. @throws OxideError with the first wrong line */
export async function levelIn(address: string): Promise<Level> {
  const source = await sourceIn(address.slice(MARK.length));
  try {
    return readLevel(source);
  } catch (error) {
    throw new OxideError('bad_request', `Cannot read the level in this link, ${messageOf(error)}`, {
      cause: error,
    });
  }
}

async function sourceIn(text: string): Promise<string> {
  const why = 'The level in this link is incomplete or too long';
  if (text.length > LINK_CHARS_MAX || !/^[\w-]+$/.test(text)) throw new OxideError('bad_request', why);
  try {
    const source = textOf(await unpacked(text, BYTES_MAX));
    if (source !== undefined) return source;
  } catch (error) {
    throw new OxideError('bad_request', why, { cause: error });
  }
  throw new OxideError('bad_request', why);
}
