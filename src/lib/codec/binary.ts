/** Compiles the declarations of schema.ts to the binary encoding that the log uses. Each value has exactly one encoding. */
import { assert, at, defined } from '../assert.ts';
import {
  type Schema,
  type AnyBinaryEncoding,
  type BinaryEncoding,
  type Declaration,
  type DeclarationOfKind,
  createCheckedEncoding,
  createNestedEncoding,
  createCompiler,
  createConvertingEncoding,
} from './declaration.ts';

export function compileBinaryEncoding<T>(schema: Schema<T>): BinaryEncoding<T>;
export function compileBinaryEncoding(schema: Declaration): AnyBinaryEncoding {
  return compile(schema);
}

const flag: AnyBinaryEncoding = {
  bytesMin: 1,
  write: (to, value) => to.byte(value === true ? 1 : 0),
  read: (from) => from.flags(1) !== 0,
};

/** Avoids the spread operator, because V8 is faster when all encodings have the same hidden class. */
const withBytesMin = (
  bytesMin: number,
  { write, read }: Omit<AnyBinaryEncoding, 'bytesMin'>,
): AnyBinaryEncoding => ({
  bytesMin,
  write,
  read,
});

const compile: (schema: Declaration) => AnyBinaryEncoding = createCompiler({
  natural: ({ min, max }) => ({
    bytesMin: 1,
    write: (to, value: number) => to.natural(value),
    read: (from) => from.natural(min, max),
  }),
  integer: () => ({
    bytesMin: 8,
    write: (to, value: number) => to.integer(value),
    read: (from) => from.integer(),
  }),
  bigInteger: ({ isSigned }) => ({
    bytesMin: 8,
    write: (to, value: bigint) => to.bigInteger(isSigned ? value : BigInt.asIntN(64, value)),
    read: (from) => (isSigned ? from.bigInteger() : BigInt.asUintN(64, from.bigInteger())),
  }),
  float: ({ min }) => ({
    bytesMin: 8,
    write: (to, value: number) => to.float(value),
    read: (from) => from.float(min),
  }),
  bytes: ({ max }) => ({
    bytesMin: 4,
    write: (to, value: Uint8Array) => to.bytes(value),
    read: (from) => from.bytes(max),
  }),
  text: ({ charsMax }) => ({
    bytesMin: 4,
    write: (to, value: string) => to.text(value),
    read: (from) => from.text(charsMax),
  }),
  latin1: () => ({
    bytesMin: 4,
    write: (to, value: string) => to.latin1(value),
    read: (from) => from.latin1(),
  }),
  flag: () => flag,
  bit: () => flag,
  mark: () => ({ bytesMin: 0, write: () => undefined, read: () => true }),
  oneOf: ({ names }) => ({
    bytesMin: 1,
    write: (to, value: string) => to.byte(names.indexOf(value)),
    read: (from) => from.enumName(names),
  }),
  possible({ value }) {
    const encoding = compile(value);
    return {
      bytesMin: 1,
      write(writer, of) {
        writer.byte(of === undefined ? 0 : 1);
        if (of !== undefined) encoding.write(writer, of);
      },
      read: (reader) => (reader.flags(1) === 0 ? undefined : encoding.read(reader)),
    };
  },
  listOf({ item, max }) {
    const encoding = compile(item);
    return {
      bytesMin: 4,
      write(writer, values: readonly unknown[]) {
        writer.count(values.length);
        for (const value of values) encoding.write(writer, value);
      },
      read(reader) {
        const values: unknown[] = [];
        for (let left = reader.count(max, encoding.bytesMin); left > 0; left--)
          values.push(encoding.read(reader));
        return values;
      },
    };
  },
  objectOf: createRecordEncoding,
  variants: createUnionEncoding,
  checked: (schema) =>
    withBytesMin(compile(schema.of).bytesMin, createCheckedEncoding(schema, compile(schema.of))),
  via: (schema) =>
    withBytesMin(compile(schema.of).bytesMin, createConvertingEncoding(schema, compile(schema.of))),
  nested: (schema) => withBytesMin(schema.bytesMin, createNestedEncoding(schema, compile)),
  prefixed({ of, constant }) {
    const encoding = compile(of);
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
  custom: ({ form }) => form,
});

function createRecordEncoding({ fields, make, variant }: DeclarationOfKind<'objectOf'>): AnyBinaryEncoding {
  const bitFieldNames: string[] = [];
  const valueFields: { name: string; form: AnyBinaryEncoding; mask: number; isKept: boolean }[] = [];
  const readers: Record<string, AnyBinaryEncoding & { readonly value: AnyBinaryEncoding }> = {};
  let nextPresenceBit = 1;
  for (const [name, field] of Object.entries(fields)) {
    const isOptional = field.kind === 'optional';
    const value = compile(isOptional ? field.value : field);
    readers[name] = { ...value, value };
    if (field.kind === 'bit') bitFieldNames.push(name);
    else
      valueFields.push({
        name,
        form: value,
        mask: isOptional ? nextPresenceBit : 0,
        isKept: !isOptional || field.missing === 'undefined',
      });
    if (isOptional) nextPresenceBit *= 2;
  }
  const optionals = valueFields.filter(({ mask }) => mask > 0);
  const presenceMask = nextPresenceBit - 1;
  const bitFieldMask = 2 ** bitFieldNames.length - 1;
  const maskBytes = Math.min(1, presenceMask) + Math.min(1, bitFieldMask);
  return {
    bytesMin: valueFields.reduce(
      (sum, { form: { bytesMin }, mask }) => sum + (mask === 0 ? bytesMin : 0),
      maskBytes,
    ),
    write(writer, value: Readonly<Record<string, unknown>>) {
      let presentBits = 0;
      if (presenceMask > 0) {
        for (const { name, mask } of optionals) if (value[name] !== undefined) presentBits |= mask;
        writer.byte(presentBits);
      }
      for (const { name, form, mask } of valueFields)
        if ((presentBits & mask) === mask) form.write(writer, value[name]);
      if (bitFieldMask === 0) return;
      let setBits = 0;
      for (let i = 0; i < bitFieldNames.length; i++)
        if (value[at(bitFieldNames, i)] === true) setBits |= 1 << i;
      writer.byte(setBits);
    },
    read(reader) {
      const presentBits = presenceMask === 0 ? 0 : reader.flags(presenceMask);
      if (make !== undefined) return make(readers, reader, presentBits);
      const value: Record<string, unknown> = variant === undefined ? {} : { kind: variant };
      for (const { name, form, mask, isKept } of valueFields) {
        if ((presentBits & mask) === mask) value[name] = form.read(reader);
        else if (isKept) value[name] = undefined;
      }
      if (bitFieldMask === 0) return value;
      const setBits = reader.flags(bitFieldMask);
      for (let i = 0; i < bitFieldNames.length; i++) value[at(bitFieldNames, i)] = (setBits & (1 << i)) !== 0;
      return value;
    },
  };
}

function createUnionEncoding({ of }: DeclarationOfKind<'variants'>): AnyBinaryEncoding {
  const byCode: AnyBinaryEncoding[] = [];
  const byKind: Record<string, { readonly code: number; readonly record: AnyBinaryEncoding }> = {};
  for (const [kind, { number, value }] of Object.entries(of)) {
    const code = number - 1;
    assert(byCode[code] === undefined, 'Two variants have one code');
    const record = compile(value);
    byCode[code] = record;
    byKind[kind] = { code, record };
  }
  return {
    bytesMin: 1 + Math.min(...byCode.map(({ bytesMin }) => bytesMin)),
    write(writer, value: { readonly kind: string }) {
      const { code, record } = defined(byKind[value.kind], 'variant');
      writer.byte(code);
      record.write(writer, value);
    },
    read(reader) {
      const code = reader.byte();
      const record = byCode[code];
      if (record === undefined) throw reader.createError(`kind is 0x${code.toString(16)}`);
      return record.read(reader);
    },
  };
}
