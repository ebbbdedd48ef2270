/**
 * Compiles schemas (schema.ts) to functions that convert values to and from plain arrays (tuples). net/peers/msgpack.ts
 * serializes these arrays as MessagePack.
 *
 * A struct becomes the array of its fields, with `null` for a missing one. A variant has its code as the first item. An
 * enum name becomes its number. Text becomes bytes, because MessagePack decoders silently repair malformed UTF-8, which
 * we must reject.
 */
import { assert, defined } from '../assert.ts';
import { fromLatin1, isBytes, toLatin1, decodeUtf8, encodeUtf8 } from '../bytes.ts';
import { OxideError } from '../errors.ts';
import { type SchemaNode, type SchemaNodeOfKind, type Schema, createCompiler } from './schema-node.ts';

/**
 * Converts values of type `T` to arrays, numbers, booleans, `null` and bytes, and back. `depth` is the current nesting
 * depth of recursive schemas.
 */
interface TupleEncoding<T = unknown> {
  write(this: void, value: T): unknown;
  /** @throws OxideError `bad_request` for anything that the schema does not allow */
  read(this: void, tuple: unknown, depth: number): T;
}

export function compileTupleEncoding<T>(schema: Schema<T>): TupleEncoding<T>;
export function compileTupleEncoding(schema: SchemaNode): TupleEncoding {
  return compile(schema);
}

function reject(expected: string): never {
  throw new OxideError('bad_request', `Cannot decode a message: expected ${expected}`);
}

/** Creates the encoding of a value that needs no conversion. */
function createScalarEncoding(expected: string, isValid: (value: unknown) => boolean): TupleEncoding {
  return {
    write(value) {
      assert(isValid(value), 'A field is outside its declared range');
      return value;
    },
    read: (tuple) => (isValid(tuple) ? tuple : reject(expected)),
  };
}

function isInteger(value: unknown): value is number {
  return Number.isSafeInteger(value);
}

function readBytes(tuple: unknown, max: number): Uint8Array {
  return isBytes(tuple) && tuple.length <= max ? tuple : reject(`at most ${max} bytes`);
}

function readArray(tuple: unknown): readonly unknown[] {
  return Array.isArray(tuple) ? tuple : reject('an array');
}

const FLAG: TupleEncoding = {
  write: (value) => value === true,
  read: (tuple) => (typeof tuple === 'boolean' ? tuple : reject('a boolean')),
};
const LATIN1: TupleEncoding = { write: fromLatin1, read: (tuple) => toLatin1(readBytes(tuple, Infinity)) };

const compile: (schema: SchemaNode) => TupleEncoding = createCompiler<TupleEncoding>({
  // As in the binary encoding, only the receiver checks limits. If a value exceeds its limit, the receiver rejects the
  // frame, but the sender does not crash.
  natural: ({ min, max }) => ({
    write(value) {
      assert(isInteger(value) && value >= 0, 'Not a natural number');
      return value;
    },
    read: (tuple) => (isInteger(tuple) && tuple >= min && tuple <= max ? tuple : reject(`${min} to ${max}`)),
  }),
  integer: () => createScalarEncoding('a safe integer', isInteger),
  bigInteger: ({ isSigned }) =>
    createScalarEncoding(
      'an integer of 64 bits',
      (value) =>
        typeof value === 'bigint' && value === (isSigned ? BigInt.asIntN(64, value) : BigInt.asUintN(64, value)),
    ),
  float: ({ min }) => ({
    write: (value) => value,
    read: (tuple) => (typeof tuple === 'number' && tuple >= min ? tuple : reject(`a number of at least ${min}`)),
  }),
  bytes: ({ max }) => ({ write: (value) => value, read: (tuple) => readBytes(tuple, max) }),
  text: ({ charsMax }) => ({
    write: encodeUtf8,
    read(tuple) {
      const text = decodeUtf8(readBytes(tuple, 3 * charsMax));
      return text !== undefined && text.length <= charsMax ? text : reject('valid UTF-8 within the length limit');
    },
  }),
  latin1: () => LATIN1,
  flag: () => FLAG,
  bit: () => FLAG,
  literalTrue: () => ({ write: () => true, read: (tuple) => tuple === true || reject('true') }),
  enumeration: ({ names }) => ({
    write: (name: string) => names.indexOf(name),
    read: (tuple) => (isInteger(tuple) ? names[tuple] : undefined) ?? reject('a known enum value'),
  }),
  array({ item, max }) {
    const { write, read } = compile(item);
    return {
      write: (values: readonly unknown[]) => values.map((value) => write(value)),
      read(tuple, depth) {
        const items = readArray(tuple);
        return items.length <= max ? items.map((each) => read(each, depth)) : reject(`at most ${max} items`);
      },
    };
  },
  struct: (schema) => createStructEncoding(schema, undefined),
  variants: createUnionEncoding,
  checked({ inner, findProblem }) {
    const { write, read } = compile(inner);
    return {
      write(value) {
        const problemText = findProblem(value);
        assert(problemText === undefined, problemText ?? '');
        return write(value);
      },
      read(tuple, depth) {
        const value = read(tuple, depth);
        const problemText = findProblem(value);
        return problemText === undefined ? value : reject(`a valid value (${problemText})`);
      },
    };
  },
  converted({ inner, toInner, fromInner }) {
    const { write, read } = compile(inner);
    return {
      write: (value) => write(toInner(value)),
      read: (tuple, depth) => fromInner(read(tuple, depth)) ?? reject('a valid value'),
    };
  },
  recursive: ({ inner, depthMax }) => ({
    write: (value) => compile(inner()).write(value),
    read: (tuple, depth) =>
      depth < depthMax ? compile(inner()).read(tuple, depth + 1) : reject(`at most ${depthMax} levels`),
  }),
  prefixed: ({ inner }) => compile(inner),
  custom: ({ inner }) => compile(inner),
});

function createNullableEncoding({ write, read }: TupleEncoding): TupleEncoding {
  return {
    write: (value) => (value === undefined ? null : write(value)),
    read: (tuple, depth) => (tuple === null ? undefined : read(tuple, depth)),
  };
}

/** @param code the first item of the tuple, if the struct is a variant */
function createStructEncoding(schema: SchemaNodeOfKind<'struct'>, code: number | undefined): TupleEncoding {
  const { variant } = schema;
  const start = code === undefined ? 0 : 1;
  const fields = Object.entries(schema.fields).map(([name, field], position) => ({
    name,
    index: start + position,
    encoding: field.kind === 'optional' ? createNullableEncoding(compile(field.value)) : compile(field),
    canBeAbsent: field.kind === 'optional' && field.missingAs === 'absent',
  }));
  const length = start + fields.length;

  return {
    write(record: Readonly<Record<string, unknown>>) {
      const tuple: unknown[] = code === undefined ? [] : [code];
      for (const { name, encoding } of fields) tuple.push(encoding.write(record[name]));
      return tuple;
    },
    read(tuple, depth) {
      const items = readArray(tuple);
      if (items.length !== length) reject(`${length} items`);

      const record: Record<string, unknown> = variant === undefined ? {} : { kind: variant };
      for (const { name, index, encoding, canBeAbsent } of fields) {
        const value = encoding.read(items[index], depth);
        if (value !== undefined || !canBeAbsent) record[name] = value;
      }
      return record;
    },
  };
}

function createUnionEncoding({ inner }: SchemaNodeOfKind<'variants'>): TupleEncoding {
  const byCode = new Map<unknown, TupleEncoding>();
  const byKind = new Map<string, TupleEncoding>();
  for (const [kind, { number, value }] of Object.entries(inner)) {
    assert(value.kind === 'struct', 'A variant must be a struct');
    const encoding = createStructEncoding(value, number - 1);
    byCode.set(number - 1, encoding);
    byKind.set(kind, encoding);
  }
  return {
    write: (value: { readonly kind: string }) => defined(byKind.get(value.kind), 'variant').write(value),
    read: (tuple, depth) => (byCode.get(readArray(tuple)[0]) ?? reject('a known kind')).read(tuple, depth),
  };
}
