/** Tests which requests the server rejects and with which messages, and compares the parser with `JSON.parse`. */

import { describe, expect, test } from 'vitest';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { OxideError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import { LIMITS } from '../../../src/net/protocol.ts';
import { decodeRequest } from '../../../src/server/json-lines/codec.ts';
import { JSON_DEPTH_MAX, JSON_VALUES_MAX, parseJson } from '../../../src/server/json-parser.ts';
import { scaleIterations } from '../../support/iterations.ts';

/** Returns the error for `text` as "code: message", or undefined if the request is accepted. */
function findRejection(text: string): string | undefined {
  try {
    decodeRequest(encodeUtf8(text));
    return undefined;
  } catch (error) {
    if (error instanceof OxideError) return `${error.code}: ${error.message}`;
    throw error;
  }
}

const buildGet = (bytes: number): string => `{"Get":{"key":"${'k'.repeat(bytes)}"}}`;
const buildScan = (bytes: number): string => `{"Scan":{"prefix":"${'é'.repeat(bytes / 2)}"}}`;
const buildSet = (bytes: number): string => `{"Set":{"key":"","value":"${'v'.repeat(bytes)}"}}`;
const buildLimitedScan = (limit: number): string => `{"Scan":{"prefix":"","limit":${limit}}}`;
const buildNestedArrays = (depth: number): string => '['.repeat(depth) + ']'.repeat(depth);

describe('decodeRequest() rejects', () => {
  test.each([
    ['[]', 'expected an object with one operation'],
    ['7', 'expected an object with one operation'],
    ['null', 'expected an object with one operation'],
    ['{}', 'expected one operation, found 0'],
    ['{"Get":{"key":"a"},"Status":{}}', 'expected one operation, found 2'],
    ['{"Get":"a"}', 'Get is "a", expected an object'],
    ['{"Status":null}', 'Status is null, expected an object'],
    [
      '{"get":{"key":"a"}}',
      'unknown operation "get", expected one of Set, Get, Delete, Scan, Cas, Txn, BeginTx, DecideTx, AbortTx, Lock, Unlock, Watch, OpenSession, Status, Ready, AddNode, PromoteNode, RemoveNode, TransferLeader, Compact',
    ],
    ['"Shutdown"', 'unknown operation "Shutdown"'],
    ['{"__proto__":{}}', 'unknown operation "__proto__"'],
    ['{"constructor":{}}', 'unknown operation "constructor"'],
    ['"\\u001b[2J"', 'unknown operation "␛[2J"'],
    [`"${'x'.repeat(100)}"`, `unknown operation "${'x'.repeat(40)}…"`],
    ['{"Get":{}}', 'key is missing, expected text'],
    ['"Get"', 'key is missing, expected text'],
    ['{"Set":{"key":"a"}}', 'value is missing, expected text'],
    ['{"Cas":{"key":"a","value":"1"}}', 'expected is missing, expected text'],
    ['{"Scan":{}}', 'prefix is missing, expected text'],
    ['{"Get":{"key":1}}', 'key is 1, expected text'],
    ['{"Get":{"key":null}}', 'key is null, expected text'],
    ['{"Set":{"key":"a","value":["b"]}}', 'value is a list, expected text'],
    ['{"Cas":{"key":"a","expected":0,"value":"1"}}', 'expected is 0, expected text'],
    ['{"Get":{"key":"a","ttl":1}}', 'field ttl is unknown'],
    ['{"Get":{"key":"a","value":"b"}}', 'field value is unknown'],
    ['{"Get":{"key":"a","__proto__":{}}}', 'field __proto__ is unknown'],
    ['{"Status":{"verbose":true}}', 'field verbose is unknown'],
    ['{"Get":{"key":"a","encoding":"hex"}}', 'encoding is "hex", expected "base64"'],
    ['{"Scan":{"prefix":"a","limit":0}}', 'limit is 0, expected a whole number, 1 or more'],
    ['{"Scan":{"prefix":"a","limit":-1}}', 'limit is -1, expected a whole number, 1 or more'],
    ['{"Scan":{"prefix":"a","limit":1.5}}', 'limit is 1.5, expected a whole number, 1 or more'],
    ['{"Scan":{"prefix":"a","limit":"9"}}', 'limit is "9", expected a whole number, 1 or more'],
    ['{"Scan":{"prefix":"a","limit":null}}', 'limit is null, expected a whole number, 1 or more'],
    [
      '{"Scan":{"prefix":"a","limit":9007199254740993}}',
      'limit is 9007199254740992, expected a whole number, 1 or more',
    ],
    ['{"Delete":{"key":"a","session":7}}', 'session is 7, expected an object'],
    ['{"Delete":{"key":"a","session":{"id":1,"seq":1}}}', 'acked_below is missing, expected a whole number, 0 or more'],
    [
      '{"Delete":{"key":"a","session":{"id":0,"seq":1,"acked_below":1}}}',
      'id is 0, expected a whole number, 1 or more',
    ],
    [
      '{"Delete":{"key":"a","session":{"id":1,"seq":1,"acked_below":2}}}',
      'acked_below is 2, expected no more than seq',
    ],
    ['{"Delete":{"key":"a","session":{"id":1,"seq":1,"acked_below":1,"x":1}}}', 'field x is unknown'],
    ['{"AddNode":{}}', 'server is missing, expected an object'],
    [
      '{"AddNode":{"server":{"addr":"h:1"}}}',
      'node_id is missing, expected the number of a node, from 1 to 2147483647',
    ],
    ['{"AddNode":{"server":{"node_id":"4"}}}', 'addr is missing, expected host:port'],
    ['{"AddNode":{"server":{"node_id":"4","addr":"h"}}}', 'addr is "h", expected host:port'],
    ['{"AddNode":{"server":{"node_id":"4","addr":"a b:1"}}}', 'addr is "a b:1", expected host:port'],
    ['{"AddNode":{"server":{"node_id":"4","addr":"\\u001b[2J:1"}}}', 'addr is "␛[2J:1", expected host:port'],
    [
      '{"AddNode":{"server":{"node_id":"0","addr":"h:1"}}}',
      'node_id is "0", expected the number of a node, from 1 to 2147483647',
    ],
    [
      '{"AddNode":{"server":{"node_id":4.5,"addr":"h:1"}}}',
      'node_id is 4.5, expected the number of a node, from 1 to 2147483647',
    ],
    [
      '{"AddNode":{"server":{"node_id":"04","addr":"h:1"}}}',
      'node_id is "04", expected the number of a node, from 1 to 2147483647',
    ],
    [
      '{"AddNode":{"server":{"node_id":"9999999999","addr":"h:1"}}}',
      'node_id is "9999999999", expected the number of a node, from 1 to 2147483647',
    ],
    ['{"AddNode":{"server":{"node_id":"4","addr":"h:1","x":1}}}', 'field x is unknown'],
    ['{"AddNode":{"server":{"node_id":4,"addr":"h:1"},"learner":1}}', 'learner is 1, expected true or false'],
    ['{"RemoveNode":{}}', 'node_id is missing, expected the number of a node, from 1 to 2147483647'],
    ['{"PromoteNode":{"node_id":null}}', 'node_id is null, expected the number of a node, from 1 to 2147483647'],
    ['{"TransferLeader":{"to":2}}', 'field to is unknown'],
    ['{"Compact":{"index":2}}', 'field index is unknown'],
    ['{"Get":{"key":"a","session":{"id":1,"seq":1,"acked_below":1}}}', 'field session is unknown'],
    ['{"Set":{"key":"a","value":"1","ttl_ms":0}}', 'ttl_ms is 0, expected a whole number from 1 to 9000000000000'],
    ['{"Txn":{}}', 'then is missing, expected a list of at most 128'],
    ['{"Txn":{"then":[{"Scan":{"prefix":"a"}}]}}', 'then[0] is "Scan", expected Set, Get or Delete'],
    ['{"Txn":{"then":[{"Set":{"key":"a"}}]}}', 'value is missing, expected text'],
    ['{"Txn":{"then":[7]}}', 'expected an object with one operation'],
    ['{"Txn":{"if":[{"key":"a"}],"then":[]}}', 'value is missing, expected text'],
    ['{"Txn":{"if":[{"key":"a","token":1,"value":"1"}],"then":[]}}', 'field value is unknown'],
    [
      `{"Txn":{"then":[${Array.from({ length: 129 }, () => '{"Get":{"key":"a"}}').join()}]}}`,
      'then is a list, expected a list of at most 128',
    ],
    ['{"Lock":{"name":"a"}}', 'ttl_ms is missing'],
    ['{"Unlock":{"name":"a"}}', 'token is missing, expected a whole number, 1 or more'],
    ['{"Watch":{"prefix":"a","after":0}}', 'after is 0, expected a whole number, 1 or more'],
  ])('%s', (text, reason) => {
    expect(findRejection(text)).toContain(`bad_request: Cannot read request: ${reason}`);
  });

  test.each([
    ['{"Get":{"key":"a","key":"b"}}', 'duplicate field "key" at position 18'],
    ['{"Get":{"key":"a"},"Get":{"key":"b"}}', 'duplicate field "Get" at position 19'],
    ['{"Get":{"key":"a","\\u006bey":"b"}}', 'duplicate field "key"'],
    ['{"Get":{"key":"\\ud800"}}', 'a lone surrogate in a string at position 14'],
    ['{"Get":{"key":"\\udc00\\ud800"}}', 'a lone surrogate'],
    ['{"Get":{"key":"a\u0001"}}', 'a control character in a string'],
    ['{"Get":{"key":"\\x"}}', 'a control character or an invalid escape in a string'],
    ['{"Get":{"key":"a}}', 'a string without its closing quote at position 14'],
    ['{"Get":{"key":"a\\"}}', 'a string without its closing quote'],
    ['{"Get":{"key":"a"}', '"," or "}" expected at position 18'],
    ['{"Get":{"key":"a"}}x', 'text after the end of the value at position 19'],
    ['{"Get":{"key":"a"}}{"Get":{"key":"b"}}', 'text after the end of the value'],
    ['{"Get":{"key":"a",}}', 'a string expected'],
    ['{"Get":{key:"a"}}', 'a string expected'],
    ['{"Get" {"key":"a"}}', '":" expected'],
    ["{'Get':{}}", 'a string expected'],
    ['{"Get":', 'unexpected end of input'],
    ['{"Get":tru}', 'a JSON value expected'],
    ['{"Get":NaN}', 'a JSON value expected'],
    ['{"Get":[1,]}', 'a JSON value expected'],
    ['{"Get":[1 2]}', '"," or "]" expected'],
    ['{"Get":1e999}', 'a number out of range'],
    [`{"Get":${'9'.repeat(1000)}}`, 'a number out of range'],
    [`{"Get":${buildNestedArrays(JSON_DEPTH_MAX)}}`, 'nested deeper than 32'],
    [`${'{"a":'.repeat(100_000)}1${'}'.repeat(100_000)}`, 'nested deeper than 32'],
    [buildNestedArrays(500_000), 'nested deeper than 32'],
    [`[${'1,'.repeat(JSON_VALUES_MAX)}1]`, 'more than 1024 values'],
  ])('%.80s', (text, reason) => {
    expect(findRejection(text)).toContain('bad_request: Cannot parse JSON: ');
    expect(findRejection(text)).toContain(reason);
  });

  test('a key, prefix, value or scan limit that exceeds its maximum, but accepts the maximum itself', () => {
    const { keyBytesMax, requestBytesMax, scanKeysMax } = LIMITS;
    expect(findRejection(buildGet(keyBytesMax))).toBeUndefined();
    expect(findRejection(buildScan(keyBytesMax))).toBeUndefined();
    expect(findRejection(buildSet(requestBytesMax))).toBeUndefined();
    expect(findRejection(buildLimitedScan(scanKeysMax))).toBeUndefined();
    expect(findRejection(buildGet(keyBytesMax + 1))).toBe(
      'too_large: Cannot accept request: key is 65537, keyBytesMax is 65536',
    );
    expect(findRejection(buildScan(keyBytesMax + 2))).toContain('too_large: Cannot accept request: prefix is 65538');
    expect(findRejection(buildSet(requestBytesMax + 1))).toContain('value is 1572865, requestBytesMax is 1572864');
    expect(findRejection(buildLimitedScan(scanKeysMax + 1))).toContain('limit is 10001, scanKeysMax is 10000');
  });

  test('invalid UTF-8 at every position of a request', () => {
    const line = encodeUtf8('{"Set":{"key":"é","value":"😀"}}');
    const acceptedOffsets: number[] = [];
    for (let i = 0; i < line.length; i++) {
      for (const invalidByte of [0xff, 0xc0, 0x80, 0xed]) {
        const corruptedLine = line.slice();
        if (corruptedLine[i] === invalidByte) continue;
        corruptedLine[i] = invalidByte;
        try {
          decodeRequest(corruptedLine);
          acceptedOffsets.push(i);
        } catch (error) {
          expect(error).toMatchObject({ code: 'bad_request' });
        }
      }
    }
    // Only two changes leave valid UTF-8: 0x80 as the second byte of é (À) and as the third of 😀 (U+1F000).
    expect(acceptedOffsets).toEqual([16, 30]);
  });
});

describe('parseJson()', () => {
  test('agrees with JSON.parse on random texts, both intact and corrupted', () => {
    const random = new Random(20_260_101);
    const rounds = scaleIterations(10_000);
    let acceptedCount = 0;
    for (let round = 0; round < rounds; round++) {
      let text = JSON.stringify(generateValue(random, 0));
      if (random.chance(0.5)) text = corruptText(text, random);
      const ourResult = tryParse(() => parseJson(text));
      const builtInResult = tryParse(() => JSON.parse(text) as unknown);
      if (builtInResult === undefined) expect(ourResult, text).toBeUndefined();
      // Our parser may reject valid JSON that has duplicate fields, lone surrogates, numbers out of range, or too many
      // or too deeply nested values.
      else if (ourResult !== undefined) expect(ourResult.value, text).toEqual(builtInResult.value);
      if (ourResult !== undefined) acceptedCount += 1;
    }
    expect(acceptedCount).toBeGreaterThan(rounds / 2);
  });

  test('takes linear time for backslashes and quotes', () => {
    // A quadratic parser would take hundreds of billions of steps for each of these strings, and the test would not
    // end.
    expect(parseJson(`"${'\\\\'.repeat(700_000)}"`)).toHaveLength(700_000);
    expect(parseJson(`"${'\\"'.repeat(700_000)}"`)).toHaveLength(700_000);
    expect(tryParse(() => parseJson(`"${'\\'.repeat(1_400_001)}"`))).toBeUndefined();
  });
});

function tryParse<T>(run: () => T): { readonly value: T } | undefined {
  try {
    return { value: run() };
  } catch (error) {
    if (error instanceof OxideError || error instanceof SyntaxError) return undefined;
    throw error;
  }
}

function generateValue(random: Random, depth: number): unknown {
  const kind = random.int(0, depth > 4 ? 3 : 5);
  if (kind === 0) return random.int(-1000, 1000) / random.int(1, 8);
  if (kind === 1) return [true, false, null][random.int(0, 2)];
  if (kind <= 3) return generateText(random);
  const size = random.int(0, 4);
  if (kind === 4) return Array.from({ length: size }, () => generateValue(random, depth + 1));
  return Object.fromEntries(
    Array.from({ length: size }, () => [generateText(random), generateValue(random, depth + 1)]),
  );
}

function generateText(random: Random): string {
  const alphabet = ['a', '"', '\\', '\n', '\u0000', 'é', '😀', '\u2028', '{', ':', '__proto__', '/'];
  return Array.from({ length: random.int(0, 6) }, () => alphabet[random.int(0, alphabet.length - 1)]).join('');
}

function corruptText(text: string, random: Random): string {
  const from = random.int(0, text.length);
  const insert = ['', '"', ',', '}', '\\', '\u0007', '0', 'e', ' '][random.int(0, 8)] ?? '';
  return text.slice(0, from) + insert + text.slice(from + random.int(0, 2));
}

describe('decodeRequest() decodes membership changes and other administrative requests', () => {
  test.each([
    [
      '{"AddNode":{"server":{"node_id":"4","addr":"127.0.0.1:8004"}}}',
      { kind: 'changeMembers', changes: [{ kind: 'add', node: 4, address: '127.0.0.1:8004' }] },
    ],
    [
      '{"AddNode":{"server":{"node_id":4,"addr":"[::1]:8004"},"learner":true}}',
      { kind: 'changeMembers', changes: [{ kind: 'addLearner', node: 4, address: '[::1]:8004' }] },
    ],
    ['{"PromoteNode":{"node_id":"4"}}', { kind: 'changeMembers', changes: [{ kind: 'promote', node: 4 }] }],
    ['{"RemoveNode":{"node_id":4}}', { kind: 'changeMembers', changes: [{ kind: 'remove', node: 4 }] }],
    ['{"TransferLeader":{"node_id":"2"}}', { kind: 'transferLeader', to: 2 }],
    ['"TransferLeader"', { kind: 'transferLeader', to: 0 }],
    ['"Compact"', { kind: 'compact' }],
    ['"Ready"', { kind: 'ready' }],
  ])('%s', (line, request) => {
    expect(decodeRequest(encodeUtf8(line))).toMatchObject({ request });
  });
});
