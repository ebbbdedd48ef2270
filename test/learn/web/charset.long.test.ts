/** The page works from any web server, whatever charset the server declares. */
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { Chromium, NEEDS_CHROMIUM } from '../../support/chromium.ts';

const PAGE = new URL('../../../dist/oxide-kv.html', import.meta.url);

describe('the page, when it is loaded from a web server', NEEDS_CHROMIUM, () => {
  let browser: Chromium;
  let charsetSuffix = '';
  const server = createServer(({ url = '' }, response) => {
    const page = url === '/oxide-kv.html' ? readFileSync(PAGE) : undefined;
    response.writeHead(page ? 200 : 404, { 'Content-Type': `text/html${charsetSuffix}` }).end(page);
  });

  beforeAll(async () => {
    await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
    browser = await Chromium.open({ width: 1280, height: 720 });
  });

  afterAll(async () => {
    await browser.close();
    server.close();
  });

  async function loadPage(): Promise<void> {
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the server listens on a TCP port
    const { port } = server.address() as AddressInfo;
    browser.problems.length = 0;
    await browser.goTo('about:blank');
    await browser.goTo(`http://127.0.0.1:${port}/oxide-kv.html`);
    await browser.waitUntil(`document.readyState === 'complete'`);
  }

  // Apache's AddDefaultCharset declares a charset for every page.
  test.each(['', '; charset=ISO-8859-1', '; charset=Shift_JIS'])(
    'works with the content type text/html%s',
    async (suffix) => {
      charsetSuffix = suffix;
      await loadPage();
      expect(browser.problems.filter((each) => !each.includes('favicon'))).toEqual([]);
      expect(await browser.evaluate('document.characterSet')).toBe('UTF-8');
    },
  );

  test('has a title that begins with "Raft", a description, and a link to download itself', async () => {
    await loadPage();
    expect(await browser.evaluate('document.title')).toMatch(/^Raft/);
    expect(await browser.evaluate(`document.querySelector('meta[name=description]').content`)).toContain('Raft');
    await browser.waitUntil(`document.querySelector('a[download]')?.pathname === location.pathname`);
  });
});
