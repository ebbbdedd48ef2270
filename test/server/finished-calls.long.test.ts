/** A connection that stays open must not keep its finished calls in memory. */
import { expect, onTestFinished, test } from 'vitest';
import { NodeServer } from '../../src/server/node-server.ts';
import { LoadConnection } from '../bench/load-connection.ts';
import { PUT } from '../bench/requests.ts';
import { measureOldSpaceBytes, promoteLiveObjects } from '../support/heap.ts';
import { StoreService } from './etcd/store-service.ts';

const IN_FLIGHT = 64;
const CALLS_PER_TURN = 1000;
const TURNS = 20;
/** About 20 bytes survive for each call, and about 500 if the calls are kept in a Set. */
const SURVIVING_BYTES_PER_CALL_MAX = 200;

test('finished gRPC calls do not reach the old generation of the heap', async () => {
  const service = new StoreService();
  // This service stores nothing, so whatever survives belongs to the connection.
  service.submit = (_request, _options, onReply) => {
    setImmediate(() => onReply({ kind: 'done', index: 1, result: { kind: 'put', revision: 1, previous: undefined } }));
  };
  const server = await NodeServer.listen({ host: '127.0.0.1', port: 0, service, forward: true });
  const connection = new LoadConnection(server.port, PUT.request);
  onTestFinished(async () => {
    connection.close();
    await server.close();
  });
  await connection.repeat(10 * CALLS_PER_TURN, IN_FLIGHT);
  promoteLiveObjects();

  // A full collection may run at any time and shrink the old generation, so only the turns of growth are added up.
  let grownBytes = 0;
  for (let turn = 0; turn < TURNS; turn++) {
    const bytesBefore = measureOldSpaceBytes();
    const { responseCount } = await connection.repeat(CALLS_PER_TURN, IN_FLIGHT);
    expect(responseCount).toBe(CALLS_PER_TURN);
    grownBytes += Math.max(0, measureOldSpaceBytes() - bytesBefore);
  }

  expect(grownBytes / (TURNS * CALLS_PER_TURN)).toBeLessThan(SURVIVING_BYTES_PER_CALL_MAX);
});
