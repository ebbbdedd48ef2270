/**
 * Decodes the requests of the JSON-lines protocol, without any I/O. replies.ts encodes the replies.
 *
 *   {"Set":{"key":"a","value":"1"}}                        {"status":"ok","index":7,"revision":5}
 *   {"Get":{"key":"a"}}                                    {"status":"ok","data":"1"} | {"status":"not_found"}
 *   {"Delete":{"key":"a"}}                                 {"status":"ok","index":8,"revision":6,"existed":true}
 *   {"Scan":{"prefix":"a","after":"a7"?,"limit":10}}       {"status":"ok","revision":20,"data":[{"key":"a8","value":"1",…}],"more":false}
 *                                                          a key-value is {"key","value","revision","created","version","lease"?}
 *   {"Cas":{"key":"a","expected":"1"|null,"value":"2"}}    {"status":"ok","index":9,"revision":7} |
 *                                                          {"status":"error","code":"compare_failed","message":"…","actual":"3"|null}
 *   {"Txn":{"if":[{"key":"a","value":"1"|null},{"key":"a","token":7}],"then":[{"Set":{…}},{"Get":{…}},{"Delete":{…}}],"else":[…]}}
 *                                                          {"status":"ok","index":10,"revision":8,"succeeded":true,"results":[{"status":"ok",…},…]}
 *   {"BeginTx":{"tx_id":"t","ops":[{"Put":{"key":"a","value":"1"}},{"Delete":{"key":"b"}}]}}
 *                                                          {"status":"ok","tx_id":"t","decision":"commit","begin_index":5,"decide_index":5} |
 *                                                          {"status":"aborted","tx_id":"t","reason":"…"}
 *   {"DecideTx":{"tx_id":"t","decision":{"Abort":null}}}   {"status":"ok","index":7}; {"Commit":null} only confirms
 *   {"AbortTx":{"tx_id":"t"}}                              {"status":"ok","tx_id":"t","decision":"abort","decide_index":7}
 *   {"Lock":{"name":"a","ttl_ms":30000,"token":7?}}        {"status":"ok","index":10,"revision":7,"token":7} | compare_failed
 *   {"Unlock":{"name":"a","token":7}}                      the same
 *   {"Watch":{"prefix":"a","after":17?}}                   {"status":"ok","revision":20}, then {"revision":21,"key":"a","value":"1"|null,…}… per change
 *                                                          "previous":true adds "previous":"0"|null, the value before
 *   "OpenSession" | {"OpenSession":{}}                     {"status":"ok","session":17}
 *   "Status" | {"Status":{}}                               {"status":"ok","data":{"raft":{"id":1,…},"data_bytes":42,…}}
 *   "Ready" | {"Ready":{}}                                 {"status":"ok","index":14} | unavailable, with the reason
 *
 *   {"AddNode":{"server":{"node_id":"4","addr":"127.0.0.1:8004"}}}    {"status":"ok","index":10}, "learner":true: no promotion
 *   {"PromoteNode":{"node_id":"4"}}                        {"status":"ok","index":12}
 *   {"RemoveNode":{"node_id":"4"}}                         {"status":"ok","index":14}
 *   "TransferLeader" | {"TransferLeader":{"node_id":"2"}}  {"status":"ok","leader":2}
 *   "Compact" | {"Compact":{}}                             {"status":"ok","index":14}
 *
 * Names on the wire are snake_case. `"ttl_ms":30000` in a Set or Cas makes the key expire; without it, a Set makes the key
 * permanent, and a Cas keeps its remaining time. `"session":{"id":17,"seq":3,"acked_below":2}` in a write makes a retry harmless.
 * `"encoding":"base64"` in a body makes its key, prefix, value and expected base64, and the reply's data too; without it, data
 * that is not UTF-8 comes back as base64. A reply with base64 in it says `"encoding":"base64"`. `"serializable":true` in a Get or
 * Scan reads this node's own state, which may be stale, even without a leader. A request about keys waits for those
 * that were sent before it, but not with `"concurrent":true`. Other requests never wait.
 */
import { latin1, decodeUtf8, utf8 } from '../../lib/bytes.ts';
import { CorruptionError, OxideError } from '../../lib/errors.ts';
import { createSingleKeyRange } from '../../lib/key-range.ts';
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
import { sanitize } from '../../lib/text.ts';
import { LIMITS, type Request } from '../../net/protocol.ts';
import { OPEN_SESSION } from '../../net/request-kinds.ts';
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
  compareValue,
  compareLockToken,
  encodeKeyLeaseTtl,
  createPut,
  createRangeQuery,
  createLockTxn,
} from '../../kv/operation.ts';
import {
  type ParsedRequest,
  type ParsedWatch,
  lockOf,
  operate,
  getOf,
  scanOf,
  watchOf,
} from './operations.ts';
import { parseJson } from '../json-parser.ts';
import { encodeReply } from './replies.ts';
import { abortTx, beginTx, decideTx } from './named-transactions.ts';

/** The default limit of a `Scan`. */
const SCAN_ROWS_DEFAULT = 1000;

const anyText = expectText();

/** Accepts only canonical base64, because Node's decoder would skip invalid characters. */
const base64: Validator<Uint8Array> = (value, name) => {
  const bytes = Buffer.from(anyText(value, name), 'base64');
  if (bytes.toString('base64') !== value) throwValidationError(value, name, 'canonical base64');
  return new Uint8Array(bytes); // Copy, because small buffers are views of Node's shared pool.
};
const plain: Validator<Uint8Array> = (value, name) => utf8(anyText(value, name));

function within<T>(
  shape: Validator<T>,
  sizeOf: (value: T) => number,
  limit: keyof typeof LIMITS,
): Validator<T> {
  return (value, name) => {
    const found = shape(value, name);
    const size = sizeOf(found);
    if (size <= LIMITS[limit]) return found;
    throw new OxideError(
      'too_large',
      `Cannot accept request: ${name} is ${size}, ${limit} is ${LIMITS[limit]}`,
    );
  };
}

/** Validates a node id, which is a number or a string of digits. */
const node: Validator<number> = (value, name) => {
  const id = typeof value === 'string' && /^[1-9]\d{0,9}$/.test(value) ? Number(value) : value;
  if (isNatural(id) && id >= 1 && id <= LIMITS.nodeIdMax) return id;
  return throwValidationError(value, name, `the number of a node, from 1 to ${LIMITS.nodeIdMax}`);
};
const address = within<string>(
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
      ackedBelow > seq
        ? throwValidationError(ackedBelow, 'acked_below', 'no more than seq')
        : { id, seq, ackedBelow },
  ),
);

function changeOf(change: Extract<Request, { readonly kind: 'changeMembers' }>['changes'][number]): Request {
  return { kind: 'changeMembers', changes: [change] };
}

/** The options that every request accepts. */
const manner = { encoding: allowMissing(expectEnum('base64')), concurrent: allowMissing(expectBoolean) };
const serializable = allowMissing(expectBoolean);
const ttl = expectNatural(1, 1000 * LEASE_TTL_SECONDS_MAX);

function putIn(body: {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly ttl_ms?: number;
}): Put {
  const lease = body.ttl_ms === undefined ? 0n : encodeKeyLeaseTtl(body.ttl_ms);
  return createPut(latin1(body.key), latin1(body.value), lease);
}

const txId = within(anyText, ({ length }) => length, 'keyBytesMax');
const DECISIONS: Readonly<Record<string, Validator<'committed' | 'aborted'>>> = {
  Commit: () => 'committed',
  Abort: () => 'aborted',
};

type Operations = Readonly<Record<string, Validator<Request | ParsedRequest | ParsedWatch>>>;

/** Builds the validators that convert the body of each operation to a request. `data` decodes keys and values. */
function operationsWith(data: Validator<Uint8Array>, isBase64: boolean): Operations {
  const key = within(data, ({ length }) => length, 'keyBytesMax');
  const value = within(data, ({ length }) => length, 'requestBytesMax');
  const limit = allowMissing(within(expectNatural(1), (rows) => rows, 'scanRowsMax'));
  const writes: Readonly<Record<string, Validator<Put | DeleteRange>>> = {
    Put: mapValidator(expectFields({ key, value }), putIn),
    Delete: mapValidator(expectFields({ key }), (it) => createDelete(latin1(it.key))),
  };
  return {
    Set: mapValidator(expectFields({ key, value, ttl_ms: allowMissing(ttl), session, ...manner }), (body) =>
      operate(putIn(body), body.session, isBase64),
    ),
    Get: mapValidator(expectFields({ key, serializable, ...manner }), (body) => getOf(body, isBase64)),
    Delete: mapValidator(expectFields({ key, session, ...manner }), (body) =>
      operate(createDelete(latin1(body.key)), body.session, isBase64),
    ),
    Scan: mapValidator(
      expectFields({ prefix: key, after: allowMissing(key), limit, serializable, ...manner }),
      (body) => scanOf({ limit: SCAN_ROWS_DEFAULT, ...body }, isBase64),
    ),
    Cas: mapValidator(
      expectFields({ key, expected: orAbsent(value), value, ttl_ms: allowMissing(ttl), session, ...manner }),
      (body) => {
        const { key: name, value: wanted, lease } = putIn(body);
        const expected = body.expected === null ? undefined : latin1(body.expected);
        // A failed comparison reports the current value.
        return operate({ ...createCas(name, expected, wanted, lease), prevKv: true }, body.session, isBase64);
      },
    ),
    Txn: transactionOf({ key, value }, isBase64),
    BeginTx: mapValidator(
      expectFields({ tx_id: txId, ops: expectList(taggedOf(writes), TXN_OPERATIONS_MAX - 1), ...manner }),
      (body) => beginTx(body.tx_id, body.ops),
    ),
    DecideTx: mapValidator(expectFields({ tx_id: txId, decision: taggedOf(DECISIONS), ...manner }), (body) =>
      decideTx(body.tx_id, body.decision),
    ),
    AbortTx: mapValidator(expectFields({ tx_id: txId, ...manner }), (body) => abortTx(body.tx_id)),
    Lock: mapValidator(
      expectFields({ name: key, ttl_ms: ttl, token: allowMissing(expectNatural(1)), session, ...manner }),
      (body) =>
        lockOf(createLockTxn(latin1(body.name), body.ttl_ms, body.token ?? 0), body.token, body.session),
    ),
    Unlock: mapValidator(expectFields({ name: key, token: expectNatural(1), session, ...manner }), (body) =>
      lockOf(createUnlockTxn(latin1(body.name), body.token), body.token, body.session),
    ),
    Watch: mapValidator(
      expectFields({
        prefix: key,
        after: allowMissing(expectNatural(1)),
        previous: allowMissing(expectBoolean),
        ...manner,
      }),
      (body) => watchOf(body, isBase64),
    ),
    ...OTHERS,
  };
}

/** Builds a validator for an externally tagged value, such as `{"Put":{…}}`. */
function taggedOf<T>(kinds: Readonly<Record<string, Validator<T>>>): Validator<T> {
  return (of, name) => {
    const { operation, body } = tagged(of);
    const names = Object.keys(kinds)
      .join(', ')
      .replace(/, (\w+)$/, ' or $1');
    const shape = named(kinds, operation) ?? throwValidationError(operation, name, names);
    return shape(body, operation);
  };
}

/** Also accepts null, which stands for an absent key. */
function orAbsent(value: Validator<Uint8Array>): Validator<Uint8Array | null> {
  return (found, name) => (found === null ? null : value(found, name));
}

function transactionOf(
  { key, value }: Readonly<Record<'key' | 'value', Validator<Uint8Array>>>,
  isBase64: boolean,
): Validator<ParsedRequest> {
  const valued = mapValidator(expectFields({ key, value: orAbsent(value) }), (it) =>
    compareValue(latin1(it.key), it.value === null ? undefined : latin1(it.value)),
  );
  const held = mapValidator(expectFields({ key, token: expectNatural(1) }), (it) =>
    compareLockToken(latin1(it.key), it.token),
  );
  const compare: Validator<Compare> = (of, name) =>
    (isObject(of) && of['token'] !== undefined ? held : valued)(of, name);
  /** Each step has the same form as the request of the same name. */
  const steps: Readonly<Record<string, Validator<TxnStep>>> = {
    Set: mapValidator(expectFields({ key, value, ttl_ms: allowMissing(ttl) }), putIn),
    Get: mapValidator(expectFields({ key }), (it) => createRangeQuery(createSingleKeyRange(latin1(it.key)))),
    Delete: mapValidator(expectFields({ key }), (it) => createDelete(latin1(it.key))),
  };
  const branch = expectList(taggedOf(steps), TXN_OPERATIONS_MAX);
  const txn = expectFields({
    if: allowMissing(expectList(compare, TXN_OPERATIONS_MAX)),
    // oxlint-disable-next-line no-thenable -- a list is never taken for a promise
    then: branch,
    else: allowMissing(branch),
    session,
    ...manner,
  });
  return mapValidator(txn, (body) => {
    const all = { compares: body.if ?? [], success: body.then, failure: body.else ?? [] };
    return operate({ kind: 'txn', ...all }, body.session, isBase64);
  });
}

const addition: Validator<Request> = mapValidator(
  expectFields({
    server: expectFields({ node_id: node, addr: address }),
    learner: allowMissing(expectBoolean),
  }),
  ({ server, learner = false }) => {
    const { node_id: id, addr } = server;
    const kind = learner ? 'addLearner' : 'add';
    return changeOf({ kind, node: id, address: addr });
  },
);

/** The session and cluster operations. They carry no keys or values, and never wait for other requests. */
const OTHERS: Operations = {
  OpenSession: mapValidator(expectFields({}), () => OPEN_SESSION),
  Status: mapValidator(expectFields({}), () => ({ kind: 'status' })),
  Ready: mapValidator(expectFields({}), () => ({ kind: 'ready' })),
  AddNode: addition,
  PromoteNode: mapValidator(expectFields({ node_id: node }), (it) =>
    changeOf({ kind: 'promote', node: it.node_id }),
  ),
  RemoveNode: mapValidator(expectFields({ node_id: node }), (it) =>
    changeOf({ kind: 'remove', node: it.node_id }),
  ),
  TransferLeader: mapValidator(expectFields({ node_id: allowMissing(node) }), (it) => ({
    kind: 'transferLeader',
    to: it.node_id ?? 0,
  })),
  Compact: mapValidator(expectFields({}), () => ({ kind: 'compact' })),
};

const OPERATIONS = { text: operationsWith(plain, false), base64: operationsWith(base64, true) };

/**
 * Decodes a request. The result shares no memory with `line`.
 *
 * @param line a line without its line terminator
 * @throws OxideError `bad_request` if the line is malformed, after which the sender's further input must be ignored; `too_large`
 * if the request is well-formed but exceeds a limit
 */
export function decodeRequest(line: Uint8Array): ParsedRequest | ParsedWatch {
  const json = decodeUtf8(line);
  if (json === undefined) throw new OxideError('bad_request', 'Cannot read request: it is not UTF-8');
  const { operation, body } = tagged(parseJson(json));
  const { encoding, concurrent } = isObject(body) ? body : {};
  const isBase64 = encoding === 'base64';
  const shape = named(OPERATIONS[isBase64 ? 'base64' : 'text'], operation);
  if (shape === undefined)
    return refuse(
      `unknown operation ${describeValue(operation)}, known are ${Object.keys(OPERATIONS.text).join(', ')}`,
    );
  try {
    const found = shape(body, operation);
    if ('watch' in found) return found;
    const parsed = 'request' in found ? found : { request: found, encode: encodeReply };
    const isConcurrent = concurrent === true || Object.hasOwn(OTHERS, operation);
    return { isConcurrent, ...parsed };
  } catch (error) {
    if (error instanceof CorruptionError) return refuse(error.message);
    throw error;
  }
}

function named<T>(table: Readonly<Record<string, T>>, name: string): T | undefined {
  return Object.hasOwn(table, name) ? table[name] : undefined;
}

/** Splits off the external tag of `{"Get":{…}}`, or of `"Status"` for an operation without fields. */
function tagged(value: unknown): { readonly operation: string; readonly body: unknown } {
  if (typeof value === 'string') return { operation: value, body: {} };
  if (!isObject(value)) return refuse('an object with one operation expected');
  const [first, ...others] = Object.entries(value);
  if (first === undefined || others.length > 0)
    return refuse(`one operation expected, found ${Object.keys(value).length}`);
  return { operation: first[0], body: first[1] };
}

/** The message is sanitized because it includes names and values from the client. */
function refuse(what: string): never {
  throw new OxideError('bad_request', `Cannot read request: ${sanitize(what)}`);
}
