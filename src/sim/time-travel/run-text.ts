/**
 * Encodes a run in virtual time as a short text that others can replay. The text holds the seed, the nodes and all
 * external input. It is untrusted, so decoding validates everything. The format is:
 *
 * okv1.<body>.<CRC-32 of the body>, where the body is the binary run (lib/codec/schema.ts), deflated and in base64url
 */
import { encodeUtf8 } from '../../lib/bytes.ts';
import { crc32 } from '../../lib/crc32.ts';
import { OxideError } from '../../lib/errors.ts';
import {
  bool,
  createCodec,
  float,
  array,
  literalTrue,
  natural,
  enumeration,
  struct,
  optional,
} from '../../lib/codec/schema.ts';
import { omitUndefined } from '../../lib/options.ts';
import { shortText } from '../../net/watch-codec.ts';
import type { EngineKind } from '../../storage/version-engine.ts';
import { type RunSetup, EXTENSIONS } from './api.ts';
import { type Position, type RecordedAction, RECORDED_ACTIONS_SCHEMA, STEPS_MAX } from './recording.ts';

export interface RecordedRun extends RunSetup {
  /** The version of the program that recorded the run. Another version may behave differently. */
  readonly version: string;
  readonly engine: EngineKind;
  /** The idle time after which nodes quiesce (stop sending heartbeats). By default they never do. */
  readonly quiesceAfterMs?: number | undefined;
  /** The user's actions, each with the position at which it was performed. */
  readonly actions: readonly RecordedAction[];
  /** The end of the run. */
  readonly position: Position;
}

const FORMAT_VERSION = '1';
const TEXT_CHARS_MAX = 8 * 1024 * 1024;
const INFLATED_BYTES_MAX = 64 * 1024 * 1024;
/**
 * State hashes detect a replay that diverges. A hash takes as much space as two actions, so only every 50th action
 * keeps its hash.
 */
const ACTIONS_PER_HASH = 50;
/** A run may last one day of virtual time. A longer one would take hours to replay. */
const RUN_MS_MAX = 86_400_000;
const VERSION_PATTERN = /^\d+\.\d+\.\d+[\w.+-]{0,40}$/;
const INITIAL_MEMBERS_MAX = 9;
const SEED_MAX = 0xffff_ffff;

const RUN_CODEC = createCodec(
  'run',
  struct({
    version: shortText,
    seed: natural(0, SEED_MAX),
    nodes: natural(1, INITIAL_MEMBERS_MAX),
    timeoutOrder: array(natural(1, INITIAL_MEMBERS_MAX), INITIAL_MEMBERS_MAX),
    engine: enumeration('memory', 'lsm'),
    quiesceAfterMs: optional(natural()),
    actions: RECORDED_ACTIONS_SCHEMA,
    position: struct({ step: natural(0, STEPS_MAX), atMs: float(0), actionCount: natural(), hash: shortText }),
    mutantName: optional(shortText),
    oneEntryPerAppend: optional(literalTrue),
    omitsNoop: optional(literalTrue),
    extensions: optional(array(enumeration(...EXTENSIONS), EXTENSIONS.length)),
    leaseReads: optional(bool),
  }),
);

/**
 * Encodes a run as text.
 *
 * @throws OxideError if the text would be too long
 */
export async function encodeRun(run: RecordedRun): Promise<string> {
  const actionsWithFewerHashes = run.actions.map(({ position, action }, i) => {
    const hash = i % ACTIONS_PER_HASH === ACTIONS_PER_HASH - 1 ? position.hash : '';
    return { position: { ...position, hash }, action };
  });
  const { version, seed, nodes, timeoutOrder, engine } = run;
  const required = { version, seed, nodes, timeoutOrder, engine, position: run.position };
  const bytes = RUN_CODEC.encode({ ...omitUndefined(run), ...required, actions: actionsWithFewerHashes });
  const body = await packBytes(bytes);
  const text = `okv${FORMAT_VERSION}.${body}.${computeChecksum(body)}`;
  if (text.length <= TEXT_CHARS_MAX) return text;
  throw new OxideError('too_large', `its text would have more than ${TEXT_CHARS_MAX} characters`);
}

/**
 * Decodes a run from a text. The text may have been pasted from a terminal, so it may also contain whitespace, box
 * borders, or the `oxide-kv replay` command around it.
 */
export async function decodeRun(text: string): Promise<RecordedRun> {
  if (text.length > TEXT_CHARS_MAX) throw createDecodeError(`it has more than ${TEXT_CHARS_MAX} characters`);
  const [, format, body = '', checksum] =
    /okv(\d{1,4})\.([\w-]+)\.([0-9a-f]{8})/.exec(text.replaceAll(/[\s│|]+/g, '')) ?? [];
  if (format === undefined) throw createDecodeError('it does not look like "okv1.….…", or a part of it is missing');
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

/**
 * Whether the version is well-formed, the settings fit together, and the positions are in order and within the limits.
 */
function isValidRun({ version, actions, position, leaseReads, extensions }: RecordedRun): boolean {
  if (leaseReads === true && extensions !== undefined) return false;
  const positions = [...actions.map((each) => each.position), position];
  const isInOrder = positions.every(({ step, atMs }, i) => {
    const previous = positions[i - 1];
    return previous === undefined || (step >= previous.step && atMs >= previous.atMs);
  });
  return (
    VERSION_PATTERN.test(version) && isInOrder && position.actionCount === actions.length && position.atMs <= RUN_MS_MAX
  );
}
