/** Shows the built page in a frame of a course's site, with the line that the guide gives to teachers. */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { Browser, Frame, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { launchChromium, NEEDS_CHROMIUM } from '../../support/chromium.ts';
import { openFirefox } from '../../support/firefox.ts';
import { findFreePorts } from '../../support/ports.ts';
import { findPassage } from '../../support/readme.ts';
import { requirePrograms } from '../../support/requirements.ts';
import { findCenteredSection, installIsInView, isPartInView, waitForFrames } from './page-probes.ts';

const FRAME_LINE = findPassage(/<iframe .*<\/iframe>/);
/** The course is at 127.0.0.1, so the second is another site. */
const FRAME_HOSTS = ['127.0.0.1', 'localhost'];
const SECTION = 'committing';
const LEVEL = 'no-majority';

let port = 0;
const server = createServer(({ url = '' }, response) => {
  response.setHeader('Content-Type', 'text/html; charset=utf-8');
  const query = new URL(url, 'http://course').searchParams;
  const frameUrl = query.get('frame');
  if (frameUrl === null) return response.end(readFileSync(new URL('../../../dist/oxide-kv.html', import.meta.url)));

  const frame = FRAME_LINE.replace(/src="[^"]*"/, `src="${frameUrl}"`);
  const content = query.has('folded') ? `<details><summary>Try it</summary>${frame}</details>` : frame;
  return response.end(
    `<!doctype html><p style="height: 300px">Read this first.</p>${content}<p style="height: 2000px">`,
  );
});

beforeAll(async () => {
  port = await findFreePorts(1);
  await once(server.listen(port, '127.0.0.1'), 'listening');
});
afterAll(() => void server.close());

function buildCourseUrl(frameHost: string, fragment: string): string {
  return `http://127.0.0.1:${port}/?frame=${encodeURIComponent(`http://${frameHost}:${port}/raft.html${fragment}`)}`;
}

async function readCourseScroll(page: Page): Promise<number> {
  await page.evaluate(waitForFrames);
  return await page.evaluate(() => scrollY);
}

describe.each(FRAME_HOSTS)('in a frame from %s', (host) => {
  describe('Chromium', NEEDS_CHROMIUM, () => {
    let browser: Browser;
    beforeAll(async () => {
      browser = await launchChromium();
    });
    afterEach(() => Promise.all(browser.contexts().map((context) => context.close())));
    afterAll(() => browser.close());

    async function openCourse(fragment: string, width: number, height = 600): Promise<[Page, Frame]> {
      const page = await browser.newPage({ viewport: { width, height }, reducedMotion: 'reduce' });
      await page.addInitScript(installIsInView);
      await page.goto(buildCourseUrl(host, fragment));
      const frame = at(page.frames(), 1);
      await frame.locator(':is(.app, .figure)[aria-busy=false]').first().waitFor();
      return [page, frame];
    }

    test.each(['', `#${SECTION}`])('opens the essay at "%s", and leaves the course at its top', async (fragment) => {
      const [page, frame] = await openCourse(fragment, 1100);
      expect(await frame.evaluate(findCenteredSection)).toBe(fragment.slice(1) || 'one-server');
      expect(await readCourseScroll(page)).toBe(0);
    });

    test.each([700, 1100])('%i pixels wide, has room for a level, whose hint scrolls only the level', async (width) => {
      const [page, frame] = await openCourse(`#${LEVEL}`, width);
      for (const part of ['.cluster', '.logs']) expect(await frame.evaluate(isPartInView, part), part).toBe(true);

      // The button lies below the window, and a real click would scroll to it.
      await frame.locator('[data-hint]').dispatchEvent('click');
      await frame.getByText('Hint:').waitFor();
      await expect.poll(() => frame.evaluate(isPartInView, '.feedback')).toBe(true);
      expect(await readCourseScroll(page)).toBe(0);
    });

    test('opens its section once the course shows a frame that has loaded hidden', async () => {
      const page = await browser.newPage();
      await page.goto(`${buildCourseUrl(host, `#${SECTION}`)}&folded`);
      await page.locator('summary').click();
      await expect.poll(() => at(page.frames(), 1).evaluate(findCenteredSection)).toBe(SECTION);
    });

    test('keeps the moves through a reload of the course, if the browser gives it storage', async () => {
      const [page] = await openCourse(`#${LEVEL}`, 1100);
      const frame = page.frameLocator('iframe');
      await frame.getByRole('button', { name: /^Crash/ }).click();
      await frame.getByText('1 move').waitFor();
      await page.reload();
      // A browser may deny storage to another site.
      const keyCount = await frame
        .locator('.app')
        .evaluate(() => sessionStorage.length)
        .catch(() => undefined);
      await frame.getByText(keyCount === undefined ? '0 moves' : '1 move').waitFor();
    });

    test('returns from a level to the section to which the reader has scrolled', async () => {
      const [page, frame] = await openCourse('', 1100, 1100);
      // The next section is in view too, so only the middle of the frame tells the two apart.
      await frame.locator(`#${SECTION}`).evaluate((section) => scrollBy(0, section.getBoundingClientRect().top));
      await frame.waitForURL(new RegExp(`#${SECTION}$`));
      await frame.locator(`#${SECTION}`).getByText('Contents').click();
      await frame.getByRole('dialog').getByText('Levels').click();
      await frame.locator(`dialog a[href="#${LEVEL}"]`).click();
      await frame.locator('.app').waitFor();

      await page.evaluate(() => history.back());
      await expect.poll(() => frame.evaluate(findCenteredSection)).toBe(SECTION);
    });
  });

  test('Firefox opens a section, and leaves the course at its top', requirePrograms('firefox-esr'), async () => {
    const call = await openFirefox();
    const run = (inPage: () => unknown): Promise<unknown> =>
      call('ExecuteScript', { script: `return (${String(inPage)})()`, args: [] });
    await call('Navigate', { url: buildCourseUrl(host, `#${SECTION}`) });

    await call('SwitchToFrame', { id: 0 });
    await expect.poll(() => run(() => document.querySelector('.figure[aria-busy=false]') !== null)).toBe(true);
    expect(await run(findCenteredSection)).toBe(SECTION);
    await call('SwitchToParentFrame', {});
    await run(waitForFrames);
    expect(await run(() => scrollY)).toBe(0);
  });
});
