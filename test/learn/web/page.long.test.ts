/** Uses the built page in Chromium, as a student would. */

import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Browser, BrowserContextOptions, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { loadProgram } from '../../../src/lab/load/load-program.ts';
import { writeFailurePage } from '../../../src/lab/report/failure-page.ts';
import { checkProgram } from '../../../src/lab/search/search.ts';
import { ESSAY, SECTIONS } from '../../../src/learn/lessons/essay.ts';
import { createLevelFragment } from '../../../src/learn/lessons/level-link.ts';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { ALL_SECTIONS, findAnswerStepIndex, listCaptions } from '../../../src/learn/lessons/parts.ts';
import { assert, at, defined } from '../../../src/lib/assert.ts';
import { type Edit, withFixture } from '../../lab/fixtures.ts';
import { READS } from '../../lab/optional-stages.ts';
import { launchChromium, NEEDS_CHROMIUM } from '../../support/chromium.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { findPassage } from '../../support/readme.ts';
import { inspectSection, installIsInView, installProbe, isPartInView, listAccessibilityFaults } from './page-probes.ts';
import { openWatchedPage, takeTranslationFaults } from './translation-probe.ts';

const PAGE = new URL('../../../dist/oxide-kv.html', import.meta.url);
const AXE_SCRIPT = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');
const FIRST_LEVEL = at(LEVELS, 0);
const PHONE = { viewport: { width: 390, height: 844 }, hasTouch: true, isMobile: true };

const CUSTOM_LEVEL = `# Away with n1
# cluster: 3 nodes, n1 n2 first
# tools: crash
# text: Stop the leader.
# goal: n1 crashed
# hint: Select it.
# why: It is down now.
run until leader n1
# solution
crash n1`;

function click(page: Page, name: string | RegExp): Promise<void> {
  return page.getByRole('button', { name, exact: true }).first().click();
}

const removeMarkup = (text: string): string => text.replaceAll(/[`*]/g, '');

function waitUntilSolved(page: Page): Promise<void> {
  return page.locator('.app[data-solved=true]').waitFor();
}

test('the page is smaller than 1.3 MiB', () => {
  expect(statSync(PAGE).size).toBeLessThan(1.3 * 2 ** 20);
});

test('the page has nothing that is known to fail in its oldest browsers, which the guide names', () => {
  const html = readFileSync(PAGE, 'utf8');
  expect(html.match(/light-dark\(|(?<!-)text-decoration:[\w-]+ /g)).toBeNull();
  expect(html.match(/Intl\.Segmenter|captureStackTrace\(|,["'`]g?v["'`]\)/g)).toBeNull();

  const guide = findPassage(/^The page needs at least .*/m);
  expect(guide).toContain(defined(/at least Chrome.*\d/.exec(html)?.[0], 'list of browsers'));
});

describe('the page', NEEDS_CHROMIUM, () => {
  let browser: Browser;
  const problems: string[] = [];
  beforeAll(async () => {
    browser = await launchChromium();
  });
  afterAll(() => browser.close());
  afterEach(async () => {
    await Promise.all(browser.contexts().map((context) => context.close()));
    expect([...problems.splice(0), ...takeTranslationFaults()]).toEqual([]);
  });

  async function openPage(
    target: string | URL,
    options: BrowserContextOptions = {},
    script: string | (() => void) = '',
  ): Promise<Page> {
    const page = await openWatchedPage(browser, { viewport: { width: 1280, height: 720 }, ...options });
    page.on('pageerror', (error) => problems.push(String(error)));
    page.on('console', (message) => problems.push(message.text()));
    page.on('request', (request) => request.url().startsWith('file:') || problems.push(request.url()));
    await page.addInitScript(script);
    await page.goto(target instanceof URL ? target.href : `${PAGE.href}#${target}`);
    await page.locator(':is(.app, .figure)[aria-busy=false]').first().waitFor();
    return page;
  }

  test('fits each section of the essay on a phone, plays it at its action, and moves nothing', async () => {
    const page = await openPage('', { ...PHONE, viewport: { width: 390, height: 664 }, reducedMotion: 'reduce' });
    const inspect = (): Promise<{ faults: string[]; shown: string }> => page.evaluate(inspectSection);
    const shownParts: string[] = [];
    for (const [i, content] of ALL_SECTIONS.entries()) {
      const { name, title, question, action = '', caption, explanation } = content;
      await page.goto(`${PAGE.href}#${name}`);
      const section = page.getByRole('region', { name: title });
      await section.locator('.figure[aria-busy=false]').waitFor();
      const before = await inspect();
      expect(before.faults, title).toEqual([]);
      shownParts.push(before.shown);
      // Only the safety argument can be read before its run.
      const textBefore = await section.innerText();
      expect(textBefore.includes(removeMarkup(explanation)), title).toBe(name === 'leader-completeness');

      // The reader takes turns at being right and at not voting.
      const choice = question?.choices.get(question.correctKey);
      if (choice === undefined || i % 2 === 0) {
        await section.getByRole('button', { name: choice ?? action, exact: true }).tap();
      } else {
        await section.getByRole('button', { name: 'Show me' }).dispatchEvent('click');
      }
      await section.locator('[data-solved=true]').waitFor();
      const text = await section.innerText();
      expect(text).toContain(removeMarkup(explanation));
      expect(text.includes('Your prediction was right.')).toBe(choice !== undefined && i % 2 === 0);
      expect(text).toContain(removeMarkup(at(listCaptions(content), findAnswerStepIndex(content))));

      const slider = section.getByRole('slider');
      await slider.press('Home');
      for (const expected of [caption, ...listCaptions(content)]) {
        await expect.poll(() => section.locator('figcaption').innerText()).toBe(removeMarkup(expected));
        expect(await inspect(), expected).toEqual(before);
        if (i % 2 === 0) await slider.press('ArrowRight');
        else await section.getByRole('button', { name: 'Next caption' }).tap();
      }
    }
    expect(shownParts.slice(0, 16)).toEqual([
      ...Array.from({ length: 3 }, () => '.logs .state-machine'),
      '.server',
      ...Array.from({ length: 6 }, () => '.server .timer'),
      '.logs',
      '.logs',
      '.logs .state-machine',
      '.server .timer',
      '.logs',
      '.logs .leader-progress',
    ]);

    const { name: lastName } = at(ESSAY, ESSAY.length - 1);
    await page.goto(`${PAGE.href}#${at(ESSAY, 0).name}`);
    await page.locator(`#${lastName}`).evaluate((section) => section.scrollIntoView());
    await page.waitForURL(`**#${lastName}`);
    expect(await page.getByRole('listitem').count()).toBe(5);
    await page.getByRole('link', { name: 'Play level 1' }).tap();
    await page.getByRole('heading', { name: FIRST_LEVEL.title, level: 1 }).waitFor();
    await page.goBack();
    await page.getByRole('link', { name: 'Switch the last rule off' }).tap();
    await page.getByRole('heading', { name: 'Figure 8', level: 1 }).waitFor();
  });

  test('makes room for a caption that a translation has lengthened', async () => {
    const page = await browser.newPage(PHONE);
    await page.goto(PAGE.href);
    const overflowPx = await page.locator('#one-server figcaption').evaluate((caption) => {
      caption.textContent = 'eine viel längere Übersetzung '.repeat(6);
      return caption.scrollHeight - caption.clientHeight;
    });
    expect(overflowPx).toBeLessThanOrEqual(1);
  });

  test('opens free play at the caption shown, by keyboard, and returns to the section', async () => {
    const page = await openPage('figure-8-old-entry', { reducedMotion: 'reduce' });
    const section = page.locator('#figure-8-old-entry');
    await click(page, 'Play (a) to (c)');
    await section.locator('[data-solved=true]').waitFor();
    await section.getByRole('button', { name: 'Previous caption' }).press('Enter');
    for (let i = 0; i < 2; i++) await page.keyboard.press('Enter');
    await section.getByText('n5 crashes before').waitFor();

    await section.getByRole('link', { name: 'Take over' }).press('Enter');
    await page.getByRole('heading', { name: 'Free play', level: 1 }).waitFor();
    expect(await page.locator('.server.is-crashed .big').allTextContents()).toEqual(['n5']);

    await page.goBack();
    await section.locator('.figure[aria-busy=false]').waitFor();
    expect(new URL(page.url()).hash).toBe('#figure-8-old-entry');
  });

  test('plays one step at "Next caption", and keeps the explanation until the last one', async () => {
    const page = await openPage('request-vote', {}, installProbe);
    const section = page.locator('#request-vote');
    await section.locator('.figure[aria-busy=false]').waitFor();
    // Without its timers, the page ends no motion before the test has looked at it.
    await page.evaluate(() => (window.probe.isFrozen = true));
    await section.getByRole('button', { name: 'Show me' }).click();
    await section.getByRole('slider').press('Home');
    await section.getByRole('button', { name: 'Next caption' }).click();
    await section.getByRole('button', { name: 'Pause' }).waitFor();

    await page.evaluate(() => {
      window.probe.skippedMs += 60_000;
      window.probe.isFrozen = false;
    });
    await section.getByRole('button', { name: 'Play' }).waitFor();
    expect(await section.getByText('voted for n5').count()).toBe(4);
    expect(await section.locator('.is-leader, [data-solved=true]').count()).toBe(0);
  });

  test.each(['reduce', 'no-preference'] as const)(
    'waits at the failure with the verdict, with the motion setting %s',
    async (reducedMotion) => {
      const page = await openPage('no-op', { reducedMotion });
      const section = page.locator('#no-op');
      await section.locator('.figure[aria-busy=false]').waitFor();
      await page.clock.install();
      const readAtRest = async (): Promise<string> => {
        await page.clock.fastForward(60_000);
        return section.innerText();
      };
      const failure = /get x: 1.*Rule off.*Turn rule on.*The answer is: 1\./s;

      await section.getByRole('button', { name: '2', exact: true }).click();
      await expect.poll(readAtRest).toMatch(failure);
      await section.getByRole('button', { name: 'Turn rule on' }).press('Enter');
      await expect.poll(readAtRest).toMatch(/get x: 2.*Rule on.*With the rule off: 1\./s);

      // The button has kept the focus, and now plays from the start.
      await page.keyboard.press('Enter');
      await expect.poll(readAtRest).toMatch(failure);
      await page.reload();
      await expect.poll(readAtRest).toMatch(failure);
    },
  );

  test('names the rule in a verdict only if the answer depends on it', async () => {
    const page = await openPage('', { reducedMotion: 'reduce' });
    const ruleFreeTitles: string[] = [];
    for (const { name, title } of ALL_SECTIONS.filter(({ rerun }) => rerun !== undefined)) {
      await page.goto(`${PAGE.href}#${name}`);
      const section = page.locator(`#${name}`);
      await section.getByRole('button', { name: 'Show me' }).click();
      await section.getByRole('button', { name: 'Turn rule on' }).click();
      await section.locator('.rule-mark:not(.off)').waitFor();
      if (!(await section.locator('.outcome').innerText()).includes('With the rule off')) ruleFreeTitles.push(title);
    }
    expect(ruleFreeTitles).toEqual(['Which log wins?', 'Reading from a leader']);
  });

  test('on the smallest phone, has room for the slider, and opens Contents at the marked section', async () => {
    const options = { ...PHONE, viewport: { width: 320, height: 568 }, reducedMotion: 'reduce' } as const;
    const page = await openPage('pre-vote', options, installIsInView);
    const section = page.locator('#pre-vote');
    await section.getByRole('button', { name: 'Show me' }).tap();
    await section.getByRole('button', { name: 'Turn rule on' }).waitFor();
    expect((await section.getByRole('slider').boundingBox())?.width).toBeGreaterThan(200);

    await section.getByRole('button', { name: 'Contents' }).tap();
    expect(await page.evaluate(isPartInView, 'dialog .here')).toBe(true);
  });

  test.each([
    ['no-op', '#no-op [type=range]'],
    ['free', 'footer [type=range]'],
  ])('in %s, leaves the keys with Alt, Ctrl or Cmd to the browser', async (fragment, selector) => {
    const page = await openPage(fragment, { reducedMotion: 'reduce' });
    if (fragment === 'no-op') await page.locator('#no-op').getByRole('button', { name: 'Show me' }).click();
    const slider = page.locator(`${selector}:enabled`);
    await slider.focus();
    const before = await slider.inputValue();
    for (const key of ['Alt+ArrowLeft', 'Meta+ArrowLeft', 'Control+PageDown']) {
      await page.keyboard.press(key);
      expect(await slider.and(page.locator(':focus')).inputValue(), key).toBe(before);
    }

    await page.keyboard.press('ArrowLeft');
    await expect.poll(() => slider.inputValue()).not.toBe(before);
  });

  test('takes a double click on the last hint as one, and reports a violation only from its moment on', async () => {
    const level = defined(
      LEVELS.find(({ name }) => name === 'figure-8'),
      'Figure 8',
    );
    const page = await openPage(level.name, { reducedMotion: 'reduce' });
    const hintButton = page.locator('[aria-busy=false] [data-hint]');
    for (const _ of level.hints) await hintButton.dblclick({ delay: 50 });
    expect(await hintButton.innerText()).toBe('Reveal');
    expect(await page.locator('.goal small').innerText()).toContain('0 moves');

    while ((await page.locator('.app[aria-busy=false]').getAttribute('data-solved')) === 'false') {
      await hintButton.click();
    }
    const verdict = page.locator('header .verdict:not(.off)');
    expect(await verdict.innerText()).toBe('Leader Completeness violated');
    await page.getByRole('slider').press('Home');
    await expect.poll(() => verdict.innerText()).toBe('All 5 safety properties hold');
    await verdict.click();
    expect(await page.getByRole('dialog').innerText()).not.toContain('is violated');
    await click(page, 'Close');
    await page.getByRole('slider').press('End');
    await expect.poll(() => verdict.innerText()).toBe('Leader Completeness violated');
  });

  test('takes an Enter that is held on "Hint" as one press', async () => {
    const page = await openPage('figure-8', { reducedMotion: 'reduce' });
    const hintButton = page.locator('[aria-busy=false] [data-hint]');
    await hintButton.focus();
    for (let i = 0; i < 10; i++) await page.keyboard.down('Enter');
    await page.keyboard.up('Enter');
    await page.getByText(/Hint:|The solution begins/).waitFor();
    expect(await hintButton.innerText()).toBe('Hint');
  });

  test('lets the reader stop and revive the cluster of five servers', async () => {
    const page = await openPage('five-servers');
    await page.locator('#five-servers .figure[aria-busy=false]').waitFor();
    await page.clock.install();
    const caption = page.locator('#five-servers figcaption');
    await page.locator('#five-servers .server .big').first().click({ force: true });
    await click(page, 'Crash n2');
    await page.getByRole('button', { name: 'Crash n3' }).press('Enter');
    await caption.getByText('The cluster has stopped').waitFor();

    await page.keyboard.press('Enter');
    await page.getByRole('button', { name: 'Crash n3' }).waitFor();
    await page.clock.fastForward(10_000);
    await caption.getByText('the cluster works').waitFor();
  });

  test('keeps a prediction and its explanation after a level and after a reload', async () => {
    const page = await openPage('election-restriction', { reducedMotion: 'reduce' });
    const verdict = page.locator('#election-restriction').getByText('Your prediction was right.');
    await page.locator('#election-restriction').getByRole('button', { name: 'No', exact: true }).click();
    await verdict.waitFor();

    await page.goto(`${PAGE.href}#${FIRST_LEVEL.name}`);
    await expect.poll(() => page.locator('.level-progress').textContent()).toMatch(/^0 of/);
    await page.goBack();
    await verdict.waitFor();
    await page.reload();
    await verdict.waitFor();
    expect(await page.locator('[data-solved=true]').count()).toBe(1);
  });

  test('shows all explanations without playing the figures, and goes to a section by keyboard', async () => {
    const page = await openPage('');
    const contents = page.getByRole('button', { name: 'Contents' }).first();
    await contents.press('Enter');
    await page.getByRole('button', { name: 'Show all explanations' }).press('Enter');
    await page.reload();
    await expect.poll(() => page.locator('[data-solved=true]').count()).toBe(SECTIONS.length);

    await contents.press('Enter');
    await page.getByRole('link', { name: 'Who can be elected' }).press('Enter');
    await page.locator('#election-restriction figcaption').getByText('Two votes are not enough').waitFor();
    expect(await page.getByRole('button', { name: 'Pause' }).count()).toBe(0);
    expect(await page.locator('#replicated-log .figure').getAttribute('aria-busy')).toBe('true');
    await page.keyboard.press('Tab');
    expect(await page.locator('#election-restriction :focus').count()).toBe(1);
  });

  test('draws the figure at an address without waiting for the one above the screen', async () => {
    const page = await openPage('conflicting-entries', { viewport: { width: 1440, height: 900 } });
    await page.locator('#consistency-check .figure[aria-busy=false]').waitFor();
    expect(await page.locator('#conflicting-entries .figure').getAttribute('aria-busy')).toBe('false');
    expect(await page.locator('#stale-leader .figure').getAttribute('aria-busy')).toBe('true');
  });

  test('plays a figure by keyboard, draws none that is out of sight, and is idle afterwards', async () => {
    const page = await openPage('', {}, installProbe);
    // The page's timers stand still, so that the run cannot end before the test has looked at it.
    await page.evaluate(() => (window.probe.isFrozen = true));
    const listPending = (): Promise<string> => page.evaluate(() => [...window.probe.pending].join());
    await page.getByRole('button', { name: at(SECTIONS, 0).action ?? '' }).press('Enter');
    await page.getByRole('button', { name: 'Pause' }).waitFor();
    expect(await page.locator('#applying .figure').getAttribute('aria-busy')).toBe('true');
    await expect.poll(listPending).toContain('requestAnimationFrame');
    await page.evaluate(() => (window.probe.skippedMs += 60_000));
    await page.keyboard.press('End');
    await expect.poll(listPending).not.toContain('requestAnimationFrame');
    await page.evaluate(() => (window.probe.isFrozen = false));
    await page.locator('#one-server [data-solved=true]').waitFor();
    await expect.poll(listPending).toBe('');
  });

  test('lets a student solve a level by touch, remembers the solved level, and shares the run', async () => {
    const page = await openPage('', PHONE);
    await click(page, 'Levels');
    await page.getByRole('dialog').getByRole('link', { name: FIRST_LEVEL.title }).tap();
    await page.getByRole('heading', { name: FIRST_LEVEL.title }).waitFor();
    await page.getByLabel('Speed').selectOption('1');
    await click(page, 'Crash');
    await click(page, 'Run');
    await waitUntilSolved(page);
    expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(PHONE.viewport.width);
    await click(page, 'Share');
    const link = page.getByRole('textbox', { name: 'Link' });
    await expect.poll(() => link.inputValue()).toContain('okv');
    const sharedPage = await openPage(new URL(await link.inputValue()).hash.slice(1));
    expect(await sharedPage.locator('.goal').innerText()).toMatch(/Solved\s*1 move/);
    expect(await sharedPage.locator('.level-progress').innerText()).toMatch(/^0 of/);
    await page.reload();
    await expect.poll(() => page.locator('.level-progress').textContent()).toMatch(/^1 of/);
  });

  test('puts the goal of a level above the picture on a phone and its task below, and hides its question once it is solved', async () => {
    const page = await openPage(
      at(
        LEVELS.filter(({ question }) => question !== undefined),
        0,
      ).name,
      PHONE,
    );
    const topOffsets: number[] = [];
    for (const part of ['.goal', '.stage', '.logs', '.prose', '.prediction', '[data-hint]']) {
      topOffsets.push(defined((await page.locator(part).boundingBox()) ?? undefined, part).y);
    }
    expect(topOffsets).toEqual(topOffsets.toSorted((a, b) => a - b));
    expect(await page.locator('.goal').innerText()).toContain('Reach a state in which');
    while ((await page.locator('.app[data-solved=true]').count()) === 0) {
      await page.locator('[data-hint]').click();
      await page.locator('.app[aria-busy=false]').waitFor();
    }
    expect(await page.locator('.prediction').count()).toBe(0);
  });

  test('works with the keyboard alone, with AltGr and without localStorage, and opens a custom level from a link', async () => {
    const page = await openPage(
      FIRST_LEVEL.name,
      {},
      `Object.defineProperty(window, 'localStorage', { get() { throw new Error('Blocked'); } })`,
    );
    // Many keyboard layouts need AltGr to type `]`. Browsers report that key as Ctrl and Alt, and the hotkey must still
    // double the speed.
    const altGr = { key: ']', ctrlKey: true, altKey: true, modifierAltGraph: true };
    await page.dispatchEvent('body', 'keydown', altGr);
    await expect.poll(() => page.getByLabel('Speed').inputValue()).toBe('0.04');
    await page.keyboard.press('c');
    await page.getByText('1 move').waitFor();
    await page.keyboard.press('Space');
    await waitUntilSolved(page);
    const readFocus = (): Promise<unknown> => page.evaluate(() => document.activeElement?.textContent);
    for (let i = 0; i < 20 && (await readFocus()) !== 'Next level'; i++) await page.keyboard.press('Tab');
    await page.keyboard.press('Enter');
    await page.getByRole('heading', { name: at(LEVELS, 1).title }).waitFor();
    await page.goto(`${PAGE.href}#${await createLevelFragment(CUSTOM_LEVEL)}`);
    await page.getByRole('heading', { name: 'Away with n1' }).waitFor();
    await click(page, 'Crash');
    await page.getByText('It is down now.').waitFor();
  });

  test('cuts a link, partitions the cluster and accepts a typed command in free play', async () => {
    const page = await openPage('free', { reducedMotion: 'reduce' });
    const network = page.getByRole('group', { name: 'Network' });
    await click(page, 'More tools');
    for (const name of ['n2', 'n1', 'Cut', 'Partition']) await network.getByRole('button', { name }).click();
    await page.getByLabel('Command').fill('crash n4');
    await page.keyboard.press('Enter');
    for (const move of ['crash n4', 'partition n1 n2 | n3 n4 n5', 'cut n2>n1']) {
      await click(page, 'Undo');
      await page.getByText(`Undone: ${move}`).waitFor();
    }
  });

  test('shows keys and values as the text that was typed', async () => {
    const page = await openPage('free');
    await page.locator('.lesson button.more').click();
    await page.getByLabel('Command').fill('set é José日本語a🙂🙂🙂');
    await page.keyboard.press('Enter');
    await page.locator('td.state-machine', { hasText: 'é=José日本語a🙂🙂🙂' }).first().waitFor();
    expect(await page.evaluate(() => document.body.innerText.isWellFormed())).toBe(true);
  });

  test('tells a browser that is too old what it needs', async () => {
    const page = await browser.newPage();
    await page.goto(PAGE.href);
    expect(await page.innerText('body')).not.toContain('could not run');

    await page.addInitScript(() => Reflect.deleteProperty(String.prototype, 'isWellFormed'));
    await page.reload();
    expect(await page.innerText('body')).toMatch(/^This page could not run.*Firefox \d+/);
  });

  /** Opens a page that is not watched for errors, keeps React from drawing anything new, and presses a button. */
  async function openAndBreak(fragment: string, button: string, scrollPx = 0): Promise<Page> {
    const page = await browser.newPage({ reducedMotion: 'reduce' });
    await page.goto(`${PAGE.href}#${fragment}`);
    await page.locator(':is(.app, figure)[aria-busy=false], .sheet').first().waitFor();
    expect(await page.innerText('body')).not.toContain('has failed');
    await page.evaluate((top) => scrollBy({ top }), scrollPx);
    await page.locator(button).evaluate((element: HTMLElement) => {
      document.createElement = (): never => {
        throw new Error('No <b>elements</b>');
      };
      element.click();
    });
    await page.getByRole('alert').waitFor();
    return page;
  }

  test.for([
    ['committing', '#committing .eyebrow button', '#committing h2'],
    ['lecture/committing/step-1', '[aria-label=Next]', 'figure[data-kind=step]'],
    ['figure-8', '[data-hint]', '.lesson.level h1'],
  ] as const)('reports an error in %s as that, and reloads at the same place', async ([fragment, button, place]) => {
    const page = await openAndBreak(fragment, button);
    expect(await page.innerText('body')).toMatch(/^This page has failed\s+No <b>elements<\/b>\s+Reload$/);

    await page.addInitScript(installIsInView);
    await Promise.all([page.waitForEvent('load'), page.keyboard.press('Enter')]);
    await page.locator(':is(.app, figure)[aria-busy=false]').first().waitFor();
    expect(new URL(page.url()).hash).toBe(`#${fragment}`);
    expect(await page.evaluate(isPartInView, place)).toBe(true);
  });

  test('keeps the scroll position of the sheet across an error', async () => {
    const page = await openAndBreak('sheet', 'nav button', 1200);
    await Promise.all([page.waitForEvent('load'), click(page, 'Reload')]);
    await expect.poll(() => page.evaluate(() => scrollY)).toBe(1200);
  });

  test('opens another address after an error', async () => {
    const page = await openAndBreak(FIRST_LEVEL.name, '[data-hint]');
    await page.evaluate(() => (location.hash = 'sheet'));
    await page.getByRole('heading', { name: 'Raft on three pages' }).waitFor();
  });

  test('does not blame the browser for a damaged run of the lab', async () => {
    const path = join(temporaryDirectory(), 'failure.html');
    writeFileSync(path, readFileSync(PAGE, 'utf8').replace('<div id="root"', '$& data-failure="{"'));
    const page = await browser.newPage();
    await page.goto(pathToFileURL(path).href);
    expect(await page.innerText('body')).toMatch(/^This page has failed\s.*JSON.*\s+Reload$/s);
  });

  test('switches its theme, keeps it through a reload, and prints in the light one', async () => {
    const page = await openPage('');
    const readBackground = (): Promise<string> => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
    const lightColor = await readBackground();
    await click(page, 'Switch theme');
    expect(await readBackground()).not.toBe(lightColor);
    await page.reload();
    expect(await readBackground()).not.toBe(lightColor);
    await page.emulateMedia({ media: 'print', colorScheme: 'dark' });
    expect(await readBackground()).toBe(lightColor);
  });

  test('steps through a failure of a student’s own Raft implementation, and shows no explanations that assume a correct node', async () => {
    const edits: readonly Edit[] = [['&& isFree ', "&& !void console.log('<b>voting</b>') "]];
    const [page, failure] = await withFixture({ name: 'votes twice', edits }, async (path) => {
      const { outcome } = checkProgram(loadProgram(path), { seed: 1 });
      assert(outcome.kind === 'failed', 'The node votes twice');
      return [await openPage(new URL(await writeFailurePage(outcome.failure, path))), outcome.failure] as const;
    });
    const { steps, text, cause, reread } = failure;
    await page.getByRole('heading', { name: 'Election Safety' }).waitFor();
    for (const part of ['your own node', text, defined(cause, 'cause').text, ...reread]) {
      expect(await page.textContent('.app')).toContain(part.replaceAll('`', ''));
    }
    await page.locator('.space-time .is-failure').waitFor();
    await page.keyboard.press('v');
    await expect.poll(() => page.locator('.server.is-leader').count()).toBe(2);

    await page.keyboard.press('Home');
    for (const [i, { printed, sent }] of steps.entries()) {
      await page.keyboard.press('ArrowRight');
      await page.getByText(`Step ${i + 1} of ${steps.length}`).waitFor();
      expect((await page.innerText('.lab-step')).includes('<b>voting</b>')).toBe(printed.length > 0);
      expect(await page.innerText('aside')).not.toMatch(/It (?:has|becomes|sends)|lastApplied/);
      expect(await page.locator('.message').count()).toBeGreaterThanOrEqual(sent.length);
    }
    await page.keyboard.press('m');
    await page.getByRole('region', { name: 'Selection' }).getByText('prevLogIndex').waitFor();
    expect(await page.locator('.checks, .inspector-actions button').count()).toBe(0);

    // A button that the mouse has focused leaves Space to the page.
    await page.locator('.view-toggle').click();
    await page.keyboard.press('Space');
    await page.getByRole('button', { name: 'Pause' }).waitFor();
  });

  test('draws where the stale read of a student’s node begins and is answered', async () => {
    const edits: readonly Edit[] = [...READS, ['|| !this.hasOwnCommit', '']];
    const page = await withFixture({ name: 'answers too early', edits }, async (path) => {
      const { outcome } = checkProgram(loadProgram(path), { seed: 1, firstStage: 6 });
      assert(outcome.kind === 'failed', 'The node answers too early');
      return openPage(new URL(await writeFailurePage(outcome.failure, path)));
    });
    await expect
      .poll(() => page.locator('.callout .name').allTextContents())
      .toEqual(['read 1 begins', expect.stringMatching(/^step \d+, read 1 is answered$/)]);
  });

  test('pauses after a minute without input, and then has no pending timer or animation frame', async () => {
    const page = await openPage('free', {}, installProbe);
    await page.getByRole('button', { name: 'Pause' }).waitFor();
    await page.evaluate(() => (window.probe.skippedMs = 61_000));
    await page.getByText('Paused after a minute').waitFor();
    await expect.poll(() => page.evaluate(() => [...window.probe.pending])).toEqual([]);
  });

  test.each(['light', 'dark'] as const)('has no serious accessibility problem in %s mode', async (colorScheme) => {
    const page = await openPage('', { colorScheme, reducedMotion: 'reduce' }, AXE_SCRIPT);
    const checkAccessibility = async (): Promise<void> => {
      expect.soft(await page.evaluate(listAccessibilityFaults)).toEqual([]);
    };
    for (const name of ['request-vote', 'conflicting-entries']) {
      await page.locator(`#${name} .prediction button`).first().click();
      await page.locator(`#${name} [data-solved=true]`).waitFor();
    }
    await checkAccessibility();
    await click(page, 'Levels');
    await checkAccessibility();
    await page.getByRole('dialog').getByRole('link', { name: 'Figure 8' }).click();
    await page.getByRole('heading', { name: 'Figure 8', level: 1 }).waitFor();
    await checkAccessibility();
    await click(page, 'Diagram');
    await checkAccessibility();
  });
});
