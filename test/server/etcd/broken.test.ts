/**
 * Sends many nonsensical, truncated and corrupted requests. Each must get a response, because an exception would crash the node.
 */
import { expect, test } from 'vitest';
import { isObject } from '../../../src/lib/validate.ts';
import { Random } from '../../../src/lib/random.ts';
import { SERVER_LIMITS } from '../../../src/server/connection.ts';
import { type CallOutput, type Client, openCall } from '../../../src/server/etcd/call.ts';
import { Context, isOpenEnded } from '../../../src/server/etcd/context.ts';
import type { EtcdError } from '../../../src/net/etcd-errors.ts';
import { toClientError } from '../../../src/server/etcd/errors.ts';
import { METHODS } from '../../../src/server/etcd/methods.ts';
import { ConnectionAdmission } from '../../../src/server/admission.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { StoreService } from './store-service.ts';

const INTEGERS = [
  '0',
  '1',
  '-1',
  '2',
  '7',
  '9007199254740993',
  '-9223372036854775808',
  '9223372036854775807',
];
const KEYS = ['', 'AA==', 'YQ==', 'Yg==', 'Yw==', '/w=='];

const NUMBERS = (
  'limit revision lease ID TTL targetID version create_revision mod_revision min_mod_revision max_create_revision ' +
  'start_revision watch_id rev'
).split(' ');
const FLAGS = (
  'prev_kv ignore_value ignore_lease serializable keys_only count_only keys physical fragment ' +
  'progress_notify isLearner'
).split(' ');
const NAMES = ['sort_order', 'sort_target', 'result', 'target'];
const STEPS = ['request_range', 'request_put', 'request_delete_range', 'request_txn'];

/**
 * Generates the fields of all request types, with random values of the right type. A message ignores the fields that it lacks.
 */
function generateFields(random: Random, depth = 0): Record<string, unknown> {
  const found: Record<string, unknown> = { key: random.pick(KEYS) };
  const add = (names: readonly string[], value: () => unknown): void => {
    for (const name of names) if (random.chance(0.4)) found[name] = value();
  };
  add(['range_end', 'value', 'name'], () => random.pick(KEYS));
  add(NUMBERS, () => random.pick(INTEGERS));
  add(FLAGS, () => random.chance(0.5));
  add(NAMES, () => random.int(0, 6));
  add(['peerURLs'], () => [random.pick(['', 'http://127.0.0.1:8003', 'https://127.0.0.1:8004'])]);
  if (depth > 2) return found;
  const nested = (): unknown => generateFields(random, depth + 1);
  add(['compare', 'success', 'failure'], () => Array.from({ length: random.int(0, 3) }, nested));
  if (depth === 0) add(['create_request', 'cancel_request', 'progress_request', 'leader'], nested);
  else found[random.pick(STEPS)] = nested();
  return found;
}

/** A connection whose client reads everything at once. */
const READER = { unsentBytes: () => 0, destroy: () => undefined };

/** Counts how calls end. */
class Counter implements CallOutput {
  readonly outcome = 'ok';
  readonly timeoutMs = undefined;
  readonly unsentBytes = 0;
  readonly admission = new ConnectionAdmission(SERVER_LIMITS, READER).requests;
  isEnded = false;
  answers = 0;
  failure: EtcdError | undefined;

  whenSent(then: () => void): void {
    then();
  }
  send(): void {
    this.answers += 1;
  }
  sendPart(): void {
    this.answers += 1;
  }
  finish(): void {
    this.isEnded = true;
  }
  fail(error: EtcdError): void {
    this.isEnded = true;
    this.failure = error;
  }
}

function createClient(): Client {
  const context = new Context(new StoreService(), true);
  return {
    context,
    admission: new ConnectionAdmission(SERVER_LIMITS, READER),
    nowMs: () => 0,
    runInTurn: (task) => task(),
  };
}

test('every method answers every request', () => {
  const random = new Random('requests');
  const methods = [...METHODS];
  let client = createClient();
  const counts = { answered: 0, refused: 0, unreadable: 0 };
  for (let i = scaleIterations(15_000); i > 0; i--) {
    // Start with a new store, because a long history would only slow the test down.
    if (i % 500 === 0) client = createClient();
    const [path, method] = random.pick(methods);
    const output = new Counter();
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
      counts.unreadable += 1;
    }
    call.end();
    call.close();
    if (!isOpenEnded(method)) expect(output.isEnded, `${path} ${JSON.stringify(json)}`).toBe(true);
    if (output.failure === undefined) counts.answered += 1;
    else counts.refused += 1;
  }
  // Both outcomes must be common, or the test proves nothing.
  expect(counts.answered).toBeGreaterThan(scaleIterations(5_000));
  expect(counts.refused).toBeGreaterThan(scaleIterations(3_000));
  expect(counts.unreadable).toBeLessThan(scaleIterations(1_500));
});
