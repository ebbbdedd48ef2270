/** The probe port needs no certificate, so it gets only a share of the thread. */

import { connect } from 'node:net';
import { expect, onTestFinished, test, vi } from 'vitest';
import { FairSocket } from '../../src/server/turns.ts';
import { LONG } from '../support/tags.ts';
import { FakeService, STATUS } from './fake-service.ts';
import { HOST, send, startServerWithProbes } from './turns-fixture.ts';

const CONNECTION_COUNT = 8;
const RENDER_MS = 5;

test('the thread rests after each costly scrape, even if the node answers many at once', LONG, async () => {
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
  const { probePort = 0 } = await startServerWithProbes({ service });

  const request = 'GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n';
  const readers = Array.from({ length: CONNECTION_COUNT }, () => send(connect(probePort, HOST), request));
  await expect.poll(() => readers.every((read) => read().includes('200 OK'))).toBe(true);

  const gapsMs = renderedAtMs.slice(1).map((atMs, i) => atMs - (renderedAtMs[i] ?? 0));
  expect(gapsMs).toHaveLength(CONNECTION_COUNT - 1);
  expect(Math.min(...gapsMs)).toBeGreaterThan(3 * RENDER_MS);
});

test.for([
  ['/other', '', '404'],
  ['/livez', 'Origin: a\r\n', '403'],
] as const)('the rejection of %s %j is scheduled like any other response', async ([path, header, status]) => {
  const { probePort = 0 } = await startServerWithProbes({});
  const scheduleTask = vi.spyOn(FairSocket.prototype, 'scheduleTask');
  onTestFinished(() => scheduleTask.mockRestore());

  const read = send(connect(probePort, HOST), `GET ${path} HTTP/1.1\r\nHost: a\r\n${header}\r\n`);
  await expect.poll(() => String(read())).toContain(`HTTP/1.1 ${status}`);
  expect(scheduleTask).toHaveBeenCalled();
});
