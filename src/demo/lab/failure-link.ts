/**
 * Encodes a failing run of the lab as a URL fragment for the web page that displays it. The fragment consists of `lab=` and
 * compressed JSON, and is untrusted input.
 */
import { decodeUtf8, encodeUtf8 } from '../../lib/bytes.ts';
import { getErrorMessage, throwBadRequest } from '../../lib/errors.ts';
import { sanitize } from '../../lib/text.ts';
import * as is from '../../lib/validate.ts';
import { packBytes, unpackBytes } from '../../sim/time-travel/run-text.ts';
import type { Failure, FailureStep } from './protocol.ts';

/** A failure as it is stored in a link. `stepCount` includes the steps that were cut off the end of `steps`. */
export interface LinkedFailure extends Failure {
  readonly stepCount: number;
}

const FRAGMENT_PREFIX = 'lab=';
const BYTES_MAX = 4_000_000;
const STEPS_MAX = 4000;
const NODES_MAX = 9;
const ITEMS_MAX = 1000;
const TEXT_CHARS_MAX = 2000;

/** Works like `expectFields`, but drops unknown properties, so that only the properties that the page shows are kept. */
const pickFields: typeof is.expectFields = (fields) => {
  const validate = is.expectFields(fields);
  return (value, name) => {
    const object = is.expectObject(value, name);
    return validate(Object.fromEntries(Object.keys(fields).map((key) => [key, object[key]])), name);
  };
};

/** Validates an object with arbitrary keys, and keeps its first `countMax` properties. */
function createDictionaryValidator<T>(
  validateItem: is.Validator<T>,
  countMax: number,
): is.Validator<Readonly<Record<string, T>>> {
  return (value, name) => {
    const entries = Object.entries(is.expectObject(value, name)).slice(0, countMax);
    return Object.fromEntries(entries.map(([key, each]) => [validateText(key, name), validateItem(each, name)]));
  };
}

function allowNull<T>(validate: is.Validator<T>): is.Validator<T | null> {
  return (value, name) => (value === null ? null : validate(value, name));
}

/** Validates a list, and keeps its first `ITEMS_MAX` items. */
function keepFirstItems<T>(validateItem: is.Validator<T>): is.Validator<readonly T[]> {
  return (value, name) => is.expectList(validateItem)(Array.isArray(value) ? value.slice(0, ITEMS_MAX) : value, name);
}

const validateText = is.mapValidator(is.expectText(), (fullText) =>
  fullText.slice(0, TEXT_CHARS_MAX).split('\n').map(sanitize).join('\n'),
);
const validateTexts = keepFirstItems(validateText);
const validateNodeId = is.expectNatural(1, NODES_MAX);
/**
 * A faulty node may compute any number, and JSON writes `NaN` as `null`. Numbers are clamped to the safe integers, which the page
 * can handle.
 */
const validateNumber = is.mapValidator(allowNull(is.expectNumber(-Infinity, Infinity)), (value) =>
  Math.max(Number.MIN_SAFE_INTEGER, Math.min(Number.MAX_SAFE_INTEGER, value ?? Number.NaN)),
);

const validateState = pickFields({
  role: is.expectEnum('follower', 'candidate', 'leader'),
  currentTerm: validateNumber,
  votedFor: allowNull(validateNumber),
  log: keepFirstItems(pickFields({ term: validateNumber, command: allowNull(validateText) })),
  commitIndex: validateNumber,
  matchIndex: is.allowMissing(createDictionaryValidator(validateNumber, NODES_MAX + 1)),
});

const INPUT_VALIDATORS = {
  timer: pickFields({ kind: is.expectEnum('timer'), name: validateText }),
  message: pickFields({ kind: is.expectEnum('message'), id: validateNumber, isRepeated: is.expectBoolean }),
  command: pickFields({ kind: is.expectEnum('command'), command: validateText }),
  restart: pickFields({ kind: is.expectEnum('restart'), isTorn: is.expectBoolean }),
};
const validateInputKind = is.expectEnum('timer', 'message', 'command', 'restart');
const validateInput: is.Validator<FailureStep['input']> = (value, name) =>
  INPUT_VALIDATORS[validateInputKind(is.getValueAtPath(value, 'kind'), name)](value, name);

const validateSentMessages = keepFirstItems(
  pickFields({ id: validateNumber, from: validateNodeId, to: validateNumber, type: validateText, json: validateText }),
);
const reactionFields = {
  node: validateNodeId,
  state: validateState,
  sent: validateSentMessages,
  printed: validateTexts,
};
const validateTimers = keepFirstItems(pickFields({ name: validateText, remainingMs: validateNumber }));

const validateFailure: is.Validator<LinkedFailure> = pickFields({
  stage: is.mapValidator(validateNumber, (value) => ([1, 2, 3, 4] as const).find((stage) => stage === value)),
  property: validateText,
  definition: validateText,
  text: validateText,
  nodes: is.expectList(validateNodeId, NODES_MAX),
  index: is.allowMissing(validateNumber),
  start: is.expectList(pickFields(reactionFields), NODES_MAX),
  steps: is.expectList(
    pickFields({
      ...reactionFields,
      input: validateInput,
      applied: validateTexts,
      atMs: is.allowMissing(validateNumber),
    }),
    STEPS_MAX,
  ),
  stepCount: is.expectNatural(),
  end: is.expectList(
    pickFields({ node: validateNodeId, state: validateState, isDown: is.expectBoolean, timers: validateTimers }),
    NODES_MAX,
  ),
  cause: is.allowMissing(
    pickFields({ text: validateText, node: is.allowMissing(validateNodeId), step: is.allowMissing(validateNumber) }),
  ),
  reread: validateTexts,
  error: is.allowMissing(
    pickFields({
      kind: is.expectEnum('syntax', 'exception', 'convention', 'limit'),
      message: validateText,
      remedy: is.allowMissing(validateText),
      location: is.allowMissing(pickFields({ file: validateText, line: validateNumber, source: validateText })),
      fields: is.allowMissing(createDictionaryValidator(validateText, 50)),
    }),
  ),
});

/**
 * Returns the URL fragment of a failure, without the `#`. If the run is very long, only its first steps and its final state are
 * kept.
 */
export async function createFailureFragment(failure: Failure): Promise<string> {
  for (let count = STEPS_MAX; count > 0; count = Math.floor(count / 2)) {
    const shortenedFailure = {
      ...failure,
      steps: failure.steps.slice(0, count),
      stepCount: failure.steps.length,
    };
    const bytes = encodeUtf8(JSON.stringify(validateFailure(JSON.parse(JSON.stringify(shortenedFailure)), 'the run')));
    if (bytes.length <= BYTES_MAX) return FRAGMENT_PREFIX + (await packBytes(bytes));
  }
  return throwBadRequest('The state of the nodes is too large for the page');
}

export function isFailureFragment(fragment: string): boolean {
  return fragment.startsWith(FRAGMENT_PREFIX);
}

/**
 * Returns the failure in a URL fragment, with its texts shortened and sanitized.
 * @throws OxideError `bad_request` if the fragment is invalid
 */
export async function parseFailureFragment(fragment: string): Promise<LinkedFailure> {
  const remedy = 'Run "oxide-kv lab" again, and open the link in its report';
  const body = fragment.slice(FRAGMENT_PREFIX.length);
  const bytes = body.length > BYTES_MAX ? undefined : await unpackBytes(body, BYTES_MAX).catch(() => undefined);
  if (bytes === undefined) throwBadRequest(`The run in this link is incomplete or too long. ${remedy}`);
  try {
    return validateFailure(is.parseJson(decodeUtf8(bytes)), 'the run');
  } catch (error) {
    return throwBadRequest(`The run in this link is invalid: ${getErrorMessage(error)}. ${remedy}`);
  }
}
