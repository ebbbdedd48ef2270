/**
 * Compiles the declarations of schema.ts to the JSON mapping of Protobuf, as etcd's gateway uses it. 64-bit integers are strings,
 * bytes are base64, and default values are omitted. The decoder also accepts field names in camel case.
 */
import { fromLatin1, toLatin1 as latin1Of, toBase64 } from '../bytes.ts';
import { type Declaration, type DeclarationOfKind, createCompiler } from './declaration.ts';
import { CorruptionError, OxideError } from '../errors.ts';
import type { Schema, Sparse } from './schema.ts';
import { wrapInObject, isOmitted, listProperties, convertInteger } from './defaults.ts';
import {
  type Validator,
  expectBoolean as flagShape,
  expectList,
  throwValidationError,
  expectNumber,
  expectObject,
  expectText,
  mapValidator,
} from '../validate.ts';

interface Encoding {
  to(value: unknown): unknown;
  readonly from: Validator<unknown>;
}

const UINT32_MAX = 0xffff_ffff;
const identity = (value: unknown): unknown => value;

const integer = (schema: DeclarationOfKind<'natural' | 'integer' | 'bigInteger' | 'oneOf'>): Encoding => ({
  to: schema.kind === 'natural' && schema.max <= UINT32_MAX ? identity : String,
  from: mapValidator(parseInteger, (it) => {
    const value = convertInteger(schema, it);
    return typeof value === 'bigint' && value !== BigInt(it) ? undefined : value;
  }),
});
const latin1: Encoding = {
  to: (value: string) => toBase64(fromLatin1(value)),
  from: mapValidator(parseBase64, latin1Of),
};
const flag: Encoding = { to: identity, from: flagShape };

const compile: (schema: Declaration) => Encoding = createCompiler({
  natural: integer,
  integer,
  bigInteger: integer,
  float: ({ min }) => ({
    to: (value) => (Number.isFinite(value) ? value : String(value)),
    from: (json, name) => expectNumber(min, Infinity)(typeof json === 'string' ? Number(json) : json, name),
  }),
  bytes: ({ max }) => ({
    to: toBase64,
    from: mapValidator(parseBase64, (it) => (it.length <= max ? it : undefined)),
  }),
  text: ({ charsMax }) => ({
    to: identity,
    from: mapValidator(expectText(), (it) => (it.isWellFormed() && it.length <= charsMax ? it : undefined)),
  }),
  latin1: () => latin1,
  flag: () => flag,
  bit: () => flag,
  mark: () => flag,
  oneOf: (schema) => ({
    to: identity,
    from(json, name) {
      if (typeof json !== 'string') return integer(schema).from(json, name);
      return (
        schema.names.find((each) => each === json) ??
        throwValidationError(json, name, `one of ${schema.names.join(', ')}`)
      );
    },
  }),
  possible: ({ value }) => compile(value),
  listOf({ item, max }) {
    const encoding = compile(item);
    return {
      to: (values: readonly unknown[]) => values.map((value) => encoding.to(value)),
      from: expectList(encoding.from, max),
    };
  },
  objectOf: createRecordEncoding,
  variants: (schema) => compile(wrapInObject(schema)),
  checked(schema) {
    const encoding = compile(schema.of);
    return {
      ...encoding,
      from: mapValidator(encoding.from, (value) => (schema.problem(value) === undefined ? value : undefined)),
    };
  },
  via(schema) {
    const encoding = compile(schema.of);
    return {
      to: (value) => encoding.to(schema.to(value)),
      from: mapValidator(encoding.from, (json) => schema.back(json)),
    };
  },
  nested: createNestedEncoding,
  prefixed: ({ of }) => compile(of),
  custom: ({ of }) => compile(of),
});

/** Rejects an unsafe JSON number, because JavaScript may have rounded it to the id of something else. */
function parseInteger(json: unknown, name: string): number | bigint {
  if (typeof json === 'number' && Number.isSafeInteger(json)) return json;
  const value = typeof json === 'string' && /^-?\d{1,20}$/.test(json) ? BigInt(json) : undefined;
  if (value === undefined)
    return throwValidationError(json, name, 'an integer, in quotes if it is above 2^53');
  return Number.isSafeInteger(Number(value)) ? Number(value) : value;
}

function parseBase64(json: unknown, name: string): Uint8Array {
  // Some encoders wrap lines and add a trailing line break.
  const sextets = expectText()(json, name)
    .replaceAll(/[\r\n]/g, '')
    .replace(/={1,2}$/, '');
  const bytes = Buffer.from(sextets, 'base64');
  // Buffer silently skips invalid characters, so only the length of the result reveals them.
  const isValid = sextets.length % 4 !== 1 && bytes.length === Math.floor((sextets.length * 3) / 4);
  return isValid ? bytes : throwValidationError(json, name, 'base64');
}

function createNestedEncoding({ of, depthMax }: DeclarationOfKind<'nested'>): Encoding {
  let depth = 0;
  return {
    to: (value) => compile(of()).to(value),
    from(json, name) {
      if (depth >= depthMax) return throwValidationError(json, name, `no more than ${depthMax} levels`);
      depth += 1;
      try {
        return compile(of()).from(json, name);
      } finally {
        depth -= 1;
      }
    },
  };
}

function createRecordEncoding(schema: DeclarationOfKind<'objectOf'>): Encoding {
  const { properties, empty } = listProperties(schema);
  const compiledFields = properties.map((property) => ({
    ...property,
    camel: property.name.replaceAll(/_([a-z])/g, (_, letter: string) => letter.toUpperCase()),
    form: compile(property.value),
  }));
  return {
    to(value: Readonly<Record<string, unknown>>) {
      const json: Record<string, unknown> = {};
      for (const property of compiledFields) {
        const fieldValue = value[property.name];
        if (!isOmitted(property, fieldValue)) json[property.name] = property.form.to(fieldValue);
      }
      return json;
    },
    from(json, what) {
      const jsonObject = expectObject(json, what);
      const value: Record<string, unknown> = { ...empty };
      for (const { name, camel, isRequired, form } of compiledFields) {
        const fieldValue = jsonObject[name] ?? jsonObject[camel] ?? undefined;
        if (fieldValue !== undefined || isRequired) value[name] = form.from(fieldValue, name);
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
export function createJsonCodec<T>(schema: Schema<T>): JsonCodec<T>;
export function createJsonCodec(schema: Declaration): JsonCodec<unknown> {
  const encoding = compile(schema);
  return {
    toJson: (value) => encoding.to(value),
    fromJson(json) {
      try {
        return encoding.from(json, 'the message');
      } catch (error) {
        if (error instanceof CorruptionError) throw new OxideError('bad_request', error.message);
        throw error;
      }
    },
  };
}
