/** Opens every level, and free play, of the built page on a laptop and on a phone, and checks what is in view. */

import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { PARTS } from '../../../src/learn/lessons/parts.ts';
import { defined } from '../../../src/lib/assert.ts';
import { encodeRun } from '../../../src/sim/virtual/run-text.ts';
import { launchChromium, NEEDS_CHROMIUM } from '../../support/chromium.ts';
import { sampleRows } from '../../support/tags.ts';
import { findLastPart, installIsInView, isPartInView, listLayoutFaults } from './page-probes.ts';
import { openWatchedPage, takeTranslationFaults } from './translation-probe.ts';

const PAGE = new URL('../../../dist/oxide-kv.html', import.meta.url);
const LAPTOP = { width: 1280, height: 720 };
const PHONE = { width: 390, height: 844 };
/** This is what a browser's own bars leave of that phone. */
const SHORT_PHONE = { width: 390, height: 664 };
/** The test also checks the last part of the inspector in these levels. */
const INSPECTED_LEVELS = LEVELS.filter(({ name }) => ['crash-the-leader', 'the-consistency-check'].includes(name));
const SCENES = [...new Set([...sampleRows(LEVELS, 3), ...INSPECTED_LEVELS]), { name: 'free', title: 'Free play' }];

describe('the layout of the page', NEEDS_CHROMIUM, () => {
  let browser: Browser;
  let page: Page;
  beforeAll(async () => {
    browser = await launchChromium();
    page = await openWatchedPage(browser, { viewport: LAPTOP, reducedMotion: 'reduce' });
    await page.addInitScript(installIsInView);
  });
  afterEach(() => expect(takeTranslationFaults()).toEqual([]));
  afterAll(() => browser.close());

  async function openScene({ name, title }: { name: string; title: string }): Promise<void> {
    await page.goto(`${PAGE.href}#${name}`);
    await page.getByRole('heading', { name: title, exact: true, level: 1 }).waitFor();
    await page.locator('.app[aria-busy=false]').waitFor();
  }

  /** Checks the open scene at both sizes. `parts` must be in view without scrolling. */
  async function checkLayout(name: string, parts: readonly string[] = []): Promise<void> {
    for (const viewport of [PHONE, LAPTOP]) {
      await page.setViewportSize(viewport);
      // The page adapts to a new size in the next animation frame.
      await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve))));
      const context = `${name} at ${viewport.width} px`;
      for (const part of parts) {
        expect.soft(await page.evaluate(isPartInView, part), `${part} of ${context}`).toBe(true);
      }
      expect.soft(await page.evaluate(listLayoutFaults), context).toEqual([]);
    }
  }

  /** Checks that a scene opens with its goal and Run in view. The early levels and free play also show a move. */
  async function checkFirstScreen(name: string): Promise<void> {
    const levelIndex = LEVELS.findIndex((level) => level.name === name);
    const parts = name === 'free' ? ['.inspector-actions .more'] : ['.goal', '.lesson .primary'];
    if (levelIndex < 11) parts.push('.inspector-actions button');
    for (const part of parts) {
      expect.soft(await page.evaluate(isPartInView, part), `${part} of ${name}`).toBe(true);
    }
  }

  test('every scene opens with its goal, shows only what has been introduced, and has no covered or ambiguous button', async () => {
    const lastParts = new Map<string, string | undefined>();
    for (const scene of SCENES) {
      await page.setViewportSize(SHORT_PHONE);
      await openScene(scene);
      await checkFirstScreen(scene.name);
      lastParts.set(scene.name, await page.evaluate(findLastPart));
      await checkLayout(scene.name);
    }
    expect(Object.fromEntries(lastParts)).toMatchObject({
      'crash-the-leader': '.fields',
      'the-consistency-check': '.leader-progress',
      free: '.leader-progress',
    });
  });

  test('the key m selects the held message that a hint speaks of', async () => {
    await openScene({ name: 'a-vote-counted-twice', title: 'A vote counted twice' });
    await page.keyboard.press('m');
    await page.locator('.checks').waitFor();
    expect(await page.getByRole('region', { name: 'Selection' }).innerText()).toContain('n2 → n3');
  });

  test('a win of Figure 8 shows its steps, its cause and the verdict on the prediction without scrolling', async () => {
    await page.setViewportSize(LAPTOP);
    await openScene({ name: 'figure-8', title: 'Figure 8' });
    await page.locator('.prediction button').first().click();
    while ((await page.locator('.app[data-solved=true]').count()) === 0) {
      await page.locator('[data-hint]').dispatchEvent('click');
      await page.locator('.app[aria-busy=false]').waitFor();
    }
    for (const part of ['.figure-steps', '.evidence', '.prediction']) {
      expect.soft(await page.evaluate(isPartInView, part), part).toBe(true);
    }
  });

  test('free play keeps the less common actions behind "More", and their keys work meanwhile', async () => {
    await page.setViewportSize(LAPTOP);
    await openScene({ name: 'free', title: 'Free play' });
    const lessCommon = page.getByRole('button', { name: /^(?:Freeze|Snapshot|Power cut|Add server|Lossy)$/ });
    expect(await lessCommon.or(page.getByLabel('Command')).count()).toBe(0);
    await page.keyboard.press('z');
    await page.getByRole('button', { name: 'Thaw' }).click();

    for (const name of ['More actions', 'More tools']) {
      await page.getByRole('button', { name, expanded: false }).press('Space');
    }
    await expect.poll(() => lessCommon.count()).toBe(5);
    expect(await page.getByRole('button', { name: /^More/, expanded: true }).count()).toBe(2);
  });

  test('a win by a violation begins with Solved and the explanation', async () => {
    const level = defined(
      LEVELS.find(({ mutantName }) => mutantName !== undefined),
      'level',
    );
    await openScene(level);
    while ((await page.locator('.app[data-solved=true]').count()) === 0) {
      await page.locator('[data-hint]').dispatchEvent('click');
      await page.locator('.app[aria-busy=false]').waitFor();
    }
    expect(await page.innerText('article')).toMatch(/^Solved/);
    expect(await page.innerText('div.prose')).toContain(level.explanation.replaceAll(/`|\*\*/g, '').slice(-20));
    await checkLayout(level.name, ['.goal', 'div.prose']);
  });

  async function openPage(fragment: string, options: Parameters<Browser['newPage']>[0]): Promise<Page> {
    const ownPage = await openWatchedPage(browser, { viewport: LAPTOP, reducedMotion: 'reduce', ...options });
    onTestFinished(() => ownPage.close());
    await ownPage.goto(`${PAGE.href}#${fragment}`);
    return ownPage;
  }

  test.each(PARTS)('no section of "$title" leaves half of a phone blank for its explanation', async ({ sections }) => {
    const phone = await openPage(sections[0]?.name ?? '', { viewport: SHORT_PHONE });
    await phone.locator('.outcome').first().waitFor();
    const blankNames = await phone.locator('.outcome').evaluateAll((outcomes) =>
      outcomes
        .filter((outcome) => outcome.querySelector('p')?.checkVisibility({ visibilityProperty: true }) === false)
        .filter((outcome) => outcome.clientHeight > innerHeight / 2)
        .map((outcome) => outcome.closest('section')?.id),
    );
    expect(blankNames).toEqual([]);
  });

  test.each([
    ['figure-7', '#figure-7 > p'],
    ['sheet', '.sheet-columns p'],
  ])('zoom enlarges the text of %s, which needs no scrolling sideways', async (fragment, selector) => {
    const reader = await openPage(fragment, {});
    const text = reader.locator(selector).first();
    // Zoom leaves a window fewer pixels of CSS, and makes each of them larger.
    const measure = async (width: number, height: number, zoom: number): Promise<number> => {
      await reader.setViewportSize({ width: Math.round(width / zoom), height: Math.round(height / zoom) });
      expect(await reader.evaluate(() => document.documentElement.scrollWidth - innerWidth)).toBe(0);
      return zoom * (await text.evaluate((element) => Number.parseFloat(getComputedStyle(element).fontSize)));
    };
    for (const [width, height] of [
      [1280, 720],
      [1366, 650],
      [1920, 1080],
      [2560, 1440],
    ] as const) {
      const growth = (await measure(width, height, 1.5)) / (await measure(width, height, 1));
      expect(growth, `${width}×${height}`).toBeGreaterThan(1.4);
    }
  });

  test('the cells of the logs keep their labels after two changes of members', async () => {
    const student = await openPage('', { viewport: { width: 1280, height: 800 } });
    for (const moves of ['add; add', 'remove n1; remove n2', 'remove n3; replace n2', 'add; set x 1; remove n1']) {
      const commands = moves.split('; ').map((text, i) => ({ atMs: 1000 + 500 * i, text }));
      await student.goto('about:blank');
      await student.goto(`${PAGE.href}#free&${await encodeRun({ hasMutant: false, commands, endMs: 2500 })}`);
      const labels = student.locator('.logs .cell b + span');
      await labels.getByText('C-new').first().waitFor({ state: 'attached' });
      const unreadable = await labels.evaluateAll((all) =>
        all.filter((each) => !each.checkVisibility() || each.scrollWidth > each.clientWidth),
      );
      expect(unreadable, moves).toHaveLength(0);
    }
  });

  test('the panel of a crashed server names the rule that costs it a field', async () => {
    const student = await openPage('persistent-state', {});
    await student.locator('#persistent-state .transport a[href]').click();
    await student.getByRole('button', { name: /^Crash/ }).click();
    await student.getByRole('region', { name: 'Selection' }).getByText('“persistent votedFor” is off').waitFor();
    expect(await student.getByText('survives').count()).toBe(0);
  });

  test('a projector shows no part of the prediction of a level, because it has no room for all choices', async () => {
    const projector = await openPage('lecture/levels', {});
    await projector.getByRole('link', { name: 'Solve Figure 8 together' }).click();
    await projector.locator('.lesson .goal').waitFor();
    expect(await projector.locator('.lesson .prediction').isVisible()).toBe(false);
  });

  test.each([
    ['lecture/committing', ['.picture .cell.committed']],
    ['lecture/request-vote', ['.picture .cluster']],
    ['sheet', ['.role-diagram']],
    ['free', ['.cluster', '.cluster-legend', '.logs .cell', '.track']],
  ])('the figures of %s keep their colours under a contrast theme', async (fragment, selectors) => {
    const themed = await openPage(fragment, { forcedColors: 'active', colorScheme: 'dark' });
    for (const selector of selectors) {
      const figure = themed.locator(selector).first();
      expect(await figure.evaluate((each) => getComputedStyle(each).forcedColorAdjust), selector).not.toBe('auto');
    }
  });
});
