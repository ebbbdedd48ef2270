import { describe, expect, it } from 'vitest';
import { PLACEHOLDER_SESSION, decodeCommand, encodeCommand, writeSession } from '../../src/kv/command-codec.ts';
import type { Command } from '../../src/kv/command.ts';
import { createCas, createDelete, createPut } from '../../src/kv/operation.ts';
import { concatBytes, equalBytes, toLatin1, encodeUtf8 } from '../../src/lib/bytes.ts';
import { CorruptionError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import { scaleIterations } from '../support/iterations.ts';
import { createLogCommand } from '../support/requests.ts';
import { HOSTILE_BYTES, HOSTILE_KEYS } from './hostile.ts';

const SESSION = { id: 7, seq: 1, ackedBelow: 0 };
const LARGE_SESSION = {
  id: Number.MAX_SAFE_INTEGER,
  seq: Number.MAX_SAFE_INTEGER,
  ackedBelow: Number.MAX_SAFE_INTEGER,
};

function createCommands(key: string, bytes: Uint8Array): Command[] {
  const value = toLatin1(bytes);
  const sessionless: Command[] = [
    createLogCommand(createPut(key, value)),
    createLogCommand(createDelete(key)),
    createLogCommand(createCas(key, undefined, value)),
    createLogCommand(createCas(key, value, 'other')),
  ];
  return sessionless.flatMap((command) => [
    command,
    { ...command, session: SESSION },
    { ...command, session: LARGE_SESSION },
  ]);
}

const COMMANDS: readonly Command[] = [
  { kind: 'openSession', id: undefined },
  { kind: 'openSession', id: 2 ** 52 + 1 },
  ...HOSTILE_KEYS.flatMap((key, i) =>
    createCommands(key, HOSTILE_BYTES.at(HOSTILE_BYTES.length - 1 - i) ?? encodeUtf8('')),
  ),
  ...createCommands('k'.repeat(65_536), new Uint8Array(3_000).fill(0xa5)),
];

/** Returns the decoded command, or undefined if the bytes are rejected. Any other error is rethrown. */
function tryDecode(bytes: Uint8Array): Command | undefined {
  try {
    return decodeCommand(bytes);
  } catch (error) {
    if (error instanceof CorruptionError) return undefined;
    throw error;
  }
}

describe('encodeCommand(), decodeCommand()', () => {
  it('round-trip every kind of command, with hostile keys and values', () => {
    for (const command of COMMANDS) expect(decodeCommand(encodeCommand(command))).toEqual(command);
  });

  it('round-trip a command in the middle of a larger buffer', () => {
    for (const command of COMMANDS) {
      const buffer = concatBytes([encodeUtf8('before'), encodeCommand(command), encodeUtf8('after')]);
      expect(decodeCommand(buffer.subarray(6, buffer.length - 5))).toEqual(command);
    }
  });

  it('follow the documented format', () => {
    const session = { id: 0x0102, seq: 3, ackedBelow: 2 };
    const bytes = encodeCommand(createLogCommand(createCas('k\xff', 'a', 'bc'), session));
    expect(Buffer.from(bytes).toString('hex')).toBe(
      // The fields are: kind and flags, session id, seq, ackedBelow, key length, key, length of the expected value,
      // expected value, and new value.
      ['1103', '0201000000000000', '0300000000000000', '0200000000000000', '02000000', '6bff']
        .concat(['01000000', '61', '6263'])
        .join(''),
    );
  });

  it('decode a command at an offset in a buffer, and allow its session to be filled in after encoding', () => {
    for (const command of COMMANDS) {
      if (command.kind === 'openSession') continue;
      const { session = SESSION, operation } = command;
      const encoded = encodeCommand(createLogCommand(operation, PLACEHOLDER_SESSION));
      writeSession(encoded, session);
      const buffer = concatBytes([encodeUtf8('before'), encoded, encodeUtf8('after')]);
      expect(decodeCommand(buffer, 6, buffer.length - 5)).toEqual(createLogCommand(operation, session));
    }
  });
});

describe('encodeCommand()', () => {
  it('rejects a key that is not latin-1, and session numbers that are not safe integers', () => {
    expect(() => encodeCommand(createLogCommand(createDelete('Ā')))).toThrow('latin-1');
    expect(() => encodeCommand(createLogCommand(createDelete('k'), { ...SESSION, seq: 0 }))).toThrow('session numbers');
    expect(() => encodeCommand(createLogCommand(createDelete('k'), { ...SESSION, ackedBelow: 2 ** 53 }))).toThrow(
      'safe range',
    );
  });
});

describe('decodeCommand()', () => {
  it('throws a CorruptionError for every truncation of a command that has no value', () => {
    for (const command of [createLogCommand(createDelete('key')), createLogCommand(createDelete('key'), SESSION)]) {
      const bytes = encodeCommand(command);
      for (let length = 0; length < bytes.length; length++) {
        expect(() => decodeCommand(bytes.subarray(0, length))).toThrow(CorruptionError);
      }
    }
  });

  it.each([
    ['no bytes', [], 'Cannot decode command: cut short at byte 0'],
    ['an unknown kind', [0x16, 0], 'kind is 0x16'],
    ['an unknown format version', [0x21, 0, 0, 0, 0, 0], 'kind is 0x21'],
    ['an unknown flag', [0x11, 8, 0, 0, 0, 0], 'flags are 0x8'],
    ['an expected value in a command that is not a put', [0x15, 2, 0, 0, 0, 0, 0, 0, 0, 0], 'flags are 0x2'],
    ['a key that is expected to be absent and to have a value', [0x11, 6, 0, 0, 0, 0], 'both absent'],
    [
      'a put without options that does not use the short encoding',
      [0x15, 0, 0x11, ...Array.from({ length: 18 }, () => 0)],
      'not in its shortest form',
    ],
    ['bytes after openSession', [0x14, 0, 0], 'unexpected trailing bytes'],
    ['bytes after a deletion', [0x15, 0, 0x12, 2, 0, 0, 0, 0, 0, 0], 'unexpected trailing bytes'],
    ['a key length beyond the end of the input', [0x11, 0, 2, 0, 0, 0, 0x61], 'too many'],
    ['a huge key length', [0x11, 0, 0xff, 0xff, 0xff, 0xff], 'too many'],
    ['session 0', [0x15, 1, ...Array.from({ length: 24 }, () => 0), 0, 0, 0, 0], 'session numbers out of range'],
    [
      'session numbers beyond the safe integer range',
      [0x15, 1, ...Array.from({ length: 24 }, () => 0xff), 0, 0, 0, 0],
      'session numbers',
    ],
  ])('rejects %s', (_, bytes, message) => {
    expect(() => decodeCommand(Uint8Array.from(bytes))).toThrow(message);
    expect(() => decodeCommand(Uint8Array.from(bytes))).toThrow(CorruptionError);
  });

  it('accepts a mutated or random input only if encoding the result gives the same bytes', () => {
    const random = new Random('command fuzz');
    const smallCommands = COMMANDS.filter((command) => encodeCommand(command).length < 150);
    const corpus = smallCommands.map((command) => encodeCommand(command));
    const rounds = scaleIterations(100_000);
    let acceptedCount = 0;
    for (let round = 0; round < rounds; round++) {
      const bytes = mutate(random, corpus);
      const command = tryDecode(bytes);
      if (command === undefined) continue;
      acceptedCount += 1;
      if (!equalBytes(encodeCommand(command), bytes)) {
        expect.fail(`accepted a non-canonical encoding: ${Buffer.from(bytes).toString('hex')}`);
      }
    }
    expect(acceptedCount).toBeGreaterThan(rounds / 100);
    expect(acceptedCount).toBeLessThan(0.9 * rounds);
  });
});

function mutate(random: Random, corpus: readonly Uint8Array[]): Uint8Array {
  if (random.chance(0.2)) {
    return Uint8Array.from({ length: random.int(0, 40) }, () => random.int(0, 255));
  }
  const bytes = Uint8Array.from(corpus.at(random.int(0, corpus.length - 1)) ?? []);
  for (let i = random.int(1, 3); i > 0 && bytes.length > 0; i--) {
    bytes[random.int(0, bytes.length - 1)] = random.int(0, 255);
  }
  return random.chance(0.3) ? bytes.subarray(0, random.int(0, bytes.length)) : bytes;
}
