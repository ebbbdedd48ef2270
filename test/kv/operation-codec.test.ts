import { describe, expect, it } from 'vitest';
import { decodeCommand, encodeCommand } from '../../src/kv/command-codec.ts';
import { checkOperation } from '../../src/kv/operation-checks.ts';
import {
  OPERATION_RESULT,
  query as querySchema,
  queryResult,
  operation as operationSchema,
} from '../../src/kv/operation-codec.ts';
import {
  type Operation,
  type OperationResult,
  type Put,
  type Query,
  type QueryResult,
  TXN_OPERATIONS_MAX,
  TXN_TREE_OPERATIONS_MAX,
  type Txn,
  isReadOnly,
  createPut,
  isPlainPut,
  LEASE_TTL_SECONDS_MAX,
} from '../../src/kv/operation.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { concatBytes, equalBytes, encodeUtf8 } from '../../src/lib/bytes.ts';
import { type Codec, createCodec } from '../../src/lib/codec/schema.ts';
import { CorruptionError, OxideError } from '../../src/lib/errors.ts';
import { createSingleKeyRange, getSingleKey } from '../../src/lib/key-range.ts';
import { Random } from '../../src/lib/random.ts';
import { getStride } from '../support/iterations.ts';
import { generateOperation, generateRangeQuery, generateTxn } from '../support/kv-generators.ts';
import { ModelEngine } from '../support/model-engine.ts';
import { createLogCommand } from '../support/requests.ts';
import { LONG } from '../support/tags.ts';

const OPERATION = createCodec('operation', operationSchema);
const QUERY = createCodec('query', querySchema);
const QUERY_RESULT = createCodec('result of a query', queryResult);

const PUT = createPut('k', 'v');

/**
 * Returns whether the codec rejects the bytes. If it accepts them, checks that they are the canonical encoding of their
 * value.
 */
function isRejected<T>({ encode, decode }: Codec<T>, bytes: Uint8Array): boolean {
  let value: T;
  try {
    value = decode(bytes);
  } catch (error) {
    if (error instanceof OxideError && error.code === 'bad_request') return true;
    throw error;
  }
  if (!equalBytes(encode(value), bytes)) {
    expect.fail(`accepted a non-canonical encoding: ${Buffer.from(bytes).toString('hex')}`);
  }
  return false;
}

/**
 * Checks that the value survives a round trip. Also checks how the codec decodes damaged bytes: every truncation,
 * flipped bits, and an extra trailing byte.
 */
function checkCodec<T>(codec: Codec<T>, value: T): void {
  const bytes = codec.encode(value);
  expect(codec.decode(bytes)).toEqual(value);
  for (let length = 0; length < bytes.length; length++) {
    if (!isRejected(codec, bytes.subarray(0, length))) expect.fail(`accepted a truncation to ${length} bytes`);
  }
  expect(isRejected(codec, concatBytes([bytes, Uint8Array.of(0)]))).toBe(true);
  for (let bit = 0; bit < bytes.length * 8; bit += getStride()) {
    const flipped = bytes.slice();
    flipped[bit >> 3] = (flipped[bit >> 3] ?? 0) ^ (1 << (bit & 7));
    isRejected(codec, flipped);
  }
}

/** Generates random operations and queries, together with the results that a state machine returns for them. */
function generateSamples(count: number): {
  operations: Operation[];
  queries: Query[];
  results: OperationResult[];
  queryResults: QueryResult[];
} {
  const random = new Random('codec');
  const machine = new StateMachine(new ModelEngine());
  const samples = { operations: [], queries: [], results: [], queryResults: [] } as ReturnType<typeof generateSamples>;
  for (let i = 0; i < count; i++) {
    const operation = generateOperation(random, machine.store.revision);
    const response = machine.apply(i + 1, encodeCommand(createLogCommand(operation)));
    if (response.kind !== 'done') expect.fail(response.kind);
    const txnQuery = generateTxn(random, machine.store.revision);
    const queries: Query[] = [
      generateRangeQuery(random, machine.store.revision),
      { kind: 'leaseTimeToLive', id: BigInt(random.int(-6, -1)), keys: true },
      { kind: 'leases' },
      { kind: 'get', key: random.pick(['a', 'b', 'ab']) },
      { kind: 'hash', revision: random.int(0, machine.store.revision + 1) },
      ...(isReadOnly(txnQuery) ? [txnQuery] : []),
    ];
    samples.operations.push(operation);
    samples.results.push(response.result);
    samples.queries.push(...queries);
    samples.queryResults.push(...queries.map((query) => machine.query(query)));
  }
  return samples;
}

const toHex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
/** Returns the hex digits of a one-digit number as a 64-bit little-endian integer. */
const i64 = (value: number): string => `0${value}00000000000000`;

describe('the codecs of operations, queries and results', () => {
  const { operations, queries, results, queryResults } = generateSamples(30);

  it('round-trip every operation, and reject damaged bytes unless they are a canonical encoding', () => {
    for (const operation of operations) checkCodec(OPERATION, operation);
  });

  it('round-trip every query, and reject damaged bytes unless they are a canonical encoding', () => {
    for (const query of queries) checkCodec(QUERY, query);
  });

  it('round-trip every operation result, and reject damaged bytes unless they are a canonical encoding', () => {
    for (const result of results) checkCodec(OPERATION_RESULT, result);
  });

  it('round-trip every query result, and reject damaged bytes unless they are a canonical encoding', () => {
    for (const result of queryResults) checkCodec(QUERY_RESULT, result);
  });

  it('keep the encoding of existing logs and snapshots', () => {
    const range = { start: 'a', end: undefined };
    const writeTxn: Txn = {
      kind: 'txn',
      compares: [{ kind: 'lease', range: { start: 'a', end: 'b' }, result: 'less', operand: -1n }],
      success: [{ ...PUT, prevKv: true, ignoreLease: true }],
      failure: [{ kind: 'deleteRange', range, prevKv: true }],
    };
    const keyValue = {
      key: 'k',
      createRevision: 1,
      modRevision: 2,
      version: 3,
      lease: 4n,
      value: encodeUtf8('v'),
    };
    const result: OperationResult = {
      kind: 'txn',
      revision: 9,
      succeeded: true,
      responses: [
        { kind: 'put', revision: 9, previous: keyValue },
        { kind: 'range', revision: 9, keyValues: [], more: true, count: 2 },
      ],
    };
    expect(toHex(OPERATION.encode(writeTxn))).toBe(
      ['13', '01000000', '0403', '010100000061', '0100000062', 'ffffffffffffffff']
        .concat(['01000000', '1100', '010000006b', '0100000076', i64(0), '05'])
        .concat(['01000000', '12', '000100000061', '01'])
        .join(''),
    );
    expect(toHex(OPERATION_RESULT.encode(result))).toBe(
      ['33', i64(9), '01', '02000000']
        .concat(['3101', i64(9), '010000006b', '010203', `01${i64(4)}`, '0100000076'])
        .concat(['41', i64(9), i64(2), '01', '00000000'])
        .join(''),
    );
    const rejection = {
      kind: 'rejected',
      reason: 'rangeTooLarge',
      revision: 1,
      compactedRevision: 2,
    } as const;
    expect(toHex(OPERATION_RESULT.encode(rejection))).toBe(`4f${i64(1)}${i64(2)}0b`);
  });

  it('keep the stored encoding of the operations on leases and history, and of their results', () => {
    const storedOperations: readonly (readonly [Operation, string])[] = [
      [{ kind: 'compact', revision: 1 }, `14${i64(1)}`],
      [{ kind: 'leaseGrant', id: 1n, ttlSeconds: 2 }, `15${i64(1)}${i64(2)}`],
      [{ kind: 'leaseKeepAlive', id: 1n }, `16${i64(1)}`],
      [{ kind: 'leaseRevoke', id: 1n, leaderAppliedIndex: 2 }, `1701${i64(1)}02`],
      [{ kind: 'leaseClock', clockMs: 1, leaderAppliedIndex: 2 }, '190102'],
      [{ kind: 'evictSessions', bytesMax: 1 }, '1b01'],
    ];
    for (const [operation, hex] of storedOperations) expect(toHex(OPERATION.encode(operation))).toBe(hex);
    const storedResults: readonly (readonly [OperationResult, string])[] = [
      [{ kind: 'deleteRange', revision: 1, deleted: 2, previous: [] }, `32${i64(1)}${i64(2)}00000000`],
      [{ kind: 'compact', revision: 1 }, `34${i64(1)}`],
      [{ kind: 'leaseGrant', revision: 1, id: 2n, ttlSeconds: 3 }, `35${i64(1)}${i64(2)}${i64(3)}`],
      [{ kind: 'leaseKeepAlive', revision: 1, id: 2n, ttlSeconds: 3 }, `36${i64(1)}${i64(2)}${i64(3)}`],
      [{ kind: 'leaseRevoke', revision: 1, id: 2n }, `37${i64(1)}${i64(2)}`],
      [{ kind: 'leaseClock', revision: 1 }, `39${i64(1)}`],
    ];
    for (const [result, hex] of storedResults) expect(toHex(OPERATION_RESULT.encode(result))).toBe(hex);
  });

  it('accept numbers up to their limits', () => {
    const max = Number.MAX_SAFE_INTEGER;
    for (const revision of [max, -max, 0, -1, 2 ** 32, -(2 ** 32)]) {
      checkCodec(OPERATION, { kind: 'compact', revision });
    }
    for (const id of [2n ** 63n - 1n, -(2n ** 63n), 1n]) checkCodec(OPERATION, { kind: 'leaseRevoke', id });
    const unsafeBytes = OPERATION.encode({ kind: 'compact', revision: max });
    expect(() => OPERATION.decode(unsafeBytes.fill(0xff, 1, 8).fill(0x7f, 8))).toThrow('safe range');
    expect(() => OPERATION.encode({ kind: 'compact', revision: 2 ** 53 })).toThrow('safe range');
    expect(() => OPERATION.encode({ kind: 'leaseGrant', id: 0n, ttlSeconds: 1 })).toThrow('a lease id must not be 0');
    expect(() => OPERATION.encode({ ...PUT, key: 'Ā' })).toThrow('latin-1');
    expect(() => OPERATION.encode({ ...PUT, lease: 2n ** 63n })).toThrow('64 bits');
  });

  it('accept a time to live only within its limits', () => {
    const ttlMsMax = 1000 * LEASE_TTL_SECONDS_MAX;
    for (const ttlMs of [1, ttlMsMax]) checkCodec(OPERATION, { ...PUT, lease: 0n, ttlMs });
    for (const ttlMs of [0, 1.5, ttlMsMax + 1]) {
      expect(() => OPERATION.encode({ ...PUT, ttlMs })).toThrow('out of range');
    }
  });

  it('reject input that is too long or too deeply nested', () => {
    // 0x13 is the tag of a transaction. The next four bytes are the number of its compares.
    const hugeCountBytes = Uint8Array.of(0x13, 0xff, 0xff, 0xff, 0xff);
    expect(() => OPERATION.decode(hugeCountBytes)).toThrow('too many items');
    const nestingLevel = Uint8Array.of(0x13, 0, 0, 0, 0, 1, 0, 0, 0);
    const deeplyNestedBytes = concatBytes(Array.from({ length: 100_000 }, () => nestingLevel));
    expect(() => OPERATION.decode(deeplyNestedBytes)).toThrow(OxideError);
    expect(() => QUERY.decode(OPERATION.encode({ kind: 'txn', compares: [], success: [PUT], failure: [] }))).toThrow(
      'a transaction in a query must be read-only',
    );
  });

  it(
    'encode an operation in a log entry with or without a session, and report invalid entries as corruption',
    LONG,
    () => {
      for (const operation of operations) {
        const sessionless = createLogCommand(operation);
        expect(decodeCommand(encodeCommand(sessionless))).toEqual(sessionless);
        const withSession = createLogCommand(operation, { id: 3, seq: 4, ackedBelow: 2 });
        const bytes = encodeCommand(withSession);
        expect(decodeCommand(bytes)).toEqual(withSession);
        // The value of a put without options has no length prefix, so a truncated value cannot be detected.
        const unprefixedBytes = operation.kind === 'put' && isPlainPut(operation) ? operation.value.length : 0;
        for (let length = 0; length < bytes.length - unprefixedBytes; length++) {
          expect(() => decodeCommand(bytes.subarray(0, length))).toThrow(CorruptionError);
        }
      }
    },
  );
});

describe('getSingleKey()', () => {
  it('recognizes a range that can hold only one key', () => {
    expect(getSingleKey(createSingleKeyRange('a\0'))).toBe('a\0');
    expect(getSingleKey({ start: 'a', end: 'b\0' })).toBeUndefined();
    expect(getSingleKey({ start: 'a', end: 'a\0\0' })).toBeUndefined();
  });
});

function createPuts(count: number): readonly Put[] {
  return Array.from({ length: count }, (_, i) => ({ ...PUT, key: `k${i}` }));
}

function txn(success: Txn['success'], failure: Txn['failure'] = []): Txn {
  return { kind: 'txn', compares: [], success, failure };
}

describe('checkOperation()', () => {
  it('limits the steps of a branch to TXN_OPERATIONS_MAX, minus the steps of the enclosing transactions', () => {
    expect(checkOperation(txn(createPuts(TXN_OPERATIONS_MAX), createPuts(TXN_OPERATIONS_MAX)))).toBeUndefined();
    expect(checkOperation(txn(createPuts(TXN_OPERATIONS_MAX + 1)))).toBe('tooManyOperations');
    expect(checkOperation(txn([], createPuts(TXN_OPERATIONS_MAX + 1)))).toBe('tooManyOperations');
    expect(checkOperation(txn([txn(createPuts(TXN_OPERATIONS_MAX - 1))]))).toBeUndefined();
    expect(checkOperation(txn([txn(createPuts(TXN_OPERATIONS_MAX))]))).toBe('tooManyOperations');
    const compares = Array.from({ length: TXN_OPERATIONS_MAX + 1 }, () => ({
      kind: 'version' as const,
      range: createSingleKeyRange('a'),
      result: 'equal' as const,
      operand: 0,
    }));
    expect(checkOperation({ ...txn([]), compares })).toBe('tooManyOperations');
  });

  it('allows the deepest possible nesting, with one step per level, and such a transaction can be encoded', () => {
    let nestedTxn = txn([]);
    for (let i = 0; i < TXN_OPERATIONS_MAX; i++) nestedTxn = txn([nestedTxn]);
    expect(checkOperation(nestedTxn)).toBeUndefined();
    expect(OPERATION.decode(OPERATION.encode(nestedTxn))).toEqual(nestedTxn);
    expect(checkOperation(txn([nestedTxn]))).toBe('tooManyOperations');
  });

  it('limits a transaction, including its nested transactions, to TXN_TREE_OPERATIONS_MAX operations', () => {
    const child = txn(
      Array.from({ length: 64 }, (_, i) => ({
        kind: 'deleteRange',
        range: createSingleKeyRange(String(i)),
        prevKv: false,
      })),
    );
    // Each child counts as 65 operations: the nested transaction itself and its 64 deletions.
    const count = Math.floor(TXN_TREE_OPERATIONS_MAX / 65);
    expect(checkOperation(txn(Array.from({ length: count }, () => child)))).toBeUndefined();
    expect(checkOperation(txn(Array.from({ length: count + 1 }, () => child)))).toBe('tooManyOperations');
  });
});
