/** A slip costs neither the teacher a class nor a student a vote, and the projector says only what is true. */

import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { PageServer } from '../../../src/learn/web/server/page-server.ts';
import { launchChromium, NEEDS_CHROMIUM } from '../../support/chromium.ts';
import { listSlideFaults } from './lecture-faults.ts';
import { waitForPoll } from './polls.ts';
import { announce } from './teacher.ts';
import { openWatchedPage, takeTranslationFaults } from './translation-probe.ts';

const SECTION = 'election-timeout';
const REHEARSED_SECTION = 'no-op';

let browser: Browser;
let server: PageServer;

function formatTeacherLink(): string {
  return `${server.urls[0]}#teacher=${server.teacherToken}`;
}

async function openPage(url: string): Promise<Page> {
  const page = await openWatchedPage(browser, { reducedMotion: 'reduce' });
  await page.goto(url);
  return page;
}

async function showSlide(tab: Page, slide: string): Promise<void> {
  await tab.goto(formatTeacherLink());
  await tab.getByText('0 joined').waitFor();
  await tab.goto(`${server.urls[0]}#lecture/${SECTION}/${slide}`);
  await tab.getByText('0 of 0 have answered').waitFor();
}

/** Asks the page for its address, because `tab.url()` may lag behind a key, which would turn one slide too far. */
async function turnTo(tab: Page, slide: string): Promise<void> {
  while (!(await tab.evaluate(() => location.hash)).endsWith(slide)) await tab.keyboard.press('PageDown');
}

/** The port stays the same, so that the browser keeps its storage. */
async function restartServer(): Promise<void> {
  await server.close();
  server = await PageServer.start({ host: '127.0.0.1', port: Number(new URL(server.urls[0]).port) });
}

async function readSummary(): Promise<unknown> {
  return await (await fetch(`${server.urls[0]}class?token=${server.teacherToken}`, { method: 'PUT' })).json();
}

function findRejectionBanner(tab: Page): Locator {
  return tab.getByRole('alert').filter({ hasText: /do not follow.*latest link/ });
}

/** Expects that all of the first part is withheld, and that the class can vote in a section. */
async function expectVoting(name: string): Promise<void> {
  const response = await fetch(`${server.urls[0]}report?student=${'a'.repeat(32)}`, { method: 'PUT' });
  expect(await response.json()).toMatchObject({
    withheldLessons: expect.arrayContaining([SECTION, name]),
    ballots: { [name]: { isOpen: true, round: 0 } },
  });
}

/** Shows the answer of a section of the second part, and restarts the server. */
async function rehearse(tab: Page): Promise<void> {
  await tab.goto(formatTeacherLink());
  await tab.getByText('0 joined').waitFor();
  await tab.getByRole('combobox').selectOption('part-2');
  await tab.getByRole('combobox').selectOption(REHEARSED_SECTION);
  await turnTo(tab, 'answer-1');
  await tab.getByText('✓ Correct').waitFor();
  await restartServer();
}

function expectOnlyPlace(place: string): Promise<void> {
  return expect.poll(readSummary).toHaveProperty('openCountByLesson', { [place]: 1 });
}

describe('in a class', NEEDS_CHROMIUM, () => {
  beforeAll(async () => {
    browser = await launchChromium();
  });
  beforeEach(async () => {
    server = await PageServer.start({ host: '127.0.0.1', port: 0 });
  });
  afterEach(async () => {
    for (const context of browser.contexts()) await context.close();
    await server.close();
    expect(takeTranslationFaults()).toEqual([]);
  });
  afterAll(() => browser.close());

  test('a rejected link changes nothing, in another tab or in that of the projector', async () => {
    const oldLink = formatTeacherLink();
    await restartServer();
    const context = await browser.newContext({ reducedMotion: 'reduce' });
    const [projector, otherTab] = [await context.newPage(), await context.newPage()];
    await showSlide(projector, 'question-1');

    await otherTab.goto(oldLink);
    await otherTab.getByText('latest link').waitFor();
    await projector.getByRole('link', { name: 'Take over' }).click();
    await projector.getByRole('link', { name: 'Back to the lecture' }).click();
    await projector.getByText('0 of 0 have answered').waitFor();

    await projector.goto(oldLink);
    await findRejectionBanner(projector).waitFor();
    await projector.goBack();
    await projector.getByRole('combobox').selectOption('committing');
    const student = await openPage(server.urls[0]);
    await student.waitForURL(/#committing$/);
  });

  test('a tab of the earlier class shows the banner and no tally, and does not join the new one', async () => {
    const tab = await openPage('about:blank');
    await showSlide(tab, 'tally-1');
    await restartServer();
    await findRejectionBanner(tab).waitFor();
    expect(await tab.evaluate(listSlideFaults)).toEqual([]);
    expect(await readSummary()).toHaveProperty('studentCount', 0);

    await server.close();
    for (let i = 0; i < 2; i++) await tab.waitForEvent('requestfailed');
    expect(await tab.getByRole('figure').getAttribute('data-kind')).toBe('tally');
    expect(await tab.getByText('have answered').count()).toBe(0);
  });

  test.each<[string, (tab: Page) => Promise<unknown>]>([
    ['Back', (tab) => tab.goBack()],
    ['Back and a reload', (tab) => tab.goBack().then(() => tab.reload())],
    ['an old address', (tab) => tab.goto(`${server.urls[0]}#lecture/${REHEARSED_SECTION}/answer-1`)],
  ])('after a rehearsal, %s shows and ends nothing, until the teacher turns to the answer', async (_, act) => {
    const tab = await openPage('about:blank');
    await rehearse(tab);
    await tab.goto(formatTeacherLink());
    await tab.getByText('0 joined').waitFor();
    await act(tab);
    await tab.getByText('have answered').waitFor();
    await waitForPoll(tab);
    await expectVoting(REHEARSED_SECTION);
    expect(await tab.getByRole('figure').getAttribute('data-kind')).toBe('question');

    await turnTo(tab, 'answer-1');
    await expect.poll(readSummary).toHaveProperty('withheldLessons', expect.not.arrayContaining([REHEARSED_SECTION]));
  });

  test('"Lead the class" in a tab of the rehearsal ends no vote', async () => {
    const context = await browser.newContext({ reducedMotion: 'reduce' });
    const [oldTab, newTab] = [await context.newPage(), await context.newPage()];
    await rehearse(oldTab);
    await showSlide(newTab, 'question-1');
    await oldTab.reload();
    await oldTab.getByRole('button', { name: 'Lead the class' }).click();
    await newTab.getByRole('button', { name: 'Lead the class' }).waitFor();
    await expectVoting(REHEARSED_SECTION);
    await oldTab.waitForURL(/question-1$/);
  });

  // The answer of this section follows its first step, and further steps follow the answer.
  test.each<[string, (tab: Page, url: string) => Promise<Page>]>([
    ...['answer-1', 'step-2', 'rule-1'].map((slide): [string, (tab: Page, url: string) => Promise<Page>] => [
      `the address of ${slide}`,
      (tab, url) => tab.goto(`${url}/${slide}`).then(() => tab),
    ]),
    ['Back', (tab) => tab.goBack().then(() => tab)],
    [
      'a reload after a turn that has not reached the server',
      async (tab) => {
        await tab.route(/&reveal=/, (route) => route.abort());
        await tab.keyboard.press('PageDown');
        await tab.getByText('✓ Correct').waitFor();
        return tab.reload().then(() => tab);
      },
    ],
    [
      '"Lead the class"',
      async (tab, url) => {
        const other = await tab.context().newPage();
        await other.goto(`${url}/step-1`);
        await other.locator('figure[data-kind=step]').waitFor();
        await other.keyboard.press('PageDown');
        await other.getByText('✓ Correct').waitFor();
        await other.getByRole('button', { name: 'Lead the class' }).click();
        await tab.getByRole('button', { name: 'Lead the class' }).waitFor();
        return other;
      },
    ],
  ])('after a vote, %s leads to the slide before the answer, which only a turn reveals', async (_, act) => {
    const name = 'linearizability';
    const tab = await (await browser.newContext({ reducedMotion: 'reduce' })).newPage();
    const url = `${server.urls[0]}#lecture/${name}`;
    // The history has an entry of the answer, from before this window was the teacher's.
    await tab.goto(`${url}/answer-1`);
    await tab.getByText('✓ Correct').waitFor();
    await tab.goto(formatTeacherLink());
    await tab.getByText('0 joined').waitFor();
    for (const option of ['part-2', name]) await tab.getByRole('combobox').selectOption(option);
    const closing = tab.waitForResponse(/&close=/);
    await turnTo(tab, 'step-1');
    await closing;
    expect(await readSummary()).toHaveProperty('withheldLessons', expect.arrayContaining([name]));

    const leader = await act(tab, url);
    await waitForPoll(leader);
    await expect.poll(() => leader.url()).toBe(`${url}/step-1`);
    expect(await readSummary()).toHaveProperty('withheldLessons', expect.arrayContaining([name]));

    await leader.unrouteAll();
    await leader.keyboard.press('PageDown');
    await expect.poll(readSummary).toHaveProperty('withheldLessons', expect.not.arrayContaining([name]));
    await leader.reload();
    await leader.getByText('✓ Correct').waitFor();
  });

  test('a reload in the running class keeps the slide, before the run and during it', async () => {
    const tab = await openPage('about:blank');
    await showSlide(tab, 'tally-1');
    await tab.reload();
    await tab.getByText('0 votes').first().waitFor();
    await Promise.all([tab.waitForResponse(/&close=/), tab.keyboard.press('PageDown')]);
    await tab.reload();
    await tab.locator('figure[data-kind=step]').waitFor();
    expect(tab.url()).toMatch(/step-1$/);
  });

  test('a tab in the teacher’s browser says that its choices are no votes, and a student’s does not', async () => {
    const context = await browser.newContext({ reducedMotion: 'reduce' });
    const [projector, tab] = [await context.newPage(), await context.newPage()];
    await showSlide(projector, 'question-1');
    await tab.goto(server.urls[0]);
    await tab
      .locator(`#${SECTION}`)
      .getByText(/no votes.*private window/)
      .waitFor();
    const student = await openPage(server.urls[0]);
    await student.locator(`#${SECTION}`).getByText('your vote for the class').waitFor();
    expect(await student.getByText('no votes').count()).toBe(0);
  });

  test('a page that joins the class keeps an address of which the browser has yet to tell it', async () => {
    const tab = await openPage('about:blank');
    await tab.addInitScript(() =>
      addEventListener('hashchange', (event) => event.isTrusted && event.stopImmediatePropagation()),
    );
    await tab.goto(server.urls[0]);
    await tab.goto(formatTeacherLink());
    await announce(server, `section=${SECTION}`);
    await waitForPoll(tab);
    await waitForPoll(tab);
    expect(await tab.evaluate(() => location.href)).toBe(formatTeacherLink());

    await tab.evaluate(() => dispatchEvent(new Event('hashchange')));
    await tab.getByText(/\d joined/).waitFor();
  });

  test('the teacher’s link outlasts a reload that comes before the server’s response', async () => {
    const teacher = await openPage(server.urls[0]);
    await teacher.route(/class\?/, (route) => route.abort());
    await teacher.goto(formatTeacherLink());
    await teacher.waitForURL(/#lecture$/);
    await teacher.reload();
    await teacher.unrouteAll();
    await teacher.getByText('0 joined').waitFor();
  });

  test('"Stop withholding answers" asks first, and then says that the answers are out', async () => {
    const teacher = await openPage(formatTeacherLink());
    const button = teacher.getByRole('button', { name: 'Stop withholding answers' });
    const dialog = teacher.getByRole('dialog');
    await teacher.getByText('0 joined').waitFor();
    await teacher.keyboard.press('End');
    for (const [i, key] of ['Enter', 'Escape'].entries()) {
      await button.click({ clickCount: i + 1 });
      await dialog.waitFor();
      await teacher.keyboard.press(key);
      await dialog.waitFor({ state: 'detached' });
    }
    expect((await teacher.waitForRequest(/class\?/)).url()).not.toContain('&stop');

    await button.click();
    for (const key of ['PageUp', 'b', 'Home', 'Tab', 'Space']) await teacher.keyboard.press(key);
    await teacher.getByText('All answers are out').waitFor();
    expect(await readSummary()).toHaveProperty('withheldLessons', []);
    await teacher.setViewportSize({ width: 1024, height: 768 });
    expect(await teacher.evaluate(listSlideFaults)).toEqual([]);
  });

  test('a student on the sheet or on a waiting page does not count as in free play', async () => {
    await announce(server);
    const student = await openPage('about:blank');
    for (const fragment of ['sheet', 'lecture', 'no-op-rule-on']) {
      await student.goto(`${server.urls[0]}#free`);
      await expectOnlyPlace('free');
      await student.goto(`${server.urls[0]}#${fragment}`);
      await expectOnlyPlace('elsewhere');
    }

    await announce(server, 'stop');
    await expectOnlyPlace('free');
  });

  test('a student who begins the essay again keeps the vote', async () => {
    await announce(server, `section=${SECTION}`);
    const student = await openPage(`${server.urls[0]}#${SECTION}`);
    const section = student.locator(`#${SECTION}`);
    const vote = section.getByRole('button', { name: 'n3', pressed: true });
    await section.getByRole('button', { name: 'n3' }).click();
    await vote.waitFor();

    await section.getByRole('button', { name: 'Contents' }).click();
    await student.getByRole('button', { name: 'Begin again' }).click();
    await student.getByRole('button', { name: 'Yes, begin again' }).click();
    await student.reload();
    await vote.waitFor();
    expect(await readSummary()).toHaveProperty(['voteCountByLesson', SECTION], 1);
  });
});
