/** The probe port needs no certificate, so it gets only a share of the thread. */
import { connect } from 'node:net';
import { expect, test } from 'vitest';
import { FakeService, STATUS } from './fake-service.ts';
import { HOST, send, startServer } from './turns-fixture.ts';

const CONNECTION_COUNT = 8;
const RENDER_MS = 5;

test('the thread rests after each costly scrape, even if the node answers many at once', async () => {
  const service = new FakeService();
  const renderedAtMs: number[] = [];
  service.deliver = (reply) => void setImmediate(reply);
  service.status = {
    ...STATUS,
    // Rendering the metrics reads this field once.
    get quotaUsedBytes() {
      const startMs = performance.now();
      renderedAtMs.push(startMs);
      while (performance.now() < startMs + RENDER_MS);
      return 1;
    },
  };
  const { probePort = 0 } = await startServer({ service });

  const request = 'GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n';
  const readers = Array.from({ length: CONNECTION_COUNT }, () => send(connect(probePort, HOST), request));
  await expect.poll(() => readers.every((read) => read().includes('200 OK'))).toBe(true);

  const gapsMs = renderedAtMs.slice(1).map((atMs, i) => atMs - (renderedAtMs[i] ?? 0));
  expect(gapsMs).toHaveLength(CONNECTION_COUNT - 1);
  expect(Math.min(...gapsMs)).toBeGreaterThan(3 * RENDER_MS);
});
