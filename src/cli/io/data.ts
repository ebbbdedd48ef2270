/** Reads keys and values from arguments, base64 and standard input, and formats them for terminals, pipes and JSON. */

import { decodeBase64, decodeUtf8Lossy, decodeUtf8, toBase64, encodeUtf8 } from '../../lib/bytes.ts';
import { sanitize } from '../../lib/text.ts';
import { LIMITS } from '../../net/protocol.ts';
import type { Context } from '../command.ts';
import { UsageError } from '../failure.ts';
import type { Base64Flags } from '../options/client-options.ts';

export function readKey(text: string, flags: Base64Flags): Uint8Array {
  return flags.base64Key ? fromBase64(text, 'KEY') : encodeUtf8(checkWellFormed(text, 'KEY'));
}

/** Reads the value given in a command-line argument. If the argument is `-`, the value is all of standard input. */
export async function readValue(
  text: string,
  label: string,
  flags: Base64Flags,
  context: Context,
): Promise<Uint8Array> {
  if (text !== '-') return flags.base64 ? fromBase64(text, label) : encodeUtf8(checkWellFormed(text, label));
  if (!flags.base64) return context.readStdin(LIMITS.requestBytesMax);
  // Base64 takes four characters for three bytes, and may contain line breaks.
  const encoded = await context.readStdin(LIMITS.requestBytesMax * 2);
  return fromBase64(decodeUtf8Lossy(encoded).replaceAll(/\s/g, ''), 'Standard input');
}

/**
 * Prepares bytes for output. They are encoded as base64 if requested, sanitized for a terminal, and otherwise left
 * unchanged.
 */
export function formatForOutput(bytes: Uint8Array, options: ByteFormatOptions): Uint8Array | string {
  if (options.isBase64) return toBase64(bytes);
  return options.isRaw ? bytes : sanitize(decodeUtf8Lossy(bytes));
}

interface ByteFormatOptions {
  readonly isBase64: boolean;
  /** Whether to write the bytes unchanged, as for a pipe, a file or `--raw`. */
  readonly isRaw: boolean;
}

/** Returns `{ key: 'text' }`, or `{ keyBase64: '…' }` if base64 is requested or the bytes are not text. */
export function createJsonField(name: 'key' | 'value', bytes: Uint8Array, isBase64: boolean): Record<string, string> {
  const text = isBase64 ? undefined : decodeUtf8(bytes);
  if (text === undefined) return { [`${name}Base64`]: toBase64(bytes) };
  return { [name]: text };
}

function checkWellFormed(text: string, label: string): string {
  // Node.js replaces invalid bytes in arguments with U+FFFD, so two different keys could become the same key.
  if (!/[\p{Surrogate}\ufffd]/u.test(text)) return text;
  throw new UsageError(`${label} is not well-formed text`, 'Use base64 for other bytes');
}

function fromBase64(text: string, label: string): Uint8Array {
  const bytes = decodeBase64(text);
  if (bytes === undefined) throw new UsageError(`${label} is not base64`);
  return bytes;
}
