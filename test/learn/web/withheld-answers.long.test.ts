/** Tests what a phone shows of a section whose answer is withheld, and that no way leads to its run. */

import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { ALL_SECTIONS, listRuns } from '../../../src/learn/lessons/parts.ts';
import { recordSection } from '../../../src/learn/web/essay/recording.ts';
import { PageServer } from '../../../src/learn/web/server/page-server.ts';
import { at } from '../../../src/lib/assert.ts';
import { launchChromium, NEEDS_CHROMIUM } from '../../support/chromium.ts';
import { inspectSection } from './page-probes.ts';
import { announce } from './teacher.ts';
import { openWatchedPage, takeTranslationFaults } from './translation-probe.ts';

const SECTION = 'election-timeout';
const VOTE_NOTICE = 'your vote for the class';
const WITHHELD_RUN = 'You can play this cluster when your teacher';

const findSection = (student: Page): Locator => student.locator(`#${SECTION}`);

describe('withheld answers', NEEDS_CHROMIUM, () => {
  let browser: Browser;
  let server: PageServer;
  const errors: Error[] = [];

  async function openPage(fragment: string): Promise<Page> {
    const page = await openWatchedPage(browser, { reducedMotion: 'reduce', viewport: { width: 390, height: 664 } });
    page.on('pageerror', (error) => errors.push(error));
    await page.goto(`${server.urls[0]}#${fragment}`);
    return page;
  }

  beforeAll(async () => {
    browser = await launchChromium();
  });

  beforeEach(async () => {
    server = await PageServer.start({ host: '127.0.0.1', port: 0 });
  });

  afterEach(async () => {
    for (const context of browser.contexts()) await context.close();
    await server.close();
    expect([...errors.splice(0), ...takeTranslationFaults()]).toEqual([]);
  });

  afterAll(() => browser.close());

  test('a phone says in sight of the choices that a tap is a vote, but only during one, and nothing moves', async () => {
    const phone = await openPage(SECTION);
    await findSection(phone).getByRole('button', { name: 'Show me' }).waitFor();
    await findSection(phone).locator('.figure[aria-busy=false]').waitFor();
    expect(await phone.getByText(VOTE_NOTICE).count()).toBe(0);
    const { positions } = await phone.evaluate(inspectSection);

    await announce(server);
    const notice = findSection(phone).locator('.transport').getByText(VOTE_NOTICE);
    await notice.waitFor();
    // The first position is the height of the page, whose rules are now withheld.
    expect(await phone.evaluate(inspectSection)).toMatchObject({ positions: positions.with(0, expect.any(Number)) });
    expect(await phone.locator('#one-server').getByText(VOTE_NOTICE).count()).toBe(0);

    await announce(server, `close=${SECTION}`);
    await notice.waitFor({ state: 'detached' });
    await announce(server, `open=${SECTION}`);
    await notice.waitFor();
    await announce(server, `reveal=${SECTION}`);
    await notice.waitFor({ state: 'detached' });
  });

  test('a section offers "Take over" and its explanation only while its answer is not withheld', async () => {
    await announce(server, `section=${SECTION}`);
    const student = await openPage(SECTION);
    const takeOver = findSection(student).getByRole('link', { name: 'Take over' });
    await findSection(student).locator('.figure[aria-busy=false]').waitFor();
    for (const slide of ['open', 'close']) {
      await announce(server, `${slide}=${SECTION}`);
      // The first response may belong to an earlier request.
      for (let i = 0; i < 2; i++) await student.waitForResponse(/report\?/);
      expect(await takeOver.count()).toBe(0);
      // A reader view leaves out what has this attribute.
      expect(await findSection(student).locator('[aria-hidden=true]').allTextContents()).toContainEqual(
        expect.stringContaining('The shortest timeout'),
      );
    }

    await announce(server, `reveal=${SECTION}`);
    await takeOver.click();
    await student.locator('.app[aria-busy=false]').waitFor();
  });

  test('a cluster that was taken over before the class stops, takes no key, and comes back with its moves', async () => {
    const student = await openPage(SECTION);
    await findSection(student).getByRole('link', { name: 'Take over' }).click();
    await student.getByRole('button', { name: /^Crash/ }).click();
    await student.getByRole('button', { name: 'Play', exact: true }).click();

    await announce(server, `section=${SECTION}`);
    await student.getByText(WITHHELD_RUN).waitFor();
    for (const key of ['u', 'Space']) await student.keyboard.press(key);
    await announce(server, `reveal=${SECTION}`);
    await student.getByRole('button', { name: 'Play', exact: true }).waitFor();
    await student.locator('.server.is-crashed').waitFor();
  });

  test('no address opens a run of a withheld section, while levels, free play and the other sections stay open', async () => {
    await announce(server);
    const student = await openPage('');
    for (const section of ALL_SECTIONS) {
      const recording = await recordSection(section);
      const runs = [recording.fragment, recording.rerun?.fragment, listRuns(section)[1]?.name];
      for (const fragment of runs.filter((each) => each !== undefined)) {
        await student.goto(`${server.urls[0]}#${fragment}`);
        if (section.question === undefined) {
          await student.locator('.app[aria-busy=false]').getByText(`cluster of “${section.title}”`).waitFor();
        } else {
          await student.locator('.placeholder', { hasText: section.title }).getByText(WITHHELD_RUN).waitFor();
        }
      }
    }

    await student.getByRole('link', { name: 'Free play' }).click();
    await student.locator('.app[aria-busy=false]').waitFor();
    await student.goto(`${server.urls[0]}#${at(LEVELS, 0).name}`);
    await student.locator('.app[aria-busy=false] .goal').waitFor();
  });

  test('a taken-over cluster waits for the first response, unless its student goes on without the class', async () => {
    const student = await openPage('');
    await student.route(/report\?/, (route) => route.abort());
    await student.goto(`${server.urls[0]}#timing-rule-on`);
    await student.reload();
    await student.getByText('Connecting…').waitFor();
    await student.getByRole('button', { name: 'Go on without the class' }).click();
    await student.locator('.app[aria-busy=false]').waitFor();

    await announce(server);
    await student.unrouteAll();
    await student.getByText(WITHHELD_RUN).waitFor();
    await student.getByRole('link', { name: 'Go to the question' }).click();
    await student.locator('#timing').getByText(VOTE_NOTICE).waitFor();
  });
});
