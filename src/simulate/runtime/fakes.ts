/** Fakes for the Node.js functions that simulated code calls: clocks, random numbers and output. */
import { format } from 'node:util';
import type { Random } from '../../lib/random.ts';
import { getValueAtPath } from '../../lib/validate.ts';
import type { IdGenerator } from './ids.ts';

/** The environment of a simulated process. */
export interface ProcessEnvironment {
  /**
   * Generates the random numbers that affect what a program does, such as the jitter of a retry. They are the same in
   * every run of a seed.
   */
  readonly random: Random;
  /** Generates random ids, which differ from run to run. */
  readonly ids: IdGenerator;
  readonly pid: number;
  /** Reads the monotonic clock. */
  nowMs(): number;
  /** Reads the wall clock, which may be skewed. */
  wallMs(): number;
  /** Calls `run` after `ms`, once or repeatedly. Returns a function that stops the timer. */
  setTimer(ms: number, run: () => void, isRepeating: boolean): () => void;
  /** Records a line of output. */
  print(text: string): void;
  /** Reports an uncaught error. */
  fail(error: unknown): void;
  /** Ends the process, as `process.exit()` does. */
  exit(code: number): never;
}

/**
 * Replaces a Node.js function in a simulated process. `real` is the original function, bound to the receiver `self`.
 */
export type Fake = (
  env: ProcessEnvironment,
  args: readonly unknown[],
  real: (...args: readonly unknown[]) => unknown,
  self: unknown,
) => unknown;
export type Fakes = Readonly<Record<string, Fake>>;

/**
 * Random data is assumed to be an id, and comes from `ProcessEnvironment.ids`, if it has at least `ID_LENGTH_MIN` array
 * elements and `ID_BYTES_MIN` bytes. Shorter data comes from `ProcessEnvironment.random`.
 */
const ID_LENGTH_MIN = 3;
const ID_BYTES_MIN = 4;
/** A random integer from a range larger than this is also assumed to be an id. */
const ID_RANGE_MIN = 2 ** 32;

/** Fills an ArrayBuffer or a view of one with random bytes. `offset` and `size` count elements, not bytes. */
function fillRandom(env: ProcessEnvironment, buffer: unknown, offset: unknown = 0, size?: unknown): unknown {
  const isView = ArrayBuffer.isView(buffer);
  if (!isView && !(buffer instanceof ArrayBuffer)) {
    throw new TypeError('Random bytes need a typed array or an ArrayBuffer to fill');
  }
  const elementBytes = Number(getValueAtPath(buffer, 'BYTES_PER_ELEMENT') ?? 1);
  const length = buffer.byteLength / elementBytes - Number(offset);
  const allBytes = isView
    ? new Uint8Array(buffer.buffer, buffer.byteOffset, buffer.byteLength)
    : new Uint8Array(buffer);
  const byteOffset = Number(offset) * elementBytes;
  const count = typeof size === 'number' ? size : length;
  const bytes = allBytes.subarray(byteOffset, byteOffset + count * elementBytes);
  if (count >= ID_LENGTH_MIN && bytes.length >= ID_BYTES_MIN) env.ids.fill(bytes);
  else for (let i = 0; i < bytes.length; i++) bytes[i] = env.random.int(0, 255);
  return buffer;
}

/** Passes `result` asynchronously to the last argument if that is a callback, and otherwise returns `result`. */
function returnOrCallBack(env: ProcessEnvironment, args: readonly unknown[], result: unknown): unknown {
  const callback = args.at(-1);
  if (typeof callback !== 'function') return result;
  env.setTimer(0, () => void Reflect.apply(callback, undefined, [null, result]), false);
  return undefined;
}

function randomUuid(env: ProcessEnvironment): string {
  const bytes = Buffer.alloc(16);
  env.ids.fill(bytes);
  return formatUuid(bytes, 4);
}

/** A UUID of version 7 begins with the time in milliseconds. */
function randomUuidV7(env: ProcessEnvironment): string {
  const bytes = Buffer.alloc(16);
  bytes.writeUIntBE(env.wallMs(), 0, 6);
  env.ids.fill(bytes.subarray(6));
  return formatUuid(bytes, 7);
}

function formatUuid(bytes: Buffer, version: number): string {
  bytes[6] = (version << 4) | (bytes.readUInt8(6) & 0x0f);
  bytes[8] = 0x80 | (bytes.readUInt8(8) & 0x3f);
  return bytes.toString('hex').replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
}

function randomInt(env: ProcessEnvironment, args: readonly unknown[]): unknown {
  const [firstArg = 0, secondArg = Number.NaN] = args.map(Number);
  const [min, end] = Number.isNaN(secondArg) ? [0, firstArg] : [firstArg, secondArg];
  if (end - min <= ID_RANGE_MIN) return returnOrCallBack(env, args, env.random.int(min, end - 1));
  const id = Buffer.alloc(6);
  env.ids.fill(id);
  return returnOrCallBack(env, args, min + (id.readUIntBE(0, id.length) % (end - min)));
}

const randomBytes: Fake = (env, args) => returnOrCallBack(env, args, fillRandom(env, Buffer.alloc(Number(args[0]))));

/** Fakes for the random number functions of `node:crypto` and of the global `crypto`. */
export const RANDOM_FAKES: Fakes = {
  randomUUID: randomUuid,
  randomUUIDv7: randomUuidV7,
  getRandomValues: (env, [buffer]) => fillRandom(env, buffer),
  randomBytes,
  pseudoRandomBytes: randomBytes,
  randomFill: (env, args) => returnOrCallBack(env, args, fillRandom(env, ...parseFillArguments(args))),
  randomFillSync: (env, args) => fillRandom(env, ...parseFillArguments(args)),
  randomInt,
};

function parseFillArguments([buffer, ...range]: readonly unknown[]): [unknown, ...unknown[]] {
  return [buffer, ...range.filter((each) => typeof each === 'number')];
}

export function hrtime(env: ProcessEnvironment, [startTime]: readonly unknown[]): readonly [number, number] {
  const [seconds = 0, nanoseconds = 0] = Array.isArray(startTime) ? startTime.map(Number) : [];
  const ns = Math.round(env.nowMs() * 1e6) - seconds * 1e9 - nanoseconds;
  return [Math.floor(ns / 1e9), ((ns % 1e9) + 1e9) % 1e9];
}

/** Fakes both `process.uptime()` and `os.uptime()`. */
export function uptime(env: ProcessEnvironment): number {
  return env.nowMs() / 1000;
}

/** Calls a method that not every version of Node.js has. */
function callIfPresent(target: unknown, method: string, ...args: readonly unknown[]): unknown {
  const member: unknown = target instanceof Object ? Reflect.get(target, method) : undefined;
  return typeof member === 'function' ? Reflect.apply(member, target, args) : undefined;
}

function createInstant(env: ProcessEnvironment): unknown {
  return callIfPresent(getValueAtPath(globalThis, 'Temporal', 'Instant'), 'fromEpochMilliseconds', env.wallMs());
}

const createZonedDateTime: Fake = (env, [zone = new Intl.DateTimeFormat().resolvedOptions().timeZone]) =>
  callIfPresent(createInstant(env), 'toZonedDateTimeISO', zone);
const createTemporalFake =
  (method: string): Fake =>
  (...fakeArguments) =>
    callIfPresent(createZonedDateTime(...fakeArguments), method);

/** Fakes for `Temporal.Now`, which only newer versions of Node.js have. */
export const TEMPORAL_NOW_FAKES: Fakes = {
  instant: createInstant,
  zonedDateTimeISO: createZonedDateTime,
  plainDateTimeISO: createTemporalFake('toPlainDateTime'),
  plainDateISO: createTemporalFake('toPlainDate'),
  plainTimeISO: createTemporalFake('toPlainTime'),
};

const print: Fake = (env, args) => env.print(format(...args));
/** Console output becomes part of the event log. */
export const CONSOLE_FAKES: Fakes = { log: print, info: print, debug: print, warn: print, error: print };
