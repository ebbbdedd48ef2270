/**
 * Compiles the declarations of schema.ts to the JSON mapping of Protobuf, as etcd's gateway uses it. 64-bit integers are strings,
 * bytes are base64, and default values are omitted. The decoder also accepts field names in camel case.
 */
import { fromLatin1, latin1 as latin1Of, toBase64 } from '../bytes.ts';
import { type Declaration, type DeclarationOf, compilerOf } from './declaration.ts';
import { CorruptionError, OxideError } from '../errors.ts';
import type { Layout, Sparse } from './schema.ts';
import { wrapped, isLeftOut, propertiesOf, valueOfInteger } from './defaults.ts';
import { type Shape, flag as flagShape, listOf, misfit, number, object, text, via } from '../validate.ts';

interface Form {
  to(value: unknown): unknown;
  readonly from: Shape<unknown>;
}

const UINT32_MAX = 0xffff_ffff;
const same = (value: unknown): unknown => value;

const integer = (layout: DeclarationOf<'natural' | 'integer' | 'bigInteger' | 'oneOf'>): Form => ({
  to: layout.kind === 'natural' && layout.max <= UINT32_MAX ? same : String,
  from: via(digits, (it) => {
    const value = valueOfInteger(layout, it);
    return typeof value === 'bigint' && value !== BigInt(it) ? undefined : value;
  }),
});
const latin1: Form = { to: (value: string) => toBase64(fromLatin1(value)), from: via(base64, latin1Of) };
const flag: Form = { to: same, from: flagShape };

const formOf: (layout: Declaration) => Form = compilerOf({
  natural: integer,
  integer,
  bigInteger: integer,
  float: ({ min }) => ({
    to: (value) => (Number.isFinite(value) ? value : String(value)),
    from: (json, name) => number(min, Infinity)(typeof json === 'string' ? Number(json) : json, name),
  }),
  bytes: ({ max }) => ({ to: toBase64, from: via(base64, (it) => (it.length <= max ? it : undefined)) }),
  text: ({ charsMax }) => ({
    to: same,
    from: via(text(), (it) => (it.isWellFormed() && it.length <= charsMax ? it : undefined)),
  }),
  latin1: () => latin1,
  flag: () => flag,
  bit: () => flag,
  mark: () => flag,
  oneOf: (layout) => ({
    to: same,
    from(json, name) {
      if (typeof json !== 'string') return integer(layout).from(json, name);
      return (
        layout.names.find((each) => each === json) ?? misfit(json, name, `one of ${layout.names.join(', ')}`)
      );
    },
  }),
  possible: ({ value }) => formOf(value),
  listOf({ item, max }) {
    const form = formOf(item);
    return {
      to: (values: readonly unknown[]) => values.map((value) => form.to(value)),
      from: listOf(form.from, max),
    };
  },
  objectOf: recordForm,
  variants: (layout) => formOf(wrapped(layout)),
  checked(layout) {
    const form = formOf(layout.of);
    return {
      ...form,
      from: via(form.from, (value) => (layout.problem(value) === undefined ? value : undefined)),
    };
  },
  via(layout) {
    const form = formOf(layout.of);
    return { to: (value) => form.to(layout.to(value)), from: via(form.from, (json) => layout.back(json)) };
  },
  nested: nestedForm,
  prefixed: ({ of }) => formOf(of),
  custom: ({ of }) => formOf(of),
});

/** Rejects an unsafe JSON number, because JavaScript may have rounded it to the id of something else. */
function digits(json: unknown, name: string): number | bigint {
  if (typeof json === 'number' && Number.isSafeInteger(json)) return json;
  const value = typeof json === 'string' && /^-?\d{1,20}$/.test(json) ? BigInt(json) : undefined;
  if (value === undefined) return misfit(json, name, 'an integer, in quotes if it is above 2^53');
  return Number.isSafeInteger(Number(value)) ? Number(value) : value;
}

function base64(json: unknown, name: string): Uint8Array {
  // Some encoders wrap lines and add a trailing line break.
  const sextets = text()(json, name)
    .replaceAll(/[\r\n]/g, '')
    .replace(/={1,2}$/, '');
  const bytes = Buffer.from(sextets, 'base64');
  // Buffer silently skips invalid characters, so only the length of the result reveals them.
  const isWhole = sextets.length % 4 !== 1 && bytes.length === Math.floor((sextets.length * 3) / 4);
  return isWhole ? bytes : misfit(json, name, 'base64');
}

function nestedForm({ of, depthMax }: DeclarationOf<'nested'>): Form {
  let depth = 0;
  return {
    to: (value) => formOf(of()).to(value),
    from(json, name) {
      if (depth >= depthMax) return misfit(json, name, `no more than ${depthMax} levels`);
      depth += 1;
      try {
        return formOf(of()).from(json, name);
      } finally {
        depth -= 1;
      }
    },
  };
}

function recordForm(layout: DeclarationOf<'objectOf'>): Form {
  const { properties, empty } = propertiesOf(layout);
  const known = properties.map((property) => ({
    ...property,
    camel: property.name.replaceAll(/_([a-z])/g, (_, letter: string) => letter.toUpperCase()),
    form: formOf(property.value),
  }));
  return {
    to(value: Readonly<Record<string, unknown>>) {
      const json: Record<string, unknown> = {};
      for (const property of known) {
        const of = value[property.name];
        if (!isLeftOut(property, of)) json[property.name] = property.form.to(of);
      }
      return json;
    },
    from(json, what) {
      const given = object(json, what);
      const value: Record<string, unknown> = { ...empty };
      for (const { name, camel, isRequired, form } of known) {
        const of = given[name] ?? given[camel] ?? undefined;
        if (of !== undefined || isRequired) value[name] = form.from(of, name);
      }
      return value;
    },
  };
}

export interface JsonCodec<T> {
  toJson(value: Sparse<T>): unknown;
  /** @throws OxideError `bad_request` */
  fromJson(json: unknown): T;
}

/** The codec works on parsed JSON values, not on JSON text. */
export function jsonOf<T>(layout: Layout<T>): JsonCodec<T>;
export function jsonOf(layout: Declaration): JsonCodec<unknown> {
  const form = formOf(layout);
  return {
    toJson: (value) => form.to(value),
    fromJson(json) {
      try {
        return form.from(json, 'the message');
      } catch (error) {
        if (error instanceof CorruptionError) throw new OxideError('bad_request', error.message);
        throw error;
      }
    },
  };
}
