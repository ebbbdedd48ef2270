/** Tests the HTTP/2 server with third-party clients and with our own. */

import { execFile } from 'node:child_process';
import { type ClientHttp2Session, type Settings, connect, constants } from 'node:http2';
import { type Server, type Socket, connect as connectSocket, createServer } from 'node:net';
import { promisify } from 'node:util';
import { Client, type ClientUnaryCall, credentials } from '@grpc/grpc-js';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { Http2Connection, type Http2Stream, type StreamListener } from '../../../src/net/http2/connection.ts';
import { type HeaderField, Http2Code } from '../../../src/net/http2/frames.ts';
import { encodeFields } from '../../../src/net/http2/hpack.ts';
import { REQUEST } from '../../support/http2-frames.ts';
import { requirePrograms } from '../../support/requirements.ts';

const RESPONSE_HEADERS = encodeFields([
  { name: ':status', value: '200' },
  { name: 'content-type', value: 'application/grpc' },
]);
const TRAILERS = encodeFields([{ name: 'grpc-status', value: '0' }]);

/** Responds to a request with its own body, followed by trailers. */
function echo(stream: Http2Stream): StreamListener {
  stream.sendHeaders(RESPONSE_HEADERS);
  return {
    onData: (chunk) => stream.write(chunk),
    onEnd: () => stream.end(TRAILERS),
    onClose: () => undefined,
  };
}

/** Calls back with the whole body of a request. */
function collectBody(onBody: (body: Buffer) => void): StreamListener {
  const chunks: Uint8Array[] = [];
  return {
    onData: (chunk) => void chunks.push(chunk),
    onEnd: () => onBody(Buffer.concat(chunks)),
    onClose: () => undefined,
  };
}

let server: Server;
let port: number;
let handleStream: (stream: Http2Stream, fields: readonly HeaderField[]) => StreamListener;
const connections: Http2Connection[] = [];
const cleanups: (() => void)[] = [];

beforeEach(async () => {
  handleStream = echo;
  server = createServer((socket) => {
    connections.push(
      new Http2Connection(socket, { role: 'server', onRequest: (...request) => handleStream(...request) }),
    );
  });
  await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
  const address = server.address();
  port = typeof address === 'object' && address !== null ? address.port : 0;
});

afterEach(async () => {
  for (const close of cleanups.splice(0)) close();
  for (const connection of connections.splice(0)) connection.closeGracefully();
  await new Promise((resolve) => void server.close(resolve));
});

/** Connects a node:http2 client, which announces the given HTTP/2 settings. */
function openSession(settings: Settings = {}): ClientHttp2Session {
  // `maxSessionMemory` is in megabytes. It must be high, because it also counts the data that the client has yet to
  // send.
  const client = connect(`http://127.0.0.1:${port}`, { settings, maxSessionMemory: 1000 });
  cleanups.push(() => client.destroy());
  return client;
}

async function post(
  client: ClientHttp2Session,
  body: Buffer,
): Promise<{ headers: object; body: Buffer; trailers: object }> {
  const request = client.request({ ':method': 'POST', ':path': '/a', te: 'trailers' });
  const chunks: Buffer[] = [];
  let [headers, trailers] = [{}, {}];
  request.on('response', (fields) => (headers = { ...fields }));
  request.on('trailers', (fields) => (trailers = { ...fields }));
  request.on('data', (chunk: Buffer) => chunks.push(chunk));
  request.end(body);
  await new Promise((resolve, reject) => request.on('close', resolve).on('error', reject));
  return { headers, body: Buffer.concat(chunks), trailers };
}

describe('node:http2', () => {
  test('receives a response with trailers', async () => {
    const response = await post(openSession(), Buffer.from('hello'));
    expect(response.body.toString()).toBe('hello');
    expect(response.headers).toMatchObject({ ':status': 200, 'content-type': 'application/grpc' });
    expect(response.trailers).toMatchObject({ 'grpc-status': '0' });
  });

  test('works without a dynamic header table and with small windows', async () => {
    const client = openSession({ headerTableSize: 0, initialWindowSize: 100, maxFrameSize: 20_000 });
    const body = Buffer.alloc(5000, 'x');
    for (const response of await Promise.all([post(client, body), post(client, body)])) {
      expect(response.body.equals(body)).toBe(true);
    }
  });

  test('receives many large responses intact', async () => {
    const client = openSession();
    const bodies = Array.from({ length: 8 }, (_, i) => Buffer.alloc(1_500_000 + i, i));
    const responses = await Promise.all(bodies.map((body) => post(client, body)));
    expect(responses.map(({ body }, i) => body.equals(bodies[i] ?? body.subarray(1)))).not.toContain(false);
  });

  test('can receive a response before it has sent the whole request', async () => {
    handleStream = (stream) => {
      stream.end(encodeFields([{ name: ':status', value: '413' }]));
      return collectBody(() => undefined);
    };
    const client = openSession();
    const request = client.request({ ':method': 'POST', ':path': '/' });
    request.write(Buffer.alloc(100_000));
    const status = await new Promise((resolve) => request.on('response', (headers) => resolve(headers[':status'])));
    expect(status).toBe(413);
    await new Promise((resolve) => request.on('close', resolve));
    expect(request.rstCode).toBe(constants.NGHTTP2_NO_ERROR);
    handleStream = echo;
    expect((await post(client, Buffer.from('next'))).body.toString()).toBe('next');
  });

  test('receives GOAWAY when the server stops, and still receives its pending responses', async () => {
    const client = openSession();
    const serverStream = new Promise<Http2Stream>((resolve) => {
      handleStream = (stream) => {
        resolve(stream);
        return collectBody(() => undefined);
      };
    });
    const response = post(client, Buffer.alloc(0));
    const stream = await serverStream;
    const goAwayCode = new Promise((resolve) => client.on('goaway', resolve));
    connections[0]?.closeGracefully();
    expect(await goAwayCode).toBe(constants.NGHTTP2_NO_ERROR);
    stream.sendHeaders(RESPONSE_HEADERS);
    stream.end(TRAILERS);
    expect((await response).trailers).toMatchObject({ 'grpc-status': '0' });
  });
});

const identity = (bytes: Buffer): Buffer => bytes;

function createGrpcClient(): Client {
  const client = new Client(`127.0.0.1:${port}`, credentials.createInsecure());
  cleanups.push(() => client.close());
  return client;
}

/** Makes a unary gRPC call, and sends `message` without serializing it. */
function callUnary(
  client: Client,
  message: Buffer,
  onResponse: (response: Buffer | Error | undefined) => void,
): ClientUnaryCall {
  return client.makeUnaryRequest('/Echo/Once', identity, identity, message, (error, response) =>
    onResponse(error ?? response),
  );
}

describe('@grpc/grpc-js', () => {
  test('makes unary calls, also concurrently', async () => {
    const client = createGrpcClient();
    const messages = Array.from({ length: 300 }, (_, i) => Buffer.from(`message ${i}`));
    const responses = messages.map((message) => new Promise((resolve) => callUnary(client, message, resolve)));
    expect(await Promise.all(responses)).toEqual(messages);
  });

  test('streams in both directions', async () => {
    const stream = createGrpcClient().makeBidiStreamRequest('/Echo/Stream', identity, identity);
    const receivedMessages: string[] = [];
    stream.on('data', (message: Buffer) => {
      receivedMessages.push(message.toString());
      if (receivedMessages.length === 100) stream.end();
    });
    for (let i = 0; i < 100; i++) stream.write(Buffer.from(`${i}`));
    const status = await new Promise((resolve) => stream.on('status', resolve));
    expect(status).toMatchObject({ code: 0 });
    expect(receivedMessages).toEqual(Array.from({ length: 100 }, (_, i) => `${i}`));
  });

  test('cancels a call, which notifies the server’s listener', async () => {
    const client = createGrpcClient();
    let request: ClientUnaryCall | undefined;
    const closed = new Promise<void>((resolve) => {
      handleStream = () => {
        request?.cancel();
        return { ...collectBody(() => undefined), onClose: resolve };
      };
    });
    const response = new Promise((resolve) => (request = callUnary(client, Buffer.alloc(1), resolve)));
    await closed;
    expect(await response).toMatchObject({ code: 1 });
  });
});

describe('command-line clients', () => {
  const run = promisify(execFile);

  test('curl', requirePrograms('curl'), async () => {
    const body = 'x'.repeat(100_000);
    const url = `http://127.0.0.1:${port}/`;
    const { stdout } = await run('curl', ['--silent', '--http2-prior-knowledge', '--data', body, url]);
    expect(stdout).toBe(body);
  });

  test('h2load', requirePrograms('h2load'), async () => {
    const loadArgs = ['--clients=3', '--max-concurrent-streams=50', '--requests=3000'];
    const { stdout } = await run('h2load', [...loadArgs, '--header-table-size=0', `http://127.0.0.1:${port}/`]);
    expect(stdout).toContain('3000 succeeded, 0 failed');
  });

  test('etcdctl', requirePrograms('etcdctl'), async () => {
    const authorities = new Set<string | undefined>();
    handleStream = (stream, fields) => {
      authorities.add(fields.find(({ name }) => name === ':authority')?.value);
      return collectBody(() => {
        stream.sendHeaders(RESPONSE_HEADERS);
        // This is the prefix of an empty gRPC message.
        stream.write(Buffer.alloc(5));
        stream.end(TRAILERS);
      });
    };
    const { stdout } = await run('etcdctl', [`--endpoints=http://127.0.0.1:${port}`, 'put', 'a', 'b']);
    expect(stdout).toBe('OK\n');
    expect(authorities.size).toBe(1);
  });
});

/** Connects our own client, and returns it with its socket. */
async function dial(): Promise<{ readonly client: Http2Connection; readonly socket: Socket }> {
  const socket = connectSocket(port, '127.0.0.1');
  cleanups.push(() => socket.destroy());
  const client = new Http2Connection(socket, { role: 'client' });
  await new Promise((resolve) => socket.once('data', resolve));
  return { client, socket };
}

/** Sends a request with a body, and returns the events that its listener received. */
function sendRequest(client: Http2Connection, body: Buffer): Promise<readonly string[]> {
  return new Promise((resolve) => {
    const events: string[] = [];
    let receivedBytes = 0;
    const stream = client.request(encodeFields(REQUEST), {
      onHeaders: (fields) => void events.push(fields.map(({ name, value }) => `${name}=${value}`).join()),
      onData: (chunk) => void (receivedBytes += chunk.length),
      onEnd: () => void events.push(`${receivedBytes} bytes`),
      onClose: () => resolve([...events, 'closed']),
    });
    stream.write(body);
    stream.end();
  });
}

describe('our own client', () => {
  const OK_HEADERS = [':status=200,content-type=application/grpc', 'grpc-status=0'];

  test('sends a request, and closes the stream after the response', async () => {
    const { client, socket } = await dial();
    const responses = Promise.all([10, 10_000_000].map((bytes) => sendRequest(client, Buffer.alloc(bytes))));
    client.closeGracefully();
    expect(await responses).toEqual([
      [...OK_HEADERS, '10 bytes', 'closed'],
      [...OK_HEADERS, '10000000 bytes', 'closed'],
    ]);
    await new Promise((resolve) => socket.on('close', resolve));
    expect(await sendRequest(client, Buffer.alloc(1))).toEqual(['closed']);
  });

  test('is notified of resets, and of the end of the connection', async () => {
    handleStream = (stream) => collectBody(() => stream.reset(Http2Code.refusedStream));
    const { client, socket } = await dial();
    expect(await sendRequest(client, Buffer.alloc(1))).toEqual(['closed']);
    handleStream = () => collectBody(() => socket.destroy());
    expect(await sendRequest(client, Buffer.alloc(1))).toEqual(['closed']);
  });

  test('waits while the server has paused one stream, and keeps sending on the other streams', async () => {
    const pausedStream = new Promise<{ stream: Http2Stream; getReceivedBytes: () => number }>((resolve) => {
      handleStream = (stream) => {
        let receivedBytes = 0;
        stream.pause();
        resolve({ stream, getReceivedBytes: () => receivedBytes });
        return {
          onData: (chunk) => void (receivedBytes += chunk.length),
          onEnd: () => stream.end(RESPONSE_HEADERS),
          onClose: () => undefined,
        };
      };
    });
    const { client } = await dial();
    const slowResponse = sendRequest(client, Buffer.alloc(10_000_000));
    const { stream, getReceivedBytes } = await pausedStream;
    handleStream = echo;
    for (let i = 0; i < 10; i++) expect(await sendRequest(client, Buffer.alloc(1_000_000))).toContain('1000000 bytes');
    // The paused stream has received exactly one flow-control window of 4 MiB.
    expect(getReceivedBytes()).toBe(4_194_304);
    stream.resume();
    expect(await slowResponse).toEqual([OK_HEADERS[0], '0 bytes', 'closed']);
    expect(getReceivedBytes()).toBe(10_000_000);
  });
});
