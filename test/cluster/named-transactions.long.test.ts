/**
 * Tests the JSON-lines requests `BeginTx`, `DecideTx` and `AbortTx` against a real cluster. They identify a transaction
 * by a `tx_id` that the client chooses.
 */

import { beforeEach, describe, expect, test } from 'vitest';
import { at } from '../../src/lib/assert.ts';
import { sendLine, sharedCluster } from './support.ts';

const getCluster = sharedCluster({ nodes: 1, clientPorts: true });
let address: string;

beforeEach(async () => {
  address = at((await getCluster()).nodes, 0).client;
});

async function send(request: unknown): Promise<Readonly<Record<string, unknown>>> {
  return Object(await sendLine(address, request));
}

const beginTx = (id: string, ...ops: readonly object[]): unknown => ({ BeginTx: { tx_id: id, ops } });
const decideTx = (id: string, decision: object): unknown => ({ DecideTx: { tx_id: id, decision } });
const put = (key: string, value: string): object => ({ Put: { key, value } });

describe('a transaction with a tx_id', () => {
  test('commits once, in one log entry, and the last write of a key wins', async () => {
    const earlierWrite = await send({ Set: { key: 'b', value: '1' } });
    const ops = [put('a', '0'), put('a', '1'), put('b', '2'), { Delete: { key: 'b' } }];
    const committed = await send(beginTx('t1', ...ops));
    const revision = Number(earlierWrite['revision']) + 1;
    const response = {
      status: 'ok',
      tx_id: 't1',
      decision: 'commit',
      begin_index: revision,
      decide_index: revision,
    };
    expect(committed).toEqual(response);
    expect(await send({ Get: { key: 'a' } })).toEqual({ status: 'ok', data: '1' });
    expect(await send({ Get: { key: 'b' } })).toEqual({ status: 'not_found' });
    const laterWrite = await send({ Set: { key: 'a', value: 'later' } });
    // The transaction and the later write take one log entry each. The key that records the transaction's outcome has a
    // lease, so the leader may also have appended one entry that checkpoints lease time.
    expect(Number(laterWrite['index'])).toBeLessThanOrEqual(Number(earlierWrite['index']) + 3);
    expect(await send(beginTx('t1', ...ops))).toEqual(response);
    expect(await send({ Get: { key: 'a' } })).toEqual({ status: 'ok', data: 'later' });
    // The hash must not change, because a record outlasts an upgrade.
    expect(await send({ Scan: { prefix: '\0tx\0' } })).toMatchObject({
      data: [{ key: '\0tx\0t1', value: 'committed 74cdf35b680e1ab820122261673b47fa' }],
    });
  });

  test('is rejected if its tx_id has committed other writes', async () => {
    const committed = await send(beginTx('t2', put('c', '1'), put('d', '')));
    for (const ops of [
      [put('c', '2'), put('d', '')],
      [put('c', '1'), { Delete: { key: 'd' } }],
      [put('c1', ''), put('d', '')],
      [put('c', '1')],
      [],
    ]) {
      expect(await send(beginTx('t2', ...ops))).toMatchObject({ status: 'error', code: 'compare_failed', tx_id: 't2' });
    }
    expect(await send({ Get: { key: 'c' } })).toEqual({ status: 'ok', data: '1' });
    expect(await send(beginTx('t2', put('d', ''), put('c', '1')))).toEqual(committed);
  });

  test('can be repeated if its record is from version 0.1.0, which has no hash', async () => {
    const { revision } = await send({ Set: { key: '\0tx\0t3', value: 'committed' } });
    expect(await send(beginTx('t3', put('e', '1')))).toMatchObject({ decision: 'commit', decide_index: revision });
    expect(await send(decideTx('t3', { Commit: null }))).toEqual({ status: 'ok', index: revision });
    expect(await send({ Get: { key: 'e' } })).toEqual({ status: 'not_found' });
  });

  test('can be aborted before it commits, and not after', async () => {
    expect(await send({ AbortTx: { tx_id: 't9' } })).toMatchObject({
      status: 'error',
      code: 'tx_not_found',
      tx_id: 't9',
    });
    expect(await send(decideTx('t9', { Commit: null }))).toMatchObject({
      status: 'error',
      code: 'tx_not_found',
    });
    const aborted = await send(decideTx('t9', { Abort: null }));
    expect(aborted).toEqual({ status: 'ok', index: expect.any(Number) });
    expect(await send(decideTx('t9', { Abort: null }))).toEqual(aborted);
    const abortResponse = { status: 'ok', tx_id: 't9', decision: 'abort', decide_index: aborted['index'] };
    expect(await send({ AbortTx: { tx_id: 't9' } })).toEqual(abortResponse);
    expect(await send(beginTx('t9', put('a', '1')))).toEqual({
      status: 'aborted',
      tx_id: 't9',
      reason: expect.any(String),
    });
    expect(await send({ Get: { key: 'a' } })).toEqual({ status: 'not_found' });
    await send(beginTx('t4', put('a', '1')));
    expect(await send(decideTx('t4', { Commit: null }))).toMatchObject({ status: 'ok' });
    for (const lateRequest of [decideTx('t4', { Abort: null }), { AbortTx: { tx_id: 't4' } }]) {
      expect(await send(lateRequest)).toMatchObject({
        status: 'error',
        message: 'The transaction is committed',
      });
    }
  });
});
