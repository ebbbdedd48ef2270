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
    expect(await send(beginTx('t1', put('a', '9')))).toEqual(response);
    expect(await send({ Get: { key: 'a' } })).toEqual({ status: 'ok', data: 'later' });
    expect(await send({ Scan: { prefix: '\0tx\0' } })).toMatchObject({
      data: [{ key: '\0tx\0t1', value: 'committed' }],
    });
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
    await send(beginTx('t1', put('a', '1')));
    expect(await send(decideTx('t1', { Commit: null }))).toMatchObject({ status: 'ok' });
    for (const lateRequest of [decideTx('t1', { Abort: null }), { AbortTx: { tx_id: 't1' } }]) {
      expect(await send(lateRequest)).toMatchObject({
        status: 'error',
        message: 'The transaction is committed',
      });
    }
  });
});
