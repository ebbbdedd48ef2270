/**
 * Declares the schemas of messages and records. A declaration is plain data, from which four compilers generate encoders and
 * decoders: binary.ts for the log ({@link createCodec}), protobuf.ts, json.ts and tuples.ts. Limits are enforced when a message is
 * decoded. The sender is expected to have checked them before encoding.
 *
 * A field's number is its position in its record, starting at 1. A variant's number is its code, plus one in Protobuf, which has
 * no field 0. An enum name's number is its position among the names. Numbers never change, so new items must be appended.
 */
import { assert } from '../assert.ts';
import { compileBinaryEncoding } from './binary.ts';
import { BinaryReader, BinaryWriter } from './reader-writer.ts';
import { type OwnedBytes, isBytes } from '../bytes.ts';
import type {
  Declaration,
  Field,
  Fields,
  Optional,
  BinaryEncoding,
  Schema,
  TypeOf,
  RecordDecoder,
} from './declaration.ts';
import { OxideError } from '../errors.ts';

export type { Schema, TypeOf } from './declaration.ts';

/** A `TOMBSTONE_MARKER` in which any property may be missing, at any depth. A missing property has its default value, or is absent. */
export type Sparse<T> = T extends Uint8Array | string | number | bigint | boolean | undefined
  ? T
  : T extends readonly (infer Item)[]
    ? readonly Sparse<Item>[]
    : { readonly [K in keyof T]?: Sparse<T[K]> | undefined };

type FieldType<F> = [F] extends [Optional<infer L, infer Missing>]
  ? TypeOf<L> | (Missing extends 'undefined' ? undefined : never)
  : TypeOf<F>;
type AbsentName<F extends Fields> = {
  [K in keyof F]: F[K] extends { readonly missing: 'absent' } ? K : never;
}[keyof F];
export type RecordOf<F extends Fields> = {
  readonly [K in Exclude<keyof F, AbsentName<F>>]: FieldType<F[K]>;
} & {
  readonly [K in AbsentName<F>]?: FieldType<F[K]>;
};
type Variants = Readonly<Record<string, readonly [code: number, fields: Fields]>>;
type VariantOf<V extends Variants, K extends keyof V> = { readonly kind: K } & RecordOf<V[K][1]>;
type RecordDecoders<V extends Variants> = {
  readonly [K in keyof V]?: RecordDecoder<V[K][1], NoInfer<VariantOf<V, K>>>;
};

/** An integer from `min` to `max`, in as few bytes as it needs. */
export function natural(min = 0, max: number = Number.MAX_SAFE_INTEGER): Schema<number> {
  return { kind: 'natural', min, max, zero: min > 0 ? undefined : 0 };
}

/** A floating-point number that is at least `min`, and not NaN. */
export function float(min: number = -Infinity): Schema<number> {
  return { kind: 'float', min, zero: min > 0 ? undefined : 0 };
}

/** A safe integer of either sign, in eight bytes. */
export const integer: Schema<number> = { kind: 'integer', isNearest: false, zero: 0 };

/** An integer from programs that may use all 64 bits. An unsafe value is clamped to the nearest safe integer. */
export const nearestInteger: Schema<number> = { kind: 'integer', isNearest: true, zero: 0 };

/** A signed 64-bit integer. */
export const bigInteger: Schema<bigint> = { kind: 'bigInteger', isSigned: true, zero: 0n };

/** An unsigned 64-bit integer. */
export const bigNatural: Schema<bigint> = { kind: 'bigInteger', isSigned: false, zero: 0n };

/** A byte string. The decoder returns a view, not a copy. */
export function bytes(max = 0xffff_ffff): Schema<Uint8Array> {
  return { kind: 'bytes', max, zero: new Uint8Array(0) };
}

/** A string with one character per byte. */
export const latin1: Schema<string> = { kind: 'latin1', zero: '' };

/** Well-formed text. */
export function text(charsMax: number): Schema<string> {
  return { kind: 'text', charsMax, zero: '' };
}

/** A boolean that takes one byte. */
export const flag: Schema<boolean> = { kind: 'flag', zero: false };

/** A boolean that takes one bit. All bits of a record share one byte, which follows its other fields. */
export const bit: Schema<boolean> = { kind: 'bit', zero: false };

/** A field that has no value, and is only present or absent. Use it with {@link optional}. */
export const mark: Schema<true> = { kind: 'mark' };

/** One of the given names. Pass undefined to reserve the number of a name that was removed. */
export function enumeration<const T extends string>(...names: readonly (T | undefined)[]): Schema<T> {
  return { kind: 'oneOf', names, isOpen: false, zero: names[0] };
}

/** An enum that other programs may extend. An unknown name is decoded as its number. */
export function openEnumeration<const T extends string>(...names: readonly T[]): Schema<T | number> {
  return { kind: 'oneOf', names, isOpen: true, zero: names[0] };
}

/** A property that may be left out. */
export function optional<T>(value: Schema<T>): Optional<Schema<T>, 'absent'> {
  return { kind: 'optional', value, missing: 'absent' };
}

/** A property that may be undefined. */
export function orUndefined<T>(value: Schema<T>): Optional<Schema<T>, 'undefined'> {
  return { kind: 'optional', value, missing: 'undefined' };
}

/** A property with an explicit field number in Protobuf. */
export function numbered<F extends Field>(number: number, field: F): F {
  return { ...field, number };
}

/** A value or undefined, for use where it is not a property, as in a list. A leading byte tells whether the value is present. */
export function maybe<T>(value: Schema<T>): Schema<T | undefined> {
  return { kind: 'possible', value };
}

/** @param max the maximum number of items; the length of the input always bounds it too */
export function array<T>(item: Schema<T>, max = 0xffff_ffff): Schema<readonly T[]> {
  return { kind: 'listOf', item, max, zero: [] };
}

/**
 * An object. Its binary encoding is a byte that tells which optional properties are present (if it has any), then its fields in
 * order, then a byte with its bits.
 */
export function struct<F extends Fields>(
  fields: F,
  make?: RecordDecoder<F, RecordOf<F>>,
): Schema<RecordOf<F>>;
export function struct(fields: Fields, make?: RecordDecoder<Fields, object>): Declaration {
  return { kind: 'objectOf', fields, make };
}

/** A union of records that differ in `kind`. Its binary encoding is the variant's code in one byte, followed by the record. */
export function variants<V extends Variants>(
  of: V,
  make?: RecordDecoders<V>,
): Schema<{ [K in keyof V]: VariantOf<V, K> }[keyof V]>;
export function variants(
  of: Variants,
  make: Readonly<Record<string, RecordDecoder<Fields, object> | undefined>> = {},
): Declaration {
  const records = Object.entries(of).map(([kind, [code, fields]]) => {
    const value: Declaration = { kind: 'objectOf', fields, variant: kind, make: make[kind] };
    return [kind, { kind: 'optional', value, missing: 'absent', number: code + 1 }] as const;
  });
  return { kind: 'variants', of: Object.fromEntries(records) };
}

/** Extends a union with more variants. */
export function extendVariants<T, V extends Variants>(
  union: Schema<T>,
  more: V,
  make?: RecordDecoders<V>,
): Schema<T | { [K in keyof V]: VariantOf<V, K> }[keyof V]>;
export function extendVariants(
  union: Declaration,
  more: Variants,
  make?: RecordDecoders<Variants>,
): Declaration {
  const others: Declaration = variants(more, make);
  assert(union.kind === 'variants' && others.kind === 'variants', 'Only a union has variants');
  return { ...union, of: { ...union.of, ...others.of } };
}

/** Names an object or a union in the `.proto` file. A schema that is used in several places needs a name. */
export function named<L extends Declaration>(name: string, schema: L): L {
  return { ...schema, name };
}

/** Adds a condition that the type cannot express. `problem` describes an invalid value, and is undefined for a valid one. */
export function checked<T>(of: Schema<T>, problem: (value: T) => string | undefined): Schema<T> {
  return { kind: 'checked', of, problem };
}

/** Encodes a value as another type. `back` is the inverse of `to`, and returns undefined for what `to` never returns. */
export function via<T, U>(of: Schema<U>, to: (value: T) => U, back: (form: U) => T | undefined): Schema<T> {
  return { kind: 'via', of, to, back };
}

/** A recursive schema, at most `depthMax` levels deep. Its shortest encoding, `bytesMin`, cannot be computed yet. */
export function nested<T>(of: () => Schema<T>, bytesMin: number, depthMax: number): Schema<T> {
  return { kind: 'nested', of, bytesMin, depthMax };
}

/** Prefixes the binary encoding with a constant number. */
export function prefixed<T>(constant: number, of: Schema<T>): Schema<T> {
  return { kind: 'prefixed', constant, of };
}

/** Replaces the binary encoding with a hand-written one, for cases where it must be shorter or faster. */
export function custom<T>(of: Schema<T>, encoding: BinaryEncoding<T>): Schema<T> {
  return { kind: 'custom', of, form: encoding };
}

/** Encodes and decodes a `TOMBSTONE_MARKER` in the binary encoding of the log. */
export interface Codec<T> {
  /** The result has an ArrayBuffer of its own. */
  readonly encode: (value: T) => OwnedBytes;
  /** This is several times as fast as `encode`. Short results share, and keep alive, a buffer of a few kilobytes. */
  readonly encodeShared: (value: T) => Uint8Array;
  /**
   * Byte strings in the result are views of `from`. They keep it alive, and it must not change while they are in use.
   *
   * @throws OxideError `bad_request` for any input that `encode` would not produce
   */
  readonly decode: (from: Uint8Array, start?: number, end?: number) => T;
  /** Like {@link decode}, but accepts a value of any type and returns undefined instead of throwing. */
  readonly decodeIfValid: (from: unknown) => T | undefined;
}

/** A writer is not reused after it has encoded a value larger than this, so that its memory is freed. */
const IDLE_BYTES_MAX = 262_144;
let idleWriter: BinaryWriter | undefined;
let idleSharedWriter: BinaryWriter | undefined;

/** @param what names the message in errors */
export function createCodec<T>(what: string, schema: Schema<T>): Codec<T> {
  return createCustomCodec(what, compileBinaryEncoding(schema));
}

/** Like {@link createCodec}, but takes a hand-written encoding. */
export function createCustomCodec<T>(what: string, encoding: BinaryEncoding<T>): Codec<T> {
  const decode: Codec<T>['decode'] = (from, start = 0, end = from.length) => {
    const reader = new BinaryReader(from, start, end, what);
    const value = encoding.read(reader);
    reader.end();
    return value;
  };
  return {
    encode(value) {
      const writer = idleWriter ?? new BinaryWriter();
      idleWriter = undefined; // The encoder may throw, or encode another value before it returns.
      encoding.write(writer, value);
      const encoded = writer.finish();
      if (encoded.length <= IDLE_BYTES_MAX) idleWriter = writer;
      return encoded;
    },
    encodeShared(value) {
      const writer = idleSharedWriter ?? new BinaryWriter();
      idleSharedWriter = undefined;
      encoding.write(writer, value);
      idleSharedWriter = writer;
      return writer.cut();
    },
    decode,
    decodeIfValid(from) {
      try {
        return isBytes(from) ? decode(from) : undefined;
      } catch (error) {
        if (error instanceof OxideError) return undefined;
        throw error;
      }
    },
  };
}
