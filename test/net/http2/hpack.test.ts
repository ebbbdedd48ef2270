import { describe, expect, test } from 'vitest';
import { toLatin1 } from '../../../src/lib/bytes.ts';
import { Random } from '../../../src/lib/random.ts';
import { type HeaderField, Http2Code, Http2Error } from '../../../src/net/http2/frames.ts';
import { FieldReader, encodeFields } from '../../../src/net/http2/hpack.ts';
import { decodeHuffman } from '../../../src/net/http2/huffman.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { LONG } from '../../support/tags.ts';

function formatFields(fields: readonly HeaderField[]): readonly string[] {
  return fields.map(({ name, value }) => `${name}: ${value}`);
}

/** Decodes the blocks in order, as one connection would. */
function decodeBlocks(...blocks: readonly string[]): readonly (readonly string[])[] {
  const reader = new FieldReader();
  return blocks.map((block) => formatFields(reader.read(Buffer.from(block.replaceAll(' ', ''), 'hex'))));
}

/** Returns the error code with which decoding a block fails. */
function getErrorCode(block: Uint8Array): number | undefined {
  try {
    new FieldReader().read(block);
  } catch (error) {
    if (error instanceof Http2Error) return error.code;
    throw error;
  }
  return undefined;
}

describe('FieldReader reads the examples of RFC 7541', () => {
  const requests = [
    [':method: GET', ':scheme: http', ':path: /', ':authority: www.example.com'],
    [':method: GET', ':scheme: http', ':path: /', ':authority: www.example.com', 'cache-control: no-cache'],
    [':method: GET', ':scheme: https', ':path: /index.html', ':authority: www.example.com', 'custom-key: custom-value'],
  ];

  test('C.3, without Huffman coding', () => {
    const blocks = [
      '8286 8441 0f77 7777 2e65 7861 6d70 6c65 2e63 6f6d',
      '8286 84be 5808 6e6f 2d63 6163 6865',
      '8287 85bf 400a 6375 7374 6f6d 2d6b 6579 0c63 7573 746f 6d2d 7661 6c75 65',
    ];
    expect(decodeBlocks(...blocks)).toEqual(requests);
  });

  test('C.4, with Huffman coding', () => {
    const blocks = [
      '8286 8441 8cf1 e3c2 e5f2 3a6b a0ab 90f4 ff',
      '8286 84be 5886 a8eb 1064 9cbf',
      '8287 85bf 4088 25a8 49e9 5ba9 7d7f 8925 a849 e95b b8e8 b4bf',
    ];
    expect(decodeBlocks(...blocks)).toEqual(requests);
  });

  test('C.6, with evictions from a table of 256 bytes', () => {
    const blocks = [
      '3fe1 01 4882 6402 5885 aec3 771a 4b61 96d0 7abe 9410 54d4 44a8 2005 9504 0b81 66e0 82a6 2d1b ff6e 919d 29ad 1718 63c7 8f0b 97c8 e9ae 82ae 43d3',
      '4883 640e ffc1 c0bf',
      '88c1 6196 d07a be94 1054 d444 a820 0595 040b 8166 e084 a62d 1bff c05a 839b d9ab 77ad 94e7 821d d7f2 e6c7 b335 dfdf cd5b 3960 d5af 2708 7f36 72c1 ab27 0fb5 291f 9587 3160 65c0 03ed 4ee5 b106 3d50 07',
    ];
    const locationHeader = 'location: https://www.example.com';
    const date = 'date: Mon, 21 Oct 2013 20:13:21 GMT';
    expect(decodeBlocks(...blocks)).toEqual([
      [':status: 302', 'cache-control: private', date, locationHeader],
      [':status: 307', 'cache-control: private', date, locationHeader],
      [
        ':status: 200',
        'cache-control: private',
        'date: Mon, 21 Oct 2013 20:13:22 GMT',
        locationHeader,
        'content-encoding: gzip',
        'set-cookie: foo=ASDJKHQKBZXOQWEOPIUAXQWEOIU; max-age=3600; version=1',
      ],
    ]);
  });
});

describe('FieldReader', () => {
  test('knows the static table', () => {
    const indexedFields = [1, 8, 16, 38, 61].map((index) => (0x80 + index).toString(16));
    expect(decodeBlocks(indexedFields.join(''))).toEqual([
      [':authority: ', ':status: 200', 'accept-encoding: gzip, deflate', 'host: ', 'www-authenticate: '],
    ]);
  });

  test('empties the table when its size is 0, or when a field is larger than the table', () => {
    const reader = new FieldReader();
    // This adds the field "a: b" to the dynamic table, whose newest entry has the index 62.
    const indexedLiteral = Buffer.from([0x40, 1, 97, 1, 98]);
    const oversizedLiteral = Buffer.concat([Buffer.from([0x40, 1, 97, 0x7f, 0xa1, 0x1f]), Buffer.alloc(4128, 'x')]);
    const newestEntryRef = Buffer.of(0x80 | 62);
    expect(formatFields(reader.read(Buffer.concat([indexedLiteral, newestEntryRef])))).toEqual(['a: b', 'a: b']);
    // 0x20 sets the size of the table to 0.
    expect(reader.read(Buffer.of(0x20))).toEqual([]);
    expect(() => reader.read(newestEntryRef)).toThrow('Index is in neither the static nor the dynamic table');
    // The first three bytes set the size back to 4,096.
    reader.read(Buffer.concat([Buffer.of(0x3f, 0xe1, 0x1f), indexedLiteral]));
    expect(reader.read(oversizedLiteral)).toHaveLength(1);
    expect(() => reader.read(newestEntryRef)).toThrow(Http2Error);
  });

  test('caches a repeated block only if it always decodes to the same fields', () => {
    const [addA1, addA2, newestRef, staticBlock] = ['4001 61 01 31', '4001 61 01 32', 'be', '82 84 0001 62 01 33'];
    const staticLines = [':method: GET', ':path: /', 'b: 3'];
    const blocks = [
      staticBlock,
      addA1,
      newestRef,
      staticBlock,
      addA2,
      newestRef,
      ...Array.from({ length: 9 }, () => staticBlock),
    ];
    expect(decodeBlocks(...blocks)).toEqual([
      staticLines,
      ['a: 1'],
      ['a: 1'],
      staticLines,
      ['a: 2'],
      ['a: 2'],
      ...Array.from({ length: 9 }, () => staticLines),
    ]);
  });

  const { compression, protocol, enhanceYourCalm } = Http2Code;
  test.each<[string, number[], number]>([
    ['a table that is larger than we allow', [0x3f, 0xe2, 0x1f], compression],
    ['a table size update after a field', [0x82, 0x20], compression],
    ['a field with index 0', [0x80], compression],
    ['a name index beyond both tables', [0x7f, 0x00, 0x00], compression],
    ['a string that is longer than the block', [0x40, 2, 97], compression],
    ['an integer with too many continuation bytes', [0xff, 0x80, 0x80, 0x80, 0x80, 0x80, 0x00], compression],
    ['a truncated integer', [0xff], compression],
    ['a value that is missing', [0x40, 1, 97], compression],
    ['a Huffman string that contains the EOS symbol', [0x40, 1, 97, 0x84, 0xff, 0xff, 0xff, 0xff], compression],
    ['Huffman padding of more than seven bits', [0x40, 1, 97, 0x82, 0x1f, 0xff], compression],
    ['Huffman padding of zeros', [0x40, 1, 97, 0x81, 0x18], compression],
    ['an empty name', [0x40, 0, 0], protocol],
    ['a space in a name', [0x40, 3, 97, 32, 98, 0], protocol],
    ['a NUL byte in a value', [0x41, 1, 0], protocol],
    ['fields of more than 64 KiB', Array.from({ length: 2000 }, () => 0x90), enhanceYourCalm],
  ])('rejects %s', (_name, block, code) => {
    expect(getErrorCode(Uint8Array.from(block))).toBe(code);
  });
});

test('decodeHuffman() knows the codes of all bytes', () => {
  // These are the bytes from 0 to 255, encoded by another implementation.
  const encoded = Buffer.from(
    '/8f//Y///+L///4////k///+X///5v///n///+j//+r////z///6f///q////9///+v///7P///t///+7///7////w////H///8v////v///z////T///9f///2////f///+P///5////r///+1P4/n/r/yr8f6/r+/n/f0suwAImWm3HXn7n3//IP+/8/9Q3b1/BhxY8mXNn0adWvZt3b+HHl+c/3/3//w/+f/kX/9HGSQss05unWimo9faxCbe/jz69//7/n/7/9////z//m//9L//n//6P//T//9T//1f//s//+t//9r//7f//3P//u///e///r//+////Z///b//6///4P//7v//w///i///H//+T//uf/+x//+X//2f//zf//n///v//9r//u//9P//t//+5//+j//9P//e///V//7v//vf//4f/9///3///1///s//8H//h//+D//xf//t//+H//93//7//+r//4v//j//+T//+H//y///N///H///g///4f/+v//j//8///8v//o///2f//8X///H///yf//97///v///8v//+P//+3//l//4///+b///wf//+H///n///8X//+X//k//8v///R///0////7///4////J///5f/+z///P//t//83//0//+f//0f//z//+r//6///93//+////T///X///q///p///1///+b///s///7f///P///6P///T///6v///X////3///s///9v///u///9////w///7vw==',
    'base64',
  );
  const allBytes = Uint8Array.from({ length: 256 }, (_, byte) => byte);
  expect(decodeHuffman(encoded, 0, encoded.length)).toBe(toLatin1(allBytes));
});

test('encodeFields() writes blocks that decode the same in any state of the reader', () => {
  const fields = [
    { name: ':status', value: '200' },
    { name: 'content-type', value: 'application/grpc' },
    { name: 'grpc-message', value: 'x'.repeat(126) },
    { name: 'x', value: 'y'.repeat(50_000) },
    { name: 'long', value: 'z'.repeat(127) },
    { name: 'empty', value: '' },
  ];
  const block = encodeFields(fields);
  expect(block[0]).toBe(0x88);
  const reader = new FieldReader();
  expect(reader.read(block)).toEqual(fields);
  expect(reader.read(encodeFields(fields.slice(0, 2)))).toEqual(fields.slice(0, 2));
});

test('FieldReader throws only Http2Error on corrupted blocks', { ...LONG, timeout: 60_000 }, () => {
  const random = new Random('header fields');
  const generateField = (): HeaderField => ({
    name: random.pick([':path', ':method', 'te', 'user-agent', 'x']),
    value: random.pick(['GET', 'trailers', '/etcdserverpb.KV/Range', 'grpc-go/1.59.0']),
  });
  const huffmanBlock = Buffer.from('418cf1e3c2e5f23a6ba0ab90f4ff408825a849e95ba97d7f8925a849e95bb8e8b4bf', 'hex');
  const rounds = scaleIterations(250_000);
  let rejectedCount = 0;
  let reader = new FieldReader();
  for (let round = 0; round < rounds; round++) {
    const parts = [encodeFields([generateField(), generateField()]), huffmanBlock, Buffer.of(random.int(0x80, 0xff))];
    const block = Buffer.concat(random.toShuffled(parts));
    // Setting this bit turns a plain literal into one that is added to the dynamic table.
    if (random.chance(0.5)) block[0] = (block[0] ?? 0) | 0x40;
    for (let i = random.int(0, 3); i > 0; i--) block[random.int(0, block.length - 1)] = random.int(0, 255);
    try {
      reader.read(random.chance(0.2) ? block.subarray(0, random.int(0, block.length)) : block);
    } catch (error) {
      if (!(error instanceof Http2Error)) throw error;
      rejectedCount += 1;
      reader = new FieldReader();
    }
  }
  // The fuzzing is useful only if some blocks are rejected and some are accepted.
  expect(rejectedCount).toBeGreaterThan(rounds / 5);
  expect(rejectedCount).toBeLessThan(0.95 * rounds);
});

test('FieldReader caches a copy of a block, so the caller may reuse the buffer', () => {
  const reader = new FieldReader();
  const chunk = Buffer.of(0x82);
  expect(formatFields(reader.read(chunk))).toEqual([':method: GET']);
  chunk[0] = 0x83;
  expect(formatFields(reader.read(chunk))).toEqual([':method: POST']);
});

test('FieldReader decodes references to the dynamic table only once, until the table changes', () => {
  const reader = new FieldReader();
  const read = (hex: string): readonly HeaderField[] => reader.read(Buffer.from(hex, 'hex'));
  const [addField, newestField, emptyTable] = ['4001610131', 'be', '20'];

  read(addField);
  expect(read(newestField)).toBe(read(newestField));

  read(emptyTable);
  expect(() => read(newestField)).toThrow('neither the static nor the dynamic table');
});
