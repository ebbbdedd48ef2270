/**
 * Compiles schemas (schema.ts) to the JSON mapping of Protobuf, as etcd's gateway uses it. 64-bit integers are strings,
 * bytes are base64, and default values are omitted. The decoder also accepts field names in camel case.
 */

import { fromLatin1, toLatin1, toBase64 } from '../bytes.ts';
import { CorruptionError, OxideError } from '../errors.ts';
import {
  type Validator,
  expectBoolean,
  expectList,
  throwValidationError,
  expectNumber,
  expectObject,
  expectText,
  isObject,
  mapValidator,
} from '../validate.ts';
import { wrapInStruct, isOmitted, describeFields, convertInteger } from './defaults.ts';
import { type SchemaNode, type SchemaNodeOfKind, createCompiler } from './schema-node.ts';
import type { Schema, DeepPartial } from './schema.ts';
import { PIECE_BYTES, isLarge } from './slices.ts';

interface Encoding {
  toJson(value: unknown): unknown;
  readonly fromJson: Validator<unknown>;
}

const UINT32_MAX = 0xffff_ffff;
const identity = (value: unknown): unknown => value;

const integer = (schema: SchemaNodeOfKind<'natural' | 'integer' | 'bigInteger' | 'enumeration'>): Encoding => ({
  toJson: schema.kind === 'natural' && schema.max <= UINT32_MAX ? identity : String,
  fromJson: mapValidator(parseInteger, (parsed) => {
    const value = convertInteger(schema, parsed);
    return typeof value === 'bigint' && value !== BigInt(parsed) ? undefined : value;
  }),
});
const latin1: Encoding = {
  toJson: (value: string) => toBase64(fromLatin1(value)),
  fromJson: mapValidator(parseBase64, toLatin1),
};
const flag: Encoding = { toJson: identity, fromJson: expectBoolean };

const compile: (schema: SchemaNode) => Encoding = createCompiler({
  natural: integer,
  integer,
  bigInteger: integer,
  float: ({ min }) => ({
    toJson: (value) => (Number.isFinite(value) ? value : String(value)),
    fromJson: (json, name) => expectNumber(min, Infinity)(typeof json === 'string' ? Number(json) : json, name),
  }),
  bytes: ({ max }) => ({
    toJson: toBase64,
    fromJson: mapValidator(parseBase64, (parsed) => (parsed.length <= max ? parsed : undefined)),
  }),
  text: ({ charsMax }) => ({
    toJson: identity,
    fromJson: mapValidator(expectText(), (parsed) =>
      parsed.isWellFormed() && parsed.length <= charsMax ? parsed : undefined,
    ),
  }),
  latin1: () => latin1,
  flag: () => flag,
  bit: () => flag,
  literalTrue: () => flag,
  enumeration: (schema) => ({
    toJson: identity,
    fromJson(json, name) {
      if (typeof json !== 'string') return integer(schema).fromJson(json, name);
      return (
        schema.names.find((each) => each === json) ??
        throwValidationError(json, name, `one of ${schema.names.join(', ')}`)
      );
    },
  }),
  array({ item, max }) {
    const encoding = compile(item);
    return {
      toJson: (values: readonly unknown[]) => values.map((value) => encoding.toJson(value)),
      fromJson: expectList(encoding.fromJson, max),
    };
  },
  struct: createStructEncoding,
  variants: (schema) => compile(wrapInStruct(schema)),
  checked(schema) {
    const encoding = compile(schema.inner);
    return {
      ...encoding,
      fromJson: mapValidator(encoding.fromJson, (value) =>
        schema.findProblem(value) === undefined ? value : undefined,
      ),
    };
  },
  converted(schema) {
    const encoding = compile(schema.inner);
    return {
      toJson: (value) => encoding.toJson(schema.toInner(value)),
      fromJson: mapValidator(encoding.fromJson, (json) => schema.fromInner(json)),
    };
  },
  recursive: createRecursiveEncoding,
  prefixed: ({ inner }) => compile(inner),
  custom: ({ inner }) => compile(inner),
});

/**
 * Parses an integer from a JSON number or string. A number beyond the safe integers is rejected: `JSON.parse` may have
 * rounded it, and a rounded id would refer to a different lease or member.
 */
function parseInteger(json: unknown, name: string): number | bigint {
  if (typeof json === 'number' && Number.isSafeInteger(json)) return json;
  const value = typeof json === 'string' && /^-?\d{1,20}$/.test(json) ? BigInt(json) : undefined;
  if (value === undefined) return throwValidationError(json, name, 'an integer, in quotes if it is above 2^53');
  return Number.isSafeInteger(Number(value)) ? Number(value) : value;
}

function parseBase64(json: unknown, name: string): Uint8Array {
  // Some encoders wrap lines and add a trailing line break.
  const digits = expectText()(json, name)
    .replaceAll(/[\r\n]/g, '')
    .replace(/={1,2}$/, '');
  const bytes = Buffer.from(digits, 'base64');
  // Buffer silently skips invalid characters, so only the length of the result reveals them.
  const isValid = digits.length % 4 !== 1 && bytes.length === Math.floor((digits.length * 3) / 4);
  return isValid ? bytes : throwValidationError(json, name, 'base64');
}

function createRecursiveEncoding({ inner, depthMax }: SchemaNodeOfKind<'recursive'>): Encoding {
  let depth = 0;
  return {
    toJson: (value) => compile(inner()).toJson(value),
    fromJson(json, name) {
      if (depth >= depthMax) return throwValidationError(json, name, `no more than ${depthMax} levels`);
      depth += 1;
      try {
        return compile(inner()).fromJson(json, name);
      } finally {
        depth -= 1;
      }
    },
  };
}

function createStructEncoding(schema: SchemaNodeOfKind<'struct'>): Encoding {
  const { descriptors, emptyValue } = describeFields(schema);
  const compiledFields = descriptors.map((property) => ({
    ...property,
    camelCaseName: property.name.replaceAll(/_([a-z])/g, (_, letter: string) => letter.toUpperCase()),
    encoding: compile(property.valueSchema),
  }));

  return {
    toJson(value: Readonly<Record<string, unknown>>) {
      const json: Record<string, unknown> = {};
      for (const property of compiledFields) {
        const fieldValue = value[property.name];
        if (!isOmitted(property, fieldValue)) json[property.name] = property.encoding.toJson(fieldValue);
      }
      return json;
    },
    fromJson(json, objectName) {
      const jsonObject = expectObject(json, objectName);
      const value: Record<string, unknown> = { ...emptyValue };
      for (const { name, camelCaseName, isRequired, encoding } of compiledFields) {
        const fieldValue = jsonObject[name] ?? jsonObject[camelCaseName] ?? undefined;
        if (fieldValue !== undefined || isRequired) value[name] = encoding.fromJson(fieldValue, name);
      }
      return value;
    },
  };
}

/** Yields the JSON text of a value in pieces. Only a piece that is a single string can be large. */
export function* stringifyInPieces(schema: SchemaNode, value: unknown): Generator<string, void, undefined> {
  if (!isLarge(value)) {
    yield JSON.stringify(compile(schema).toJson(value));
  } else if (schema.kind === 'recursive') {
    yield* stringifyInPieces(schema.inner(), value);
  } else if (schema.kind === 'array' && Array.isArray(value)) {
    let text = '[';
    for (const [i, item] of value.entries()) {
      if (i > 0) text += ',';
      for (const piece of stringifyInPieces(schema.item, item)) {
        text += piece;
        if (text.length < PIECE_BYTES) continue;
        yield text;
        text = '';
      }
    }
    yield `${text}]`;
  } else if (schema.kind === 'struct' && isObject(value)) {
    const fields = describeFields(schema).descriptors.filter((field) => !isOmitted(field, value[field.name]));
    for (const [i, { name, valueSchema }] of fields.entries()) {
      yield `${i === 0 ? '{' : ','}"${name}":`;
      yield* stringifyInPieces(valueSchema, value[name]);
    }
    yield '}';
  } else {
    yield JSON.stringify(compile(schema).toJson(value));
  }
}

export interface JsonCodec<T> {
  toJson(value: DeepPartial<T>): unknown;
  /** @throws OxideError `bad_request` */
  fromJson(json: unknown): T;
}

/** The codec works on parsed JSON values, not on JSON text. */
export function createJsonCodec<T>(schema: Schema<T>): JsonCodec<T>;
export function createJsonCodec(schema: SchemaNode): JsonCodec<unknown> {
  const encoding = compile(schema);
  return {
    toJson: (value) => encoding.toJson(value),
    fromJson(json) {
      try {
        return encoding.fromJson(json, 'the message');
      } catch (error) {
        if (error instanceof CorruptionError) throw new OxideError('bad_request', error.message);
        throw error;
      }
    },
  };
}
