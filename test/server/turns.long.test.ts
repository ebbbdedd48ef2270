/** Tests that the server spreads a burst of requests over many turns of the event loop, in every protocol. */
import { connect } from 'node:net';
import { connect as connectSecurely } from 'node:tls';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { encodeCallHeaders, encodeClientItems } from '../../src/net/grpc/client-stream.ts';
import { CA_CERT, NODE_CERT } from '../support/certificates.ts';
import { FakeService } from './fake-service.ts';
import {
  HOST,
  LIVEZ_REQUESTS,
  REQUEST_COUNT,
  buildGrpcCall,
  buildHttp2,
  buildHttp2GetRequests,
  send,
  startServer,
} from './turns-fixture.ts';

/**
 * Makes every request take one millisecond on a fake clock. Returns an array that, as requests arrive, records how many
 * were handled in each turn of the event loop.
 */
function countRequestsPerTurn(service: FakeService): readonly number[] {
  const counts: number[] = [];
  let nowMs = 0;
  let isNewTurn = true;
  const submit = service.submit.bind(service);
  const watch = service.watch.bind(service);
  vi.spyOn(performance, 'now').mockImplementation(() => nowMs);
  onTestFinished(() => void vi.restoreAllMocks());
  const recordRequest = (): void => {
    nowMs += 1;
    if (isNewTurn) setImmediate(() => (isNewTurn = true));
    counts.push(isNewTurn ? 1 : (counts.pop() ?? 0) + 1);
    isNewTurn = false;
  };
  vi.spyOn(service, 'submit').mockImplementation((...request) => {
    recordRequest();
    submit(...request);
  });
  vi.spyOn(service, 'watch').mockImplementation((...request) => {
    recordRequest();
    return watch(...request);
  });
  return counts;
}
const READINESS_REQUESTS = Array.from(
  { length: REQUEST_COUNT },
  (_, id) => ({ kind: 'request', id, request: { kind: 'ready' }, timeoutMs: 1000 }) as const,
);
const WATCH_MESSAGES = '{"create_request":{"key":"YQ=="}}\n'.repeat(REQUEST_COUNT);
const WATCH_STREAM = `POST /v3/watch HTTP/1.1\r\nContent-Length: ${WATCH_MESSAGES.length}\r\n\r\n${WATCH_MESSAGES}`;

describe.each(['plain text', 'TLS'])(
  'a burst of requests in %s is spread over many turns of the event loop',
  (transport) => {
    test.each([
      ['JSON lines', `${'"Status"'.padEnd(31)}\n`.repeat(REQUEST_COUNT), 'clients'],
      ['pipelined HTTP/1.1', LIVEZ_REQUESTS, 'clients'],
      ['pipelined HTTP/1.1 on the probe port', LIVEZ_REQUESTS, 'probes'],
      ['HTTP/2 streams', buildHttp2(buildHttp2GetRequests('/livez', REQUEST_COUNT)), 'clients'],
      [
        'requests batched into one message of the native client protocol',
        buildGrpcCall(encodeCallHeaders(undefined), Buffer.concat(encodeClientItems(READINESS_REQUESTS))),
        'clients',
      ],
      ['messages of one streaming call to the JSON gateway', WATCH_STREAM, 'clients'],
      [
        'a streaming call to the JSON gateway that is pipelined behind other requests',
        `${'GET /version HTTP/1.1\r\n\r\n'.repeat(200)}${WATCH_STREAM}`,
        'clients',
      ],
    ])('%s', async (_, input, target) => {
      const service = new FakeService();
      const server = await startServer({ service, ...(transport === 'TLS' && { tls: NODE_CERT }) });
      const counts = countRequestsPerTurn(service);
      const port = target === 'probes' ? (server.probePort ?? 0) : server.port;
      const isSecure = transport === 'TLS' && target === 'clients';
      send(isSecure ? connectSecurely({ host: HOST, port, ca: CA_CERT }) : connect(port, HOST), input);
      await expect.poll(() => counts.reduce((sum, count) => sum + count, 0)).toBe(REQUEST_COUNT);
      expect(Math.max(...counts)).toBeLessThan(REQUEST_COUNT / 3);
    });
  },
);
