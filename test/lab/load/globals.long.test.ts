/**
 * Tests that the lab refuses each global that can make two runs differ, and no other. A later version of Node.js may
 * have a global that is not classified here, so this file is not among the quick tests.
 */

import { execFileSync } from 'node:child_process';
import { expect, onTestFinished, test, vi } from 'vitest';
import { REMEDY_BY_REFUSED_NAME } from '../../../src/lab/load/globals.ts';
import { runLab } from '../../../src/lab/run-lab.ts';
import { skipBecause } from '../../support/requirements.ts';
import { createNodeSource, writeFiles } from '../student-files.ts';
import { findCodeError } from '../verdicts.ts';
import { readError, readState } from './events.ts';

const splitWords = (text: string): readonly string[] => text.trim().split(/\s+/);

/** These read no clock, no random source and nothing outside the node, and start nothing that ends later. */
const HARMLESS_GLOBALS = splitWords(`
  undefined NaN Infinity Object Boolean Number BigInt String Symbol RegExp JSON Proxy Reflect Iterator DisposableStack
  Map Set WeakMap WeakSet parseFloat parseInt isFinite isNaN structuredClone clearImmediate
  Error AggregateError EvalError RangeError ReferenceError SuppressedError SyntaxError TypeError URIError
  DOMException QuotaExceededError ArrayBuffer SharedArrayBuffer DataView Uint8ClampedArray
  Int8Array Int16Array Int32Array BigInt64Array Uint8Array Uint16Array Uint32Array BigUint64Array
  Float16Array Float32Array Float64Array TextEncoder TextDecoder atob btoa escape unescape
  decodeURI decodeURIComponent encodeURI encodeURIComponent URLSearchParams URLPattern Headers
  AbortController EventTarget ByteLengthQueuingStrategy CountQueuingStrategy`);

/** Only a refused global can create an instance of these classes, or what their constructors need. */
const UNREACHABLE_CLASSES = splitWords(`
  Crypto CryptoKey SubtleCrypto Storage MessagePort
  PerformanceEntry PerformanceMeasure PerformanceObserverEntryList PerformanceResourceTiming
  ReadableByteStreamController ReadableStreamBYOBReader ReadableStreamBYOBRequest ReadableStreamDefaultController
  ReadableStreamDefaultReader TransformStreamDefaultController WritableStreamDefaultController WritableStreamDefaultWriter`);

const REPLACED_GLOBALS = ['console', 'global', 'globalThis'];

/** The allowed static members of the globals that are neither harmless nor refused as a whole. */
const ALLOWED_MEMBERS: Readonly<Record<string, string>> = {
  AbortSignal: 'abort any',
  // `fromAsync` is refused when the file is compiled.
  Array: 'from fromAsync isArray of',
  // No other thread shares a node's memory, so `wait` always gives the same result, or hangs like an endless loop.
  Atomics: 'add and compareExchange exchange isLockFree load notify or pause store sub wait xor',
  Blob: '',
  // `allocUnsafe` and `allocUnsafeSlow` are replaced.
  Buffer: `alloc allocUnsafe allocUnsafeSlow byteLength compare concat copyBytesFrom from isBuffer isEncoding of poolSize
    stringLength`,
  CustomEvent: '',
  Event: 'NONE CAPTURING_PHASE AT_TARGET BUBBLING_PHASE',
  Intl: `Collator DisplayNames DurationFormat ListFormat Locale NumberFormat PluralRules RelativeTimeFormat Segmenter
    getCanonicalLocales supportedValuesOf`,
  // `random` is replaced.
  Math: `abs acos acosh asin asinh atan atan2 atanh cbrt ceil clz32 cos cosh exp expm1 f16round floor fround hypot imul
    log log10 log1p log2 max min pow random round sign sin sinh sqrt tan tanh trunc E LN10 LN2 LOG10E LOG2E PI SQRT1_2 SQRT2`,
  Temporal: 'Duration Instant PlainDate PlainDateTime PlainMonthDay PlainTime PlainYearMonth ZonedDateTime',
  URL: 'canParse parse revokeObjectURL',
  WebAssembly: `CompileError Exception Global Instance JSTag LinkError Memory Module RuntimeError SuspendError Suspending
    Table Tag validate`,
};

const NEEDS_LC_ALL = skipBecause(process.platform === 'win32' ? 'needs a system that obeys LC_ALL' : undefined);
const NEEDS_TEMPORAL = 'Temporal' in globalThis ? {} : skipBecause('needs a build of Node.js with Temporal');

test('every global of Node.js is classified, and so is every member of one that is partly refused', () => {
  // Vitest adds globals to this process, and `node --eval` adds all built-in modules.
  const program = writeFiles({ 'list.mjs': 'console.log(Object.getOwnPropertyNames(globalThis).join(" "));' });
  const globals = splitWords(execFileSync(process.execPath, [program], { encoding: 'utf8' }));
  const names = globals.flatMap((name) =>
    Object.hasOwn(ALLOWED_MEMBERS, name)
      ? Object.getOwnPropertyNames(Reflect.get(globalThis, name)).map((member) => `${name}.${member}`)
      : [name],
  );
  const allowedMembers = Object.entries(ALLOWED_MEMBERS).flatMap(([name, members]) =>
    splitWords(`length name prototype ${members}`).map((member) => `${name}.${member}`),
  );
  const allowed = new Set([...HARMLESS_GLOBALS, ...UNREACHABLE_CLASSES, ...REPLACED_GLOBALS, ...allowedMembers]);

  expect(names).toContain('Intl.DateTimeFormat');
  expect(names.filter((name) => allowed.has(name) === REMEDY_BY_REFUSED_NAME.has(name))).toEqual([]);
});

test.each(UNREACHABLE_CLASSES)('%s cannot be constructed', (name) => {
  expect(readError(createNodeSource(`new ${name}();`)).message).toMatch(/^TypeError|Illegal constructor/);
});

test.each([
  ['new Intl.DateTimeFormat("en", { second: "numeric" }).format();', 'Intl.DateTimeFormat'],
  ['Intl.DateTimeFormat().resolvedOptions().timeZone;', 'Intl.DateTimeFormat'],
  ['const { DateTimeFormat: Format } = globalThis.Intl; try { new Format(); } catch {}', 'Intl.DateTimeFormat'],
  ['globalThis.global.globalThis.Date.now();', 'Date.now'],
  ['new PerformanceMark("a").startTime;', 'PerformanceMark'],
  ['new Event("a").timeStamp;', 'Event.timeStamp'],
  ['new (class extends CustomEvent {})("a").timeStamp;', 'CustomEvent.timeStamp'],
  ['new MessageEvent("a").timeStamp;', 'MessageEvent'],
  ['new File([], "a").lastModified;', 'File'],
  ['AbortSignal.timeout(1);', 'AbortSignal.timeout'],
  ['Atomics.waitAsync(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);', 'Atomics.waitAsync'],
  ['URL.createObjectURL(new Blob([]));', 'URL.createObjectURL'],
  ['new Blob([]).text();', 'Blob.text'],
  ['new WeakRef({});', 'WeakRef'],
  ['new FinalizationRegistry(() => {});', 'FinalizationRegistry'],
  ['navigator.hardwareConcurrency;', 'navigator.hardwareConcurrency'],
  ['sessionStorage.getItem("term");', 'sessionStorage.getItem'],
  ['new Function("return Date.now()")();', 'Function'],
  ['(0, eval)("Date.now()");', 'eval'],
])('refuses %s', (body, name) => {
  expect(readError(createNodeSource(body))).toMatchObject({
    kind: 'convention',
    message: `The lab cannot run ${name}, because every run must be repeatable.`,
    location: { line: 7 },
  });
});

test.for([
  ["Object.defineProperty(Array.prototype, 'final', { get() { return this.at(-1); } });", '', 'Array.prototype.final'],
  ["Object.defineProperty(Buffer.prototype, 'final', { value() {} });", '', 'Buffer.prototype.final'],
  ["Object.defineProperty(console, 'show', { value() {} });", '', 'console.show'],
  ['Object.defineProperties(Math, { limit: { value() {} } });', '', 'Math.limit'],
  ['', "x = Object.defineProperty(Map, 'make', { value() {} });", 'Map.make'],
] as const)(
  'refuses a property of a built-in object that the next node defines again: %s%s',
  async ([top, members, name]) => {
    // The check has its own process, so the property does not stay in this one.
    const result = await runLab(writeFiles(createNodeSource('', { top, members })), { seed: 1 });
    expect(findCodeError(result)).toMatchObject({
      kind: 'convention',
      message: expect.stringContaining(`cannot run this definition of ${name},`),
      remedy: expect.stringContaining('function'),
      location: { source: expect.stringContaining('Object.define') },
    });
  },
);

test.each(['own', 'length'])('the property %s that a node defines twice on its own object is its exception', (name) => {
  const body = `const a = {}; for (const value of [1, 2]) Object.defineProperty(a, '${name}', { value });`;
  expect(readError(createNodeSource(body))).toMatchObject({ kind: 'exception' });
});

test('refuses the clock of Temporal, but not its arithmetic', NEEDS_TEMPORAL, () => {
  expect(readError(createNodeSource('Temporal.Now.instant();'))).toMatchObject({
    message: expect.stringContaining('cannot run Temporal.Now.instant'),
    location: { line: 7 },
  });
  const body = 'this.currentTerm = Temporal.Duration.from({ seconds: 7 }).total("milliseconds");';
  expect(readState(createNodeSource(body)).currentTerm).toBe(7000);
});

test.each([
  'structuredClone(new Map([[1, [2]]])).get(1)[0] === 2',
  '[].constructor === Array && this.onTimer instanceof Function && !({} instanceof Function)',
  'Function.prototype() === undefined',
  'new Intl.ListFormat("en").format(["a", "b"]) === "a and b"',
  'Buffer.from("a") instanceof Buffer && Buffer.from("a").toString("hex") === "61"',
  'Buffer.allocUnsafe(4000).every((byte) => byte === 0)',
  'new URL("raft://n1/a").host === "n1" && new URL("a:b") instanceof URL',
  'new Blob(["é"]).size === 2',
  'AbortSignal.abort().aborted && new AbortController().signal instanceof AbortSignal',
])('allows %s', (condition) => {
  expect(readState(createNodeSource(`this.currentTerm = Number(${condition});`)).currentTerm).toBe(1);
});

test('a node may dispatch and print events of its own', () => {
  const body = `const target = new EventTarget();
    target.addEventListener('term', (event) => { console.log(event); this.currentTerm = event instanceof Event && event.detail; });
    target.dispatchEvent(new CustomEvent('term', { detail: 7 }));`;
  expect(readState(createNodeSource(body)).currentTerm).toBe(7);
});

test("a check does not depend on the user's locale", NEEDS_LC_ALL, async () => {
  vi.stubEnv('LC_ALL', 'sv_SE.UTF-8');
  onTestFinished(() => void vi.unstubAllEnvs());
  const top = "throw new Error(`${(1234.5).toLocaleString()} ${'ä'.localeCompare('z')}`);";
  const { outcome } = await runLab(writeFiles(createNodeSource('', { top })), { seed: 1 });
  expect(outcome).toMatchObject({ error: { message: 'Error: 1,234.5 -1' } });
});
