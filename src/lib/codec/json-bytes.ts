/**
 * Encodes byte strings in JSON: as text if they are UTF-8, otherwise as `{"base64":"…"}`. A byte string has exactly one valid encoding.
 */
import { fromLatin1, isAscii, toLatin1, decodeUtf8, toBase64, encodeUtf8 } from '../bytes.ts';

const SURROGATE = /\p{Surrogate}/u;

/** @param text a latin-1 string, with one character per byte */
export function encodeJsonBytes(text: string): string | { readonly base64: string } {
  if (isAscii(text)) return text;
  const bytes = fromLatin1(text);
  return decodeUtf8(bytes) ?? { base64: toBase64(bytes) };
}

/** The inverse of {@link encodeJsonBytes}. Returns undefined for any JSON value that the encoder would not produce. */
export function decodeJsonBytes(json: unknown): string | undefined {
  if (typeof json === 'string') {
    if (isAscii(json)) return json;
    return SURROGATE.test(json) ? undefined : toLatin1(encodeUtf8(json));
  }
  if (typeof json !== 'object' || json === null || !('base64' in json)) return undefined;
  const { base64, ...others } = json;
  if (typeof base64 !== 'string' || Object.keys(others).length > 0) return undefined;
  const text = Buffer.from(base64, 'base64').toString('latin1');
  // Only the canonical encoding survives a round trip unchanged.
  const reencoded = encodeJsonBytes(text);
  return typeof reencoded === 'object' && reencoded.base64 === base64 ? text : undefined;
}
