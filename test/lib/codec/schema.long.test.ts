import { describe, expect, test } from 'vitest';
import { AssertionError } from '../../../src/lib/assert.ts';
import { createJsonCodec } from '../../../src/lib/codec/json.ts';
import { createProtobufCodec } from '../../../src/lib/codec/protobuf.ts';
import {
  type Schema,
  bigInteger,
  bigNatural,
  packedBool,
  bytes,
  checked,
  createCodec,
  custom,
  bool,
  float,
  integer,
  latin1,
  array,
  literalTrue,
  natural,
  clampedInteger,
  recursive,
  struct,
  enumeration,
  optional,
  orUndefined,
  prefixed,
  text,
  taggedUnion,
  converted,
} from '../../../src/lib/codec/schema.ts';
import { OxideError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import { generateValue } from '../../support/any-value.ts';

const toHex = (value: Uint8Array): string => Buffer.from(value).toString('hex');

describe('natural()', () => {
  const codec = createCodec('number', natural());

  test('encodes every value up to the largest safe integer in the fewest possible bytes', () => {
    for (let power = 0; power <= 53; power++) {
      for (const value of [2 ** power - 1, 2 ** power].filter(Number.isSafeInteger)) {
        const encoded = codec.encode(value);
        expect(encoded).toHaveLength(Math.max(1, Math.ceil(value.toString(2).length / 7)));
        expect(codec.decode(encoded)).toBe(value);
      }
    }
  });

  test.each([-1, 1.5, 2 ** 53, Infinity, Number.NaN])('cannot encode %d', (value) => {
    expect(() => codec.encode(value)).toThrow(AssertionError);
  });
});

describe('struct()', () => {
  const codec = createCodec(
    'thing',
    struct({
      shown: packedBool,
      left: optional(natural()),
      number: natural(),
      maybe: orUndefined(text(10)),
      marked: optional(literalTrue),
      hidden: packedBool,
    }),
  );

  test('records in the first byte which optional fields are present, and packs the `bit` fields into the last byte', () => {
    const allFields = { shown: false, left: 7, number: 8, maybe: 'é', marked: true, hidden: true } as const;
    // The expected bytes are the presence bits, the values 7, 8 and 'é' (with its length), and the packed `bit` fields.
    expect(toHex(codec.encode(allFields))).toBe(['07', '07', '08', '02000000c3a9', '02'].join(''));
    expect(codec.decode(codec.encode(allFields))).toStrictEqual(allFields);
    const requiredFields = { shown: true, number: 8, maybe: undefined, hidden: false };
    expect(toHex(codec.encode(requiredFields))).toBe('000801');
    expect(codec.decode(codec.encode(requiredFields))).toStrictEqual(requiredFields);
  });

  test('rejects bits that belong to no field', () => {
    expect(() => codec.decode(Uint8Array.of(8, 8, 1))).toThrow(OxideError);
    expect(() => codec.decode(Uint8Array.of(0, 8, 4))).toThrow(OxideError);
  });
});

describe('createCodec()', () => {
  test('round-trips long and short byte strings in order, and the encoding has its own buffer', () => {
    const codec = createCodec('list', array(bytes()));
    const parts = [5_000, 3, 0, 4_096, 4_097, 70_000].map((length) => new Uint8Array(length).fill(length));
    const encoded = codec.encode(parts);
    expect(encoded.buffer.byteLength).toBe(encoded.length);
    expect(codec.decode(encoded)).toEqual(parts);
    expect(codec.encode([])).toHaveLength(4);
  });

  test('encodeShared() produces the same bytes as encode(), and later calls do not overwrite them', () => {
    const codec = createCodec('list', array(bytes()));
    const random = new Random('shared');
    const lists = Array.from({ length: 500 }, (_, i) =>
      Array.from({ length: random.int(0, 4) }, () => new Uint8Array(random.int(0, i % 50 === 0 ? 9_000 : 300)).fill(i)),
    );
    const sharedEncodings = lists.map((list) => codec.encodeShared(list));
    expect(new Set(sharedEncodings.map(({ buffer }) => buffer)).size).toBeLessThan(100);
    for (const [i, list] of lists.entries()) {
      expect(toHex(sharedEncodings[i] ?? new Uint8Array())).toBe(toHex(codec.encode(list)));
    }
    const numbersCodec = createCodec('numbers', array(natural()));
    expect(() => numbersCodec.encodeShared([1, -1])).toThrow(AssertionError);
    expect(numbersCodec.decode(numbersCodec.encodeShared([1, 2]))).toEqual([1, 2]);
  });

  test('can be called from inside another encode(), and still works after an encode() has thrown', () => {
    const inner = createCodec('inner', text(10));
    const outer = createCodec(
      'outer',
      array(
        converted(
          bytes(),
          (value: string) => inner.encode(value),
          (encoded) => inner.decode(encoded),
        ),
      ),
    );
    expect(outer.decode(outer.encode(['a', 'b']))).toEqual(['a', 'b']);
    const numbersCodec = createCodec('numbers', array(natural()));
    expect(() => numbersCodec.encode([1, -1])).toThrow(AssertionError);
    expect(numbersCodec.decode(numbersCodec.encode([1, 2]))).toEqual([1, 2]);
  });

  test('rejects NaN, and accepts infinity', () => {
    const codec = createCodec('float', float());
    expect(codec.decode(codec.encode(-Infinity))).toBe(-Infinity);
    expect(codec.decodeIfValid(codec.encode(Number.NaN))).toBeUndefined();
  });
});

describe('nested()', () => {
  type Tree = { readonly kind: 'leaf' } | { readonly kind: 'node'; readonly children: readonly Tree[] };
  const children = array(recursive((): Schema<Tree> => tree, 1, 3));
  const tree: Schema<Tree> = taggedUnion({ leaf: [1, {}], node: [2, { children }] });
  const codec = createCodec('tree', tree);
  const buildTree = (depth: number): Tree =>
    depth === 0 ? { kind: 'leaf' } : { kind: 'node', children: [buildTree(depth - 1), { kind: 'leaf' }] };

  test('allows nesting up to the limit, and no deeper', () => {
    expect(codec.decode(codec.encode(buildTree(3)))).toEqual(buildTree(3));
    expect(() => codec.encode(buildTree(4))).toThrow('Nested too deeply');
    const deeplyNestedBytes = Uint8Array.from(Array.from({ length: 100_000 }, () => [2, 1, 0, 0, 0]).flat());
    expect(() => codec.decode(deeplyNestedBytes)).toThrow('nested deeper than 3');
    expect(codec.decode(codec.encode(buildTree(3)))).toEqual(buildTree(3));
  });
});

describe('the binary, Protobuf and JSON codecs', () => {
  type Tree = { readonly kind: 'leaf'; readonly mark?: true } | { readonly kind: 'node'; readonly of: readonly Tree[] };
  const tree: Schema<Tree> = taggedUnion({
    leaf: [0, { mark: optional(literalTrue) }],
    node: [7, { of: array(recursive((): Schema<Tree> => tree, 1, 9)) }],
  });
  const schemaWithAllFieldKinds = struct({
    naturals: array(natural()),
    small: natural(5, 9),
    integer,
    nearest: clampedInteger,
    signed: bigInteger,
    unsigned: bigNatural,
    float: float(),
    bytes: bytes(),
    text: text(50),
    latin1,
    flag: bool,
    bits: struct({ bit: packedBool }),
    name: enumeration('a', 'b'),
    optional: optional(array(bool)),
    orUndefined: orUndefined(text(3)),
    lists: array(array(array(enumeration('x', 'y')))),
    checked: checked(natural(), (it) => (it % 2 === 0 ? undefined : 'odd')),
    via: converted(natural(), (value: string) => Number(value), String),
    tree,
    custom: custom(latin1, { bytesMin: 0, write: (to, it) => to.latin1(it), read: (from) => from.latin1() }),
    prefixed: prefixed(9, array(natural())),
  });

  test('round-trip random values of a schema that uses every kind of field', () => {
    const binary = createCodec('everything', schemaWithAllFieldKinds);
    const protobuf = createProtobufCodec(schemaWithAllFieldKinds);
    const json = createJsonCodec(schemaWithAllFieldKinds);
    const random = new Random('everything');
    for (let i = 0; i < 500; i++) {
      const value = generateValue(schemaWithAllFieldKinds, random);
      expect(binary.decode(binary.encode(value))).toEqual(value);
      expect(protobuf.decode(protobuf.encode(value))).toEqual(value);
      const decodedFromJson = json.fromJson(JSON.parse(JSON.stringify(json.toJson(value))));
      expect(toHex(binary.encode(decodedFromJson))).toBe(toHex(binary.encode(value)));
    }
  });
});
