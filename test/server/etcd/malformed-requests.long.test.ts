/**
 * Sends many nonsensical and corrupted requests. The server must respond to each of them, because an uncaught exception
 * would crash the node.
 */

import { expect, test } from 'vitest';
import { Random } from '../../../src/lib/random.ts';
import { isObject } from '../../../src/lib/validate.ts';
import type { EtcdError } from '../../../src/net/grpc/etcd-errors.ts';
import { type AdmissionController, ConnectionAdmission } from '../../../src/server/admission.ts';
import { SERVER_LIMITS } from '../../../src/server/connection.ts';
import { type CallOutput, type ClientState, openCall } from '../../../src/server/etcd/call.ts';
import { Context, isLongLived } from '../../../src/server/etcd/context.ts';
import { toClientError } from '../../../src/server/etcd/errors.ts';
import { METHODS } from '../../../src/server/etcd/methods.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { StoreService } from './store-service.ts';

const INTEGERS = ['0', '1', '-1', '2', '7', '9007199254740993', '-9223372036854775808', '9223372036854775807'];
const KEYS = ['', 'AA==', 'YQ==', 'Yg==', 'Yw==', '/w=='];

const INTEGER_FIELDS = (
  'limit revision lease ID TTL targetID version create_revision mod_revision min_mod_revision max_create_revision ' +
  'start_revision watch_id rev'
).split(' ');
const BOOLEAN_FIELDS = (
  'prev_kv ignore_value ignore_lease serializable keys_only count_only keys physical fragment ' +
  'progress_notify isLearner'
).split(' ');
const ENUM_FIELDS = ['sort_order', 'sort_target', 'result', 'target'];
const TXN_OP_FIELDS = ['request_range', 'request_put', 'request_delete_range', 'request_txn'];

/**
 * Generates the fields of all request types, with random values of the right type. Each request type ignores the fields
 * that it does not define.
 */
function generateFields(random: Random, depth = 0): Record<string, unknown> {
  const fields: Record<string, unknown> = { key: random.pick(KEYS) };
  const addFields = (names: readonly string[], generateValue: () => unknown): void => {
    for (const name of names) if (random.chance(0.4)) fields[name] = generateValue();
  };
  addFields(['range_end', 'value', 'name'], () => random.pick(KEYS));
  addFields(INTEGER_FIELDS, () => random.pick(INTEGERS));
  addFields(BOOLEAN_FIELDS, () => random.chance(0.5));
  addFields(ENUM_FIELDS, () => random.int(0, 6));
  addFields(['peerURLs'], () => [random.pick(['', 'http://127.0.0.1:8003', 'https://127.0.0.1:8004'])]);
  if (depth > 2) return fields;
  const generateNested = (): unknown => generateFields(random, depth + 1);
  addFields(['compare', 'success', 'failure'], () => Array.from({ length: random.int(0, 3) }, generateNested));
  if (depth === 0) addFields(['create_request', 'cancel_request', 'progress_request', 'leader'], generateNested);
  else fields[random.pick(TXN_OP_FIELDS)] = generateNested();
  return fields;
}

/** A connection whose client reads everything at once. */
const FAST_READER = { unsentBytes: () => 0, destroy: () => undefined };

/** Counts the responses of a call, and records how the call ends. */
class RecordingOutput implements CallOutput {
  readonly outcome = 'ok';
  readonly timeoutMs = undefined;
  readonly unsentBytes = 0;
  readonly admission: AdmissionController;
  isEnded = false;
  responseCount = 0;
  failure: EtcdError | undefined;

  constructor(admission: AdmissionController) {
    this.admission = admission;
  }

  whenSent(onSent: () => void): void {
    onSent();
  }
  send(): void {
    this.responseCount += 1;
  }
  sendPart(): void {
    this.responseCount += 1;
  }
  finish(): void {
    this.isEnded = true;
  }
  fail(error: EtcdError): void {
    this.isEnded = true;
    this.failure = error;
  }
}

function createClient(): ClientState {
  const context = new Context(new StoreService(), true);
  return {
    context,
    admission: new ConnectionAdmission(SERVER_LIMITS, FAST_READER),
    nowMs: () => 0,
    scheduleTask: (task) => task(),
  };
}

test('every method responds to every request', () => {
  const random = new Random('requests');
  const methods = [...METHODS];
  let client = createClient();
  const counts = { succeeded: 0, rejected: 0, undecodable: 0 };
  for (let i = scaleIterations(15_000); i > 0; i--) {
    // Start with a new store, because a long history would only slow the test down.
    if (i % 500 === 0) client = createClient();
    const [path, method] = random.pick(methods);
    const output = new RecordingOutput(client.admission[isLongLived(method) ? 'streams' : 'requests']);
    const call = openCall(method, client, output);
    const json = generateFields(random);
    try {
      const request = method.request.fromJson(json);
      const bytes = method.request.encode(isObject(request) ? request : {}).slice();
      // About one request in three is corrupted.
      if (random.chance(0.3) && bytes.length > 0) bytes[random.int(0, bytes.length - 1)] = random.int(0, 255);
      call.receive(method.request.decode(bytes));
    } catch (error) {
      output.fail(toClientError(error));
      counts.undecodable += 1;
    }
    call.end();
    call.close();
    if (!isLongLived(method)) expect(output.isEnded, `${path} ${JSON.stringify(json)}`).toBe(true);
    if (output.failure === undefined) counts.succeeded += 1;
    else counts.rejected += 1;
  }
  // Both outcomes must be common, or the test proves nothing.
  expect(counts.succeeded).toBeGreaterThan(scaleIterations(5_000));
  expect(counts.rejected).toBeGreaterThan(scaleIterations(3_000));
  expect(counts.undecodable).toBeLessThan(scaleIterations(1_500));
});
