/**
 * Generates random values for any schema of src/lib/codec/schema.ts. A schema is data, so no test needs to know its
 * fields.
 */

import { type SchemaNode, type Fields, createCompiler } from '../../src/lib/codec/schema-node.ts';
import type { Schema } from '../../src/lib/codec/schema.ts';
import type { Random } from '../../src/lib/random.ts';
import { makeEntry } from '../../src/raft/entry.ts';
import { bootstrapConfig } from '../../src/raft/membership.ts';

type Generate = (random: Random, depth: number) => unknown;

/**
 * Beyond this nesting depth, lists are empty and optional fields are absent. Otherwise transactions would nest without
 * end.
 */
const DEPTH_MAX = 6;
const TRIES_MAX = 50;
const BOUNDARY_NUMBERS = [
  0,
  1,
  127,
  128,
  16_383,
  16_384,
  2 ** 31 - 1,
  2 ** 31,
  2 ** 32 - 1,
  2 ** 32,
  2 ** 49,
  2 ** 53 - 1,
];
const BOUNDARY_BIGINTS = [0n, 1n, 2n ** 53n, 2n ** 62n + 5n, 2n ** 63n - 1n];

const shouldOmit = (random: Random, depth: number): boolean => depth > DEPTH_MAX || random.fraction() < 0.5;

function generateBytes(random: Random): Uint8Array {
  return Uint8Array.from({ length: random.pick([0, 1, 3, 127, 128, 300]) }, () => random.int(0, 255));
}
/** Fallback values for schemas whose constraints random generation would never satisfy. */
const STRUCTURED_VALUES: readonly unknown[] = [
  '0123456789abcdef',
  bootstrapConfig([1, 2, 3]),
  [1, 2, 3].map((index) => makeEntry({ index, term: 1, kind: 'command', payload: Uint8Array.of(index) })),
];

/** Returns the first generated value that is valid. If none is, returns a valid value from `STRUCTURED_VALUES`. */
function generateValid(generate: () => unknown, isValid: (value: unknown) => boolean, random: Random): unknown {
  for (let tries = 0; tries < TRIES_MAX; tries++) {
    const value = generate();
    if (isValid(value)) return value;
  }
  return random.pick(STRUCTURED_VALUES.filter((value) => tryPredicate(() => isValid(value))));
}

/** Calls `predicate`, and returns false if it throws, as it does for a value of another type. */
function tryPredicate(predicate: () => boolean): boolean {
  try {
    return predicate();
  } catch {
    return false;
  }
}

const generateLatin1: Generate = (random) => Buffer.from(generateBytes(random)).toString('latin1');
const generateBoolean: Generate = (random) => random.fraction() < 0.5;

const compileGenerator: (schema: SchemaNode) => Generate = createCompiler({
  natural:
    ({ min, max }) =>
    (random) =>
      Math.min(max, Math.max(min, random.pick(BOUNDARY_NUMBERS))),
  // Adding 0 turns -0 into 0.
  integer: () => (random) => random.pick(BOUNDARY_NUMBERS) * random.pick([1, -1]) + 0,
  bigInteger:
    ({ isSigned }) =>
    (random) =>
      random.pick(BOUNDARY_BIGINTS) * (isSigned ? random.pick([1n, -1n]) : 2n),
  float:
    ({ min }) =>
    (random) =>
      Math.max(min, random.pick([...BOUNDARY_NUMBERS, 0.5, Infinity])),
  bytes: () => generateBytes,
  text:
    ({ charsMax }) =>
    (random) =>
      random.pick(['', 'a', 'é\u{1f600}', 'http://127.0.0.1:2379']).slice(0, charsMax),
  latin1: () => generateLatin1,
  flag: () => generateBoolean,
  bit: () => generateBoolean,
  literalTrue: () => () => true,
  enumeration:
    ({ names }) =>
    (random) =>
      random.pick(names),
  array:
    ({ item }) =>
    (random, depth) =>
      shouldOmit(random, depth)
        ? []
        : Array.from({ length: random.int(1, 3) }, () => compileGenerator(item)(random, depth + 1)),
  struct:
    ({ fields, variant }) =>
    (random, depth) => ({
      ...(variant === undefined ? {} : { kind: variant }),
      ...generateObject(fields, random, depth),
    }),
  variants:
    ({ inner }) =>
    (random, depth) =>
      compileGenerator(random.pick(Object.values(inner)).value)(random, depth),
  checked: (schema) => (random, depth) =>
    generateValid(
      () => compileGenerator(schema.inner)(random, depth),
      (value) => schema.findProblem(value) === undefined,
      random,
    ),
  converted: (schema) => (random, depth) =>
    generateValid(
      () => schema.fromInner(compileGenerator(schema.inner)(random, depth)),
      (value) => value !== undefined && schema.fromInner(schema.toInner(value)) !== undefined,
      random,
    ),
  recursive:
    ({ inner }) =>
    (random, depth) =>
      compileGenerator(inner())(random, depth + 1),
  prefixed: ({ inner }) => compileGenerator(inner),
  custom: ({ inner }) => compileGenerator(inner),
});

function generateObject(fields: Fields, random: Random, depth: number): object {
  const generatedFields = Object.entries(fields).flatMap(([name, field]) => {
    if (field.kind !== 'optional') return [[name, compileGenerator(field)(random, depth)]];
    if (!shouldOmit(random, depth)) return [[name, compileGenerator(field.value)(random, depth + 1)]];
    return field.missingAs === 'absent' ? [] : [[name, undefined]];
  });
  return Object.fromEntries(generatedFields);
}

/** Generates a random value that the schema can encode. */
export function generateValue<T>(schema: Schema<T>, random: Random): T;
export function generateValue(schema: SchemaNode, random: Random): unknown {
  return compileGenerator(schema)(random, 0);
}
