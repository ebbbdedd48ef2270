/**
 * Compiles the declarations of schema.ts to Protobuf encoders and decoders. Default values are omitted. Unknown fields are
 * skipped, so that newer versions can add fields. A union is a message with one field.
 */
import { defined } from '../assert.ts';
import { BinaryReader } from './reader-writer.ts';
import { utf8 } from '../bytes.ts';
import {
  type Declaration,
  type DeclarationOf,
  checkedForm,
  nestedForm,
  compilerOf,
  viaForm,
} from './declaration.ts';
import { type Layout, type Sparse, listOf, objectOf } from './schema.ts';
import { wrapped, isLeftOut, propertiesOf, valueOfInteger } from './defaults.ts';
import { ProtobufWriter } from './protobuf-writer.ts';

/** The wire type is the lowest three bits of a tag. The other bits are the field number. */
const VARINT = 0;
const FIXED64 = 1;
const DELIMITED = 2;
const FIXED32 = 5;
const UINT32_MAX = 0xffff_ffff;

interface Form {
  readonly wire: typeof VARINT | typeof FIXED64 | typeof DELIMITED;
  /** Writes the value without its tag and length. */
  write(this: void, writer: ProtobufWriter, value: unknown): void;
  /** @param length the length of the value, if its wire type is `DELIMITED` */
  read(this: void, reader: BinaryReader, length: number): unknown;
}

const integer = (layout: DeclarationOf<'integer' | 'bigInteger' | 'oneOf'>): Form => ({
  wire: VARINT,
  write: (to, it: number | bigint) => to.integer(it),
  read: (from) =>
    valueOfInteger(layout, from.varint()) ?? refuse(from, 'an integer or enum value is out of range'),
});
const flag: Form = {
  wire: VARINT,
  write: (to, it) => to.natural(it === true ? 1 : 0),
  read: (from) => from.varint() !== 0,
};
const latin1: Form = {
  wire: DELIMITED,
  write: (to, it: string) => to.latin1(it),
  read: (from, length) => from.characters(length),
};

const formOf: (layout: Declaration) => Form = compilerOf({
  // This is by far the most frequent kind, so it avoids the cost of `valueOfInteger`.
  natural: ({ min, max }) => ({
    wire: VARINT,
    write: (to, it: number) => to.natural(it),
    read(from) {
      const value = from.varint();
      return value >= min && value <= max ? value : refuse(from, `${value} is out of range`);
    },
  }),
  integer,
  bigInteger: integer,
  float: ({ min }) => ({
    wire: FIXED64,
    write: (to, it: number) => to.float(it),
    read: (from) => from.float(min),
  }),
  bytes: ({ max }) => ({
    wire: DELIMITED,
    write: (to, it: Uint8Array) => to.bytes(it),
    read: (from, length) => from.bytes(max, length),
  }),
  text: ({ charsMax }) => ({
    wire: DELIMITED,
    write: (to, it: string) => to.bytes(utf8(it)),
    read: (from, length) => from.text(charsMax, length),
  }),
  latin1: () => latin1,
  flag: () => flag,
  bit: () => flag,
  mark: () => flag,
  oneOf: (layout) => ({
    ...integer(layout),
    write: (to, it: string | number) => to.integer(typeof it === 'number' ? it : layout.names.indexOf(it)),
  }),
  possible: ({ value }) => formOf(value),
  listOf: (layout) => formOf(wrapped(layout)),
  objectOf: recordForm,
  variants: unionForm,
  checked: (layout) => ({ wire: formOf(layout.of).wire, ...checkedForm(layout, formOf(layout.of)) }),
  via: (layout) => ({ wire: formOf(layout.of).wire, ...viaForm(layout, formOf(layout.of)) }),
  nested: (layout) => ({ wire: DELIMITED, ...nestedForm(layout, formOf) }),
  prefixed: ({ of }) => formOf(of),
  custom: ({ of }) => formOf(of),
});

function refuse(reader: BinaryReader, state: string): never {
  throw reader.refused(state);
}

function writeField(writer: ProtobufWriter, number: number, form: Form, value: unknown): void {
  const { wire } = form;
  const before = writer.length;
  form.write(writer, value);
  if (wire === DELIMITED) writer.natural(writer.length - before);
  writer.natural(number * 8 + wire);
}

function readField(reader: BinaryReader, tag: number, form: Form): unknown {
  if ((tag & 7) !== form.wire) throw reader.refused(`field ${tag >>> 3} has wire type ${tag & 7}`);
  return form.read(reader, form.wire === DELIMITED ? readUint32(reader) : 0);
}

/** Reads one item of a repeated field, or all items of a packed one. */
function readItems(reader: BinaryReader, tag: number, form: Form, max: number, items: unknown[]): void {
  const isPacked = (tag & 7) === DELIMITED && form.wire !== DELIMITED;
  const end = isPacked ? readUint32(reader) + reader.offset : 0;
  if (!isPacked) items.push(readField(reader, tag, form));
  while (reader.offset < end && items.length <= max) items.push(form.read(reader, 0));
  if (items.length > max) throw reader.refused(`more than ${max} items`);
  if (isPacked && reader.offset !== end) throw reader.refused('a number is longer than its field');
}

function skipField(reader: BinaryReader, tag: number): void {
  const wire = tag & 7;
  if (tag < 8) throw reader.refused('there is no field 0');
  if (wire === VARINT) reader.varint();
  else if (wire === DELIMITED) reader.bytes(UINT32_MAX, readUint32(reader));
  else if (wire === FIXED64 || wire === FIXED32) reader.bytes(8, wire === FIXED64 ? 8 : 4);
  else throw reader.refused(`wire type ${wire}`);
}

/** Reads a tag or a length. */
function readUint32(reader: BinaryReader): number {
  const value = reader.varint();
  return typeof value === 'number' && value <= UINT32_MAX
    ? value
    : refuse(reader, `${value} is out of range`);
}

function recordForm(layout: DeclarationOf<'objectOf'>): Form {
  const { properties, empty } = propertiesOf(layout);
  const known = properties.map((property) => ({
    ...property,
    form: formOf(property.list?.item ?? property.value),
  }));
  const backwards = known.toReversed();
  const required = known.filter(({ isRequired }) => isRequired);
  const byNumber: (typeof known)[number][] = [];
  for (const property of known) byNumber[property.number] = property;
  return {
    wire: DELIMITED,
    write(writer, value: Readonly<Record<string, unknown>>) {
      for (const property of backwards) {
        const of = value[property.name];
        if (isLeftOut(property, of)) continue;
        const { number, form } = property;
        if (!Array.isArray(of) || property.list === undefined) writeField(writer, number, form, of);
        else for (let i = of.length - 1; i >= 0; i--) writeField(writer, number, form, of[i]);
      }
    },
    read(reader, length) {
      const end = reader.offset + length;
      const value: Record<string, unknown> = { ...empty };
      while (reader.offset < end) {
        const tag = readUint32(reader);
        const property = byNumber[tag >>> 3];
        if (property === undefined) skipField(reader, tag);
        else if (property.list === undefined) value[property.name] = readField(reader, tag, property.form);
        else {
          const { name, form, list, zero } = property;
          const before = value[name];
          const items: unknown[] = Array.isArray(before) && before !== zero ? before : [];
          readItems(reader, tag, form, list.max, items);
          value[name] = items;
        }
      }
      if (reader.offset !== end) throw reader.refused('a field is longer than its message');
      for (const { name } of required)
        if (value[name] === undefined) throw reader.refused(`${name} is missing`);
      return value;
    },
  };
}

/** Encodes a union as a `oneof`. If several fields are present, the last one wins, as always in Protobuf. */
function unionForm({ of }: DeclarationOf<'variants'>): Form {
  const byKind: Record<string, { readonly number: number; readonly record: Form }> = {};
  const byNumber: (Form | undefined)[] = [];
  for (const [kind, { number, value }] of Object.entries(of)) {
    const record = formOf(value);
    byKind[kind] = { number, record };
    byNumber[number] = record;
  }
  return {
    wire: DELIMITED,
    write(writer, value: { readonly kind: string }) {
      const { number, record } = defined(byKind[value.kind], 'variant');
      writeField(writer, number, record, value);
    },
    read(reader, length) {
      const end = reader.offset + length;
      let value: unknown;
      while (reader.offset < end) {
        const tag = readUint32(reader);
        const record = byNumber[tag >>> 3];
        if (record === undefined) skipField(reader, tag);
        else value = readField(reader, tag, record);
      }
      if (reader.offset !== end) throw reader.refused('a field is longer than its message');
      return value ?? refuse(reader, 'a oneof has no known field set');
    },
  };
}

export interface ProtobufCodec<T> {
  /** Returns a view of the message, preceded by `room` free bytes. Short messages share their memory. */
  encode(value: Sparse<T>, room?: number): Uint8Array;
  /**
   * Byte strings in the result are views of `from`, which must not change while they are in use.
   *
   * @throws OxideError `bad_request`
   */
  decode(from: Uint8Array): T;
}

let idle: ProtobufWriter | undefined;

/** The schema must describe an object or a union. */
export function protobufOf<T>(layout: Layout<T>): ProtobufCodec<T>;
export function protobufOf(layout: Declaration): ProtobufCodec<unknown> {
  const form = formOf(layout);
  return {
    encode(value, room = 0) {
      const writer = idle ?? new ProtobufWriter();
      idle = undefined; // The encoder may throw, or encode another value before it returns.
      form.write(writer, value);
      idle = writer;
      return writer.cut(room);
    },
    decode: (from) => form.read(new BinaryReader(from, 0, from.length, 'message'), from.length),
  };
}

/** Encodes a list in Protobuf, as one message or several if it is long, and decodes such a message. */
export interface ProtobufListCodec<T> {
  /**
   * @param bytesMax a message exceeds this size by at most one item
   * @param room the number of free bytes before each message
   * @returns the messages, of which the short ones share their memory
   */
  encode(items: readonly T[], bytesMax: number, room?: number): readonly Uint8Array[];
  /** See {@link ProtobufCodec.decode}. */
  decode(from: Uint8Array): readonly T[];
}

/** @param itemsMax the maximum number of items in one message */
export function protobufListOf<T>(item: Layout<T>, itemsMax: number): ProtobufListCodec<T> {
  const form = formOf(item);
  const list = protobufOf(objectOf({ items: listOf(item, itemsMax) }));
  return {
    encode(items, bytesMax, room = 0) {
      const writer = idle ?? new ProtobufWriter();
      idle = undefined;
      const messages: Uint8Array[] = [];
      let count = 0;
      // The writer works backwards, so the last item is written first.
      for (let i = items.length - 1; i >= 0; i--) {
        writeField(writer, 1, form, items[i]);
        count += 1;
        if (i > 0 && count < itemsMax && writer.length < bytesMax) continue;
        messages.push(writer.cut(room));
        count = 0;
      }
      idle = writer;
      return messages.toReversed();
    },
    decode: (from) => list.decode(from).items,
  };
}
