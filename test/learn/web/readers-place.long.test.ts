/**
 * Back, Forward and a reload return to the place that the reader has left, and Tab goes on there. Browsers differ in
 * what they restore by themselves and when, so every test runs in Chromium and in Firefox.
 */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { PageServer } from '../../../src/learn/web/server/page-server.ts';
import { findFreePorts } from '../../support/ports.ts';
import { sampleRows } from '../../support/tags.ts';
import { BROWSERS, type Driver, type View } from './drivers.ts';
import { findCenteredSection, waitForFrames } from './page-probes.ts';
import { announce } from './teacher.ts';

let port = 0;
const server = createServer(({ url = '' }, response) => {
  response.setHeader('Content-Type', 'text/html; charset=utf-8');
  if (url === '/raft.html') return response.end(readFileSync(new URL('../../../dist/oxide-kv.html', import.meta.url)));

  const frameUrl = new URL(url, 'http://course').searchParams.get('frame');
  const frame = frameUrl === null ? '' : `<iframe src="${frameUrl}" width="100%" height="500"></iframe>`;
  return response.end(`<!doctype html><p style="height: 50px"></p>${frame}<p style="height: 2000px">`);
});

beforeAll(async () => {
  port = await findFreePorts(1);
  await once(server.listen(port, '127.0.0.1'), 'listening');
});
afterAll(() => void server.close());

/** The address of each place, and the selector of a link there. */
const PLACES = {
  'the answers of the exam': ['sheet', '.exam li:nth-child(12) .sheet-link'],
  'the rules of part 1': ['safety-properties', '.sheet-page a[href="#committing"]'],
  // This link leads to the address that is open.
  'the rules of part 2': ['pre-vote', '.sheet-page a[href="#pre-vote"]'],
} as const;

/** This runs in the page. */
function isInWindow(selector: string): boolean {
  const { top = -1, bottom = 0 } = document.querySelector(selector)?.getBoundingClientRect() ?? {};
  return top >= 0 && bottom > top && bottom <= innerHeight;
}

function createReader({ press, run }: View, link: string) {
  const waitUntil = async (script: Parameters<View['run']>[0], expected: boolean, message: string): Promise<void> => {
    await expect.poll(() => run(script, link), { message }).toBe(expected);
    await run(waitForFrames);
  };
  const scrollToLink = async (): Promise<void> => {
    await waitUntil((query) => document.querySelector(query) !== null, true, link);
    await run((query) => {
      scrollBy(0, (document.querySelector(query)?.getBoundingClientRect().top ?? 0) - innerHeight / 2);
    }, link);
    await run(waitForFrames);
  };

  return {
    scrollToLink,
    followLink: async (): Promise<void> => {
      await run((query) => document.querySelector<HTMLElement>(query)?.focus({ preventScroll: true }), link);
      await press('Enter');
      await waitUntil(isInWindow, false, `${link} is left`);
    },
    expectPlace: async (message: string): Promise<void> => {
      await waitUntil(isInWindow, true, message);
      expect(await run(isInWindow, link), message).toBe(true);
    },
    expectTabToGoOn: async (message: string): Promise<void> => {
      const before = Number(await run(() => scrollY));
      await press('Tab');
      await run(waitForFrames);
      // The next link may lie just outside the window.
      const distance = Math.abs(Number(await run(() => scrollY)) - before) / Number(await run(() => innerHeight));
      expect(distance, message).toBeLessThan(1);
      expect(await run(() => document.activeElement?.matches('.sheet-page a')), message).toBe(true);
    },
  };
}

function createClicker({ run }: View) {
  const readText = (selector: string): Promise<unknown> =>
    run((query) => document.querySelector(query)?.textContent ?? '', selector);
  return {
    click: async (selector: string): Promise<void> => {
      await expect.poll(() => readText(selector), { message: selector }).not.toBe('');
      await run((query) => document.querySelector<HTMLElement>(query)?.click(), selector);
    },
    expectText: (selector: string, text: string): Promise<void> =>
      expect.poll(() => readText(selector)).toContain(text),
  };
}

type Habit = (driver: Driver, reader: ReturnType<typeof createReader>) => Promise<unknown>;

const HABITS: Readonly<Record<string, Habit>> = {
  'a link and Back': ({ go }, { followLink }) => followLink().then(() => go('Back')),
  'a reload': ({ go }) => go('Refresh'),
  'two reloads': ({ go }) => go('Refresh').then(() => go('Refresh')),
  'another site and Back': ({ open, go }) => open(`http://localhost:${port}/`).then(() => go('Back')),
  'Back and Forward': ({ go }) => go('Back').then(() => go('Forward')),
  'a link, a reload and Back': async ({ go }, { followLink }) => {
    await followLink();
    await go('Refresh');
    await go('Back');
  },
  'a link, a resize and Back': async ({ go, resize }, { followLink }) => {
    await followLink();
    await resize(1200, 600);
    await go('Back');
  },
  'a resize, a print and a reload': async ({ go, resize, print }, { expectPlace }) => {
    // Two columns stay. If they become one, the page follows the left column, and these links are in the right one.
    await resize(1000, 700);
    await expectPlace('a resize');
    await print();
    await expectPlace('a print');
    await go('Refresh');
  },
};

const ROWS = Object.entries(HABITS).flatMap((habit) => Object.entries(PLACES).map((place) => [habit, place] as const));

for (const [browserName, options, drive] of BROWSERS) {
  describe(`in ${browserName}`, { ...options, timeout: 300_000 }, () => {
    // The rows share a browser, because Firefox takes long to start. The gate has the first two habits in all places.
    test('each habit returns to each place, and Tab goes on there', async () => {
      const driver = await drive();
      const rows = [...ROWS.slice(0, 6), ...sampleRows(ROWS.slice(6), 7)];
      for (const [[habitName, habit], [placeName, [fragment, link]]] of rows) {
        const reader = createReader(driver, link);
        await driver.resize(1366, 800);
        await driver.open(`http://127.0.0.1:${port}/`);
        await driver.open(`http://127.0.0.1:${port}/raft.html#${fragment}`);
        await reader.scrollToLink();
        await habit(driver, reader);
        await reader.expectPlace(`${habitName} in ${placeName}`);
        await reader.expectTabToGoOn(`Tab after ${habitName} in ${placeName}`);
      }
    });

    test('"Essay" returns to the section that was taken over, also after a reload and from a level', async () => {
      const driver = await drive();
      const { click, expectText } = createClicker(driver);
      for (const name of ['request-vote', 'serial-numbers']) {
        await driver.open(`http://127.0.0.1:${port}/raft.html#${name}`);
        await click(`#${name} .transport a[href]`);
        await expectText('.lesson h1', 'Free play');
        await driver.run(() => location.assign('#no-majority'));
        await expectText('.goal', 'Goal');
        await driver.go('Refresh');
        await click('.app nav a');
        await expect.poll(() => driver.run(findCenteredSection)).toBe(name);
      }

      // The second run of a figure has a name of its own, and a new page knows only that.
      await driver.open(`http://127.0.0.1:${port}/`);
      await driver.open(`http://127.0.0.1:${port}/raft.html#figure-7-rule-on`);
      await click('.app nav a');
      await expect.poll(() => driver.run(findCenteredSection)).toBe('figure-7');
    });

    test('the arrow keys move a figure again after "Take over" and each way back, and after a reload', async () => {
      const driver = await drive();
      const { click, expectText } = createClicker(driver);
      const readStep = (): Promise<unknown> =>
        driver.run(() => document.querySelector<HTMLInputElement>('#no-op input:enabled')?.valueAsNumber ?? -1);
      await driver.open(`http://127.0.0.1:${port}/raft.html#no-op`);
      await click('#no-op .prediction button');
      await expectText('#no-op .transport:has(input:enabled):has(a[href])', 'Take over');

      const takeOver = async (): Promise<void> => {
        await click('#no-op .transport a[href]');
        await expectText('.app nav', 'Free play');
      };
      const ways: readonly (readonly [focused: string, leaveAndReturn: () => Promise<unknown>])[] = [
        ['#no-op .transport a', () => takeOver().then(() => driver.go('Back'))],
        // Safari gives the focus to the figure around a link that is clicked.
        ['#no-op figure', () => takeOver().then(() => driver.go('Back'))],
        ['#no-op .transport a[href]', () => takeOver().then(() => click('.app nav a'))],
        ['#no-op input', () => driver.go('Refresh')],
      ];
      for (const [focused, leaveAndReturn] of ways) {
        await driver.run(() => document.querySelector<HTMLElement>('#no-op [aria-label="Next caption"]')?.click());
        await expect.poll(readStep).toBeGreaterThan(0);
        await driver.run((query) => document.querySelector<HTMLElement>(query)?.focus(), focused);
        await leaveAndReturn();
        await expect.poll(readStep).toBeGreaterThan(0);
        const step = Number(await readStep());
        await driver.press('ArrowLeft');
        await expect.poll(readStep, { message: focused }).toBeLessThan(step);
      }
    });

    test('"Essay" returns to the step of a figure, and "Lecture" to the slide, also after a reload', async () => {
      const driver = await drive();
      const { click, expectText } = createClicker(driver);
      const follow = async (link: string, nextView: string): Promise<void> => {
        await click(link);
        await expect.poll(() => driver.run((query) => document.querySelector(query) !== null, nextView)).toBe(true);
      };
      const expectStep = async (): Promise<void> => {
        await expect.poll(() => driver.run(findCenteredSection)).toBe('no-op');
        await expectText('#no-op .rule-mark', 'Rule on');
      };
      await driver.open(`http://127.0.0.1:${port}/raft.html#no-op`);
      await click('#no-op .prediction button');
      await expectText('#no-op .transport:has(input:enabled)', 'Take over');
      await expect
        .poll(() =>
          driver.run(() => {
            document.querySelector<HTMLElement>('#no-op [aria-label="Next caption"]')?.click();
            return document.querySelector('#no-op .rule-mark')?.textContent;
          }),
        )
        .toContain('Rule on');

      for (const isReloaded of [false, true]) {
        for (const [link, view] of [
          ['#no-op .transport a[href]', '.app'],
          ['a[href="#sheet"]', '.sheet'],
        ] as const) {
          await follow(link, view);
          if (isReloaded) await driver.go('Refresh');
          await follow(`${view} nav a`, '.essay');
          await expectStep();
        }
      }

      const slide = '#lecture/no-op/step-2';
      await driver.run((hash) => location.assign(hash), slide);
      await follow('.lecture header a[href="#no-op"]', '.essay');
      await expectStep();
      await driver.go('Refresh');
      await follow('.essay header a[href^="#lecture"]', '.lecture');
      expect(await driver.run(() => location.hash)).toBe(slide);

      // The other part has a lecture of its own.
      await driver.run(() => location.assign('#one-server'));
      await follow('.essay header a[href="#lecture/start"]', '.lecture');
    });

    test("the reader's crashes outlast a reload, and each entry of the history has its own", async () => {
      const driver = await drive();
      const { click, expectText } = createClicker(driver);
      const toggle = (id: number): Promise<void> => click(`.server-switches button:nth-child(${id})`);
      const expectCaption = (text: string): Promise<void> => expectText('#five-servers figcaption', text);
      await driver.open(`http://127.0.0.1:${port}/raft.html#five-servers`);
      await toggle(1);
      await expectText('.server-switches', 'Restart n1');
      // The election has yet to happen.
      await driver.go('Refresh');
      await expectCaption('4 of 5 are running');

      await driver.run(() => location.assign('#one-server'));
      await toggle(4);
      await expectCaption('3 of 5 are running');
      await driver.go('Back');
      await expectCaption('4 of 5 are running');

      // The section's button plays the recording again, which the next move continues.
      await click('#five-servers > button');
      await expectText('#five-servers .outcome[data-solved=true]', 'new leader');
      await driver.go('Refresh');
      await expectCaption('The other four elect n2');
      await toggle(5);
      await expectCaption('3 of 5 are running');
      await driver.go('Refresh');
      await expectCaption('3 of 5 are running');
    });

    test('a frame returns to each place, and leaves the course at its top', async () => {
      const driver = await drive();
      const rows = ['127.0.0.1', 'localhost'].flatMap((host) => Object.values(PLACES).map((each) => ({ host, each })));
      for (const { host, each } of sampleRows(rows, 4)) {
        const [fragment, link] = each;
        const frameUrl = `http://${host}:${port}/raft.html#${fragment}`;
        const reader = createReader(driver.frame, link);
        await driver.open(`http://127.0.0.1:${port}/?frame=${encodeURIComponent(frameUrl)}`);
        await reader.scrollToLink();
        await reader.followLink();
        // At a link within a part, the browser itself scrolls a course of the same host.
        await driver.run(() => scrollTo(0, 0));
        await driver.run(() => history.back());
        await reader.expectPlace(`Back in ${frameUrl}`);
        expect(await driver.run(() => scrollY), frameUrl).toBe(0);
        await reader.expectTabToGoOn(`Tab in ${frameUrl}`);

        // A browser may deny storage to another site.
        if (host === 'localhost') continue;
        await reader.scrollToLink();
        await driver.run(() => scrollTo(0, 0));
        await driver.go('Refresh');
        await reader.expectPlace(`a reload around ${frameUrl}`);
        expect(await driver.run(() => scrollY), frameUrl).toBe(0);
      }
    });

    test('the keyboard goes on without the class from the section that it is in, and keeps that place', async () => {
      const pageServer = await PageServer.start({ host: '127.0.0.1', port: 0 });
      onTestFinished(() => pageServer.close());
      const [url] = pageServer.urls;
      await announce(pageServer, 'section=request-vote');
      const { open, press, run } = await drive();
      await open(url);
      await expect.poll(() => run(() => location.hash)).toBe('#request-vote');
      await pageServer.close();
      await expect.poll(() => run(() => document.body.innerText)).toContain('No connection');

      const readSection = (): Promise<unknown> => run(() => document.activeElement?.closest('main > section')?.id);
      do {
        await press('Tab');
        expect(await readSection()).toBe('request-vote');
      } while ((await run(() => document.activeElement?.textContent)) !== 'Go on without the class');
      await press('Enter');
      await expect.poll(() => run(() => document.body.innerText)).not.toContain('No connection');
      await press('Tab');
      expect(await readSection()).toBe('two-candidates');
    });

    test('a reload returns to a place that is drawn late: on a sheet that waits for its server, and in a level', async () => {
      const pageServer = await PageServer.start({ host: '127.0.0.1', port: 0 });
      onTestFinished(() => pageServer.close());
      const driver = await drive();
      await driver.resize(500, 500);
      const places = [PLACES['the answers of the exam'], ['figure-8', '[aria-label=Selection] h2']] as const;
      for (const [fragment, link] of places) {
        const reader = createReader(driver, link);
        await driver.open(`${pageServer.urls[0]}#${fragment}`);
        await reader.scrollToLink();
        const before = await driver.run(() => Math.round(scrollY));
        expect(before).toBeGreaterThan(0);
        await driver.go('Refresh');
        await expect.poll(() => driver.run(() => Math.round(scrollY)), { message: fragment }).toBe(before);
      }
    });
  });
}
