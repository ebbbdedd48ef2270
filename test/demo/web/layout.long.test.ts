/** Opens every scene of the built page on a laptop and on a phone, and checks what is in view. */
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { LEVELS } from '../../../src/demo/lessons/levels.ts';
import { LANDING_PAGE, TOUR } from '../../../src/demo/lessons/tour.ts';
import { at } from '../../../src/lib/assert.ts';
import { launchChromium, NEEDS_CHROMIUM } from '../../support/chromium.ts';

const PAGE = new URL('../../../dist/oxide-kv.html', import.meta.url);
const LAPTOP = { width: 1280, height: 720 };
const PHONE = { width: 390, height: 844 };
const SCENES = [LANDING_PAGE, ...TOUR, ...LEVELS, { name: 'free', title: 'Free play' }];

/** Defines `isInView`, which is true if nothing covers or clips the upper edge, the centre and the lower edge of an element. */
const IS_IN_VIEW_SCRIPT = `window.isInView = (element, container = element) => {
  const { x, y, width, height } = element.getBoundingClientRect();
  return [y + 2, y + height / 2, y + height - 2].every((top) => container.contains(document.elementFromPoint(x + width / 2, top)));
}`;

/** Scrolls to each button in turn, and lists what is wrong with the layout. */
const LIST_FAULTS_SCRIPT = `(() => {
  const faults = [];
  const findVisible = (selector) => [...document.querySelectorAll(selector)].filter((each) => each.checkVisibility());
  const commandsByLabel = new Map();
  for (const button of findVisible('button, a, select')) {
    const label = button.ariaLabel ?? button.firstChild.textContent.trim();
    button.scrollIntoView({ block: 'nearest' });
    if (!isInView(button)) faults.push(label + ' is covered');
    if ((commandsByLabel.get(label) ?? button.title) !== button.title) faults.push(label + ' has two meanings');
    commandsByLabel.set(label, button.title);
    if (innerWidth > 900 || button.closest('.prediction, .toolbox, .actions') === null) continue;
    for (const part of findVisible('.server .body, .logs tbody th'))
      if (!isInView(part, part.closest('svg, table'))) faults.push('the picture is out of view at ' + label);
  }
  const track = document.querySelector('.track').getBoundingClientRect();
  for (const mark of findVisible('.track :is(.mark, .band, .head)')) {
    const { x, width } = mark.getBoundingClientRect();
    if (x + width / 2 < track.left - 1 || x + width / 2 > track.right + 1) faults.push(mark.title + ' is off the timeline');
  }
  if (document.documentElement.scrollWidth > innerWidth) faults.push('the page is too wide');
  return [...new Set(faults)];
})()`;

describe('the layout of the page', NEEDS_CHROMIUM, () => {
  let browser: Browser;
  let page: Page;
  beforeAll(async () => {
    browser = await launchChromium();
    page = await browser.newPage({ viewport: LAPTOP, reducedMotion: 'reduce' });
    await page.addInitScript(IS_IN_VIEW_SCRIPT);
  });
  afterAll(() => browser.close());

  async function openScene({ name, title }: { name: string; title: string }): Promise<void> {
    await page.goto(`${PAGE.href}#${name}`);
    await page.waitForFunction(`document.title.startsWith(${JSON.stringify(title)})`);
    await page.locator('.app[aria-busy=false]').waitFor();
  }

  async function checkLayout(name: string): Promise<void> {
    expect.soft(await page.evaluate(LIST_FAULTS_SCRIPT), `${name} at ${page.viewportSize()?.width} px`).toEqual([]);
  }

  test.each([LAPTOP, PHONE])(
    'at $width px, no button is covered or ambiguous, the picture is in view with each, and the timeline keeps its marks',
    async (viewport) => {
      await page.setViewportSize(viewport);
      for (const scene of SCENES) {
        await openScene(scene);
        await checkLayout(scene.name);
      }
    },
  );

  test('the tour shows the servers, then the logs, then the fields, and the levels begin without nextIndex', async () => {
    const parts = ['.server .body', '.logs', '.fields', 'th.leader-progress'];
    const countParts = (): Promise<number> =>
      page.evaluate(
        `${JSON.stringify(parts)}.findLastIndex((part) => document.querySelector(part)?.checkVisibility()) + 1`,
      );
    const partCounts = new Map([
      ['tour-1', 1],
      ['tour-5', 1],
      ['tour-6', 2],
      ['tour-8', 3],
      ['tour-12', 3],
      ['crash-the-leader', 3],
      ['the-consistency-check', 4],
      ['free', 4],
    ]);
    for (const scene of SCENES.filter(({ name }) => partCounts.has(name))) {
      await openScene(scene);
      expect(await countParts(), scene.name).toBe(partCounts.get(scene.name));
    }
    await openScene(at(TOUR, 2));
    await page.keyboard.press('m');
    await page.locator('.checks').waitFor();
  });

  const violationLevels = LEVELS.filter(({ mutantName }) => mutantName !== undefined);
  const longestLevel = at(
    violationLevels.toSorted((a, b) => b.explanation.length - a.explanation.length),
    0,
  );
  test.each([LAPTOP, PHONE])(
    'at $width px, a win by a violation begins with Solved and the explanation',
    async (viewport) => {
      await page.setViewportSize(viewport);
      await openScene(LANDING_PAGE);
      await openScene(longestLevel);
      while ((await page.locator('.app[data-solved=true]').count()) === 0) {
        await page.locator('[data-hint]').click();
        await page.locator('.app[aria-busy=false]').waitFor();
      }
      expect(await page.innerText('article')).toMatch(/^Solved/);
      expect(await page.innerText('div.prose')).toContain(
        longestLevel.explanation.replaceAll(/`|\*\*/g, '').slice(-20),
      );
      await page.waitForFunction(`['.goal', 'div.prose'].every((part) => isInView(document.querySelector(part)))`);
      await checkLayout(longestLevel.name);
    },
  );
});
