import { describe, expect, it } from 'vitest';
import { encodeCommand } from '../../src/kv/command-codec.ts';
import type { Command } from '../../src/kv/command.ts';
import { describeCommand } from '../../src/kv/describe.ts';
import { createCas, createDelete, createPut } from '../../src/kv/operation.ts';
import { toLatin1, textToLatin1, encodeUtf8 } from '../../src/lib/bytes.ts';
import { createLogCommand } from '../support/requests.ts';
import { HOSTILE_BYTES, HOSTILE_KEYS } from './hostile.ts';

function encodeAndDescribe(command: Command): string {
  return describeCommand(encodeCommand(command));
}

describe('describeCommand()', () => {
  it('describes what a command does', () => {
    const session = { id: 1, seq: 1, ackedBelow: 0 };
    expect(encodeAndDescribe(createLogCommand(createPut('x', '5'), session))).toBe('x=5');
    expect(encodeAndDescribe(createLogCommand(createDelete('x')))).toBe('del x');
    expect(encodeAndDescribe(createLogCommand(createCas('x', '1', '2')))).toBe('cas x 1→2');
    expect(encodeAndDescribe(createLogCommand(createCas('x', undefined, '2')))).toBe('cas x ∅→2');
    expect(encodeAndDescribe({ kind: 'openSession', id: undefined })).toBe('open session');
    expect(encodeAndDescribe(createLogCommand(createPut(textToLatin1('größe'), textToLatin1('🦀'))))).toBe('größe=🦀');
  });

  it('shortens keys and values', () => {
    const value = '0123456789'.repeat(10);
    expect(encodeAndDescribe(createLogCommand(createPut('k', value)))).toBe('k=012345678901234567890…');
    expect(encodeAndDescribe(createLogCommand(createPut('a-very-long-key-indeed', value)))).toBe(
      'a-very-long…=0123456789…',
    );
    expect(encodeAndDescribe(createLogCommand(createCas('a-long-key', value, value)))).toBe('cas a-long-… 0123…→0123…');
  });

  it('stays within 24 characters for any bytes', () => {
    const values = [
      ...HOSTILE_BYTES,
      encodeUtf8('🦀'.repeat(50)),
      new Uint8Array(500).fill(0xf0),
      encodeUtf8('a'.repeat(100_000)),
    ];
    for (const value of values.map(toLatin1)) {
      for (const key of [...HOSTILE_KEYS, value.slice(0, 65_536)]) {
        for (const command of [
          createLogCommand(createPut(key, value)),
          createLogCommand(createDelete(key)),
          createLogCommand(createCas(key, value, value)),
        ] satisfies Command[]) {
          expect(Array.from(encodeAndDescribe(command)).length).toBeLessThanOrEqual(24);
        }
      }
    }
  });

  it('returns `unreadable` for invalid bytes', () => {
    expect(describeCommand(encodeUtf8('nonsense'))).toBe('unreadable');
  });
});
