/**
 * The `Snapshot` RPC streams a backup only as fast as the client reads it, and sends the SHA-256 hash only if the
 * backup is complete.
 */

import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, test } from 'vitest';
import { isObject } from '../../../src/lib/validate.ts';
import { STREAM_WINDOW_BYTES } from '../../../src/net/http2/stream.ts';
import { type Backup, createErrorReply } from '../../../src/net/protocol.ts';
import { TIMED_OUT } from '../../../src/net/request-kinds.ts';
import type { NodeServer } from '../../../src/server/node-server.ts';
import { LONG } from '../../support/tags.ts';
import { STATUS } from '../fake-service.ts';
import { startServer } from '../start-server.ts';
import { GrpcClient } from './grpc-client.ts';
import { StoreService } from './store-service.ts';

const SNAPSHOT_PATH = '/etcdserverpb.Maintenance/Snapshot';
const PART = new Uint8Array(100_000).fill(120);

/**
 * A backup that produces a given number of parts. The first call of `next()` returns nothing, as if the backup were not
 * ready yet. With `shouldFail`, it returns an error instead of the last part.
 */
class FakeBackup implements Backup {
  sentCount = 0;
  #hasDelayed = false;
  isClosed = false;
  readonly #partCount: number;
  readonly #shouldFail: boolean;

  constructor(partCount: number, shouldFail = false) {
    this.#partCount = partCount;
    this.#shouldFail = shouldFail;
  }

  next(): ReturnType<Backup['next']> {
    if (!this.#hasDelayed) {
      this.#hasDelayed = true;
      return undefined;
    }
    this.sentCount += 1;
    if (this.#shouldFail && this.sentCount === this.#partCount) {
      return createErrorReply('unavailable', 'The backup failed');
    }
    return { kind: 'part', bytes: PART, remainingBytes: (this.#partCount - this.sentCount) * PART.length };
  }

  close(): void {
    this.isClosed = true;
  }
}

let service: StoreService;
let server: NodeServer;
let client: GrpcClient;

async function openServer(backup: Backup): Promise<void> {
  service = new StoreService();
  service.openBackup = () => backup;
  server = await startServer(service, { limits: { lingerMs: 100 } });
  client = new GrpcClient(server.port);
}

afterEach(() => client.close());

function extractBlobs(responses: readonly unknown[]): readonly Buffer[] {
  return responses.map((response) => Buffer.from(String(isObject(response) && response['blob']), 'base64'));
}

test('sends each part with the number of remaining bytes, and then the hash of the whole backup', async () => {
  const backup = new FakeBackup(3);
  await openServer(backup);
  const { code, responses } = await client.call(SNAPSHOT_PATH, {});
  expect(code).toBe(0);
  expect(responses).toMatchObject([{ remaining_bytes: '200000' }, { remaining_bytes: '100000' }, {}, {}]);
  const blobs = extractBlobs(responses);
  const hash = createHash('sha256');
  for (const blob of blobs.slice(0, -1)) hash.update(blob);
  expect(blobs.at(-1)).toEqual(hash.digest());
  expect(backup.isClosed).toBe(true);
});

test('sends the same snapshot through the JSON gateway, one line for each part', async () => {
  await openServer(new FakeBackup(2));
  const response = await fetch(`http://127.0.0.1:${server.port}/v3/maintenance/snapshot`, {
    method: 'POST',
    body: '{}',
  });
  const lines = (await response.text()).trim().split('\n');
  expect(lines.map((line) => JSON.parse(line))).toMatchObject([
    { result: { remaining_bytes: '100000' } },
    { result: { blob: Buffer.from(PART).toString('base64') } },
    // A SHA-256 hash has 44 characters in base64.
    { result: { blob: expect.stringMatching(/^.{44}$/) } },
  ]);
});

test('a backup that fails halfway ends with the error and without a hash', async () => {
  const backup = new FakeBackup(3, true);
  await openServer(backup);
  const outcome = await client.call(SNAPSHOT_PATH, {});
  expect(outcome).toMatchObject({ code: 14, message: 'etcdserver: The backup failed' });
  expect(extractBlobs(outcome.responses).map(({ length }) => length)).toEqual([PART.length, PART.length]);
  expect(backup.isClosed).toBe(true);
});

test('a node that cannot begin a backup refuses with a code that etcdctl does not repeat', async () => {
  await openServer(new FakeBackup(1, true));
  expect(await client.call(SNAPSHOT_PATH, {})).toMatchObject({ code: 9, message: 'etcdserver: The backup failed' });
});

test('begins only once the node has applied what the leader had when it served the read', async () => {
  const backup = new FakeBackup(1);
  await openServer(backup);
  let applied = 0;
  service.intercept = (request) => {
    if (request.kind === 'query') {
      return { kind: 'read', index: 3, result: service.machine.query(request.query), confirmedBy: 'index' };
    }
    applied += 1;
    return { kind: 'status', status: { ...STATUS, raft: { ...STATUS.raft, applied } } };
  };
  expect(await client.call(SNAPSHOT_PATH, {})).toMatchObject({ code: 0 });
  expect(applied).toBe(3);
});

test.each([
  ['knows a leader', { leader: 1 }, 9],
  ['has just lost its leader', { leader: 0, hasJustLostLeader: true }, 9],
  ['has no leader', { leader: 0 }, 0],
  ['is disputed', { leader: 1, isDisputed: true }, 0],
])('only a rescue goes on after a failed read: a node that %s', async (_, state, code) => {
  await openServer(new FakeBackup(1));
  Object.assign(service, state);
  const status = { ...STATUS, isDisputed: 'isDisputed' in state };
  service.intercept = ({ kind }) => (kind === 'query' ? TIMED_OUT : { kind: 'status', status });
  expect(await client.call(SNAPSHOT_PATH, {})).toMatchObject({ code });
});

test.each([
  ['a follower that loses its leader is refused', 1, 0, /lost its leader.*try again/],
  ['a leader that steps down is rescued', 2, 0, /^$/],
  ['a leader without a majority names the way to a rescue', 2, 2, /is the leader.*inspect DIR --keys/],
])('during the read, %s', async (_, leaderBefore, leaderAfter, message) => {
  await openServer(new FakeBackup(1));
  service.leader = leaderBefore;
  service.intercept = ({ kind }) => {
    service.leader = leaderAfter;
    return kind === 'query' ? TIMED_OUT : undefined;
  };
  expect((await client.call(SNAPSHOT_PATH, {})).message).toMatch(message);
});

test('an overloaded leader gives that reason, and advises a rescue only for a lost majority', async () => {
  await openServer(new FakeBackup(1));
  service.leader = 2;
  const overloaded = { kind: 'error', code: 'overloaded', message: 'Too many requests' } as const;
  service.intercept = ({ kind }) => (kind === 'query' ? overloaded : undefined);
  expect((await client.call(SNAPSHOT_PATH, {})).message).toMatch(
    /Too many requests\. If the majority is lost for good/,
  );
});

test('produces no further parts while the client reads nothing', async () => {
  const backup = new FakeBackup(1000);
  await openServer(backup);
  const call = client.open(SNAPSHOT_PATH);
  call.stream.pause();
  call.send({});
  // The parts fill the flow-control window of the stream, and the server buffers 1 MiB more.
  const expectedCount = Math.ceil((STREAM_WINDOW_BYTES + 1_048_576) / PART.length);
  await expect.poll(() => backup.sentCount).toBe(expectedCount);
  await sleep(50);
  expect(backup.sentCount).toBe(expectedCount);
  client.close();
  await expect.poll(() => backup.isClosed).toBe(true);
});

test('parts that wait for the client stay intact while the backup reuses their memory', LONG, async () => {
  const partCount = Math.ceil(STREAM_WINDOW_BYTES / PART.length) + 3;
  const bytes = new Uint8Array(PART.length);
  let sentCount = 0;
  const next: Backup['next'] = () => {
    bytes.fill(sentCount);
    sentCount += 1;
    return { kind: 'part', bytes, remainingBytes: (partCount - sentCount) * bytes.length };
  };
  await openServer({ next, close: () => undefined });

  const call = client.open(SNAPSHOT_PATH);
  call.stream.pause();
  call.send({});
  await expect.poll(() => sentCount).toBe(partCount);
  call.stream.resume();

  const { responses } = await call.outcome;
  const lastBytes = extractBlobs(responses.slice(0, -1)).map((blob) => blob.at(-1));
  expect(lastBytes).toEqual(Array.from({ length: partCount }, (_, i) => i));
});
