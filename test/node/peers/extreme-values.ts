/** Derives test values from a schema: an ordinary one, and then one for each extreme of each field. */

import { unreachable } from '../../../src/lib/assert.ts';
import type { Field } from '../../../src/lib/codec/schema-node.ts';

export interface Sample<Value = unknown> {
  /** How the value differs from the ordinary one, such as `term=0`. */
  readonly change: string;
  readonly value: Value;
}

interface Context {
  /** The name of the field. */
  readonly name: string;
  /** The ordinary values by the names of their fields. They let a message pass the checks of its other fields. */
  readonly usual: Readonly<Record<string, unknown>>;
  /** How often a recursive schema has been entered. */
  readonly depth: number;
}

/** This length does not fit into 16 bits. */
const LARGE_LENGTH = 70_000;
const ITEMS_MAX = 1000;
/** No term could follow the highest number, which is a stated limit. */
const TERM_MAX = 2 ** 52;

/** The first sample is the ordinary one. */
export function listSamples(schema: Field, context: Context): readonly Sample[] {
  const { name, usual, depth } = context;
  switch (schema.kind) {
    case 'natural':
      return listScalars(context, [1, schema.min, name === 'term' ? TERM_MAX : schema.max]);
    case 'integer':
      return listScalars(context, [0, -1, Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER]);
    case 'bigInteger':
      return listScalars(context, [0n, 2n ** 63n - 1n]);
    case 'float':
      return listScalars(context, [0, schema.min, Infinity]);
    case 'bytes':
      return listScalars(context, [new Uint8Array(0), new Uint8Array(Math.min(schema.max, LARGE_LENGTH)).fill(255)]);
    case 'text':
      return listScalars(context, ['k', '', 'ÿ'.repeat(Math.min(schema.charsMax, LARGE_LENGTH))]);
    case 'latin1':
      return listScalars(context, ['k', '', 'ÿ'.repeat(LARGE_LENGTH)]);
    case 'flag':
    case 'bit':
      return listScalars(context, [false, true]);
    case 'literalTrue':
      return [{ change: name, value: true }];
    case 'enumeration':
      return listScalars(context, schema.names);
    case 'optional':
      return [{ change: '', value: undefined }, ...listSamples(schema.value, context)];
    case 'array':
      return listArrays(schema, context);
    case 'struct':
      return listStructs(schema, context);
    case 'variants':
      return Object.entries(schema.inner).flatMap(([kind, variant]) =>
        listSamples(variant.value, context).map(({ change, value }) => ({ change: `${kind} ${change}`, value })),
      );
    case 'converted': {
      const samples = listSamples(schema.inner, { ...context, name: '' })
        .map(({ change, value }) => ({ change: `${name}${change}`, value: schema.fromInner(value) }))
        .filter(({ value }) => value !== undefined);
      return name in usual ? [{ change: '', value: usual[name] }, ...samples] : samples;
    }
    case 'recursive':
      return listSamples(schema.inner(), { ...context, depth: depth + 1 });
    case 'checked':
    case 'custom':
    case 'prefixed':
      return listSamples(schema.inner, context);
    default:
      return unreachable(schema);
  }
}

function listScalars({ name, usual }: Context, values: readonly unknown[]): readonly Sample[] {
  const ordinaryValue = typeof usual[name] === typeof values[0] ? usual[name] : values[0];
  return [ordinaryValue, ...values].map((value) => ({ change: `${name}=${String(value).slice(0, 16)}`, value }));
}

function listArrays(schema: Extract<Field, { kind: 'array' }>, context: Context): readonly Sample[] {
  const { name, usual, depth } = context;
  const empty = { change: `${name}=[]`, value: [] };
  if (depth > 1) return [empty];

  const items = listSamples(schema.item, context);
  const usualItems: readonly unknown[] = Array.isArray(usual[name]) ? usual[name] : [];
  return [
    ...(usualItems.length > 0 ? [{ change: '', value: usualItems }] : []),
    ...items.map(({ change, value }) => ({ change, value: [...usualItems, value] })),
    empty,
    { change: `${name} full`, value: Array.from({ length: Math.min(schema.max, ITEMS_MAX) }, () => items[0]?.value) },
  ];
}

function listStructs(schema: Extract<Field, { kind: 'struct' }>, context: Context): readonly Sample[] {
  const usualStruct = context.usual[context.name];
  const usual = { ...context.usual, ...(typeof usualStruct === 'object' && usualStruct) };
  const fields = Object.entries(schema.fields).map(([name, field]) => {
    const [ordinary, ...extremes] = listSamples(field, { ...context, name, usual });
    return { name, ordinary, extremes };
  });

  const ordinaryFields = Object.fromEntries(fields.map(({ name, ordinary }) => [name, ordinary?.value]));
  const struct = { kind: schema.variant, ...ordinaryFields };
  const changed = fields.flatMap(({ name, extremes }) =>
    extremes.map(({ change, value }) => ({ change, value: { ...struct, [name]: value } })),
  );
  return [{ change: '', value: struct }, ...changed];
}
