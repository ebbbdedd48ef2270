/**
 * Compiles the declarations of schema.ts to converters between values and tuples, which MessagePack carries (net/msgpack.ts).
 *
 * A record becomes the array of its fields, with `null` for a missing one. A variant has its code as the first item. An enum name
 * becomes its number. Text becomes bytes, because MessagePack decoders repair malformed UTF-8 where we must reject it.
 */
import { assert, defined } from '../assert.ts';
import { fromLatin1, isBytes, latin1, textOf, utf8 } from '../bytes.ts';
import { OxideError } from '../errors.ts';
import { type Declaration, type DeclarationOf, type Layout, compilerOf } from './declaration.ts';

/** Converts a `T` to arrays, numbers, booleans, `null` and bytes, and back. `depth` counts the enclosing recursive schemas. */
export interface TupleForm<T = unknown> {
  write(this: void, value: T): unknown;
  /** @throws OxideError `bad_request` for anything that the declaration does not allow */
  read(this: void, tuple: unknown, depth: number): T;
}

export function compileTupleForm<T>(layout: Layout<T>): TupleForm<T>;
export function compileTupleForm(layout: Declaration): TupleForm {
  return compile(layout);
}

function refuse(expected: string): never {
  throw new OxideError('bad_request', `Cannot decode a message: expected ${expected}`);
}

/** Creates the encoding of a value that needs no conversion. */
function createScalarForm(expected: string, isValid: (value: unknown) => boolean): TupleForm {
  return {
    write(value) {
      assert(isValid(value), 'A field is outside its declared range');
      return value;
    },
    read: (tuple) => (isValid(tuple) ? tuple : refuse(expected)),
  };
}

function isInteger(value: unknown): value is number {
  return Number.isSafeInteger(value);
}

function readBytes(tuple: unknown, max: number): Uint8Array {
  return isBytes(tuple) && tuple.length <= max ? tuple : refuse(`at most ${max} bytes`);
}

function readArray(tuple: unknown): readonly unknown[] {
  return Array.isArray(tuple) ? tuple : refuse('an array');
}

const FLAG: TupleForm = {
  write: (value) => value === true,
  read: (tuple) => (typeof tuple === 'boolean' ? tuple : refuse('a boolean')),
};
const LATIN1: TupleForm = { write: fromLatin1, read: (tuple) => latin1(readBytes(tuple, Infinity)) };

const compile: (layout: Declaration) => TupleForm = compilerOf<TupleForm>({
  // As in the binary encoding, only the receiver checks limits. A value beyond its limit loses a frame, and does not stop the
  // sender.
  natural: ({ min, max }) => ({
    write(value) {
      assert(isInteger(value) && value >= 0, 'Not a natural number');
      return value;
    },
    read: (tuple) => (isInteger(tuple) && tuple >= min && tuple <= max ? tuple : refuse(`${min} to ${max}`)),
  }),
  integer: () => createScalarForm('a safe integer', isInteger),
  bigInteger: ({ isSigned }) =>
    createScalarForm(
      'an integer of 64 bits',
      (it) => typeof it === 'bigint' && it === (isSigned ? BigInt.asIntN(64, it) : BigInt.asUintN(64, it)),
    ),
  float: ({ min }) => ({
    write: (value) => value,
    read: (tuple) => (typeof tuple === 'number' && tuple >= min ? tuple : refuse(`a number from ${min} on`)),
  }),
  bytes: ({ max }) => ({ write: (value) => value, read: (tuple) => readBytes(tuple, max) }),
  text: ({ charsMax }) => ({
    write: utf8,
    read(tuple) {
      const text = textOf(readBytes(tuple, 3 * charsMax));
      return text !== undefined && text.length <= charsMax ? text : refuse('UTF-8 within its limit');
    },
  }),
  latin1: () => LATIN1,
  flag: () => FLAG,
  bit: () => FLAG,
  mark: () => ({ write: () => true, read: (tuple) => tuple === true || refuse('true') }),
  oneOf: ({ names }) => ({
    write: (name: string) => names.indexOf(name),
    read: (tuple) => (isInteger(tuple) ? names[tuple] : undefined) ?? refuse('a known enum value'),
  }),
  possible: ({ value }) => createNullableForm(compile(value)),
  listOf({ item, max }) {
    const { write, read } = compile(item);
    return {
      write: (values: readonly unknown[]) => values.map((value) => write(value)),
      read(tuple, depth) {
        const items = readArray(tuple);
        return items.length <= max ? items.map((each) => read(each, depth)) : refuse(`at most ${max} items`);
      },
    };
  },
  objectOf: (layout) => createRecordForm(layout, undefined),
  variants: createUnionForm,
  checked({ of, problem }) {
    const { write, read } = compile(of);
    return {
      write(value) {
        const found = problem(value);
        assert(found === undefined, found ?? '');
        return write(value);
      },
      read(tuple, depth) {
        const value = read(tuple, depth);
        const found = problem(value);
        return found === undefined ? value : refuse(`a valid value (${found})`);
      },
    };
  },
  via({ of, to, back }) {
    const { write, read } = compile(of);
    return {
      write: (value) => write(to(value)),
      read: (tuple, depth) => back(read(tuple, depth)) ?? refuse('a possible value'),
    };
  },
  nested: ({ of, depthMax }) => ({
    write: (value) => compile(of()).write(value),
    read: (tuple, depth) =>
      depth < depthMax ? compile(of()).read(tuple, depth + 1) : refuse(`at most ${depthMax} levels`),
  }),
  prefixed: ({ of }) => compile(of),
  custom: ({ of }) => compile(of),
});

function createNullableForm({ write, read }: TupleForm): TupleForm {
  return {
    write: (value) => (value === undefined ? null : write(value)),
    read: (tuple, depth) => (tuple === null ? undefined : read(tuple, depth)),
  };
}

/** @param code the first item of the tuple, if the record is a variant */
function createRecordForm(layout: DeclarationOf<'objectOf'>, code: number | undefined): TupleForm {
  const { variant } = layout;
  const start = code === undefined ? 0 : 1;
  const fields = Object.entries(layout.fields).map(([name, field], position) => ({
    name,
    index: start + position,
    form: field.kind === 'optional' ? createNullableForm(compile(field.value)) : compile(field),
    mayBeAbsent: field.kind === 'optional' && field.missing === 'absent',
  }));
  const length = start + fields.length;
  return {
    write(record: Readonly<Record<string, unknown>>) {
      const tuple: unknown[] = code === undefined ? [] : [code];
      for (const { name, form } of fields) tuple.push(form.write(record[name]));
      return tuple;
    },
    read(tuple, depth) {
      const items = readArray(tuple);
      if (items.length !== length) refuse(`${length} items`);
      const record: Record<string, unknown> = variant === undefined ? {} : { kind: variant };
      for (const { name, index, form, mayBeAbsent } of fields) {
        const value = form.read(items[index], depth);
        if (value !== undefined || !mayBeAbsent) record[name] = value;
      }
      return record;
    },
  };
}

function createUnionForm({ of }: DeclarationOf<'variants'>): TupleForm {
  const byCode = new Map<unknown, TupleForm>();
  const byKind = new Map<string, TupleForm>();
  for (const [kind, { number, value }] of Object.entries(of)) {
    assert(value.kind === 'objectOf', 'A variant is a record');
    const form = createRecordForm(value, number - 1);
    byCode.set(number - 1, form);
    byKind.set(kind, form);
  }
  return {
    write: (value: { readonly kind: string }) => defined(byKind.get(value.kind), 'variant').write(value),
    read: (tuple, depth) => (byCode.get(readArray(tuple)[0]) ?? refuse('a known kind')).read(tuple, depth),
  };
}
