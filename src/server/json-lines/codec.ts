/**
 * Decodes the requests of the JSON-lines protocol, without any I/O. replies.ts encodes the replies.
 *
 * ```text
 * {"Set":{"key":"a","value":"1"}}                        {"status":"ok","index":7,"revision":5}
 * {"Get":{"key":"a"}}                                    {"status":"ok","data":"1"} | {"status":"not_found"}
 * {"Delete":{"key":"a"}}                                 {"status":"ok","index":8,"revision":6,"existed":true}
 * {"Scan":{"prefix":"a","after":"a7"?,"limit":10}}       {"status":"ok","revision":20,"data":[{"key":"a8","value":"1",…}],"more":false}
 *                                                        a key-value is {"key","value","revision","created","version","lease"?}
 * {"Cas":{"key":"a","expected":"1"|null,"value":"2"}}    {"status":"ok","index":9,"revision":7} |
 *                                                        {"status":"error","code":"compare_failed","message":"…","actual":"3"|null}
 * {"Txn":{"if":[{"key":"a","value":"1"|null},{"key":"a","token":7}],"then":[{"Set":{…}},{"Get":{…}},{"Delete":{…}}],"else":[…]}}
 *                                                        {"status":"ok","index":10,"revision":8,"succeeded":true,"results":[{"status":"ok",…},…]}
 * {"BeginTx":{"tx_id":"t","ops":[{"Put":{"key":"a","value":"1"}},{"Delete":{"key":"b"}}]}}
 *                                                        {"status":"ok","tx_id":"t","decision":"commit","begin_index":5,"decide_index":5} |
 *                                                        {"status":"aborted","tx_id":"t","reason":"…"}
 * {"DecideTx":{"tx_id":"t","decision":{"Abort":null}}}   {"status":"ok","index":7}; {"Commit":null} only confirms an earlier commit
 * {"AbortTx":{"tx_id":"t"}}                              {"status":"ok","tx_id":"t","decision":"abort","decide_index":7}
 * {"Lock":{"name":"a","ttl_ms":30000,"token":7?}}        {"status":"ok","index":10,"revision":7,"token":7} | compare_failed
 * {"Unlock":{"name":"a","token":7}}                      the same replies as for Lock
 * {"Watch":{"prefix":"a","after":17?}}                   {"status":"ok","revision":17}, then {"revision":21,"key":"a","value":"1"|null,…}… per change
 *                                                        "previous":true adds "previous":"0"|null, the previous value
 * "OpenSession" | {"OpenSession":{}}                     {"status":"ok","session":17}
 * "Status" | {"Status":{}}                               {"status":"ok","data":{"raft":{"id":1,…},"data_bytes":42,…}}
 * "Ready" | {"Ready":{}}                                 {"status":"ok","index":14} | unavailable, with the reason
 *
 * {"AddNode":{"server":{"node_id":"4","addr":"127.0.0.1:8004"}}}    {"status":"ok","index":10}; with "learner":true the node stays a learner
 * {"PromoteNode":{"node_id":"4"}}                        {"status":"ok","index":12}
 * {"RemoveNode":{"node_id":"4"}}                         {"status":"ok","index":14}
 * "TransferLeader" | {"TransferLeader":{"node_id":"2"}}  {"status":"ok","leader":2}
 * "Compact" | {"Compact":{}}                             {"status":"ok","index":14}
 * ```
 *
 * Names on the wire are snake_case. `"ttl_ms":30000` in a Set or Cas makes the key expire; without it, a Set makes the
 * key permanent, and a Cas keeps its remaining time. `"session":{"id":17,"seq":3,"acked_below":2}` in a write makes a
 * retry harmless. `"encoding":"base64"` means that `key`, `prefix`, `value`, `expected` and the reply's data are
 * base64. Without it, only data that is not UTF-8 comes back as base64. A reply with base64 in it says
 * `"encoding":"base64"`. `"serializable":true` in a Get or Scan reads this node's own state, which may be stale, even
 * without a leader. A request about keys waits for the requests that were sent before it, unless it has
 * `"concurrent":true`. Other requests never wait.
 */

import {
  type Compare,
  type DeleteRange,
  LEASE_TTL_SECONDS_MAX,
  TXN_OPERATIONS_MAX,
  type Put,
  type TxnStep,
  createCas,
  createDelete,
  createUnlockTxn,
  createValueCompare,
  createModRevisionCompare,
  createExpiringPut,
  createRangeQuery,
  createLockTxn,
} from '../../kv/operation.ts';
import { toLatin1, decodeBase64, decodeUtf8, encodeUtf8 } from '../../lib/bytes.ts';
import { CorruptionError, OxideError } from '../../lib/errors.ts';
import { createSingleKeyRange } from '../../lib/key-range.ts';
import { sanitize } from '../../lib/text.ts';
import {
  type Validator,
  expectBoolean,
  isNatural,
  isObject,
  expectList,
  throwValidationError,
  expectNatural,
  expectFields,
  expectEnum,
  allowMissing,
  describeValue,
  expectText,
  mapValidator,
} from '../../lib/validate.ts';
import { LIMITS, type Request } from '../../net/protocol.ts';
import { OPEN_SESSION } from '../../net/request-kinds.ts';
import { parseJson } from '../json-parser.ts';
import { abortTx, beginTx, decideTx } from './named-transactions.ts';
import {
  type ParsedRequest,
  type ParsedWatch,
  createLockRequest,
  createParsedWrite,
  createGetRequest,
  createScanRequest,
  createWatchRequest,
} from './operations.ts';
import { encodeReply } from './replies.ts';

/** The default limit of a `Scan`. */
const SCAN_LIMIT_DEFAULT = 1000;

const anyText = expectText();

const base64: Validator<Uint8Array> = (value, name) =>
  decodeBase64(anyText(value, name)) ?? throwValidationError(value, name, 'canonical base64');
const plainText: Validator<Uint8Array> = (value, name) => encodeUtf8(anyText(value, name));

function limitSize<T>(
  validator: Validator<T>,
  getSize: (value: T) => number,
  limit: keyof typeof LIMITS,
): Validator<T> {
  return (value, name) => {
    const validated = validator(value, name);
    const size = getSize(validated);
    if (size <= LIMITS[limit]) return validated;
    throw new OxideError('too_large', `Cannot accept request: ${name} is ${size}, ${limit} is ${LIMITS[limit]}`);
  };
}

/** Validates a node id, which is a number or a string of digits. */
const nodeId: Validator<number> = (value, name) => {
  const id = typeof value === 'string' && /^[1-9]\d{0,9}$/.test(value) ? Number(value) : value;
  if (isNatural(id) && id >= 1 && id <= LIMITS.nodeIdMax) return id;
  return throwValidationError(value, name, `the number of a node, from 1 to ${LIMITS.nodeIdMax}`);
};
const address = limitSize<string>(
  (value, name) =>
    typeof value === 'string' && /^(?:\[[0-9a-fA-F:.]+\]|[^\s:[\]]+):\d{1,5}$/.test(value)
      ? value
      : throwValidationError(value, name, 'host:port'),
  ({ length }) => length,
  'addressCharsMax',
);
const session = allowMissing(
  mapValidator(
    expectFields({ id: expectNatural(1), seq: expectNatural(1), acked_below: expectNatural() }),
    ({ id, seq, acked_below: ackedBelow }) =>
      ackedBelow > seq ? throwValidationError(ackedBelow, 'acked_below', 'no more than seq') : { id, seq, ackedBelow },
  ),
);

function createMemberChange(change: Extract<Request, { readonly kind: 'changeMembers' }>['changes'][number]): Request {
  return { kind: 'changeMembers', changes: [change] };
}

/** The options that every request accepts. */
const commonOptions = {
  encoding: allowMissing(expectEnum('base64')),
  concurrent: allowMissing(expectBoolean),
};
const serializable = allowMissing(expectBoolean);
const ttl = expectNatural(1, 1000 * LEASE_TTL_SECONDS_MAX);

function toPut(body: { readonly key: Uint8Array; readonly value: Uint8Array; readonly ttl_ms?: number }): Put {
  return createExpiringPut(toLatin1(body.key), toLatin1(body.value), body.ttl_ms);
}

const txId = limitSize(anyText, ({ length }) => length, 'keyBytesMax');
const DECISIONS: Readonly<Record<string, Validator<'committed' | 'aborted'>>> = {
  Commit: () => 'committed',
  Abort: () => 'aborted',
};

type OperationValidators = Readonly<Record<string, Validator<Request | ParsedRequest | ParsedWatch>>>;

/** Builds the validators that convert the body of each operation to a request. `decodeData` decodes keys and values. */
function createOperationValidators(decodeData: Validator<Uint8Array>, isBase64: boolean): OperationValidators {
  const key = limitSize(decodeData, ({ length }) => length, 'keyBytesMax');
  const value = limitSize(decodeData, ({ length }) => length, 'requestBytesMax');
  const limit = allowMissing(limitSize(expectNatural(1), (count) => count, 'scanKeysMax'));

  return {
    Set: mapValidator(expectFields({ key, value, ttl_ms: allowMissing(ttl), session, ...commonOptions }), (body) =>
      createParsedWrite(toPut(body), body.session, isBase64),
    ),
    Get: mapValidator(expectFields({ key, serializable, ...commonOptions }), (body) =>
      createGetRequest(body, isBase64),
    ),
    Delete: mapValidator(expectFields({ key, session, ...commonOptions }), (body) =>
      createParsedWrite(createDelete(toLatin1(body.key)), body.session, isBase64),
    ),
    Scan: mapValidator(
      expectFields({ prefix: key, after: allowMissing(key), limit, serializable, ...commonOptions }),
      (body) => createScanRequest({ limit: SCAN_LIMIT_DEFAULT, ...body }, isBase64),
    ),
    Cas: mapValidator(
      expectFields({
        key,
        expected: allowNull(value),
        value,
        ttl_ms: allowMissing(ttl),
        session,
        ...commonOptions,
      }),
      (body) => {
        const { key: putKey, value: newValue, ttlMs } = toPut(body);
        const expected = body.expected === null ? undefined : toLatin1(body.expected);
        // A failed comparison reports the current value.
        return createParsedWrite(
          { ...createCas(putKey, expected, newValue, ttlMs), prevKv: true },
          body.session,
          isBase64,
        );
      },
    ),
    Txn: createTxnValidator({ key, value }, isBase64),
    ...createNamedTxnValidators(key, value),
    ...createLockValidators(key),
    Watch: mapValidator(
      expectFields({
        prefix: key,
        after: allowMissing(expectNatural(1)),
        previous: allowMissing(expectBoolean),
        ...commonOptions,
      }),
      (body) => createWatchRequest(body, isBase64),
    ),
    ...CLUSTER_OPERATIONS,
  };
}

function createNamedTxnValidators(key: Validator<Uint8Array>, value: Validator<Uint8Array>): OperationValidators {
  const writes: Readonly<Record<string, Validator<Put | DeleteRange>>> = {
    Put: mapValidator(expectFields({ key, value }), toPut),
    Delete: mapValidator(expectFields({ key }), (fields) => createDelete(toLatin1(fields.key))),
  };

  return {
    BeginTx: mapValidator(
      expectFields({
        tx_id: txId,
        ops: expectList(createTaggedValidator(writes), TXN_OPERATIONS_MAX - 1),
        ...commonOptions,
      }),
      (body) => beginTx(body.tx_id, body.ops),
    ),
    DecideTx: mapValidator(
      expectFields({ tx_id: txId, decision: createTaggedValidator(DECISIONS), ...commonOptions }),
      (body) => decideTx(body.tx_id, body.decision),
    ),
    AbortTx: mapValidator(expectFields({ tx_id: txId, ...commonOptions }), (body) => abortTx(body.tx_id)),
  };
}

function createLockValidators(key: Validator<Uint8Array>): OperationValidators {
  return {
    Lock: mapValidator(
      expectFields({
        name: key,
        ttl_ms: ttl,
        token: allowMissing(expectNatural(1)),
        session,
        ...commonOptions,
      }),
      (body) =>
        createLockRequest(createLockTxn(toLatin1(body.name), body.ttl_ms, body.token ?? 0), body.token, body.session),
    ),
    Unlock: mapValidator(expectFields({ name: key, token: expectNatural(1), session, ...commonOptions }), (body) =>
      createLockRequest(createUnlockTxn(toLatin1(body.name), body.token), body.token, body.session),
    ),
  };
}

/** Builds a validator for an object whose only key names its kind, such as `{"Put":{…}}`. */
function createTaggedValidator<T>(kinds: Readonly<Record<string, Validator<T>>>): Validator<T> {
  return (input, name) => {
    const { operation, body } = splitTag(input);
    const names = Object.keys(kinds)
      .join(', ')
      .replace(/, (\w+)$/, ' or $1');
    const validator = lookUp(kinds, operation) ?? throwValidationError(operation, name, names);
    return validator(body, operation);
  };
}

/** Also accepts null, which stands for an absent key. */
function allowNull(value: Validator<Uint8Array>): Validator<Uint8Array | null> {
  return (input, name) => (input === null ? null : value(input, name));
}

function createTxnValidator(
  { key, value }: Readonly<Record<'key' | 'value', Validator<Uint8Array>>>,
  isBase64: boolean,
): Validator<ParsedRequest> {
  const valueCompare = mapValidator(expectFields({ key, value: allowNull(value) }), (fields) =>
    createValueCompare(toLatin1(fields.key), fields.value === null ? undefined : toLatin1(fields.value)),
  );
  // A renewal creates no revision, so the key of a lock keeps its token as its revision until it is overwritten.
  const tokenCompare = mapValidator(expectFields({ key, token: expectNatural(1) }), (fields) =>
    createModRevisionCompare(toLatin1(fields.key), fields.token),
  );
  const compare: Validator<Compare> = (input, name) => {
    const hasToken = isObject(input) && input['token'] !== undefined;
    return hasToken ? tokenCompare(input, name) : valueCompare(input, name);
  };

  /** Each step has the same fields as the request of the same name. */
  const steps: Readonly<Record<string, Validator<TxnStep>>> = {
    Set: mapValidator(expectFields({ key, value, ttl_ms: allowMissing(ttl) }), toPut),
    Get: mapValidator(expectFields({ key }), (fields) => createRangeQuery(createSingleKeyRange(toLatin1(fields.key)))),
    Delete: mapValidator(expectFields({ key }), (fields) => createDelete(toLatin1(fields.key))),
  };
  const branch = expectList(createTaggedValidator(steps), TXN_OPERATIONS_MAX);

  const txn = expectFields({
    if: allowMissing(expectList(compare, TXN_OPERATIONS_MAX)),
    // oxlint-disable-next-line no-thenable -- this `then` is the protocol's field, and the object is never awaited
    then: branch,
    else: allowMissing(branch),
    session,
    ...commonOptions,
  });
  return mapValidator(txn, (body) => {
    const branches = { compares: body.if ?? [], success: body.then, failure: body.else ?? [] };
    return createParsedWrite({ kind: 'txn', ...branches }, body.session, isBase64);
  });
}

const addNodeValidator: Validator<Request> = mapValidator(
  expectFields({
    server: expectFields({ node_id: nodeId, addr: address }),
    learner: allowMissing(expectBoolean),
  }),
  ({ server, learner = false }) => {
    const { node_id: id, addr } = server;
    const kind = learner ? 'addLearner' : 'add';
    return createMemberChange({ kind, node: id, address: addr });
  },
);

/** The session and cluster operations. They carry no keys or values, and never wait for other requests. */
const CLUSTER_OPERATIONS: OperationValidators = {
  OpenSession: mapValidator(expectFields({}), () => OPEN_SESSION),
  Status: mapValidator(expectFields({}), () => ({ kind: 'status' })),
  Ready: mapValidator(expectFields({}), () => ({ kind: 'ready' })),
  AddNode: addNodeValidator,
  PromoteNode: mapValidator(expectFields({ node_id: nodeId }), (fields) =>
    createMemberChange({ kind: 'promote', node: fields.node_id }),
  ),
  RemoveNode: mapValidator(expectFields({ node_id: nodeId }), (fields) =>
    createMemberChange({ kind: 'remove', node: fields.node_id }),
  ),
  TransferLeader: mapValidator(expectFields({ node_id: allowMissing(nodeId) }), (fields) => ({
    kind: 'transferLeader',
    to: fields.node_id ?? 0,
  })),
  Compact: mapValidator(expectFields({}), () => ({ kind: 'compact' })),
};

const OPERATIONS = {
  text: createOperationValidators(plainText, false),
  base64: createOperationValidators(base64, true),
};

/**
 * Decodes a request. The result shares no memory with `line`.
 *
 * @param line a line without its line terminator
 * @throws OxideError `bad_request` if the line is malformed, after which the sender's further input must be ignored;
 *   `too_large` if the request is well-formed but exceeds a limit
 */
export function decodeRequest(line: Uint8Array): ParsedRequest | ParsedWatch {
  const json = decodeUtf8(line);
  if (json === undefined) throw new OxideError('bad_request', 'Cannot read request: it is not UTF-8');
  const { operation, body } = splitTag(parseJson(json));

  const { encoding, concurrent } = isObject(body) ? body : {};
  const isBase64 = encoding === 'base64';
  const validator = lookUp(OPERATIONS[isBase64 ? 'base64' : 'text'], operation);
  if (validator === undefined) {
    return reject(
      `unknown operation ${describeValue(operation)}, expected one of ${Object.keys(OPERATIONS.text).join(', ')}`,
    );
  }

  try {
    const decoded = validator(body, operation);
    if ('watch' in decoded) return decoded;
    const parsed = 'request' in decoded ? decoded : { request: decoded, encode: encodeReply };
    const isConcurrent = concurrent === true || Object.hasOwn(CLUSTER_OPERATIONS, operation);
    return { isConcurrent, ...parsed };
  } catch (error) {
    if (error instanceof CorruptionError) return reject(error.message);
    throw error;
  }
}

function lookUp<T>(table: Readonly<Record<string, T>>, name: string): T | undefined {
  return Object.hasOwn(table, name) ? table[name] : undefined;
}

/**
 * Splits `{"Get":{…}}` into the name of the operation and its body. A plain string such as `"Status"` has an empty
 * body.
 */
function splitTag(value: unknown): { readonly operation: string; readonly body: unknown } {
  if (typeof value === 'string') return { operation: value, body: {} };
  if (!isObject(value)) return reject('expected an object with one operation');
  const [first, ...others] = Object.entries(value);
  if (first === undefined || others.length > 0) {
    return reject(`expected one operation, found ${Object.keys(value).length}`);
  }
  return { operation: first[0], body: first[1] };
}

/** The message is sanitized because it includes names and values from the client. */
function reject(problem: string): never {
  throw new OxideError('bad_request', `Cannot read request: ${sanitize(problem)}`);
}
