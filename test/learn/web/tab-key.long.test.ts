/**
 * Tab goes on in the section of the essay that is shown, however the reader has come there. Browsers differ in where
 * Tab starts while nothing has the focus, so every test runs in Chromium and in Firefox.
 */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { findFreePorts } from '../../support/ports.ts';
import { BROWSERS, type Driver, type View } from './drivers.ts';
import { findCenteredSection, waitForFrames } from './page-probes.ts';

const SECTION = 'committing';

let port = 0;
const server = createServer(({ url = '' }, response) => {
  response.setHeader('Content-Type', 'text/html; charset=utf-8');
  if (url === '/raft.html') return response.end(readFileSync(new URL('../../../dist/oxide-kv.html', import.meta.url)));

  // The field of this course has the focus before the frame begins to load.
  const frameUrl = new URL(url, 'http://course').searchParams.get('frame');
  return response.end(`<!doctype html><input id="notes"><script>document.querySelector('input').focus()</script>
    <p style="height: 200px"></p><iframe src="${frameUrl}" width="100%" height="720"></iframe><p style="height: 2000px">`);
});

beforeAll(async () => {
  port = await findFreePorts(1);
  await once(server.listen(port, '127.0.0.1'), 'listening');
});
afterAll(() => void server.close());

/** Names the section that has the focus, or else the header, or the element by its id. */
function locateFocus(): string | undefined {
  const part = document.activeElement?.closest('main > section, .essay > header, input');
  return part?.id || part?.localName;
}

/** Works the page with the keyboard. */
function createReader({ press, run }: View) {
  const waitFor = (selector: string): Promise<void> =>
    expect
      .poll(() => run((query) => document.querySelector(query) !== null, selector), { message: selector })
      .toBe(true);
  const enter = async (selector: string): Promise<void> => {
    await waitFor(selector);
    await run((query) => document.querySelector<HTMLElement>(query)?.focus({ preventScroll: true }), selector);
    await press('Enter');
  };
  const waitForSection = async (name: string): Promise<void> => {
    await expect.poll(() => run(findCenteredSection)).toBe(name);
    await waitFor(`#${name} .figure[aria-busy=false]`);
    await run(waitForFrames);
  };

  return {
    waitFor,
    enter,
    waitForSection,
    choose: async (name: string): Promise<void> => {
      await enter(`#${String(await run(findCenteredSection))} hgroup button`);
      await enter(`dialog a[href="#${name}"]`);
      await waitForSection(name);
    },
    takeOver: async (): Promise<void> => {
      await enter(`#${SECTION} .transport a[href*="&"]`);
      await waitFor('.app[aria-busy=false]');
    },
  };
}

type Reader = ReturnType<typeof createReader>;
type Way = readonly [name: string, from: string, to: string, act: (reader: Reader, driver: Driver) => Promise<unknown>];

const WAYS: readonly Way[] = [
  ['an address', `#${SECTION}`, SECTION, () => Promise.resolve()],
  ['a reload', `#${SECTION}`, SECTION, (_, { go }) => go('Refresh')],
  [
    'a reload after "Pause"',
    '#figure-8-old-entry',
    'figure-8-old-entry',
    async ({ enter }, { go }) => {
      await enter('#figure-8-old-entry > button');
      await enter('#figure-8-old-entry [aria-label=Pause]');
      await go('Refresh');
    },
  ],
  [
    'a reload at a button that is then disabled',
    '#one-server',
    'one-server',
    async ({ waitFor }, { go, run }) => {
      await run(() => document.querySelector<HTMLElement>('#one-server > button')?.focus());
      // This uncovers the section without moving the focus, as a second tab would.
      await run(() => localStorage.setItem('oxide-kv.progress', 'class=&solved=one-server'));
      await go('Refresh');
      await waitFor('#one-server > button:disabled');
    },
  ],
  [
    'Back while Contents is open',
    '#request-vote',
    'request-vote',
    async ({ choose, enter, waitFor }, { go }) => {
      await choose(SECTION);
      await enter(`#${SECTION} hgroup button`);
      await waitFor('dialog[open]');
      await go('Back');
      await waitFor('.essay:not(:has(dialog))');
    },
  ],
  ['a link within a part', '#request-vote', SECTION, ({ choose }) => choose(SECTION)],
  ['a link to the other part', '#request-vote', 'snapshots', ({ choose }) => choose('snapshots')],
  ['a link to the top of the other part', '#request-vote', 'figure-7', ({ choose }) => choose('figure-7')],
  ['a link on the sheet', '#sheet', SECTION, ({ enter }) => enter(`.sheet a[href="#${SECTION}"]`)],
  ['Back from a level', `#${SECTION}`, SECTION, ({ takeOver }, { go }) => takeOver().then(() => go('Back'))],
  [
    'Back within a part',
    '#request-vote',
    'request-vote',
    ({ choose }, { go }) => choose(SECTION).then(() => go('Back')),
  ],
  ['Back to the top', '', 'one-server', ({ choose }, { go }) => choose(SECTION).then(() => go('Back'))],
  [
    'Forward',
    '#request-vote',
    'snapshots',
    async ({ choose, waitForSection }, { go }) => {
      await choose('snapshots');
      await go('Back');
      await waitForSection('request-vote');
      await go('Forward');
    },
  ],
];

async function openPage(driver: Driver, fragment: string): Promise<void> {
  await driver.open('about:blank');
  await driver.open(`http://127.0.0.1:${port}/raft.html${fragment}`);
}

for (const [browserName, options, drive] of BROWSERS) {
  describe(`in ${browserName}`, options, () => {
    // The ways share a browser, because Firefox takes long to start.
    test('Tab goes on in the section that is shown, which has no focus ring', async () => {
      const driver = await drive();
      const reader = createReader(driver);
      for (const [name, from, to, act] of WAYS) {
        await openPage(driver, from);
        await reader.waitFor('.figure[aria-busy=false], .sheet');
        await act(reader, driver);
        await reader.waitForSection(to);
        expect.soft(await driver.run(() => document.querySelector('section:focus')?.id ?? ''), name).toBe('');

        await driver.press('Tab');
        expect.soft(await driver.run(locateFocus), name).toBe(to);
      }
    });

    test('at the top of a new page, Tab goes to the header, and scrolling moves no focus', async () => {
      const driver = await drive();
      const reader = createReader(driver);
      await openPage(driver, '');
      await reader.waitForSection('one-server');
      await driver.press('Tab');
      expect(await driver.run(locateFocus)).toBe('header');

      await driver.run((name) => document.querySelector(`#${name}`)?.scrollIntoView(), SECTION);
      await expect.poll(() => driver.run(() => location.hash)).toBe(`#${SECTION}`);
      expect(await driver.run(locateFocus)).toBe('header');
    });

    test.each(['127.0.0.1', 'localhost'])('a frame from %s moves the focus only while it has it', async (host) => {
      const driver = await drive();
      const reader = createReader(driver.frame);
      const readCourse = async (): Promise<unknown> => [await driver.run(locateFocus), await driver.run(() => scrollY)];
      const frameUrl = encodeURIComponent(`http://${host}:${port}/raft.html#${SECTION}`);
      await driver.open(`http://127.0.0.1:${port}/?frame=${frameUrl}`);
      await reader.waitForSection(SECTION);
      expect(await readCourse()).toEqual(['notes', 0]);

      await driver.press('Tab');
      expect(await driver.frame.run(locateFocus)).toBe('header');

      await reader.choose('snapshots');
      expect(await driver.run(() => scrollY)).toBe(0);
      await driver.frame.press('Tab');
      expect(await driver.frame.run(locateFocus)).toBe('snapshots');

      await driver.run(() => document.querySelector('input')?.focus());
      await driver.run(() => history.back());
      await reader.waitFor(`#${SECTION}`);
      await driver.frame.run(waitForFrames);
      expect(await readCourse()).toEqual(['notes', 0]);
    });
  });
}
