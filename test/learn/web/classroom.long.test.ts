/** Tests the classroom mode with a teacher and two students, each in a separate browser context. */

import { once } from 'node:events';
import { createServer, request as httpRequest } from 'node:http';
import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { ALL_SECTIONS, SECOND_PART } from '../../../src/learn/lessons/parts.ts';
import type { Slide } from '../../../src/learn/lessons/slides.ts';
import { PageServer } from '../../../src/learn/web/server/page-server.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import { launchChromium, NEEDS_CHROMIUM } from '../../support/chromium.ts';
import { findFreePorts } from '../../support/ports.ts';
import { listSlideFaults } from './lecture-faults.ts';
import { shortenPolls, waitForPoll } from './polls.ts';
import { announce } from './teacher.ts';
import { openWatchedPage, takeTranslationFaults } from './translation-probe.ts';

const SECTION = defined(
  ALL_SECTIONS.find(({ name }) => name === 'election-timeout'),
  'section',
);
const QUESTION = defined(SECTION.question, 'question');
const CHOICES = [...QUESTION.choices.values()];
const RIGHT_INDEX = [...QUESTION.choices.keys()].indexOf(QUESTION.correctKey);
const WRONG_INDEX = RIGHT_INDEX === 0 ? 1 : 0;
const VERDICT = /Your prediction was right|The answer is:/;
const WAY_BACK = 'Back to your teacher’s section';
const LEAD = 'Lead the class';
const PROJECTOR_SIZES = [
  { width: 1280, height: 720 },
  { width: 1024, height: 768 },
];
const FIRST_SECTION = at(ALL_SECTIONS, 0);

const findSection = (student: Page): Locator => student.getByRole('region', { name: SECTION.title });

function findChoice(student: Page, index: number): Locator {
  return findSection(student).getByRole('group', { name: 'Prediction' }).getByRole('button').nth(index);
}

async function clickChoice(student: Page, index: number): Promise<void> {
  await findChoice(student, index).click();
}

function readChosen(student: Page): Promise<string[]> {
  return findSection(student).getByRole('button', { pressed: true }).allInnerTexts();
}

/** The first level is solved by crashing the selected node and letting time run. The `]` key increases the speed. */
async function solveFirstLevel(student: Page): Promise<void> {
  await student.getByRole('button', { name: /^Crash/ }).click();
  for (let i = 0; i < 6; i++) await student.keyboard.press(']');
  const runButton = student.getByRole('article').getByRole('button', { name: 'Run', exact: true });
  if (await runButton.isVisible()) await runButton.click();
  await student.locator('.app[data-solved=true]').waitFor();
}

/** Presses a key until the lecture shows a slide of this kind. */
async function turnTo(teacher: Page, kind: Slide['kind'], key = 'PageDown'): Promise<void> {
  while ((await teacher.getByRole('figure').getAttribute('data-kind')) !== kind) {
    await teacher.keyboard.press(key);
  }
}

async function stopWithholding(teacher: Page): Promise<void> {
  await teacher.getByRole('button', { name: 'Progress' }).click();
  await teacher.getByRole('button', { name: 'Stop withholding answers' }).click();
  await teacher.getByRole('button', { name: 'Reveal all answers' }).click();
}

describe('the classroom', NEEDS_CHROMIUM, () => {
  let browser: Browser;
  let server: PageServer;
  let requests: string[] = [];
  let errors: Error[] = [];

  async function openPage(fragment: string, address = server.urls[0]): Promise<Page> {
    const page = await openWatchedPage(browser, { reducedMotion: 'reduce' });
    await page.context().addInitScript(shortenPolls);
    page.on('request', (request) => requests.push(request.url()));
    page.on('pageerror', (error) => errors.push(error));
    await page.goto(`${address}#${fragment}`);
    return page;
  }

  /** Opens the teacher's link, in a new browser or in the given one, and goes to the question of the section. */
  async function askQuestion(window?: Page): Promise<Page> {
    const teacher = window ?? (await openPage(''));
    // A new page follows a running class to its section, and that navigation must not overlap with this one.
    if (window === undefined) await waitForPoll(teacher);
    await teacher.goto(`${server.urls[0]}#teacher=${server.teacherToken}`);
    await teacher.getByText(/\d joined/).waitFor();
    await teacher.getByRole('combobox').selectOption(SECTION.name);
    await turnTo(teacher, 'question');
    await teacher.waitForResponse(/&open=/);
    return teacher;
  }

  /** The port stays the same, so that the browsers keep their storage. */
  async function restartServer(): Promise<void> {
    await server.close();
    server = await PageServer.start({ host: '127.0.0.1', port: Number(new URL(server.urls[0]).port) });
  }

  async function readSummary(): Promise<unknown> {
    return await (await fetch(`${server.urls[0]}class?token=${server.teacherToken}`, { method: 'PUT' })).json();
  }

  beforeAll(async () => {
    browser = await launchChromium();
  });

  beforeEach(async () => {
    [requests, errors] = [[], []];
    server = await PageServer.start({ host: '127.0.0.1', port: 0 });
  });

  afterEach(async () => {
    for (const context of browser.contexts()) await context.close();
    await server.close();
    expect([...errors, ...takeTranslationFaults()]).toEqual([]);
  });

  afterAll(() => browser.close());

  test('the teacher sees one answer of each student, and the tally comes before the answer', async () => {
    const teacher = await openPage(`teacher=${server.teacherToken}`);
    await teacher.getByRole('img', { name: `QR code of ${server.urls[0]}` }).waitFor();
    await expect.poll(() => teacher.url()).not.toContain(server.teacherToken);
    await teacher.reload();
    await teacher.getByRole('combobox').selectOption(SECTION.name);
    await turnTo(teacher, 'question');
    const votesRegion = teacher.getByRole('region', { name: 'Votes' });
    const readVotes = (): Promise<string[]> => votesRegion.locator('li > b').allInnerTexts();
    const expectedVotes = CHOICES.map((_, i) => (i < 2 ? '1 vote' : '0 votes'));

    const [ann, ben] = [await openPage(SECTION.name), await openPage(SECTION.name)];
    await clickChoice(ann, 0);
    await clickChoice(ben, 1);
    await votesRegion.getByText('2 of 2 have answered').waitFor();
    expect(await votesRegion.innerText()).not.toContain('Correct');
    await teacher.getByRole('img', { name: /^n1 follower/ }).waitFor();

    // A student who comes back finds the vote, and sees no run.
    await ann.reload();
    await ann.getByText('Your teacher will reveal').waitFor();
    await findSection(ann)
      .getByRole('img', { name: /^n1 follower/ })
      .waitFor();
    expect(await findSection(ann).getByRole('slider', { includeHidden: true }).isDisabled()).toBe(true);
    expect(await findSection(ann).innerText()).not.toContain('The shortest timeout');
    expect(await ann.getByRole('button', { name: 'Show me' }).count()).toBe(0);

    await ben.goto(`${server.urls[0]}#free`);
    await teacher.keyboard.press('p');
    await teacher.getByText('1 in free play').waitFor();
    await teacher.keyboard.press('q');
    await teacher.getByRole('img', { name: /^QR code/ }).waitFor();
    await teacher.keyboard.press('PageDown');
    await votesRegion.getByText('2 of 2 have answered').waitFor();
    expect(await readVotes()).toEqual([]);

    await turnTo(teacher, 'tally');
    await teacher.reload();
    await expect.poll(readVotes).toEqual(expectedVotes);
    expect(await votesRegion.innerText()).not.toContain('Correct');
    await turnTo(teacher, 'step');
    const summary = await (await teacher.waitForResponse(/class\?.*view=/)).json();
    expect(summary.withheldLessons).toContain(SECTION.name);

    // A vote during the run comes too late.
    const cleo = await openPage(SECTION.name);
    await findSection(cleo).getByText('Voting has ended').waitFor();
    await findChoice(cleo, 0).click({ force: true });

    await turnTo(teacher, 'answer');
    await votesRegion.getByText('2 of 3 have answered').waitFor();
    expect(await readVotes()).toEqual(expectedVotes);
    const correctItem = votesRegion.getByRole('listitem').filter({ hasText: 'Correct' });
    expect(await correctItem.innerText()).toContain(QUESTION.choices.get(QUESTION.correctKey));
    await teacher.getByRole('img', { name: /^n1 candidate/ }).waitFor();
    await ann.getByText(VERDICT).waitFor();
  });

  test('going back to a question reopens its vote, until the phones show the answer', async () => {
    const teacher = await openPage(`teacher=${server.teacherToken}`);
    await teacher.getByText('0 joined').waitFor();
    await teacher.getByRole('combobox').selectOption(SECTION.name);
    const student = await openPage(SECTION.name);
    await clickChoice(student, 1);
    await turnTo(teacher, 'question');
    await teacher.getByText('1 of 1 have answered').waitFor();
    await turnTo(teacher, 'step');
    await teacher.waitForResponse(/&close=/);

    await turnTo(teacher, 'question', 'PageUp');
    await clickChoice(student, 0);
    await turnTo(teacher, 'tally');
    const counts = teacher.locator('.lecture-poll li > b');
    await expect.poll(() => counts.allInnerTexts()).toEqual(['1 vote', '0 votes', '0 votes']);
    expect(await teacher.getByText('Voting has ended').count()).toBe(0);

    await turnTo(teacher, 'answer');
    await turnTo(teacher, 'question', 'PageUp');
    await teacher.getByText('Voting has ended').waitFor();
  });

  test.each(['', 'sheet', 'lecture'])('an older tab at "%s" does not take a changed vote back', async (fragment) => {
    const teacher = await openPage(`teacher=${server.teacherToken}`);
    await teacher.getByText('0 joined').waitFor();
    await teacher.getByRole('combobox').selectOption(SECTION.name);
    await turnTo(teacher, 'tally');
    const context = await browser.newContext();
    await context.addInitScript(shortenPolls);
    const [olderTab, newerTab] = [await context.newPage(), await context.newPage()];
    await newerTab.goto(`${server.urls[0]}#${SECTION.name}`);
    await clickChoice(newerTab, 1);
    await olderTab.goto(`${server.urls[0]}#${fragment}`);
    await olderTab.waitForResponse(/report\?/);

    await clickChoice(newerTab, 0);
    await newerTab.waitForResponse(/report\?/);
    await newerTab.close();
    // The first of these requests may have been sent before the change.
    for (let i = 0; i < 2; i++) await olderTab.waitForResponse(/report\?/);
    const summary = await fetch(`${server.urls[0]}class?token=${server.teacherToken}`, { method: 'PUT' });
    expect(await summary.json()).toHaveProperty(['votes', SECTION.name], { [at([...QUESTION.choices.keys()], 0)]: 1 });
  });

  test('a second window keeps no vote open, and the phones follow it only while it leads', async () => {
    const [projector, laptop] = [await askQuestion(), await askQuestion()];
    const student = await openPage(SECTION.name);
    await turnTo(projector, 'step');
    await projector.waitForResponse(/&close=/);

    // The projector's requests are held, or they would close the vote again.
    await projector.route(/class\?/, () => undefined);
    await laptop.waitForResponse(/&open=/);
    await waitForPoll(student);
    await findSection(student).getByText('Voting has ended').waitFor();
    await findChoice(student, 0).click({ force: true });
    await waitForPoll(student);
    expect(await readSummary()).not.toHaveProperty(['voteCountByLesson', SECTION.name], 1);

    await projector.unrouteAll();
    await laptop.getByRole('combobox').selectOption('committing');
    await waitForPoll(laptop);
    await waitForPoll(student);
    expect(student.url()).toContain(SECTION.name);
    await laptop.getByRole('button', { name: LEAD }).dblclick();
    await student.waitForURL(/#committing$/);
    await projector.keyboard.press('PageUp');
    await projector.getByRole('button', { name: LEAD }).click();
    await student.waitForURL(new RegExp(`#${SECTION.name}$`));
  });

  test('the projector keeps the lead through "Take over" and a reload there', async () => {
    const projector = await askQuestion();
    await projector.getByRole('link', { name: 'Take over' }).click();
    const wayBack = projector.getByRole('link', { name: 'Back to the lecture' });
    await wayBack.waitFor();
    await projector.reload();
    await wayBack.click();
    await turnTo(projector, 'answer');
    await expect.poll(readSummary).toHaveProperty('withheldLessons', expect.not.arrayContaining([SECTION.name]));
  });

  test('a copy of the projector’s tab reveals nothing, nor what it has shown once it leads', async () => {
    const projector = await askQuestion();
    const student = await openPage(SECTION.name);
    await clickChoice(student, 0);
    await projector.reload();
    // Like a duplicated tab, this one gets a copy of the `sessionStorage`.
    const [copy] = await Promise.all([
      projector.waitForEvent('popup'),
      projector.evaluate(() => void open(location.href)),
    ]);
    const expectWithheld = async (): Promise<void> => {
      await waitForPoll(copy);
      await waitForPoll(student);
      await student.getByText('Your teacher will reveal').waitFor();
    };
    await copy.getByText('1 of 1 have answered').waitFor();
    await turnTo(copy, 'rule');
    await expectWithheld();
    expect(await student.getByText('Voting has ended').count()).toBe(0);

    await copy.getByRole('button', { name: LEAD }).click();
    await projector.getByRole('button', { name: LEAD }).waitFor();
    await turnTo(projector, 'answer');
    await copy.reload();
    await expectWithheld();
    await turnTo(copy, 'answer');
    await student.getByText(VERDICT).waitFor();

    await stopWithholding(projector);
    await expect.poll(readSummary).toHaveProperty('withheldLessons', []);
  });

  test.each([
    ['reloaded', true],
    ['left open', false],
  ])('a phone that is %s follows a new class, plays its first section, and chooses anew', async (_, isReloaded) => {
    await announce(server, `section=${FIRST_SECTION.name}`);
    const phone = await openPage('');
    const firstSection = phone.locator(`#${FIRST_SECTION.name}`);
    const playFirstSection = async (): Promise<void> => {
      await firstSection.getByRole('button', { name: defined(FIRST_SECTION.action, 'action') }).click();
      await firstSection.locator('[data-solved=true]').waitFor();
    };
    await waitForPoll(phone);
    await playFirstSection();
    await announce(server, `section=${SECTION.name}`);
    await clickChoice(phone, WRONG_INDEX);
    await phone.getByText('Your teacher will reveal').waitFor();
    await announce(server, `reveal=${SECTION.name}`);
    await phone.getByText('The answer is:').waitFor();
    await phone.locator('#stale-leader').evaluate((section) => section.scrollIntoView());
    await phone.waitForURL(/#stale-leader$/);

    await restartServer();
    await announce(server, 'section=start');
    if (isReloaded) await phone.reload();
    await waitForPoll(phone);
    await announce(server, `section=${FIRST_SECTION.name}`);
    await phone.waitForURL(`**/#${FIRST_SECTION.name}`);
    await firstSection.getByText('The explanation appears here').waitFor();
    await playFirstSection();

    await announce(server, 'stop');
    await findSection(phone).getByRole('button', { name: 'Show me' }).waitFor();
    expect(await readChosen(phone)).toEqual([]);
    await clickChoice(phone, RIGHT_INDEX);
    await phone.getByText('Your prediction was right').waitFor();
  });

  test('from the QR code, the title of the second part releases nothing, and its first answer the first part', async () => {
    const teacher = await openPage(`teacher=${server.teacherToken}`);
    const student = await openPage(SECTION.name);
    await teacher.getByRole('combobox').selectOption(SECOND_PART.name);
    await waitForPoll(teacher);
    await waitForPoll(student);
    expect(await student.getByRole('button', { name: 'Show me' }).count()).toBe(0);

    await turnTo(teacher, 'answer');
    await findSection(student).getByRole('button', { name: 'Show me' }).waitFor();
  });

  test('a window that is opened after the projector’s tab was closed says that it does not lead, until it does', async () => {
    const context = await browser.newContext({ reducedMotion: 'reduce' });
    await (await askQuestion(await context.newPage())).close();
    const student = await openPage(SECTION.name);
    const teacher = await openPage(`teacher=${server.teacherToken}`);
    const banner = teacher.getByRole('alert').filter({ hasText: 'The phones do not follow this window' });
    const expectBannerInSight = async (): Promise<void> => {
      for (const size of PROJECTOR_SIZES) {
        await teacher.setViewportSize(size);
        expect(await banner.boundingBox()).toMatchObject({ x: 0, width: size.width });
        expect(await teacher.evaluate(listSlideFaults)).toEqual([]);
      }
    };
    await expectBannerInSight();
    await teacher.getByRole('combobox').selectOption(SECTION.name);
    await turnTo(teacher, 'answer');
    await expectBannerInSight();
    await waitForPoll(teacher);
    await waitForPoll(student);
    await findSection(student).getByText('your vote for the class').waitFor();

    // The panel moves up when the banner goes, and the second click must not stop the withholding.
    await teacher.keyboard.press('p');
    await expectBannerInSight();
    await banner.getByRole('button', { name: LEAD }).dblclick({ delay: 200 });
    await banner.waitFor({ state: 'detached' });
    await findSection(student).getByText('Voting has ended').waitFor();
    await teacher.keyboard.press('Escape');
    await turnTo(teacher, 'rule');
    await findSection(student).getByRole('button', { name: 'Show me' }).waitFor();
    expect(await readSummary()).toHaveProperty('withheldLessons', expect.arrayContaining(['committing']));
  });

  test('the bars of a tally share one scale, and stay inside their choices', async () => {
    const teacher = await askQuestion();
    for (const { name } of ALL_SECTIONS.filter(({ question }) => question !== undefined)) {
      await teacher.goto(`${server.urls[0]}#lecture/${name}/tally-1`);
      const bars = teacher.locator('.lecture-poll progress');
      await bars.first().waitFor();
      const widths = await bars.evaluateAll((all) =>
        all.map((bar) => [bar.clientWidth, bar.parentElement?.clientWidth ?? 0]),
      );
      expect(new Set(widths.map(([bar]) => bar)).size, name).toBe(1);
      expect(
        widths.filter(([bar = 0, choice = 0]) => bar >= choice),
        name,
      ).toEqual([]);
    }
  });

  test('behind a proxy, neither the name nor a typed address needs the last slash', async () => {
    const proxy = createServer((incoming, outgoing) => {
      const { url = '', method, headers } = incoming;
      if (!url.startsWith('/ann/9080')) return outgoing.writeHead(404).end();
      const target = server.urls[0] + url.replace(/^\/ann\/9080\/?/, '');
      const forwarded = httpRequest(target, { method, headers }, (reply) => {
        reply.pipe(outgoing.writeHead(reply.statusCode ?? 502, reply.headers));
      });
      return forwarded.on('error', () => outgoing.destroy()).end();
    });
    const port = await findFreePorts(1);
    await once(proxy.listen(port, '127.0.0.1'), 'listening');
    onTestFinished(() => void proxy.close());
    const address = `http://127.0.0.1:${port}/ann/9080`;
    await server.close();
    server = await PageServer.start({ host: '127.0.0.1', port: 0, name: address });

    const teacher = await openPage(`teacher=${server.teacherToken}`, address);
    await teacher.getByRole('img', { name: `QR code of ${address}/` }).waitFor();
    await openPage('', address);
    await teacher.getByText('1 joined').waitFor();
  });

  test('a student gets no lecture while answers are withheld, even with a made-up token', async () => {
    const student = await openPage('');
    await student.getByRole('link', { name: 'Lecture' }).click();
    await student.getByRole('figure').waitFor();

    const teacher = await openPage(`teacher=${server.teacherToken}`);
    await student.getByText('The lecture opens when your teacher').waitFor();
    await student.getByRole('link', { name: 'Go to the essay' }).click();
    await student.getByRole('link', { name: 'Free play' }).waitFor();
    expect(await student.getByRole('link', { name: 'Lecture' }).count()).toBe(0);

    await student.goto(`${server.urls[0]}#teacher=guess`);
    await student.getByRole('alert').getByText('teacher’s latest link').waitFor();
    await student.goto(`${server.urls[0]}#lecture/${SECTION.name}/answer-1`);
    await student.getByText('The lecture opens when your teacher').waitFor();
    expect(await student.getByRole('figure').count()).toBe(0);

    await stopWithholding(teacher);
    await student.getByText('✓ Correct').waitFor();
  });

  test('a student who has uncovered everything before the class sees no answer in it, and can vote', async () => {
    const student = await openPage(SECTION.name);
    const contents = findSection(student).getByRole('button', { name: 'Contents' });
    await contents.click();
    await student.getByRole('button', { name: 'Show all explanations' }).click();
    await findSection(student).getByText(VERDICT).waitFor();

    await fetch(`${server.urls[0]}class?token=${server.teacherToken}`, { method: 'PUT' });
    await student.reload();
    await clickChoice(student, 0);
    await student.getByText('Your teacher will reveal').waitFor();
    expect(await student.getByText(VERDICT).count()).toBe(0);
    await contents.click();
    expect(await student.getByRole('dialog').innerText()).not.toContain('Show all');
  });

  test('a passing error loses neither a vote nor a reveal, and does not blame the link', async () => {
    const teacher = await openPage(`teacher=${server.teacherToken}`);
    await teacher.getByText('0 joined').waitFor();
    await teacher.getByRole('combobox').selectOption(SECTION.name);
    await turnTo(teacher, 'question');
    const student = await openPage(SECTION.name);
    await teacher.getByText('0 of 1 have answered').waitFor();
    await student.route(/report\?/, (route) => route.fulfill({ status: 502 }), { times: 2 });
    await clickChoice(student, 0);
    await teacher.getByText('1 of 1 have answered').waitFor();
    expect(await student.getByText(VERDICT).count()).toBe(0);
    await teacher.route(/&stop/, (route) => route.fulfill({ status: 502 }), { times: 1 });
    await stopWithholding(teacher);
    await teacher.getByRole('alert').getByText('does not respond').waitFor();
    await student.getByText(VERDICT).waitFor();
  });

  test('a student follows the teacher, also after a level, but not after scrolling away or after the class', async () => {
    // The student's page is open before the class begins.
    const student = await openPage('');
    await student.setViewportSize({ width: 390, height: 664 });
    const wayBack = student.getByRole('link', { name: WAY_BACK });
    const readPlace = (): Promise<string | undefined> =>
      student.evaluate(() => document.elementFromPoint(innerWidth / 2, innerHeight / 2)?.closest('main > section')?.id);
    await announce(server, 'section=request-vote');
    await student.waitForURL(/#request-vote$/);
    await announce(server, 'section=election-timeout');
    await expect.poll(readPlace).toBe('election-timeout');
    expect(await wayBack.count()).toBe(0);

    await student.locator('#stale-leader').evaluate((section) => section.scrollIntoView());
    await announce(server, 'section=two-candidates');
    await expect.poll(() => wayBack.getAttribute('href')).toBe('#two-candidates');
    expect(await readPlace()).toBe('stale-leader');
    await wayBack.click();
    await wayBack.waitFor({ state: 'detached' });
    await announce(server, 'section=replicated-log');
    await expect.poll(readPlace).toBe('replicated-log');

    await student.goto(`${server.urls[0]}#${at(LEVELS, 0).name}`);
    await student.locator('.goal').waitFor();
    await announce(server, 'section=committing');
    await student.goBack();
    await expect.poll(readPlace).toBe('committing');

    await student.locator('#stale-leader').evaluate((section) => section.scrollIntoView());
    await wayBack.waitFor();
    await announce(server, ALL_SECTIONS.map(({ name }) => `reveal=${name}`).join('&'));
    await wayBack.waitFor({ state: 'detached' });
  });

  test('without a connection, a phone shows the answer only if its student goes on without the class', async () => {
    await announce(server, 'section=stale-leader');
    const student = await openPage(SECTION.name);
    // A fake clock shortens the pauses between the retries.
    await student.clock.install();
    await clickChoice(student, 0);
    await student.getByText('Your teacher will reveal').waitFor();
    const wayBack = student.getByRole('link', { name: WAY_BACK });
    await wayBack.waitFor();

    let failureCount = 0;
    student.on('requestfailed', () => failureCount++);
    await server.close();
    await expect.poll(() => student.clock.fastForward(5000).then(() => failureCount)).toBeGreaterThan(20);
    await student.getByText('No connection').waitFor();
    expect(await student.getByText(VERDICT).count()).toBe(0);
    expect(await wayBack.count()).toBe(0);

    await student.getByRole('button', { name: 'Go on without the class' }).click();
    await student.getByText(VERDICT).waitFor();
    await student.getByRole('link', { name: 'Open for printing' }).click();
    await student.getByRole('heading', { name: 'Exam questions' }).waitFor();
  });

  test('a vote from a phone that is offline says so, and counts if it arrives in time', async () => {
    const teacher = await askQuestion();
    const student = await openPage(SECTION.name);
    await teacher.getByText('0 of 1 have answered').waitFor();
    await student.context().setOffline(true);
    await clickChoice(student, 0);
    await student.getByText('has not reached the server yet').waitFor();
    expect(await readChosen(student)).toEqual([]);

    await student.context().setOffline(false);
    await teacher.getByText('1 of 1 have answered').waitFor();
    await expect.poll(() => readChosen(student)).toEqual([CHOICES[0]]);
  });

  test.each(['offline', 'asleep'])('a vote that a phone sends late after being %s never counts', async (state) => {
    const teacher = await askQuestion();
    const student = await openPage(SECTION.name);
    await student.clock.install();
    await clickChoice(student, WRONG_INDEX);
    await student.getByText('Your teacher will reveal').waitFor();

    // A phone that sleeps runs no timers, so it wakes with what it knew before.
    if (state === 'offline') await student.context().setOffline(true);
    else await student.clock.pauseAt(Date.now() + 60_000);
    await turnTo(teacher, 'step');
    await teacher.waitForResponse(/&close=/);
    await findChoice(student, RIGHT_INDEX).dispatchEvent('click');
    if (state === 'offline') await student.context().setOffline(false);
    else await student.clock.resume();
    await student.getByText('Voting has ended. Your last choice came too late').waitFor();

    await turnTo(teacher, 'question', 'PageUp');
    await student.getByText('You may vote again').waitFor();
    await student.reload();
    await turnTo(teacher, 'answer');
    await student.getByText('The answer is:').waitFor();
    expect(await readChosen(student)).toEqual([CHOICES[WRONG_INDEX]]);
    const wrongKey = at([...QUESTION.choices.keys()], WRONG_INDEX);
    expect(await readSummary()).toHaveProperty(['votes', SECTION.name], { [wrongKey]: 1 });
  });

  test('after a restart, the same browsers bring nothing into the new class, and keep their own progress', async () => {
    const teacher = await askQuestion();
    const [voter, player] = [await openPage(SECTION.name), await openPage(at(LEVELS, 0).name)];
    await solveFirstLevel(player);
    await clickChoice(voter, RIGHT_INDEX);
    await teacher.getByText('1 of 2 have answered').waitFor();
    await turnTo(teacher, 'answer');
    await voter.getByText('Your prediction was right').waitFor();

    await restartServer();
    await voter.reload();
    await voter.getByText('Your prediction was right').waitFor();
    await askQuestion(teacher);
    await player.reload();
    await player.locator('.app[data-solved=true]').waitFor();
    await Promise.all([waitForPoll(voter), waitForPoll(player)]);
    expect(await readSummary()).toEqual(
      expect.objectContaining({ studentCount: 2, votes: {}, solvedCountByLesson: {} }),
    );
    expect(await readChosen(voter)).toEqual([]);
    expect(await voter.getByText(VERDICT).count()).toBe(0);
    await clickChoice(voter, RIGHT_INDEX);
    await teacher.getByText('1 of 2 have answered').waitFor();
  });

  test('a restart during a vote does not show its answer', async () => {
    await askQuestion();
    const student = await openPage(SECTION.name);
    await clickChoice(student, 0);
    await student.getByText('Your teacher will reveal').waitFor();
    await restartServer();
    await findSection(student).getByRole('button', { name: 'Show me' }).waitFor();
    expect(await student.getByText(VERDICT).count()).toBe(0);
  });

  test('the progress that version 0.1.0 has stored shows outside a class, and does not count in one', async () => {
    const student = await openPage(SECTION.name);
    const stored = `place=free&solved=${SECTION.name}&solved=${at(LEVELS, 0).name}&answer=${SECTION.name}%3A${QUESTION.correctKey}`;
    await student.evaluate((value) => localStorage.setItem('oxide-kv.progress', value), stored);
    await student.reload();
    await student.getByText('Your prediction was right').waitFor();

    const teacher = await askQuestion();
    await expect.poll(() => readChosen(student)).toEqual([]);
    expect(await readSummary()).toEqual(expect.objectContaining({ votes: {}, solvedCountByLesson: {} }));
    await stopWithholding(teacher);
    await findSection(student).getByRole('button', { name: 'Show me' }).waitFor();
    await restartServer();
    await student.getByText('Your prediction was right').waitFor();
  });

  test("neither a reload of the rehearsal's tab nor the way back into a section reveals an answer", async () => {
    const context = await browser.newContext({ reducedMotion: 'reduce' });
    const oldTab = await askQuestion(await context.newPage());
    await turnTo(oldTab, 'answer');
    await restartServer();
    const teacher = await askQuestion(await context.newPage());
    const student = await openPage(SECTION.name);

    await oldTab.reload();
    await oldTab.getByText('✓ Correct').waitFor();
    await waitForPoll(oldTab);
    await clickChoice(student, 0);
    await teacher.getByText('1 of 1 have answered').waitFor();

    await teacher.getByRole('combobox').selectOption(at(ALL_SECTIONS, ALL_SECTIONS.indexOf(SECTION) + 1).name);
    await teacher.keyboard.press('PageUp');
    await teacher.waitForURL(`**/${SECTION.name}/question-1`);
    await waitForPoll(teacher);
    expect(await readSummary()).toHaveProperty('withheldLessons', expect.arrayContaining([SECTION.name]));
  });

  test('the teacher sees how many students are playing a level, and how many have solved it', async () => {
    const { name, title } = at(LEVELS, 0);
    const teacher = await openPage(`teacher=${server.teacherToken}`);
    await teacher.getByRole('button', { name: 'Progress' }).click();
    const row = teacher.getByRole('region', { name: 'Levels' }).getByRole('listitem').filter({ hasText: title });
    const student = await openPage(name);
    await row.getByText('1 here').waitFor();
    expect(await row.locator('b').innerText()).toBe('');
    await solveFirstLevel(student);
    await expect.poll(() => row.locator('b').innerText()).toBe('1');
    await student.close();
    await row.getByText('1 here').waitFor({ state: 'detached' });
    expect(await row.locator('b').innerText()).toBe('1');
  });

  test('on a phone, "Contents" leads from a section of either part to the download and to the levels', async () => {
    await fetch(`${server.urls[0]}class?token=${server.teacherToken}`, { method: 'PUT' });
    for (const { name } of [SECTION, at(ALL_SECTIONS, ALL_SECTIONS.length - 1)]) {
      const phone = await openPage(name);
      await phone.setViewportSize({ width: 360, height: 640 });
      const contents = phone.locator(`#${name}`).getByRole('button', { name: 'Contents' });
      const dialog = phone.getByRole('dialog');

      await contents.click();
      const download = phone.waitForEvent('download');
      await dialog.getByRole('link', { name: 'Download' }).click();
      expect((await download).suggestedFilename()).toBe('raft.html');

      await contents.click();
      await dialog.getByRole('button', { name: 'Levels' }).click();
      await dialog.getByRole('link', { name: at(LEVELS, 1).title }).waitFor();
      await phone.keyboard.press('Escape');
      await phone.locator(`#${name} button:focus`).waitFor();

      await contents.click();
      await dialog.getByRole('button', { name: 'Levels' }).click();
      await dialog.getByRole('link', { name: at(LEVELS, 1).title }).click();
      await phone.getByRole('heading', { name: at(LEVELS, 1).title, level: 1 }).waitFor();
    }
  });

  test('the page makes no network request when it is opened as a local file', async () => {
    const student = await openPage(SECTION.name, new URL('../../../dist/oxide-kv.html', import.meta.url).href);
    await clickChoice(student, 0);
    await student.getByRole('button', { pressed: true }).first().waitFor();
    expect(requests.filter((url) => !/oxide-kv\.html|^data:/.test(url))).toEqual([]);
  });
});
