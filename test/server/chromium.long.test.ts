/** Tests the client port with a real browser. The server uses TLS, because browsers speak HTTP/2 only over TLS. */

import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { NodeServer } from '../../src/server/node-server.ts';
import { BROWSER_CERT } from '../support/certificates.ts';
import { NEEDS_CHROMIUM, launchChromium } from '../support/chromium.ts';
import { FakeService } from './fake-service.ts';
import { listenLocally } from './start-server.ts';

describe('Chromium', NEEDS_CHROMIUM, () => {
  const service = new FakeService();
  let server: NodeServer;
  let browser: Browser;
  let page: Page;

  beforeAll(async () => {
    server = await listenLocally(service, { tls: BROWSER_CERT });
    browser = await launchChromium();
    // The tests sign their own certificates.
    page = await browser.newPage({ ignoreHTTPSErrors: true });
  });

  afterAll(async () => {
    await browser.close();
    await server.close();
  });

  test.each([
    ['/version', '"etcdserver":"3.5'],
    ['/health', '"health":"true"'],
  ])('shows %s over HTTP/2', async (path, text) => {
    await page.goto(`https://127.0.0.1:${server.port}${path}`);
    expect(await page.innerText('body')).toContain(text);
    const entries = await page.evaluate(() => performance.getEntries().map((entry) => entry.toJSON()));
    expect(entries).toContainEqual(expect.objectContaining({ entryType: 'navigation', nextHopProtocol: 'h2' }));
  });

  test('gets an error for requests from a web page, even a page served by this port', async () => {
    await page.goto(`https://127.0.0.1:${server.port}/version`);
    expect(await page.innerText('body')).toContain('etcdserver');
    const requestCount = service.requests.length;
    const put = { method: 'POST', body: '{"key":"YQ=="}' };
    expect(await page.evaluate(async (init) => (await fetch('/v3/kv/put', init)).status, put)).toBe(403);
    expect(service.requests).toHaveLength(requestCount);
  });
});
