/** Starts servers and builds raw requests, for the tests of how clients share the event loop. */

import type { Socket } from 'node:net';
import { onTestFinished } from 'vitest';
import { Flag, FrameType } from '../../src/net/http2/frames.ts';
import type { NodeServer, ServerSettings } from '../../src/server/node-server.ts';
import { PREFACE, buildFrame, buildHeaders, buildSettings } from '../support/http2-frames.ts';
import { FakeService } from './fake-service.ts';
import { startServer } from './start-server.ts';

export const HOST = '127.0.0.1';
export const REQUEST_COUNT = 1500;

export async function startServerWithProbes(overrides: Partial<ServerSettings>): Promise<NodeServer> {
  const probes = { host: HOST, port: 0 };
  const service = new FakeService();
  return await startServer(service, { probes, ...overrides });
}

/** Sends `input`, and returns a function that returns everything received so far. */
export function send(socket: Socket, input: string | Buffer): () => Buffer {
  const chunks: Buffer[] = [];
  onTestFinished(() => void socket.destroy());
  socket.on('error', () => undefined).on('data', (chunk: Buffer) => chunks.push(chunk));
  socket.write(input);
  return () => Buffer.concat(chunks);
}

export function buildHttp2(frames: readonly Buffer[], windowBytes = 65_535): Buffer {
  // Setting 4 is SETTINGS_INITIAL_WINDOW_SIZE.
  return Buffer.concat([PREFACE, buildSettings([4, windowBytes]), ...frames]);
}

export function buildHttp2GetRequests(path: string, count: number): Buffer[] {
  const fields = [
    { name: ':method', value: 'GET' },
    { name: ':scheme', value: 'http' },
    { name: ':path', value: path },
  ];
  return Array.from({ length: count }, (_, i) => buildHeaders(2 * i + 1, Flag.endStream, fields));
}

export function buildGrpcCall(fields: Uint8Array, body: Buffer): Buffer {
  const frames = [buildFrame(FrameType.headers, Flag.endHeaders, 1, fields)];
  for (let start = 0; start < body.length; start += 4096) {
    frames.push(buildFrame(FrameType.data, 0, 1, body.subarray(start, start + 4096)));
  }
  return buildHttp2(frames, 2 ** 30);
}

export const LIVEZ_REQUESTS = 'GET /livez HTTP/1.1\r\n\r\n'.repeat(REQUEST_COUNT);
