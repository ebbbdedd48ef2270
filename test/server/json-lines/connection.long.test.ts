/** Tests the exact output of the JSON-lines server, over real sockets. */

import { Socket } from 'node:net';
import { beforeEach, describe, expect, test } from 'vitest';
import { fromLatin1, encodeUtf8 } from '../../../src/lib/bytes.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import { ListenError } from '../../../src/net/address.ts';
import { LIMITS, type Reply } from '../../../src/net/protocol.ts';
import { TIMED_OUT, decodeWriteOperation } from '../../../src/net/request-kinds.ts';
import { SERVER_LIMITS } from '../../../src/server/connection.ts';
import { ServerMetrics } from '../../../src/server/counters.ts';
import { JsonConnection } from '../../../src/server/json-lines/connection.ts';
import { MemoryBudget } from '../../../src/server/memory-budget.ts';
import type { NodeServer } from '../../../src/server/node-server.ts';
import { TurnScheduler } from '../../../src/server/turns.ts';
import { until } from '../../support/until.ts';
import { FakeService } from '../fake-service.ts';
import { sendAndReadLines, openRawConnection, sendAndReadAll } from '../raw-connection.ts';
import { startServer } from '../start-server.ts';

let service: FakeService;
let server: NodeServer;

beforeEach(async () => {
  service = new FakeService();
  server = await startServer(service, { limits: { lingerMs: 100 } });
});

const b64 = (text: string): string => Buffer.from(text).toString('base64');
const toLine = (value: unknown): string => `${JSON.stringify(value)}\n`;

const setIfLocked = (key: string): object => ({
  // oxlint-disable-next-line no-thenable -- this `then` is the protocol's field
  Txn: { if: [{ key: 'a', token: 7 }], else: [{ Set: { key, value: '1' } }], then: [] },
});

/** Sends `requests` on one connection in one write, and returns the responses. */
const sendRequests = (...requests: readonly unknown[]): Promise<readonly string[]> =>
  sendAndReadLines(server.port, requests.map(toLine).join(''), requests.length);

describe('json lines: requests and replies', () => {
  test('Set returns ok with its index', async () => {
    expect(await sendRequests({ Set: { key: 'hello', value: 'world' } })).toEqual([
      '{"status":"ok","index":1,"revision":2}',
    ]);
    expect(service.data.get('hello')).toEqual(encodeUtf8('world'));
  });

  test('Get returns the value, or the status `not_found`', async () => {
    service.data.set('hello', encodeUtf8('wörld'));
    expect(await sendRequests({ Get: { key: 'hello' } }, { Get: { key: 'nobody' } })).toEqual([
      '{"status":"ok","data":"wörld"}',
      '{"status":"not_found"}',
    ]);
  });

  test('Get distinguishes an empty value from an absent one', async () => {
    service.data.set('empty', encodeUtf8(''));
    expect(await sendRequests({ Get: { key: 'empty' } })).toEqual(['{"status":"ok","data":""}']);
  });

  test('Delete reports whether the key existed', async () => {
    service.data.set('a', encodeUtf8('1'));
    expect(await sendRequests({ Delete: { key: 'a' } }, { Delete: { key: 'a' } })).toEqual([
      '{"status":"ok","index":1,"revision":2,"existed":true}',
      '{"status":"ok","index":2,"revision":3,"existed":false}',
    ]);
  });

  test('Scan returns key-values in order, and whether there are more', async () => {
    for (const key of ['h2', 'h1', 'x', 'h3']) service.data.set(key, encodeUtf8(`v${key}`));
    expect(
      await sendRequests(
        { Scan: { prefix: 'h', limit: 2 } },
        { Scan: { prefix: 'h', after: 'h2' } },
        { Scan: { prefix: 'x' } },
      ),
    ).toEqual([
      '{"status":"ok","revision":2,"data":[{"key":"h1","value":"vh1","revision":2,"created":2,"version":1},{"key":"h2","value":"vh2","revision":2,"created":2,"version":1}],"more":true}',
      '{"status":"ok","revision":2,"data":[{"key":"h3","value":"vh3","revision":2,"created":2,"version":1}],"more":false}',
      '{"status":"ok","revision":2,"data":[{"key":"x","value":"vx","revision":2,"created":2,"version":1}],"more":false}',
    ]);
    const { query } = service.requests.flatMap((request) => (request.kind === 'query' ? [request] : [])).at(-1) ?? {};
    expect(query).toMatchObject({ kind: 'page', range: createPrefixRange('x'), limit: 1000 });
  });

  test('Cas writes if the value is the expected one, where null means absent', async () => {
    const replies = await sendRequests(
      { Cas: { key: 'k', expected: null, value: '1' } },
      { Cas: { key: 'k', expected: '1', value: '2' } },
    );
    expect(replies).toEqual(['{"status":"ok","index":1,"revision":2}', '{"status":"ok","index":2,"revision":3}']);
    expect(service.data.get('k')).toEqual(encodeUtf8('2'));
  });

  test('Cas fails with `compare_failed` and returns the actual value if it is not the expected value', async () => {
    service.data.set('k', encodeUtf8('1'));
    const replies = await sendRequests(
      { Cas: { key: 'k', expected: '0', value: '2' } },
      { Cas: { key: 'absent', expected: '0', value: '2' } },
    );
    expect(replies).toEqual([
      '{"status":"error","code":"compare_failed","message":"Cannot compare and set: the key holds another value","actual":"1"}',
      '{"status":"error","code":"compare_failed","message":"Cannot compare and set: the key is absent","actual":null}',
    ]);
  });

  test.each(['"Status"', '{"Status":{}}'])('%s returns the status in snake_case', async (request) => {
    const [reply] = await sendAndReadLines(server.port, `${request}\n`);
    expect(JSON.parse(reply ?? '')).toEqual({
      status: 'ok',
      data: {
        version: '0.1.0',
        cluster: 'test',
        raft: {
          id: 1,
          role: 'pre_candidate',
          term: 3,
          vote: 1,
          leader: 2,
          commit: 9,
          applied: 8,
          first: 1,
          last: { index: 10, term: 3 },
          durable: 9,
          deadline_ms: null,
          peers: [{ id: 2, mode: 'replicate', match: 9, next: 10 }],
          votes: [1, 2],
          config_index: 0,
          transfer_to: 0,
          lease_until_ms: 0,
        },
        members: [
          { id: 1, role: 'voter', address: '127.0.0.1:8001', client: '127.0.0.1:9001' },
          { id: 2, role: 'voter', address: '127.0.0.1:8002', client: '127.0.0.1:9002' },
          { id: 3, role: 'voter', address: '127.0.0.1:8003', client: '' },
        ],
        leader: { id: 2, client: '127.0.0.1:9002' },
        client: '127.0.0.1:9001',
        keys: 4,
        data_bytes: 42,
        wal_bytes: 100,
        free_bytes: 2048,
        quota_used_bytes: 900,
        quota_bytes: 1000,
        snapshot_index: 5,
        storage: 'ok',
        problems: [],
        revision: 7,
        scrub_age_ms: 60_000,
        is_disputed: false,
        has_lasting_damage: false,
        restored_members: [],
        has_lost_directory: false,
        term_starts: [{ index: 1, term: 1 }],
        silent_peers: [],
        compacted_revision: 2,
        engine: { kind: 'memory', versions: 5, bytes: 50 },
      },
    });
  });

  test.each(['"OpenSession"', '{"OpenSession":{}}'])('%s returns a session id', async (request) => {
    expect(await sendAndReadLines(server.port, `${request}\n`)).toEqual(['{"status":"ok","session":1}']);
  });

  test('the session fields of a write are passed to the node, and a retry gets the same response as the first attempt', async () => {
    const [openResponse] = await sendRequests('OpenSession');
    expect(openResponse).toBe('{"status":"ok","session":1}');
    const write = { Set: { key: 'a', value: '1', session: { id: 1, seq: 3, acked_below: 2 } } };
    expect(await sendRequests(write, write)).toEqual([
      '{"status":"ok","index":2,"revision":3}',
      '{"status":"ok","index":2,"revision":3}',
    ]);
    const [, firstWrite] = service.requests;
    expect(firstWrite && decodeWriteOperation(firstWrite)?.session).toEqual({ id: 1, seq: 3, ackedBelow: 2 });
    expect(service.writeCount).toBe(1);
  });

  test('a write in an unknown session fails with `session_expired`', async () => {
    const [reply] = await sendRequests({ Delete: { key: 'a', session: { id: 9, seq: 1, acked_below: 1 } } });
    expect(reply).toBe('{"status":"error","code":"session_expired","message":"no such session"}');
  });
});

describe('json lines: errors that the node returns', () => {
  const notLeader: Reply = {
    kind: 'error',
    code: 'not_leader',
    message: 'x',
    leader: { id: 2, client: '127.0.0.1:9002' },
  };

  test('a follower that does not forward names the leader', async () => {
    service.intercept = () => notLeader;
    expect(await sendRequests({ Get: { key: 'a' } })).toEqual([
      '{"error":"x","code":"not_leader","leader":{"id":2,"client":"127.0.0.1:9002"}}',
    ]);
  });

  test('a follower that knows no leader reports null', async () => {
    service.intercept = () => ({ kind: 'error', code: 'not_leader', message: 'x' });
    expect(await sendRequests({ Get: { key: 'a' } })).toEqual(['{"error":"x","code":"not_leader","leader":null}']);
  });

  test.each([
    'unknown',
    'overloaded',
    'unavailable',
    'storage_failed',
    'session_expired',
    'too_large',
    'closed',
  ] as const)('the error %s is reported, and the connection stays open', async (code) => {
    service.intercept = (request) =>
      decodeWriteOperation(request)?.operation.kind === 'put'
        ? { kind: 'error', code, message: 'why "so"' }
        : undefined;
    expect(await sendRequests({ Set: { key: 'a', value: '1' } }, { Get: { key: 'a' } })).toEqual([
      `{"status":"error","code":"${code}","message":"why \\"so\\""}`,
      '{"status":"not_found"}',
    ]);
  });

  test.each([true, false])('the server passes its `forward` option (%s) to the node', async (forward) => {
    const otherServer = await startServer(service, { forward });
    await sendAndReadLines(otherServer.port, '"Status"\n');
    expect(service.submitOptions).toEqual([{ forward, retryInNodeSession: true }]);
  });
});

describe('json lines: binary keys and values', () => {
  const rawBytes = fromLatin1('\u00ff\u0000a');
  const base64 = Buffer.from(rawBytes).toString('base64');

  test('the base64 encoding applies to every field of the request and the reply', async () => {
    const encoding = 'base64';
    const replies = await sendRequests(
      { Set: { key: base64, value: base64, encoding } },
      { Get: { key: base64, encoding } },
      { Cas: { key: base64, expected: base64, value: b64('2'), encoding } },
      { Cas: { key: base64, expected: base64, value: b64('3'), encoding } },
      { Scan: { prefix: base64, limit: 9, encoding } },
      { Delete: { key: base64, encoding } },
    );
    expect(replies).toEqual([
      '{"status":"ok","index":1,"revision":2}',
      `{"status":"ok","data":"${base64}","encoding":"base64"}`,
      '{"status":"ok","index":2,"revision":3}',
      `{"status":"error","code":"compare_failed","message":"Cannot compare and set: the key holds another value","actual":"${b64('2')}","encoding":"base64"}`,
      `{"status":"ok","revision":2,"data":[{"key":"${base64}","value":"${b64('2')}","revision":2,"created":2,"version":1}],"more":false,"encoding":"base64"}`,
      '{"status":"ok","index":4,"revision":5,"existed":true}',
    ]);
  });

  test('a value that is not UTF-8 is returned as base64 and marked as such', async () => {
    service.data.set('k', rawBytes);
    expect(await sendRequests({ Get: { key: 'k' } })).toEqual([
      `{"status":"ok","data":"${base64}","encoding":"base64"}`,
    ]);
  });

  test('a scan with one key-value that is not UTF-8 is returned entirely as base64', async () => {
    service.data.set('a', encodeUtf8('1'));
    service.data.set('b', rawBytes);
    expect(await sendRequests({ Scan: { prefix: '', limit: 9 } })).toEqual([
      `{"status":"ok","revision":2,"data":[{"key":"YQ==","value":"MQ==","revision":2,"created":2,"version":1},{"key":"Yg==","value":"${base64}","revision":2,"created":2,"version":1}],"more":false,"encoding":"base64"}`,
    ]);
  });

  test.each(['YQ', 'YQ=', 'YR==', 'Y Q==', 'YQ==\n', '-_8=', 'é'])('%j is not canonical base64', async (key) => {
    const [reply] = await sendRequests({ Get: { key, encoding: 'base64' } });
    expect(reply).toContain('expected canonical base64');
  });

  test.each(['__proto__', 'constructor', 'toString', '', '\u0000', '😀', '10', '\ufeff', '\u2028', '"\\\n'])(
    'the key %j gets no special treatment',
    async (key) => {
      const replies = await sendRequests(
        { Set: { key, value: key } },
        { Get: { key } },
        { Scan: { prefix: key, limit: 1 } },
        { Delete: { key } },
        { Get: { key } },
      );
      expect(replies.map((reply) => JSON.parse(reply))).toEqual([
        { status: 'ok', index: 1, revision: 2 },
        { status: 'ok', data: key },
        {
          status: 'ok',
          revision: 2,
          data: [{ key, value: key, revision: 2, created: 2, version: 1 }],
          more: false,
        },
        { status: 'ok', index: 2, revision: 3, existed: true },
        { status: 'not_found' },
      ]);
      expect(Object.keys(Object.prototype)).toEqual([]);
    },
  );
});

/** A client that reads so fast that every write completes at once. */
class FastReader extends Socket {
  readonly chunkSizes: number[] = [];

  override _read(): void {}

  override _write(chunk: Uint8Array, _encoding: string, done: () => void): void {
    this.chunkSizes.push(chunk.length);
    done();
  }
}

test('json lines: the server yields to the event loop between the chunks of a long reply, however fast the client reads', async () => {
  service.data.set('k', new Uint8Array(1_048_576));
  const socket = new FastReader();
  const host = {
    service,
    metrics: new ServerMetrics(),
    forward: false,
    handshaker: undefined,
    scheduler: new TurnScheduler(),
    limits: SERVER_LIMITS,
    budget: new MemoryBudget(SERVER_LIMITS),
    nowMs: () => 0,
  };
  const connection = new JsonConnection(socket, host);
  socket.emit('data', Buffer.from('{"Get":{"key":"aw==","encoding":"base64"}}\n'));
  const counts: number[] = [];
  for (let i = 0; i < 8; i++) {
    await new Promise(setImmediate);
    counts.push(socket.chunkSizes.length);
  }
  // The value has 1.4 MB in base64, which makes six chunks of at most 256 KiB. One chunk is written per turn of the
  // event loop.
  expect(counts).toEqual([1, 2, 3, 4, 5, 6, 6, 6]);
  expect(Math.max(...socket.chunkSizes)).toBe(262_144);
  connection.destroy();
});

describe('json lines: framing and pipelining', () => {
  test.each([
    ['one byte of ASCII', 'v', 1],
    ['two bytes of UTF-8', 'ü', 2],
    ['an escape for one byte', '\\u0041', 1],
    ['an escape for two bytes', '\\u00fc', 2],
    ['two escapes for the four bytes of an emoji', '\\ud83d\\ude00', 4],
  ])(
    'a key and a value at their size limits are accepted, with each character written as %s',
    async (_, encodedCharacter, bytesPerCharacter) => {
      const key = encodedCharacter.repeat(LIMITS.putKeyBytesMax / bytesPerCharacter);
      const value = encodedCharacter.repeat((LIMITS.requestBytesMax - LIMITS.putKeyBytesMax) / bytesPerCharacter);
      const [reply] = await sendAndReadLines(server.port, `{"Set":{"key":"${key}","value":"${value}"}}\n`);
      expect(reply).toContain('"status":"ok"');
    },
  );

  test('CR LF ends a line, and blank lines are ignored', async () => {
    expect(await sendAndReadLines(server.port, '\n\r\n  \n"OpenSession"\r\n\n\t{"Get":{"key":"a"}} \r\n', 2)).toEqual([
      '{"status":"ok","session":1}',
      '{"status":"not_found"}',
    ]);
  });

  test('a request that arrives byte by byte is reassembled', async () => {
    const connection = await openRawConnection(server.port);
    connection.socket.setNoDelay(true);
    for (const byte of Buffer.from(toLine({ Set: { key: 'é😀', value: '1' } }))) {
      connection.socket.write(Uint8Array.of(byte));
      await new Promise(setImmediate);
    }
    expect(await connection.waitForLines(1)).toEqual(['{"status":"ok","index":1,"revision":2}']);
    connection.socket.destroy();
  });

  test('half-close: pending replies still arrive, then the connection closes', async () => {
    const heldReplies: (() => void)[] = [];
    service.deliver = (send) => heldReplies.push(send);
    const connection = await openRawConnection(server.port);
    connection.socket.end(toLine({ Get: { key: 'a' } }) + toLine({ Get: { key: 'b' } }));
    await until(() => heldReplies.length >= 2);
    expect(connection.text()).toBe('');
    for (const send of heldReplies.toReversed()) send();
    expect(await connection.closed).toBe('{"status":"not_found"}\n'.repeat(2));
  });

  test('pipelined requests take effect in order, with consecutive writes or reads in flight together', async () => {
    const heldReplies: (() => void)[] = [];
    service.deliver = (send) => heldReplies.push(send);
    const connection = await openRawConnection(server.port);
    const [set, get, del] = [{ Set: { key: 'a', value: '1' } }, { Get: { key: 'a' } }, { Delete: { key: 'a' } }];
    connection.socket.end(
      [set, { Set: { key: 'b', value: '2' } }, get, get, del, get].map((request) => toLine(request)).join(''),
    );
    const batchSizes: number[] = [];
    while (batchSizes.length < 4) {
      await until(() => heldReplies.length > 0);
      batchSizes.push(heldReplies.length);
      for (const send of heldReplies.splice(0)) send();
    }
    expect(batchSizes).toEqual([2, 2, 1, 1]);
    expect((await connection.closed).split('\n').slice(2)).toEqual([
      '{"status":"ok","data":"1"}',
      '{"status":"ok","data":"1"}',
      '{"status":"ok","index":3,"revision":4,"existed":true}',
      '{"status":"not_found"}',
      '',
    ]);
  });

  const setA = { Set: { key: 'a', value: '1' } };
  test.each<readonly [string, readonly unknown[], readonly number[]]>([
    ['one key', [setA, { Cas: { key: 'a', expected: '1', value: '2' } }, { Delete: { key: 'a' } }], [1, 1, 1]],
    ['one key in two encodings', [setA, { Set: { key: b64('a'), value: '', encoding: 'base64' } }], [1, 1]],
    ['a lock', [{ Lock: { name: 'a', ttl_ms: 1000 } }, { Unlock: { name: 'a', token: 7 } }, setA], [1, 1, 1]],
    ['a key that others compare', [setA, setIfLocked('b'), setIfLocked('c'), setA, setIfLocked('b')], [1, 2, 1, 1]],
    ['one key in transactions', [setIfLocked('b'), setIfLocked('b')], [1, 1]],
    [
      'one tx_id',
      [{ BeginTx: { tx_id: 't', ops: [] } }, { DecideTx: { tx_id: 't', decision: { Abort: null } } }],
      [1, 1],
    ],
    ['one key, if they are marked "concurrent"', [setA, { Set: { ...setA.Set, concurrent: true } }, setA], [2, 1]],
  ])('writes to %s are in flight together only if their order does not matter', async (_, requests, expectedSizes) => {
    const heldReplies: (() => void)[] = [];
    service.intercept = () => ({ kind: 'ok', index: 1 });
    service.deliver = (send) => heldReplies.push(send);
    const connection = await openRawConnection(server.port);
    connection.socket.end(requests.map(toLine).join(''));
    for (const size of expectedSizes) {
      await until(() => heldReplies.length >= size);
      expect(heldReplies).toHaveLength(size);
      for (const send of heldReplies.splice(0)) send();
    }
    expect((await connection.closed).trimEnd().split('\n')).toHaveLength(requests.length);
  });

  test('the waiting writes of a client that has left are made until one of them fails', async () => {
    const heldReplies: (() => void)[] = [];
    service.intercept = () => (service.requests.length === 3 ? TIMED_OUT : undefined);
    service.deliver = (send) => heldReplies.push(send);
    const connection = await openRawConnection(server.port);
    connection.socket.write(toLine(setA).repeat(9));
    await until(() => heldReplies.length > 0);
    connection.socket.resetAndDestroy();
    await until(() => server.connectionCount === 0);
    while (heldReplies.length > 0) heldReplies.shift()?.();
    expect(service.requests).toHaveLength(3);
  });

  test('Status and requests marked "concurrent" do not wait for earlier requests', async () => {
    const heldReplies: (() => void)[] = [];
    service.deliver = (send) => heldReplies.push(send);
    const connection = await openRawConnection(server.port);
    const [set, get] = [{ Set: { key: 'a', value: '1' } }, { Get: { key: 'a' } }];
    connection.socket.end([set, get, 'Status', { Get: { key: 'a', concurrent: true } }].map(toLine).join(''));
    await until(() => heldReplies.length >= 3);
    expect(service.requests.map(({ kind }) => kind)).toEqual(['write', 'status', 'query']);
    for (const send of heldReplies.splice(0)) send();
    await until(() => heldReplies.length > 0);
    for (const send of heldReplies) send();
    expect((await connection.closed).split('\n')).toHaveLength(5);
  });

  test('half-close: a complete last line without a newline is accepted, and a truncated one is rejected', async () => {
    const completeWire = await openRawConnection(server.port);
    completeWire.socket.end('{"Set":{"key":"a","value":"1"}}');
    expect(await completeWire.closed).toBe('{"status":"ok","index":1,"revision":2}\n');
    const truncatedWire = await openRawConnection(server.port);
    truncatedWire.socket.end('{"Set":{"key":"b","value":"1"}');
    expect(await truncatedWire.closed).toContain('"code":"bad_request"');
    expect(service.writeCount).toBe(1);
  });

  test('replies keep the order of requests, whatever the order of completion', async () => {
    const heldReplies: (() => void)[] = [];
    service.deliver = (send) => heldReplies.push(send);
    for (let i = 0; i < 50; i++) service.data.set(`k${i}`, encodeUtf8(String(i)));
    const connection = await openRawConnection(server.port);
    connection.socket.write(Array.from({ length: 50 }, (_, i) => toLine({ Get: { key: `k${i}` } })).join(''));
    await until(() => heldReplies.length >= 50);
    for (const send of heldReplies.toReversed()) send();
    const replies = await connection.waitForLines(50);
    expect(replies).toEqual(Array.from({ length: 50 }, (_, i) => `{"status":"ok","data":"${i}"}`));
    connection.socket.destroy();
  });

  test('replies that become ready in the same tick are sent in one socket write', async () => {
    const heldReplies: (() => void)[] = [];
    service.deliver = (send) => heldReplies.push(send);
    const connection = await openRawConnection(server.port);
    let chunkCount = 0;
    connection.socket.on('data', () => (chunkCount += 1));
    connection.socket.write(toLine({ Get: { key: 'a' } }).repeat(100));
    await until(() => heldReplies.length >= 100);
    for (const send of heldReplies) send();
    await connection.waitForLines(100);
    expect(chunkCount).toBe(1);
    connection.socket.destroy();
  });

  test('nothing after a malformed line is executed, and earlier requests get their responses', async () => {
    const output = await sendAndReadAll(
      server.port,
      `${toLine({ Set: { key: 'a', value: '1' } })}{oops}\n${toLine({ Set: { key: 'b', value: '2' } })}`,
    );
    expect(output.split('\n')).toEqual([
      '{"status":"ok","index":1,"revision":2}',
      '{"status":"error","code":"bad_request","message":"Cannot parse JSON: a string expected at position 1"}',
      '',
    ]);
    expect([...service.data.keys()]).toEqual(['a']);
  });
});

describe('json lines: the server', () => {
  test('listening on a port that is in use fails with EADDRINUSE', async () => {
    const secondListen = startServer(service, { port: server.port });
    await expect(secondListen).rejects.toBeInstanceOf(ListenError);
    await expect(secondListen).rejects.toMatchObject({
      code: 'EADDRINUSE',
      message: `Cannot listen on 127.0.0.1:${server.port}: the port is taken`,
    });
  });

  test('close() responds to accepted requests, closes connections and frees the port', async () => {
    const heldReplies: (() => void)[] = [];
    service.deliver = (send) => heldReplies.push(send);
    const connection = await openRawConnection(server.port);
    connection.socket.write(toLine({ Set: { key: 'a', value: '1' } }));
    await until(() => heldReplies.length > 0);
    expect(server.connectionCount).toBe(1);
    const closed = server.close();
    heldReplies[0]?.();
    expect(await connection.closed).toBe('{"status":"ok","index":1,"revision":2}\n');
    await closed;
    expect(server.connectionCount).toBe(0);
    await expect(openRawConnection(server.port)).rejects.toMatchObject({ code: 'ECONNREFUSED' });
  });

  test('close() does not wait forever for a response', async () => {
    service.deliver = () => undefined;
    const connection = await openRawConnection(server.port);
    connection.socket.write(toLine({ Get: { key: 'a' } }));
    await until(() => service.requests.length > 0);
    await server.close();
    expect(await connection.closed).toBe('');
  });
});
