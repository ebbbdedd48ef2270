/** Compiles schemas (schema.ts) to the binary encoding that the log uses. Each value has exactly one encoding. */

import { assert, at, defined } from '../assert.ts';
import {
  type Schema,
  type AnyBinaryEncoding,
  type BinaryEncoding,
  type SchemaNode,
  type SchemaNodeOfKind,
  createCheckedEncoding,
  createRecursiveEncoding,
  createCompiler,
  createConvertingEncoding,
} from './schema-node.ts';

export function compileBinaryEncoding<T>(schema: Schema<T>): BinaryEncoding<T>;
export function compileBinaryEncoding(schema: SchemaNode): AnyBinaryEncoding {
  return compile(schema);
}

const flag: AnyBinaryEncoding = {
  bytesMin: 1,
  write: (writer, value) => writer.byte(value === true ? 1 : 0),
  read: (reader) => reader.flags(1) !== 0,
};

/**
 * Adds `bytesMin` to an encoding. The properties are listed rather than spread, so that all encodings have the same
 * hidden class in V8, which is faster.
 */
const withBytesMin = (bytesMin: number, { write, read }: Omit<AnyBinaryEncoding, 'bytesMin'>): AnyBinaryEncoding => ({
  bytesMin,
  write,
  read,
});

const compile: (schema: SchemaNode) => AnyBinaryEncoding = createCompiler({
  natural: ({ min, max }) => ({
    bytesMin: 1,
    write: (writer, value: number) => writer.natural(value),
    read: (reader) => reader.natural(min, max),
  }),
  integer: () => ({
    bytesMin: 8,
    write: (writer, value: number) => writer.integer(value),
    read: (reader) => reader.integer(),
  }),
  bigInteger: ({ isSigned }) => ({
    bytesMin: 8,
    write: (writer, value: bigint) => writer.bigInteger(isSigned ? value : BigInt.asIntN(64, value)),
    read: (reader) => (isSigned ? reader.bigInteger() : BigInt.asUintN(64, reader.bigInteger())),
  }),
  float: ({ min }) => ({
    bytesMin: 8,
    write: (writer, value: number) => writer.float(value),
    read: (reader) => reader.float(min),
  }),
  bytes: ({ max }) => ({
    bytesMin: 4,
    write: (writer, value: Uint8Array) => writer.bytes(value),
    read: (reader) => reader.bytes(max),
  }),
  text: ({ charsMax }) => ({
    bytesMin: 4,
    write: (writer, value: string) => writer.text(value),
    read: (reader) => reader.text(charsMax),
  }),
  latin1: () => ({
    bytesMin: 4,
    write: (writer, value: string) => writer.latin1(value),
    read: (reader) => reader.latin1(),
  }),
  flag: () => flag,
  bit: () => flag,
  literalTrue: () => ({ bytesMin: 0, write: () => undefined, read: () => true }),
  enumeration: ({ names }) => ({
    bytesMin: 1,
    write: (writer, value: string) => writer.byte(names.indexOf(value)),
    read: (reader) => reader.enumName(names),
  }),
  array({ item, max }) {
    const encoding = compile(item);
    return {
      bytesMin: 4,
      write(writer, values: readonly unknown[]) {
        writer.count(values.length);
        for (const value of values) encoding.write(writer, value);
      },
      read(reader) {
        const values: unknown[] = [];
        const count = reader.count(Math.min(max, reader.itemsLeft), encoding.bytesMin);
        reader.itemsLeft -= count;
        while (values.length < count) values.push(encoding.read(reader));
        return values;
      },
    };
  },
  struct: createStructEncoding,
  variants: createUnionEncoding,
  checked: (schema) =>
    withBytesMin(compile(schema.inner).bytesMin, createCheckedEncoding(schema, compile(schema.inner))),
  converted: (schema) =>
    withBytesMin(compile(schema.inner).bytesMin, createConvertingEncoding(schema, compile(schema.inner))),
  recursive: (schema) => withBytesMin(schema.bytesMin, createRecursiveEncoding(schema, compile)),
  prefixed({ inner, constant }) {
    const encoding = compile(inner);
    return {
      bytesMin: 1 + encoding.bytesMin,
      write(writer, value) {
        writer.natural(constant);
        encoding.write(writer, value);
      },
      read(reader) {
        reader.natural(constant, constant);
        return encoding.read(reader);
      },
    };
  },
  custom: ({ encoding }) => encoding,
});

function createStructEncoding({ fields, customDecoder, variant }: SchemaNodeOfKind<'struct'>): AnyBinaryEncoding {
  const bitFieldNames: string[] = [];
  const valueFields: { name: string; encoding: AnyBinaryEncoding; presenceBit: number; alwaysHasKey: boolean }[] = [];
  const readers: Record<string, AnyBinaryEncoding & { readonly value: AnyBinaryEncoding }> = {};
  let nextPresenceBit = 1;
  for (const [name, field] of Object.entries(fields)) {
    const isOptional = field.kind === 'optional';
    const value = compile(isOptional ? field.value : field);
    readers[name] = { ...value, value };
    if (field.kind === 'bit') {
      bitFieldNames.push(name);
    } else {
      valueFields.push({
        name,
        encoding: value,
        presenceBit: isOptional ? nextPresenceBit : 0,
        alwaysHasKey: !isOptional || field.missingAs === 'undefined',
      });
    }
    if (isOptional) nextPresenceBit *= 2;
  }

  const optionalFields = valueFields.filter(({ presenceBit }) => presenceBit > 0);
  const presenceMask = nextPresenceBit - 1;
  const bitFieldMask = 2 ** bitFieldNames.length - 1;
  const flagByteCount = Math.min(1, presenceMask) + Math.min(1, bitFieldMask);

  // A struct is a byte of presence bits, the present fields, and a byte of bit fields. An unused byte is left out.
  return {
    bytesMin: valueFields.reduce(
      (sum, { encoding: { bytesMin }, presenceBit }) => sum + (presenceBit === 0 ? bytesMin : 0),
      flagByteCount,
    ),
    write(writer, value: Readonly<Record<string, unknown>>) {
      let presentBits = 0;
      if (presenceMask > 0) {
        for (const { name, presenceBit } of optionalFields) if (value[name] !== undefined) presentBits |= presenceBit;
        writer.byte(presentBits);
      }

      for (const { name, encoding, presenceBit } of valueFields) {
        if ((presentBits & presenceBit) === presenceBit) encoding.write(writer, value[name]);
      }

      if (bitFieldMask === 0) return;
      let setBits = 0;
      for (let i = 0; i < bitFieldNames.length; i++) if (value[at(bitFieldNames, i)] === true) setBits |= 1 << i;
      writer.byte(setBits);
    },
    read(reader) {
      const presentBits = presenceMask === 0 ? 0 : reader.flags(presenceMask);
      if (customDecoder !== undefined) return customDecoder(readers, reader, presentBits);

      const value: Record<string, unknown> = variant === undefined ? {} : { kind: variant };
      for (const { name, encoding, presenceBit, alwaysHasKey } of valueFields) {
        if ((presentBits & presenceBit) === presenceBit) value[name] = encoding.read(reader);
        else if (alwaysHasKey) value[name] = undefined;
      }

      if (bitFieldMask === 0) return value;
      const setBits = reader.flags(bitFieldMask);
      for (let i = 0; i < bitFieldNames.length; i++) value[at(bitFieldNames, i)] = (setBits & (1 << i)) !== 0;
      return value;
    },
  };
}

function createUnionEncoding({ inner }: SchemaNodeOfKind<'variants'>): AnyBinaryEncoding {
  const byCode: AnyBinaryEncoding[] = [];
  const byKind: Record<string, { readonly code: number; readonly encoding: AnyBinaryEncoding }> = {};
  for (const [kind, { number, value }] of Object.entries(inner)) {
    const code = number - 1;
    assert(byCode[code] === undefined, 'Two variants have the same code');
    const encoding = compile(value);
    byCode[code] = encoding;
    byKind[kind] = { code, encoding };
  }

  return {
    // `byCode` has holes at unused codes, which would make the minimum NaN.
    bytesMin: 1 + Math.min(...Object.values(byKind).map(({ encoding }) => encoding.bytesMin)),
    write(writer, value: { readonly kind: string }) {
      const { code, encoding } = defined(byKind[value.kind], 'variant');
      writer.byte(code);
      encoding.write(writer, value);
    },
    read(reader) {
      const code = reader.byte();
      const encoding = byCode[code];
      if (encoding === undefined) throw reader.createError(`kind is 0x${code.toString(16)}`);
      return encoding.read(reader);
    },
  };
}
