/** Tests the client port with a real browser. The server uses TLS, because browsers speak HTTP/2 only over TLS. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { NodeServer } from '../../src/server/node-server.ts';
import { Chromium, NEEDS_CHROMIUM } from '../support/chromium.ts';
import { BROWSER_CERT } from '../support/certificates.ts';
import { FakeService } from './fake-service.ts';
import { listenLocally } from './start-server.ts';

describe('Chromium', NEEDS_CHROMIUM, () => {
  const service = new FakeService();
  let server: NodeServer;
  let browser: Chromium;

  beforeAll(async () => {
    server = await listenLocally(service, { tls: BROWSER_CERT });
    browser = await Chromium.open({ width: 800, height: 600 });
  });

  afterAll(async () => {
    await browser.close();
    await server.close();
  });

  test.each([
    ['/version', '"etcdserver":"3.5'],
    ['/health', '"health":"true"'],
  ])('shows %s over HTTP/2', async (path, text) => {
    await browser.goTo(`https://127.0.0.1:${server.port}${path}`);
    await browser.waitUntil(`document.body.innerText.includes(${JSON.stringify(text)})`);
    expect(await browser.evaluate(`performance.getEntriesByType('navigation')[0].nextHopProtocol`)).toBe('h2');
  });

  test('gets an error for requests from a web page, even a page served by this port', async () => {
    await browser.goTo(`https://127.0.0.1:${server.port}/version`);
    await browser.waitUntil(`document.body.innerText.includes('etcdserver')`);
    const requestCount = service.requests.length;
    const putScript = `fetch('/v3/kv/put', { method: 'POST', body: '{"key":"YQ=="}' }).then((response) => response.status)`;
    expect(await browser.evaluate(putScript)).toBe(403);
    expect(service.requests).toHaveLength(requestCount);
  });
});
