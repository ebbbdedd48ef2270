/**
 * Tests clients that are buggy, malicious or speak another protocol. After each test, the server must still respond to
 * a well-behaved client, must not have executed `SMUGGLED_SET`, and must not use much more memory than before.
 */

import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { Random } from '../../../src/lib/random.ts';
import { LIMITS } from '../../../src/net/protocol.ts';
import { decodeWriteOperation } from '../../../src/net/request-kinds.ts';
import type { ServerLimits } from '../../../src/server/connection.ts';
import type { NodeServer } from '../../../src/server/node-server.ts';
import { collectGarbage } from '../../support/garbage.ts';
import { until } from '../../support/until.ts';
import { FakeService } from '../fake-service.ts';
import { sendAndReadLines, openRawConnection, sendAndReadAll } from '../raw-connection.ts';
import type { RawConnection } from '../raw-connection.ts';
import { LONG_TIMEOUTS, waitForServerClock } from '../server-clock.ts';
import { startServer } from '../start-server.ts';

const MIB = 1_048_576;
/**
 * The allowed growth in memory. It covers both sides of the connection, because the clients run in this process too.
 */
const GROWTH_MIB_MAX = 32;

/**
 * Returns the memory in use, including garbage. It excludes the heap's unused capacity, which grows with every test
 * file of this worker.
 */
const measureMemoryMib = (): number => {
  const { heapUsed, external } = process.memoryUsage();
  return (heapUsed + external) / MIB;
};

const measureLiveMemoryMib = (): number => {
  // Another thread frees the memory of buffers after a collection. The next collection waits until that is done.
  collectGarbage();
  collectGarbage();
  return measureMemoryMib();
};

/** The memory in use before the first test, without garbage. */
let baselineMib = 0;

/**
 * Returns how much the memory in use has grown since before the first test. It collects garbage only if the growth is
 * large. All test files of a worker share one heap, so a collection takes longer than most of these tests.
 */
function measureGrowthMib(): number {
  const growthMib = measureMemoryMib() - baselineMib;
  return growthMib < GROWTH_MIB_MAX / 4 ? growthMib : measureLiveMemoryMib() - baselineMib;
}

const reportLines: string[] = [];
/** The tests send this request where the server must not execute it. After each test, the key must not exist. */
const SMUGGLED_SET = '{"Set":{"key":"smuggled","value":"1"}}\n';

let service: FakeService;
let server: NodeServer;

async function openServer(limits: Partial<ServerLimits> = {}): Promise<void> {
  await server?.close();
  server = await startServer(service, { limits: { ...LONG_TIMEOUTS, lingerMs: 100, ...limits } });
}

beforeAll(() => {
  baselineMib = measureLiveMemoryMib();
});

beforeEach(async () => {
  service = new FakeService();
  await openServer();
});

afterEach(async ({ task }) => {
  expect(await sendAndReadLines(server.port, '{"Get":{"key":"honest"}}\n')).toEqual(['{"status":"not_found"}']);
  expect(service.data.has('smuggled')).toBe(false);
  await server.close();
  expect(server.connectionCount).toBe(0);
  const growthMib = measureGrowthMib();
  reportLines.push(`${growthMib.toFixed(1).padStart(7)} MiB  ${task.name}`);
  expect(growthMib).toBeLessThan(GROWTH_MIB_MAX);
});

afterAll(() => {
  process.stdout.write(
    `memory after each hostile client, compared with before the first:\n${reportLines.join('\n')}\n`,
  );
});

/**
 * Writes `chunk` repeatedly until the server closes the connection or `bytesMax` is reached. Returns the bytes written.
 */
async function flood({ socket, closed }: RawConnection, chunk: Uint8Array, bytesMax: number): Promise<number> {
  let writtenBytes = 0;
  while (!socket.closed && socket.writable && writtenBytes < bytesMax) {
    writtenBytes += chunk.length;
    if (!socket.write(chunk)) {
      await Promise.race([closed, new Promise((resolve) => socket.once('drain', resolve))]);
    }
  }
  await Promise.race([closed, yieldToEventLoop()]);
  return writtenBytes;
}

/** Builds a valid request of the given size, plus a newline. */
const buildPaddedRequest = (bytes: number): string => `"Status"${' '.repeat(bytes - 8)}\n`;

const parseErrorCode = (response: string): unknown => {
  const reply: unknown = JSON.parse(response.split('\n').at(-2) ?? '{}');
  return typeof reply === 'object' && reply !== null && 'code' in reply ? reply.code : undefined;
};

describe('hostile clients: oversized and malformed lines', () => {
  test('a line at the limit is accepted, and a longer one fails with `too_large` and closes the connection', async () => {
    const [reply] = await sendAndReadLines(server.port, buildPaddedRequest(LIMITS.lineBytesMax));
    expect(reply).toContain('"status":"ok"');
    const response = await sendAndReadAll(server.port, buildPaddedRequest(LIMITS.lineBytesMax + 1) + SMUGGLED_SET);
    expect(response).toBe(
      `{"status":"error","code":"too_large","message":"Cannot read request: the line is over lineBytesMax, which is ${LIMITS.lineBytesMax}"}\n`,
    );
  });

  test('a key or value over its limit is rejected, and the connection stays open', async () => {
    const replies = await sendAndReadLines(
      server.port,
      `{"Get":{"key":"${'k'.repeat(65_537)}"}}\n{"Set":{"key":"a","value":"${'v'.repeat(1.5 * MIB + 1)}"}}\n{"Get":{"key":"a"}}\n`,
      3,
    );
    expect(replies).toEqual([
      '{"status":"error","code":"too_large","message":"Cannot accept request: key is 65537, keyBytesMax is 65536"}',
      '{"status":"error","code":"too_large","message":"Cannot accept request: value is 1572865, requestBytesMax is 1572864"}',
      '{"status":"not_found"}',
    ]);
  });

  test('an endless line that arrives in chunks of 64 KiB is rejected while the client is still sending it', async () => {
    const connection = await openRawConnection(server.port);
    const writtenBytes = await flood(connection, Buffer.alloc(65_536, '{'), 256 * MIB);
    expect(writtenBytes).toBeLessThan(256 * MIB);
    expect(parseErrorCode(await connection.closed)).toBe('too_large');
  });

  test('an endless line that arrives byte by byte is rejected when it reaches the size limit', async () => {
    await openServer({ lineBytesMax: 20_000 });
    const connection = await openRawConnection(server.port);
    connection.socket.setNoDelay(true);
    const oneByte = Buffer.from('"');
    let sentBytes = 0;
    for (; sentBytes < 60_000 && connection.text() === ''; sentBytes++) {
      connection.socket.write(oneByte);
      if (sentBytes % 8 === 0) await yieldToEventLoop();
    }
    expect(parseErrorCode(await connection.closed)).toBe('too_large');
    expect(sentBytes).toBeGreaterThan(20_000);
  });

  test('endless blank lines use no memory and starve no other client', async () => {
    const connection = await openRawConnection(server.port);
    const flooding = flood(connection, Buffer.alloc(65_536, '\n'), 64 * MIB);
    expect(await sendAndReadLines(server.port, '{"Get":{"key":"a"}}\n')).toEqual(['{"status":"not_found"}']);
    connection.socket.destroy();
    await flooding;
    expect(service.requests).toHaveLength(1);
  });

  test.each([
    ['deep arrays', '['.repeat(1_000_000)],
    ['deep objects', '{"a":'.repeat(200_000)],
    ['deep arrays inside a request', `{"Get":{"key":${'['.repeat(100)}${']'.repeat(100)}}}`],
    ['a wide array', `{"Get":[${'{},'.repeat(300_000)}{}]}`],
    ['a huge number', `{"Scan":{"prefix":"a","limit":${'9'.repeat(1_000_000)}}}`],
    ['a huge exponent', '{"Scan":{"prefix":"a","limit":1e400}}'],
    ['2^53 + 1', '{"Scan":{"prefix":"a","limit":9007199254740993}}'],
    ['a duplicate key', '{"Set":{"key":"smuggled","key":"a","value":"1"}}'],
    ['a lone surrogate', '{"Set":{"key":"\\ud800","value":"1"}}'],
    ['a __proto__ property', '{"Set":{"key":"a","value":"1","__proto__":{"polluted":1}}}'],
  ])('%s is rejected with `bad_request`, and the connection closes', async (_name, text) => {
    const response = await sendAndReadAll(server.port, `${text}\n${SMUGGLED_SET}`);
    expect(parseErrorCode(response)).toBe('bad_request');
    expect(response.split('\n')).toHaveLength(2);
    expect(response.length).toBeLessThan(500);
    expect(Object.keys(Object.prototype)).toEqual([]);
    expect(service.requests).toEqual([]);
  });

  test('invalid UTF-8 is rejected at every position of a request', async () => {
    const line = encodeUtf8('{"Set":{"key":"smuggled","value":"1"}}\n');
    const responses = await Promise.all(
      Array.from({ length: line.length - 1 }, (_, i) => {
        const corruptLine = line.slice();
        corruptLine[i] = 0xff;
        return sendAndReadAll(server.port, corruptLine);
      }),
    );
    expect(responses.map(parseErrorCode)).toEqual(responses.map(() => 'bad_request'));
    expect(service.requests).toEqual([]);
  });

  test('the server survives 300 connections that send random bytes', async () => {
    const random = new Random(4711);
    const noise = Array.from({ length: 300 }, () =>
      Uint8Array.from({ length: random.int(1, 3_000) }, () => random.int(0, 255)),
    );
    await Promise.all(
      noise.map(async (bytes) => {
        const connection = await openRawConnection(server.port);
        connection.socket.end(bytes);
        await connection.closed;
      }),
    );
    expect(service.requests).toEqual([]);
  });

  test('a randomly corrupted Cas request never reaches the node as an unconditional write', async () => {
    const random = new Random(42);
    const line = '{"Cas":{"key":"k","expected":null,"value":"v","session":{"id":1,"seq":2,"acked_below":1}}}';
    const corruptLines = Array.from({ length: 400 }, () => {
      const bytes = Buffer.from(line);
      for (let n = random.int(1, 4); n > 0; n--) bytes[random.int(0, bytes.length - 1)] = random.int(0, 255);
      return bytes;
    });
    await Promise.all(
      corruptLines.map(async (bytes) => {
        const connection = await openRawConnection(server.port);
        connection.socket.end(Buffer.concat([bytes, Buffer.from('\n')]));
        const response = await connection.closed;
        for (const reply of response.split('\n').slice(0, -1)) expect(() => JSON.parse(reply) as unknown).not.toThrow();
      }),
    );
    expect(service.requests, 'the corrupt lines that are still valid requests').not.toEqual([]);
    for (const request of service.requests) {
      expect(decodeWriteOperation(request)?.operation).toMatchObject({ onlyIf: {} });
    }
  });
});

describe('hostile clients: other protocols', () => {
  test.each(['POST', 'GET', 'OPTIONS'])('an HTTP %s with a command in its body does not execute it', async (method) => {
    const response = await sendAndReadAll(
      server.port,
      `${method} / HTTP/1.1\r\nConnection: close\r\nContent-Length: ${SMUGGLED_SET.length}\r\n\r\n${SMUGGLED_SET}`,
    );
    expect(response).toMatch(/^HTTP\/1\.1 404 /);
    expect(service.requests).toEqual([]);
  });

  test.each([
    ['Host: evil\r\n', 'a line begins with'],
    ['PRINT\r\n', 'a line begins with'],
    ['hello\n', 'a line begins with'],
    ['7\n', 'a line begins with'],
    ['[1]\n', 'a line begins with'],
    ['\ufeff"Status"\n', 'a byte order mark'],
    ['*1\r\n$4\r\nPING\r\n', 'a line begins with'],
  ])('%j is rejected with a specific message', async (text, expectedMessage) => {
    const response = await sendAndReadAll(server.port, text + SMUGGLED_SET);
    expect(parseErrorCode(response)).toBe('bad_request');
    expect(response).toContain(expectedMessage);
    expect(service.requests).toEqual([]);
  });

  test('a TLS ClientHello is rejected on its first bytes, without a newline', async () => {
    const hello = Buffer.from('16030100a5010000a10303', 'hex');
    expect(await sendAndReadAll(server.port, hello)).toContain('this port does not use TLS');
  });
});

describe('hostile clients: timeouts', () => {
  test('a line that does not end times out after partialRequestMs', async () => {
    await openServer({ partialRequestMs: 200 });
    const connection = await openRawConnection(server.port);
    connection.socket.write('{"Set":');
    const startMs = performance.now();
    expect(await connection.closed).toBe(
      '{"status":"error","code":"bad_request","message":"Cannot read request: line not finished within 200 ms"}\n',
    );
    expect(performance.now() - startMs).toBeGreaterThan(150);
  });

  test('slowloris: 200 clients that trickle bytes do not extend their deadline', async () => {
    await openServer({ partialRequestMs: 200 });
    const connections = await Promise.all(Array.from({ length: 200 }, () => openRawConnection(server.port)));
    const trickleTimer = setInterval(() => {
      for (const { socket } of connections) if (socket.writable) socket.write('"');
    }, 20);
    const responses = await Promise.all(connections.map((connection) => connection.closed));
    clearInterval(trickleTimer);
    expect(responses.every((response) => response.includes('line not finished'))).toBe(true);
  });

  test('an idle connection is closed without a message, and a busy one stays open', async () => {
    await openServer({ idleMs: 150 });
    const heldResponses: (() => void)[] = [];
    service.deliver = (send, request) => (request.kind === 'status' ? heldResponses.push(send) : send());
    const busyWire = await openRawConnection(server.port);
    busyWire.socket.write('"Status"\n');
    const idleWire = await openRawConnection(server.port);
    expect(await idleWire.closed).toBe('');
    await waitForServerClock(150);
    heldResponses[0]?.();
    expect(await busyWire.waitForLines(1)).toHaveLength(1);
    busyWire.socket.destroy();
  });

  test('a pause of the server thread does not count against the timeouts of clients', async () => {
    await openServer({ partialRequestMs: 200 });
    const connection = await openRawConnection(server.port);
    connection.socket.write('"OpenSession"\n{"Get":');
    await connection.waitForLines(1);
    // Block the thread, which the server shares with this test, for twice the timeout of an incomplete line.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 400);
    connection.socket.write('{"key":"a"}}\n');
    expect(await connection.waitForLines(2)).toEqual(['{"status":"ok","session":1}', '{"status":"not_found"}']);
    connection.socket.destroy();
  });

  test('a client that never closes its side and keeps sending is reset after lingerMs', async () => {
    const connection = await openRawConnection(server.port, { allowHalfOpen: true });
    connection.socket.write('{bad}\n');
    await connection.ended;
    await flood(connection, Buffer.from(SMUGGLED_SET.repeat(1_000)), 1_024 * MIB);
    await until(() => server.connectionCount === 0);
    connection.socket.destroy();
  });
});

describe('hostile clients: connections', () => {
  test('the server accepts 1,024 of 2,000 connections and rejects or resets the rest, and accepts new ones after they close', async () => {
    const sockets: Socket[] = [];
    let connectedCount = 0;
    let closedCount = 0;
    let overloadedCount = 0;
    await new Promise<void>((resolve) => {
      const resolveIfDone = (): void => {
        if (connectedCount === 2_000 && closedCount === 2_000 - 1_024) resolve();
      };
      for (let i = 0; i < 2_000; i++) {
        const socket = connect(server.port, '127.0.0.1');
        sockets.push(socket);
        socket.on('error', () => undefined);
        socket.once('connect', () => {
          connectedCount += 1;
          resolveIfDone();
        });
        socket.on('data', (chunk) => {
          if (
            chunk.toString() ===
            '{"status":"error","code":"overloaded","message":"Cannot accept connection: connectionsMax is 1024"}\n'
          ) {
            overloadedCount += 1;
          }
        });
        socket.once('close', () => {
          closedCount += 1;
          resolveIfDone();
        });
      }
    });
    expect(server.connectionCount).toBe(1_024);
    expect(overloadedCount).toBeGreaterThanOrEqual(64);
    for (const socket of sockets) socket.destroy();
    await until(() => server.connectionCount === 0);
  });

  test('a client over the connection limit gets an error, and its requests are not executed', async () => {
    await openServer({ connectionsMax: 1 });
    const firstWire = await openRawConnection(server.port);
    expect(await sendAndReadAll(server.port, SMUGGLED_SET)).toContain('"code":"overloaded"');
    firstWire.socket.destroy();
    await until(() => server.connectionCount === 0);
  });

  test('the server survives 200 connection resets in the middle of a request or before its response', async () => {
    service.deliver = (send) => setImmediate(send);
    for (let i = 0; i < 200; i++) {
      const connection = await openRawConnection(server.port);
      connection.socket.write(i % 2 === 0 ? '{"Get":{"key"' : '{"Get":{"key":"a"}}\n'.repeat(50));
      if (i % 4 > 1) await yieldToEventLoop();
      connection.socket.resetAndDestroy();
    }
    await until(() => server.connectionCount === 0);
    service.deliver = (send) => send();
  });
});

describe('hostile clients: pipelining', () => {
  test('10,000 requests that complete out of order get their responses in order, with at most 256 in flight', async () => {
    const random = new Random(7);
    let inFlightCount = 0;
    let inFlightMax = 0;
    const heldResponses: (() => void)[] = [];
    service.deliver = (send) => {
      inFlightCount += 1;
      inFlightMax = Math.max(inFlightMax, inFlightCount);
      heldResponses.push(send);
      if (heldResponses.length === 1) setImmediate(releaseInRandomOrder);
    };
    const releaseInRandomOrder = (): void => {
      while (heldResponses.length > 0) {
        inFlightCount -= 1;
        const [send] = heldResponses.splice(random.int(0, heldResponses.length - 1), 1);
        send?.();
      }
    };
    for (let i = 0; i < 10_000; i++) service.data.set(`k${i}`, encodeUtf8(`v${i}`));
    const connection = await openRawConnection(server.port);
    const startMs = performance.now();
    connection.socket.write(Array.from({ length: 10_000 }, (_, i) => `{"Get":{"key":"k${i}"}}\n`).join(''));
    const replies = await connection.waitForLines(10_000);
    const elapsedMs = performance.now() - startMs;
    expect(replies).toEqual(Array.from({ length: 10_000 }, (_, i) => `{"status":"ok","data":"v${i}"}`));
    expect(inFlightMax).toBe(256);
    reportLines.push(`          (10,000 pipelined gets in ${elapsedMs.toFixed(0)} ms)`);
    connection.socket.destroy();
    service.deliver = (send) => send();
  });

  test('the server stops reading from a client that sends faster than the node responds', async () => {
    const heldResponses: (() => void)[] = [];
    service.deliver = (send) => heldResponses.push(send);
    const connection = await openRawConnection(server.port);
    const requests = Buffer.from('{"Get":{"key":"a"}}\n'.repeat(100_000));
    connection.socket.write(requests);
    for (let i = 0; i < 32; i++) connection.socket.write(requests);
    await expect.poll(() => service.requests.length).toBeGreaterThanOrEqual(256);
    await waitForServerClock(50);
    expect(service.requests).toHaveLength(256);
    const acceptedBytes = connection.socket.bytesWritten - connection.socket.writableLength;
    expect(acceptedBytes).toBeLessThan(16 * MIB);
    connection.socket.destroy();
    service.deliver = (send) => send();
  });

  test('the server stops reading from a client that never reads, and resets it', async () => {
    await openServer({ writeStallMs: 200 });
    service.data.set('big', new Uint8Array(MIB).fill(0x61));
    const beforeMib = measureLiveMemoryMib();
    const connection = await openRawConnection(server.port);
    connection.socket.pause();
    const flooding = flood(connection, Buffer.from('{"Get":{"key":"big"}}\n'.repeat(1_000)), 64 * MIB);
    await until(() => service.requests.length > 0);
    await waitForServerClock(50);
    const requestCount = service.requests.length;
    // Each reply has 1 MiB, so the server reaches its limit on unsent bytes and stops reading long before 256 requests
    // are in flight.
    expect(requestCount).toBeLessThan(64);
    expect(measureLiveMemoryMib() - beforeMib).toBeLessThan(48);
    await until(() => server.connectionCount === 0);
    expect(service.requests.length).toBeLessThan(64);
    connection.socket.destroy();
    await flooding;
  });

  test('a client that reads slowly gets every byte, even if that takes longer than the stall timeout', async () => {
    await openServer({ writeStallMs: 500 });
    service.data.set('big', new Uint8Array(MIB).fill(0x61));
    const connection = await openRawConnection(server.port);
    connection.socket.on('data', () => {
      connection.socket.pause();
      setTimeout(() => connection.socket.resume(), 5);
    });
    const startMs = performance.now();
    connection.socket.write('{"Get":{"key":"big"}}\n'.repeat(8));
    const replies = await connection.waitForLines(8);
    expect(performance.now() - startMs).toBeGreaterThan(500);
    expect(replies.every((reply) => reply.length === MIB + '{"status":"ok","data":""}'.length)).toBe(true);
    connection.socket.destroy();
  });

  test('other connections are served during a flood on one connection', async () => {
    service.deliver = (send) => setImmediate(send);
    const connection = await openRawConnection(server.port);
    // The flood has no end, so a server that finished it first would never respond to the others.
    const flooding = flood(connection, Buffer.from('{"Get":{"key":"a"}}\n'.repeat(3_000)), Infinity);
    for (let i = 0; i < 20; i++) await sendAndReadLines(server.port, '{"Get":{"key":"a"}}\n');
    connection.socket.destroy();
    await flooding;
    service.deliver = (send) => send();
  });
});
