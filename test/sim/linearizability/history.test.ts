/**
 * Tests histories as JSON lines. A formatted history parses back unchanged, and invalid input throws only a
 * HistoryError.
 */

import { describe, expect, test } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { Random } from '../../../src/lib/random.ts';
import {
  formatOperation,
  HISTORY_LIMITS,
  HistoryClock,
  HistoryError,
  HistoryReader,
} from '../../../src/sim/linearizability/history.ts';
import { formatHistory, parseHistory } from '../../support/history.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { type HistoryParams, generateCorrectHistory, parseHistoryScript } from './history-script.ts';

const HISTORY_PARAMS: HistoryParams = {
  operationCount: 60,
  processCount: 5,
  keyCount: 3,
  valueCount: 0,
  ratios: { set: 0.3, delete: 0.1, cas: 0.2, txn: 0.3, unknown: 0.1, fail: 0.1 },
};

function parseText(text: string): ReturnType<typeof parseHistory> {
  return parseHistory(encodeUtf8(text));
}

describe('formatOperation() and parseHistory()', () => {
  test.each([
    ['1 set k v 10-25', '{"process":1,"op":"set","key":"k","value":"v","start":"10","end":"25","outcome":"ok"}'],
    ['2 get k - 11-19', '{"process":2,"op":"get","key":"k","value":null,"start":"11","end":"19","outcome":"ok"}'],
    [
      '3 cas k v w swapped 30-41',
      '{"process":3,"op":"cas","key":"k","value":"w","expected":"v","swapped":true,"start":"30","end":"41","outcome":"ok"}',
    ],
    [
      '1 delete k existed 50-62',
      '{"process":1,"op":"delete","key":"k","existed":true,"start":"50","end":"62","outcome":"ok"}',
    ],
    ['1 delete k 50-62', '{"process":1,"op":"delete","key":"k","start":"50","end":"62","outcome":"ok"}'],
    ['1 set k v 10-?', '{"process":1,"op":"set","key":"k","value":"v","start":"10","outcome":"unknown"}'],
    [
      '1 cas k - w 1-2!',
      '{"process":1,"op":"cas","key":"k","value":"w","expected":null,"start":"1","end":"2","outcome":"fail"}',
    ],
    [
      '5 get a 1 & set b 2 8-9',
      '{"process":5,"op":"txn","ops":[{"op":"get","key":"a","value":"1"},{"op":"set","key":"b","value":"2"}],"start":"8","end":"9","outcome":"ok"}',
    ],
  ])('%s', (text, line) => {
    const operation = at(parseHistoryScript(text), 0);
    expect(formatOperation(operation)).toBe(line);
    expect(parseText(line)).toEqual([operation]);
  });

  test('round-trip random histories, in chunks of any size', () => {
    for (let seed = 1; seed <= 30; seed++) {
      const random = new Random(seed);
      const history = generateCorrectHistory(random, HISTORY_PARAMS);
      const bytes = encodeUtf8(formatHistory(history));
      const parsedHistory = parseHistory(bytes);
      expect(formatHistory(parsedHistory)).toBe(formatHistory(history));
      const reader = new HistoryReader();
      for (let offset = 0; offset < bytes.length;) {
        const size = random.int(1, 200);
        reader.push(bytes.slice(offset, offset + size));
        offset += size;
      }
      expect(formatHistory(reader.finish()), `seed ${seed}`).toBe(formatHistory(parsedHistory));
      expect(reader.operationCount).toBe(history.length);
    }
  });

  test('preserve times that do not fit in a double', () => {
    expect(parseText(createGetLine('"1732300000000000001"', '"1732300000000000002"'))).toMatchObject([
      { start: 1_732_300_000_000_000_001n, end: 1_732_300_000_000_000_002n },
    ]);
    expect(parseText(createGetLine('-5', '7'))).toMatchObject([{ start: -5n, end: 7n }]);
    expect(() => parseText(createGetLine('1732300000000000001', '1732300000000000002'))).toThrow(/start is 173/);
  });

  test('accept extra fields, carriage returns, empty lines and a missing final newline', () => {
    const text =
      '\n{"outcome":"ok","op":"get","key":"k","value":"v","expected":null,"swapped":false,"existed":false,"ops":[],"node":"n1","start":"1","end":"2","process":0}\r\n\r\n' +
      '{"process":0,"op":"set","key":"k","value":"v","start":"1","end":null,"outcome":"unknown"}';
    expect(parseText(text)).toEqual(parseHistoryScript('0 get k v 1-2 \n 0 set k v 1-?'));
  });

  test('preserve any key and value', () => {
    const names = ['__proto__', 'constructor', '', '\u001b[31m', '\u{1f600}', '"\\\n\t\u2028'];
    for (const name of names) {
      const action = { kind: 'cas', key: name, expected: name, value: name, swapped: true } as const;
      const operation = { process: 0, action, start: 1n, end: 2n, outcome: 'ok' } as const;
      expect(formatOperation(operation)).not.toContain('\n');
      expect(parseText(formatOperation(operation))).toEqual([operation]);
    }
  });
});

function createGetLine(start: string, end: string): string {
  return `{"process":0,"op":"get","key":"k","value":null,"start":${start},"end":${end},"outcome":"ok"}`;
}

describe('parseHistory() rejects', () => {
  const validLine = '{"process":1,"op":"set","key":"k","value":"v","start":"10","end":"25","outcome":"ok"}';

  test.each([
    ['{', 'it is not JSON'],
    ['[]', 'it is a list, expected an object'],
    ['null', 'it is null, expected an object'],
    [validLine.replace('"ok"', '"okay"'), 'outcome is "okay", expected "ok", "fail" or "unknown"'],
    [validLine.replace(',"outcome":"ok"', ''), 'outcome is missing, expected "ok", "fail" or "unknown"'],
    [validLine.replace('1,', '1.5,'), 'process is 1.5, expected a whole number'],
    [validLine.replace('"set"', '"put"'), 'op is "put", expected "get", "set", "delete", "cas" or "txn"'],
    [validLine.replace('"set"', '"cas"'), 'swapped is missing, expected true or false'],
    [validLine.replace('"key":"k",', ''), 'key is missing, expected text'],
    [validLine.replace('"k"', '{}'), 'key is an object, expected text'],
    [validLine.replace('"v"', 'null'), 'value is null, expected text'],
    [validLine.replace('"10"', '"1e3"'), 'start is "1e3", expected nanoseconds as a string of digits'],
    [validLine.replace('"25"', '"9"'), 'end is 9, before start 10'],
    [validLine.replace(',"end":"25"', ''), 'end is missing, expected nanoseconds as a string of digits'],
    [validLine.replace('"set"', '"txn"'), 'ops is missing, expected a list'],
    [
      validLine.replace('"set"', '"txn","ops":[{"op":"txn","ops":[]}]'),
      'op is "txn", expected "get", "set", "delete" or "cas"',
    ],
    [validLine.replace('"v"', `"v","op":"${'x'.repeat(500)}"`), `op is "${'x'.repeat(40)}…", expected`],
    ['{"__proto__":{"outcome":"ok","process":1}}', 'outcome is missing'],
  ])('%s', (line, reason) => {
    const error = catchError(() => parseText(`${validLine}\n\n${line}\n${validLine}`));
    expect(error).toBeInstanceOf(HistoryError);
    expect(String(error)).toContain(`HistoryError: Cannot read history at line 3: ${reason}`);
  });

  test('bytes that are not UTF-8', () => {
    expect(() => parseHistory(Uint8Array.of(0x0a, 0xff, 0x0a))).toThrow('line 2: it is not UTF-8');
  });

  // The columns are the title, `lineBytesMax`, `bytesMax`, `operationsMax` and the expected reason.
  test.each([
    ['a line that is too long, before it is buffered', 84, 1000, 100, 'longer than 84 bytes'],
    ['more operations than the limit', 85, 1000, 2, 'more than 2 operations'],
    ['more bytes than the limit', 85, 200, 100, 'more than 200 bytes in total'],
  ])('%s', (_, lineBytesMax, bytesMax, operationsMax, reason) => {
    const reader = new HistoryReader({ ...HISTORY_LIMITS, lineBytesMax, bytesMax, operationsMax });
    const shortLine = encodeUtf8(`${validLine.replace('"key":"k"', '"key":""')}\n`);
    expect([validLine.length, shortLine.length]).toEqual([85, 85]);
    reader.push(shortLine);
    reader.push(shortLine);
    const error = catchError(() => {
      reader.push(encodeUtf8(validLine));
      reader.finish();
    });
    expect(error).toMatchObject({ message: `Cannot read history at line 3: ${reason}` });
  });

  test('more steps than the limit', () => {
    const list = Array.from({ length: 50 }, () => '{"op":"get","key":"k","value":null}').join();
    const line = encodeUtf8(`{"process":1,"op":"txn","ops":[${list}],"start":"1","end":"2","outcome":"ok"}\n`);
    const reader = new HistoryReader({ ...HISTORY_LIMITS, stepsMax: 100 });
    reader.push(line);
    reader.push(line);
    expect(() => reader.push(line)).toThrow('line 3: more than 100 transaction steps in total');
  });
});

function catchError(run: () => unknown): unknown {
  try {
    run();
  } catch (error) {
    return error;
  }
  return undefined;
}

test('parseHistory() throws only HistoryError for any input', () => {
  const validBytes = encodeUtf8(
    formatHistory(generateCorrectHistory(new Random('fuzz'), { ...HISTORY_PARAMS, operationCount: 6 })),
  );
  const jsonFragments = [
    '"',
    '{',
    '}',
    '[',
    ']',
    ',',
    ':',
    'null',
    'true',
    '1e999',
    '-',
    '\\u0000',
    '"op":',
    '\n',
    '9',
  ];
  const seedCount = scaleIterations(30_000);
  let rejectionCount = 0;
  for (let seed = 1; seed <= seedCount; seed++) {
    const random = new Random(seed);
    const bytes = Uint8Array.from(validBytes);
    for (let i = random.int(1, 4); i > 0; i--) {
      const offset = random.int(0, bytes.length - 1);
      if (random.chance(0.5)) {
        bytes[offset] = random.int(0, 255);
      } else {
        bytes.set(
          encodeUtf8(at(jsonFragments, random.int(0, jsonFragments.length - 1))).subarray(0, bytes.length - offset),
          offset,
        );
      }
    }
    const error = catchError(() => parseHistory(bytes.subarray(0, random.int(0, bytes.length))));
    if (error !== undefined && !(error instanceof HistoryError)) throw new Error(`seed ${seed}`, { cause: error });
    if (error !== undefined) rejectionCount += 1;
  }
  expect(rejectionCount).toBeGreaterThan(seedCount / 3);
  expect(rejectionCount).toBeLessThan(seedCount);
});

test('HistoryClock keeps the order of events that have the same time in milliseconds', () => {
  const clock = new HistoryClock();
  const times = [0, 0, 1.5, 1.5, 1.500_000_1, 1.5, 2, 1e9 + 0.1].map((ms) => clock.createTimestamp(ms));
  expect(times).toEqual([0n, 1n, 1_500_000n, 1_500_001n, 1_500_002n, 1_500_003n, 2_000_000n, 1_000_000_000_100_000n]);
});
