/** `Snapshot` sends the parts of a backup as its client reads them, and sends the SHA-256 only after a complete backup. */
import { createHash } from 'node:crypto';
import { afterEach, expect, test } from 'vitest';
import { isObject } from '../../../src/lib/validate.ts';
import { type Backup, createErrorReply } from '../../../src/net/protocol.ts';
import { STREAM_WINDOW_BYTES } from '../../../src/net/http2/stream.ts';
import { NodeServer } from '../../../src/server/node-server.ts';
import { GrpcClient } from './grpc-client.ts';
import { StoreService } from './store-service.ts';

const PATH = '/etcdserverpb.Maintenance/Snapshot';
const PIECE = new Uint8Array(100_000).fill(120);

/** A backup that produces a given number of parts after a delay, or fails before the last part. */
class FakeBackup implements Backup {
  sent = 0;
  #hasWorked = false;
  isClosed = false;
  readonly #count: number;
  readonly #fails: boolean;

  constructor(count: number, fails = false) {
    this.#count = count;
    this.#fails = fails;
  }

  next(): ReturnType<Backup['next']> {
    if (!this.#hasWorked) {
      this.#hasWorked = true;
      return undefined;
    }
    this.sent += 1;
    if (this.#fails && this.sent === this.#count) return createErrorReply('unavailable', 'It was replaced');
    return { kind: 'part', bytes: PIECE, remainingBytes: (this.#count - this.sent) * PIECE.length };
  }

  close(): void {
    this.isClosed = true;
  }
}

let service: StoreService & { openBackup?: () => Backup };
let server: NodeServer;
let client: GrpcClient;

async function serve(backup?: Backup): Promise<void> {
  service = new StoreService();
  if (backup !== undefined) service.openBackup = () => backup;
  server = await NodeServer.listen({
    host: '127.0.0.1',
    port: 0,
    service,
    forward: true,
    limits: { lingerMs: 100 },
  });
  client = new GrpcClient(server.port);
}

afterEach(async () => {
  client.close();
  await server.close();
});

function extractBlobs(answers: readonly unknown[]): readonly Buffer[] {
  return answers.map((answer) => Buffer.from(String(isObject(answer) && answer['blob']), 'base64'));
}

test('sends all parts, the remaining size after each, and the hash of the whole', async () => {
  const backup = new FakeBackup(3);
  await serve(backup);
  const { code, answers } = await client.call(PATH, {});
  expect(code).toBe(0);
  expect(answers).toMatchObject([{ remaining_bytes: '200000' }, { remaining_bytes: '100000' }, {}, {}]);
  const blobs = extractBlobs(answers);
  const hash = createHash('sha256');
  for (const blob of blobs.slice(0, -1)) hash.update(blob);
  expect(blobs.at(-1)).toEqual(hash.digest());
  expect(backup.isClosed).toBe(true);
});

test('sends the same snapshot through the gateway, one line for each part', async () => {
  await serve(new FakeBackup(2));
  const answer = await fetch(`http://127.0.0.1:${server.port}/v3/maintenance/snapshot`, {
    method: 'POST',
    body: '{}',
  });
  const lines = (await answer.text()).trim().split('\n');
  expect(lines.map((line) => JSON.parse(line))).toMatchObject([
    { result: { remaining_bytes: '100000' } },
    { result: { blob: Buffer.from(PIECE).toString('base64') } },
    { result: { blob: expect.stringMatching(/^.{44}$/) } },
  ]);
});

test('a backup that fails halfway ends with the error and without a hash', async () => {
  const backup = new FakeBackup(3, true);
  await serve(backup);
  const outcome = await client.call(PATH, {});
  expect(outcome).toMatchObject({ code: 14, message: 'etcdserver: It was replaced' });
  expect(extractBlobs(outcome.answers).map(({ length }) => length)).toEqual([PIECE.length, PIECE.length]);
  expect(backup.isClosed).toBe(true);
});

test('produces no further parts while the client reads nothing', async () => {
  const backup = new FakeBackup(1000);
  await serve(backup);
  const call = client.open(PATH);
  call.stream.pause();
  call.send({});
  const sent = Math.ceil((STREAM_WINDOW_BYTES + 1_048_576) / PIECE.length);
  await expect.poll(() => backup.sent).toBe(sent);
  await new Promise((resolve) => void setTimeout(resolve, 50));
  expect(backup.sent).toBe(sent);
  client.close();
  await expect.poll(() => backup.isClosed).toBe(true);
});

test('a demo node responds with an error that names the alternative', async () => {
  await serve();
  const { code, message } = await client.call(PATH, {});
  expect([code, message]).toEqual([12, expect.stringContaining('oxide-kv export')]);
});
