/**
 * Encodes the commands of a run as a short text for a link. The text is untrusted, so decoding validates everything.
 * The format is:
 *
 * okv2.<body>.<CRC-32 of the body>, where the body is the binary run (lib/codec/schema.ts), deflated and in base64url
 */

import { encodeUtf8 } from '../../lib/bytes.ts';
import { array, bool, createCodec, float, struct } from '../../lib/codec/schema.ts';
import { crc32 } from '../../lib/crc32.ts';
import { OxideError } from '../../lib/errors.ts';
import { truncatedText } from '../../net/watch-codec.ts';
import type { TimedCommand } from './api.ts';

/** What a link says about a run. The setup of the cluster comes from the scene that the link names. */
export interface SharedRun {
  /** Whether the nodes run the scene's mutant. If not, they obey all rules of Raft. */
  readonly hasMutant: boolean;
  /** The user's commands, oldest first. */
  readonly commands: readonly TimedCommand[];
  /** The virtual time at which the run ends. */
  readonly endMs: number;
}

const FORMAT_VERSION = '2';
const TEXT_CHARS_MAX = 8 * 1024 * 1024;
const INFLATED_BYTES_MAX = 8 * 1024 * 1024;
/** These are the limits of the format. The page plays only runs that are far shorter. */
const DECODED_RUN_MS_MAX = 86_400_000;
const DECODED_COMMANDS_MAX = 100_000;

const RUN_CODEC = createCodec(
  'run',
  struct({
    hasMutant: bool,
    commands: array(struct({ atMs: float(0), text: truncatedText }), DECODED_COMMANDS_MAX),
    endMs: float(0),
  }),
);

/**
 * Encodes a run as text.
 *
 * @throws OxideError if the text would be too long
 */
export async function encodeRun(run: SharedRun): Promise<string> {
  const body = await packBytes(RUN_CODEC.encode(run));
  const text = `okv${FORMAT_VERSION}.${body}.${computeChecksum(body)}`;
  if (text.length <= TEXT_CHARS_MAX) return text;
  throw new OxideError('too_large', `its text would have more than ${TEXT_CHARS_MAX} characters`);
}

/**
 * Decodes a run from a text. Characters around the run are ignored, such as a period that was copied with the link.
 *
 * @throws OxideError `bad_request` that says what is wrong with the text
 */
export async function decodeRun(text: string): Promise<SharedRun> {
  if (text.length > TEXT_CHARS_MAX) throw createDecodeError(`it has more than ${TEXT_CHARS_MAX} characters`);
  const [, format, body = '', checksum] = /okv(\d{1,4})\.([\w-]+)\.([0-9a-f]{8})/.exec(text) ?? [];
  if (format === undefined) {
    throw createDecodeError(`it does not look like "okv${FORMAT_VERSION}.….…", or a part of it is missing`);
  }
  if (format !== FORMAT_VERSION) {
    throw createDecodeError(`it has format ${format}, and this version of oxide-kv knows format ${FORMAT_VERSION}`);
  }
  if (computeChecksum(body) !== checksum) throw createDecodeError('it is damaged: its checksum is wrong');

  const bytes = await unpackBytes(body).catch((cause: unknown) => {
    throw createDecodeError('it cannot be unpacked', { cause });
  });
  const run = RUN_CODEC.decodeIfValid(bytes);
  if (run === undefined || !isValidRun(run)) throw createDecodeError('its contents are invalid');
  return run;
}

/** Deflates bytes and encodes them in base64url, so that they fit in a URL. */
export async function packBytes(bytes: Uint8Array): Promise<string> {
  const deflated = await pipeBytes(bytes, new CompressionStream('deflate-raw'));
  // The `Buffer` of the browser build has no base64url encoding, but its base64 decoder accepts that alphabet.
  return Buffer.from(deflated).toString('base64').replaceAll('+', '-').replaceAll('/', '_').replace(/=+$/, '');
}

/** Reverses {@link packBytes}. Rejects if the text is invalid, or if it inflates to more than `bytesMax`. */
export async function unpackBytes(text: string, bytesMax: number = INFLATED_BYTES_MAX): Promise<Uint8Array> {
  return await pipeBytes(Buffer.from(text, 'base64'), new DecompressionStream('deflate-raw'), bytesMax);
}

/**
 * Pipes `bytes` through a web stream, which works in both Node.js and browsers. Rejects if the output is larger than
 * `bytesMax`.
 */
async function pipeBytes(
  bytes: Uint8Array,
  stream: CompressionStream | DecompressionStream,
  bytesMax: number = INFLATED_BYTES_MAX,
): Promise<Uint8Array> {
  const reader = new Blob([new Uint8Array(bytes)]).stream().pipeThrough(stream).getReader();
  const parts: Uint8Array[] = [];
  let totalBytes = 0;
  for (let next = await reader.read(); next.value !== undefined; next = await reader.read()) {
    parts.push(next.value);
    totalBytes += next.value.length;
    if (totalBytes > bytesMax) {
      await reader.cancel();
      throw new Error(`it has more than ${bytesMax} bytes`);
    }
  }
  return new Uint8Array(Buffer.concat(parts));
}

function createDecodeError(reason: string, options?: ErrorOptions): OxideError {
  return new OxideError('bad_request', `Cannot read this run: ${reason}`, options);
}

function computeChecksum(body: string): string {
  return crc32(encodeUtf8(body)).toString(16).padStart(8, '0');
}

/** Whether the commands are in order, and the run ends after them and within the limit. */
function isValidRun({ commands, endMs }: SharedRun): boolean {
  const isInOrder = commands.every(({ atMs }, i) => atMs <= (commands[i + 1]?.atMs ?? endMs));
  return isInOrder && endMs <= DECODED_RUN_MS_MAX;
}
