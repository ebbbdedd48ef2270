/** The page about locks: nothing that is pasted gets out of its worker, and the run is that of Node.js. */
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { textOf, utf8 } from '../../../src/lib/bytes.ts';
import { parseJson } from '../../../src/lib/validate.ts';
import { LOCK_EXAMPLES } from '../../../src/demo/old-web/lock-examples.ts';
import { hunt } from '../../../src/lock-page/hunt.ts';
import { packed, runOfText, unpacked } from '../../../src/sim/time-travel/run-text.ts';
import { CHROMIUM, Chromium } from './chromium.ts';

const url = new URL('../../../dist/oxide-kv-lock.html', import.meta.url);

test('the policy of the page lets in no program but its own, and lets nothing out', () => {
  const [, policy = ''] = /content="(default-src[^"]*)"/.exec(readFileSync(url, 'utf8')) ?? [];
  expect(policy.replace(/sha256-[\w+/=]+/, 'HASH')).toBe(
    "default-src 'none'; script-src 'HASH' 'unsafe-eval'; worker-src blob:; style-src 'unsafe-inline'; img-src data:; base-uri 'none'; form-action 'none'",
  );
});

if (CHROMIUM === undefined)
  process.stdout.write('NOT TESTED: the page about locks in a browser. There is no chromium on the PATH\n');

describe.skipIf(CHROMIUM === undefined)(
  'oxide-kv-lock.html in Chromium, from a file',
  { timeout: 90_000 },
  () => {
    let browser: Chromium;
    let visits = 0;
    const server = createServer((_, response) => {
      visits += 1;
      response.end();
    });
    let elsewhere = '';

    beforeAll(async () => {
      await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
      // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- it listens at a port
      elsewhere = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
      browser = await Chromium.open({ width: 1280, height: 800 });
    });

    afterAll(async () => {
      await browser.close();
      server.close();
    });

    /** Opens a link with a text, and clicks. @returns the verdict */
    async function verdictOn(text: string): Promise<string> {
      await browser.goTo('about:blank');
      await browser.goTo(`${url.href}#${await packed(utf8(JSON.stringify({ text })))}`);
      const said = `document.querySelector('#verdict').textContent`;
      await browser.until(`${said}.startsWith('This code came with a link')`);
      await browser.click('#go');
      await browser.until(
        `!${said}.startsWith('This code') && document.querySelector('#go').textContent === 'Break it'`,
        60_000,
      );
      return String(await browser.ask(said));
    }

    test('the usual lock breaks as in Node.js, and each line shows the store', async () => {
      const [, text] = LOCK_EXAMPLES[0];
      const found = await hunt(text);
      expect(await verdictOn(text)).toBe(`✗ ${found.verdict}`);
      expect(await browser.ask(`document.querySelector('#small').title`)).toBe(`the last run: ${found.hash}`);
      // Its link begins with what has failed.
      const link = String(await browser.ask('location.hash')).slice(1);
      expect(parseJson(textOf(await unpacked(link)))).toEqual({ text, fault: found.fault });
      await browser.until(`document.querySelector('#picture').textContent.includes('n=1')`, 60_000);
      await browser.click('#film .paused');
      await browser.until(`!document.querySelector('#picture').textContent.includes('n=1')`);
      // The same run, in the page that has all controls.
      await browser.click('#store');
      const { atMs } = (await runOfText(found.replay)).position;
      await browser.until(
        `document.querySelector('#clock')?.textContent === 'time stopped ${(atMs / 1000).toFixed(3)} s'`,
        60_000,
      );
      expect(browser.problems).toEqual([]);
    });

    test('below a broken lock stands code that holds, and a click takes it over', async () => {
      const [, text] = LOCK_EXAMPLES[1] ?? LOCK_EXAMPLES[0];
      expect(await verdictOn(text)).toMatch(/^✗ /);
      await browser.until(`!document.querySelector('#take').hidden`, 60_000);
      await browser.click('#take');
      await browser.until(`document.querySelector('#verdict').textContent.startsWith('✓ ')`, 60_000);
      // It can be undone.
      await browser.ask(`document.querySelector('#code').focus(); document.execCommand('undo')`);
      expect(await browser.ask(`document.querySelector('#code').value`)).toBe(text);
    });

    test('a text reaches neither the network nor the page', async () => {
      const reach = `const all = (function () {}).constructor('return this')();
      const ways = [
        () => new all.WebSocket('${elsewhere.replace('http', 'ws')}'),
        () => new all.EventSource('${elsewhere}'),
        () => all.importScripts('${elsewhere}'),
        () => all.eval("im" + "port('${elsewhere}')").catch(() => undefined),
      ];
      for (const way of ways) try { way(); } catch {}
      const open = ['document', 'postMessage', 'indexedDB', 'caches', 'navigator', 'Worker'].filter((each) => each in all);`;
      // What is not caught tells the page why: the request was refused.
      expect(
        await verdictOn(`${reach} all.fetch('${elsewhere}'); for (;;) await client.set('x', '1');`),
      ).toBe('Uncaught error: Failed to fetch');
      expect(await verdictOn(`${reach} throw new TypeError('open: ' + open + ' <img src=x>');`)).toBe(
        'Not judged: open:  <img src=x>',
      );
      expect(await browser.ask(`document.querySelector('img') === null`)).toBe(true);
      expect(visits).toBe(0);
      await fetch(elsewhere);
      expect(visits).toBe(1);
    });

    test('a small link with a huge text is refused', async () => {
      await browser.goTo('about:blank');
      const text = 'x'.repeat(2_000_000);
      await browser.goTo(`${url.href}#${await packed(utf8(JSON.stringify({ text })))}`);
      await browser.until(`document.querySelector('#verdict').textContent.startsWith('This link')`);
      expect(await browser.ask(`document.querySelector('#code').value.length`)).toBeLessThan(10_000);
    });

    test('an endless loop ends', async () => {
      expect(await verdictOn('for (;;);')).toBe('The code does not return: is it an endless loop?');
    });
  },
);
