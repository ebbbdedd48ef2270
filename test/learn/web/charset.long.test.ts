/** The page works from any web server, whatever charset the server declares. */

import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { NEEDS_CHROMIUM, launchChromium } from '../../support/chromium.ts';

const PAGE = new URL('../../../dist/oxide-kv.html', import.meta.url);

describe('the page, when it is loaded from a web server', NEEDS_CHROMIUM, () => {
  let browser: Browser;
  let page: Page;
  const problems: string[] = [];
  let charsetSuffix = '';
  const server = createServer(({ url = '' }, response) => {
    const html = url === '/oxide-kv.html' ? readFileSync(PAGE) : undefined;
    response.writeHead(html ? 200 : 404, { 'Content-Type': `text/html${charsetSuffix}` }).end(html);
  });

  beforeAll(async () => {
    await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
    browser = await launchChromium();
    page = await browser.newPage();
    page.on('pageerror', (error) => problems.push(String(error)));
    page.on('console', (message) => problems.push(message.text()));
  });

  afterAll(async () => {
    await browser.close();
    server.close();
  });

  async function loadPage(): Promise<void> {
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the server listens on a TCP port
    const { port } = server.address() as AddressInfo;
    problems.length = 0;
    await page.goto('about:blank');
    await page.goto(`http://127.0.0.1:${port}/oxide-kv.html`);
  }

  // Apache's AddDefaultCharset declares a charset for every page.
  test.each(['', '; charset=ISO-8859-1', '; charset=Shift_JIS'])(
    'works with the content type text/html%s',
    async (suffix) => {
      charsetSuffix = suffix;
      await loadPage();
      expect(problems.filter((each) => !each.includes('favicon'))).toEqual([]);
      expect(await page.evaluate(() => document.characterSet)).toBe('UTF-8');
    },
  );

  test('has a title that begins with "Raft", a description, and a link to download itself', async () => {
    await loadPage();
    expect(await page.title()).toMatch(/^Raft/);
    expect(await page.getAttribute('meta[name=description]', 'content')).toContain('Raft');
    const link = page.locator('a[download]').first();
    expect(await link.evaluate((anchor: HTMLAnchorElement) => anchor.pathname)).toBe('/oxide-kv.html');
  });
});
