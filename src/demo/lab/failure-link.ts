/**
 * Encodes a failure of the lab in a URL fragment of the page, which consists of `lab=` and compressed JSON. The fragment is
 * untrusted input.
 */
import { textOf, utf8 } from '../../lib/bytes.ts';
import { messageOf, refuse } from '../../lib/errors.ts';
import { sanitize } from '../../lib/text.ts';
import * as is from '../../lib/validate.ts';
import { packed, unpacked } from '../../sim/time-travel/run-text.ts';
import type { Failure, StoryStep } from './protocol.ts';

/** A failure as a link contains it. `stepCount` includes the steps that were left out at the end of `steps`. */
export interface LinkedFailure extends Failure {
  readonly stepCount: number;
}

const PREFIX = 'lab=';
const BYTES_MAX = 4_000_000;
const STEPS_MAX = 4000;
const NODES_MAX = 9;
const ITEMS_MAX = 1000;
const TEXT_CHARS_MAX = 2000;

/** Checks the properties that the page shows, and drops all others. */
const pick: typeof is.objectOf = (fields) => {
  const shape = is.objectOf(fields);
  return (value, name) => {
    const given = is.object(value, name);
    return shape(Object.fromEntries(Object.keys(fields).map((key) => [key, given[key]])), name);
  };
};

/** Validates an object with arbitrary keys, and keeps its first `countMax` properties. */
function dictionary<T>(item: is.Shape<T>, countMax: number): is.Shape<Readonly<Record<string, T>>> {
  return (value, name) => {
    const entries = Object.entries(is.object(value, name)).slice(0, countMax);
    return Object.fromEntries(entries.map(([key, each]) => [text(key, name), item(each, name)]));
  };
}

function nullable<T>(shape: is.Shape<T>): is.Shape<T | null> {
  return (value, name) => (value === null ? null : shape(value, name));
}

/** Validates a list, and keeps its first `ITEMS_MAX` items. */
function firstItems<T>(item: is.Shape<T>): is.Shape<readonly T[]> {
  return (value, name) => is.listOf(item)(Array.isArray(value) ? value.slice(0, ITEMS_MAX) : value, name);
}

const text = is.via(is.text(), (whole) =>
  whole.slice(0, TEXT_CHARS_MAX).split('\n').map(sanitize).join('\n'),
);
const texts = firstItems(text);
const node = is.natural(1, NODES_MAX);
/** A faulty node may compute any number, and JSON writes `NaN` as `null`. The page cannot count beyond the safe integers. */
const number = is.via(nullable(is.number(-Infinity, Infinity)), (value) =>
  Math.max(Number.MIN_SAFE_INTEGER, Math.min(Number.MAX_SAFE_INTEGER, value ?? Number.NaN)),
);

const state = pick({
  role: is.oneOf('follower', 'candidate', 'leader'),
  currentTerm: number,
  votedFor: nullable(number),
  log: firstItems(pick({ term: number, command: nullable(text) })),
  commitIndex: number,
  matchIndex: is.optional(dictionary(number, NODES_MAX + 1)),
});

const INPUTS = {
  timer: pick({ kind: is.oneOf('timer'), name: text }),
  message: pick({ kind: is.oneOf('message'), id: number, isRepeated: is.flag }),
  command: pick({ kind: is.oneOf('command'), command: text }),
  restart: pick({ kind: is.oneOf('restart'), isTorn: is.flag }),
};
const inputKind = is.oneOf('timer', 'message', 'command', 'restart');
const input: is.Shape<StoryStep['input']> = (value, name) =>
  INPUTS[inputKind(is.valueAt(value, 'kind'), name)](value, name);

const sent = firstItems(pick({ id: number, from: node, to: number, type: text, json: text }));
const reaction = { node, state, sent, printed: texts };
const timers = firstItems(pick({ name: text, remainingMs: number }));

const FAILURE: is.Shape<LinkedFailure> = pick({
  stage: is.via(number, (value) => ([1, 2, 3, 4] as const).find((stage) => stage === value)),
  property: text,
  definition: text,
  text,
  nodes: is.listOf(node, NODES_MAX),
  index: is.optional(number),
  start: is.listOf(pick(reaction), NODES_MAX),
  steps: is.listOf(pick({ ...reaction, input, applied: texts, atMs: is.optional(number) }), STEPS_MAX),
  stepCount: is.natural(),
  end: is.listOf(pick({ node, state, isDown: is.flag, timers }), NODES_MAX),
  cause: is.optional(pick({ text, node: is.optional(node), step: is.optional(number) })),
  reread: texts,
  error: is.optional(
    pick({
      kind: is.oneOf('syntax', 'exception', 'convention', 'limit'),
      message: text,
      remedy: is.optional(text),
      location: is.optional(pick({ file: text, line: number, source: text })),
      fields: is.optional(dictionary(text, 50)),
    }),
  ),
});

/**
 * Returns the URL fragment of a failure, without the `#`. Of a very long run, only the first steps and the final state are kept.
 */
export async function createFailureAddress(failure: Failure): Promise<string> {
  for (let count = STEPS_MAX; count > 0; count = Math.floor(count / 2)) {
    const shortened = { ...failure, steps: failure.steps.slice(0, count), stepCount: failure.steps.length };
    const bytes = utf8(JSON.stringify(FAILURE(JSON.parse(JSON.stringify(shortened)), 'the run')));
    if (bytes.length <= BYTES_MAX) return PREFIX + (await packed(bytes));
  }
  return refuse('The state of the nodes is too large for the page');
}

export function isFailureAddress(address: string): boolean {
  return address.startsWith(PREFIX);
}

/** Returns the failure in an address, with its texts shortened and sanitized. @throws OxideError that says what is wrong */
export async function parseFailureAddress(address: string): Promise<LinkedFailure> {
  const remedy = 'Run "oxide-kv lab" again, and open the link in its report';
  const body = address.slice(PREFIX.length);
  const bytes = body.length > BYTES_MAX ? undefined : await unpacked(body, BYTES_MAX).catch(() => undefined);
  if (bytes === undefined) refuse(`The run in this link is incomplete or too long. ${remedy}`);
  try {
    return FAILURE(is.parseJson(textOf(bytes)), 'the run');
  } catch (error) {
    return refuse(`The run in this link is invalid: ${messageOf(error)}. ${remedy}`);
  }
}
