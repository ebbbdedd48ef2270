/** What the built page tells a student in a level or in free play is true, and is in view. */

import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { createLevelFragment } from '../../../src/learn/lessons/level-link.ts';
import { launchChromium, NEEDS_CHROMIUM } from '../../support/chromium.ts';
import { installIsInView, isPartInView, waitForFrames } from './page-probes.ts';
import { openWatchedPage, takeTranslationFaults } from './translation-probe.ts';

const PAGE = new URL('../../../dist/oxide-kv.html', import.meta.url).href;
const PANEL = 'section[aria-label=Selection]';

const LEVEL_WITH_LOCAL_READ = `# Who has y?
# cluster: 3 nodes, n1 n2 first
# tools: crash, get x on n1
# text: Look at the servers, and stop the leader.
# goal: n1 crashed
# hint: Select it.
# why: It is down now.
run until leader n1
set y 7
run 200ms
# solution
crash n1`;

async function settle(page: Page): Promise<void> {
  await page.evaluate(waitForFrames);
  await page.locator('.app[aria-busy=false]').waitFor();
}

async function click(page: Page, name: string | RegExp): Promise<void> {
  await page.getByRole('button', { name, exact: true }).first().click();
  await settle(page);
}

async function type(page: Page, ...commands: readonly string[]): Promise<void> {
  for (const command of commands) {
    await page.getByLabel('Command').fill(command);
    await page.keyboard.press('Enter');
    await settle(page);
  }
  await page.getByLabel('Command').blur();
}

/** Makes moves such as `Wipe n2` with the buttons of their servers. */
async function makeMoves(page: Page, moves: string): Promise<void> {
  for (const move of moves.split(', ')) {
    await page.keyboard.press(move.slice(-1));
    await page.locator(`button[title="${move.toLowerCase()}"]`).click();
    await settle(page);
  }
}

function readText(page: Page, selector: string): Promise<string> {
  return page.locator(selector).innerText();
}

/** Plays at full speed, and goes on after each pause, until the condition holds. */
async function runUntil(page: Page, isDone: () => Promise<boolean>): Promise<void> {
  await page.getByLabel('Speed').selectOption('1');
  const footerButton = page.locator('footer .primary');
  await expect
    .poll(
      async () => {
        const isPaused = (await footerButton.getAttribute('aria-label')) === 'Play';
        if (await isDone()) return true;
        if (isPaused) await footerButton.click();
        return false;
      },
      { timeout: 60_000 },
    )
    .toBe(true);
  await page.evaluate(() => document.querySelector<HTMLElement>('footer [aria-label=Pause]')?.click());
  await page.getByLabel('Speed').blur();
  await settle(page);
}

function runUntilText(page: Page, selector: string, text: string): Promise<void> {
  return runUntil(page, async () => (await page.locator(selector, { hasText: text }).count()) > 0);
}

describe('the page', NEEDS_CHROMIUM, () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launchChromium();
  });
  afterAll(() => browser.close());
  afterEach(async () => {
    await Promise.all(browser.contexts().map((context) => context.close()));
    expect(takeTranslationFaults()).toEqual([]);
  });

  async function openPage(fragment: string, width = 1280): Promise<Page> {
    const page = await openWatchedPage(browser, { viewport: { width, height: 720 }, reducedMotion: 'reduce' });
    await page.addInitScript(installIsInView);
    await page.goto(`${PAGE}#${fragment}`);
    await settle(page);
    if (fragment === 'free') await click(page, 'More tools');
    return page;
  }

  test('says why a wiped server takes no part, and offers the repair instead of a timeout', async () => {
    const page = await openPage('free');
    await click(page, 'More actions');
    await makeMoves(page, 'Wipe n1');
    expect(await readText(page, PANEL)).toContain('Its disk was wiped');
    await type(page, 'isolate n1', 'restart n1');
    expect(await readText(page, PANEL)).toMatch(/waits for its peers.*replace n1/);

    await type(page, 'heal');
    await runUntilText(page, PANEL, 'its peers refuse it');
    expect(await readText(page, PANEL)).not.toMatch(/candidate|Timeout/);
    await type(page, 'timeout n1');
    expect(await readText(page, '.feedback')).toContain('n1 was wiped, so it starts no election');

    await click(page, 'Replace');
    await runUntilText(page, '.feedback', 'n6 replaces n1');
  });

  test('advises no replacement in a level that does not offer one', async () => {
    const page = await openPage('a-wiped-disk');
    await makeMoves(page, 'Wipe n2, Crash n1, Restart n2, Restart n3');
    await runUntilText(page, '.goal', 'Solved');
    await click(page, 'Replay with the rule on');
    await page.keyboard.press('2');
    expect(await readText(page, PANEL)).toContain('It was wiped');
    expect(await readText(page, PANEL)).not.toMatch(/replace/i);
  });

  test.each(['help', '?', ' Help '])('lists the commands of free play after "%s"', async (word) => {
    const page = await openPage('free');
    await type(page, 'frobnicate');
    expect(await readText(page, '.feedback')).toContain('help lists the commands');

    await page.getByLabel('Command').fill(word);
    await page.keyboard.press('Enter');
    await settle(page);
    const commands = await page.locator('dialog[open] code').allInnerTexts();
    expect(commands).toEqual(expect.arrayContaining(['wipe n1', 'transfer n1', 'get x on n1', 'release']));
    expect(commands.filter((command) => /^(?:run|pause|step|tour|expect|expire)\b/.test(command))).toEqual([]);

    await page.keyboard.press('Escape');
    await click(page, 'Glossary and keys');
    expect(await page.locator('dialog[open] code').allInnerTexts()).toEqual(expect.arrayContaining(commands));
  });

  test('takes no shortcut while a dialog is open, even if that has lost the focus', async () => {
    const page = await openPage('free');
    await type(page, 'crash n2');
    await click(page, 'Glossary and keys');
    await page.getByRole('button', { name: 'Close' }).blur();
    await page.keyboard.press('u');
    await settle(page);
    expect(await page.locator('.server.is-crashed').count()).toBe(1);
  });

  test('shows on a phone why free play rests, and moves no button for that', async () => {
    const page = await openPage('free', 390);
    // With reduced motion, no move would play up to its rest.
    await page.emulateMedia({ reducedMotion: 'no-preference' });
    await page.reload();
    await click(page, 'More tools');
    await page.getByLabel('Speed').selectOption('1');
    await page.evaluate(() => scrollTo(0, 0));
    const button = page.locator('.toolbox button').first();
    const box = await button.boundingBox();
    // Playwright would scroll before a click.
    await page.getByRole('button', { name: 'Play', exact: true }).dispatchEvent('click');
    await page.getByText('Nothing more happens').waitFor();
    await settle(page);
    expect(await page.evaluate(isPartInView, '.feedback')).toBe(true);
    expect(await button.boundingBox()).toEqual(box);

    await page.getByLabel('Command').evaluate((input) => input.scrollIntoView());
    await type(page, 'isolate n4');
    await page.getByText('n4 cannot get votes').waitFor();
    await settle(page);
    expect(await page.evaluate(isPartInView, '.toolbox input')).toBe(true);
  });

  test('shows the cluster, and not the diagram of a later violation, in a link from a rewound run', async () => {
    const page = await openPage('a-wiped-disk');
    await makeMoves(page, 'Wipe n2, Crash n1, Restart n2, Restart n3');
    await runUntilText(page, '.goal', 'Solved');
    for (let i = 0; i < 2; i++) await click(page, 'Step back');
    const time = await page.getByRole('slider').getAttribute('aria-valuetext');
    await click(page, 'Share');
    const link = page.getByRole('textbox', { name: 'Link' });
    await expect.poll(() => link.inputValue()).toContain('okv');

    const copy = await openPage(new URL(await link.inputValue()).hash.slice(1));
    expect(await copy.getByRole('slider').getAttribute('aria-valuetext')).toBe(time);
    expect(await copy.locator(PANEL).count()).toBe(1);
    await copy.getByRole('slider').press('End');
    expect(await readText(copy, 'header')).toContain('Leader Completeness violated');
  });

  test('names the wipes that have led to a violation', async () => {
    const page = await openPage('free');
    await type(page, 'set x 1');
    await runUntilText(page, '.feedback', '→ ok');
    await type(page, ...[1, 2, 3, 4, 5].map((id) => `wipe n${id}`), 'restart all', 'get x');
    await runUntilText(page, 'header', 'violated');
    if ((await page.locator('.steps').count()) === 0) await click(page, 'Diagram');
    const steps = await readText(page, '.steps');
    expect(steps).toMatch(/n5 is wiped.*n1, n2, n3 and n4/);
    expect(steps).not.toMatch(/crashes|goes down/);
  });

  test('reads the state of one server at the moment that is shown, which is no move', async () => {
    const page = await openPage('free');
    const slider = page.getByRole('slider');
    await type(page, 'set x 1');
    await runUntilText(page, 'tr[data-log="1"] .state-machine', 'x=1');
    await type(page, 'get x on n1');
    expect(await readText(page, '.feedback')).toContain('get x on n1 → 1');

    const end = await slider.inputValue();
    while ((await readText(page, 'tr[data-log="1"] .state-machine')) !== 'empty') await click(page, 'Step back');
    await type(page, 'get x on n1');
    expect(await readText(page, '.feedback')).toContain('get x on n1 → no such key');
    await slider.press('End');
    expect(await slider.inputValue()).toBe(end);
    await click(page, 'Undo');
    expect(await readText(page, '.feedback')).toContain('Undone: set x 1');
  });

  test('has a button for that read in a level that allows it', async () => {
    const page = await openPage(await createLevelFragment(LEVEL_WITH_LOCAL_READ));
    await page.keyboard.press('3');
    await click(page, 'get y on n3');
    expect(await readText(page, '.feedback')).toContain('get y on n3 → 7');
    expect(await readText(page, '.goal')).toContain('0 moves');
  });

  test('says what is missing if the wiped servers elect a leader of term 1, and its advice wins', async () => {
    const page = await openPage('a-wiped-disk');
    await makeMoves(page, 'Wipe n1, Wipe n2, Restart n1, Restart n2');
    await runUntilText(page, '.feedback', 'term 1 again');
    expect(await readText(page, '.feedback')).toContain('Restart n1');
    await makeMoves(page, 'Restart n1');
    await runUntilText(page, '.goal', 'Solved');
  });

  test.each([390, 1280])(
    'shows the goal, the feedback and hints beside the diagram, at a width of %i',
    async (width) => {
      const page = await openPage('a-wiped-disk', width);
      await makeMoves(page, 'Wipe n2, Wipe n3, Crash n1, Restart n2, Restart n3');
      await runUntilText(page, '.lesson', 'Safety check failed');
      expect(await readText(page, '.feedback')).toMatch(/Election Safety is violated, but that is not the goal.*again/);
      for (const part of ['.goal', '.feedback']) expect(await page.evaluate(isPartInView, part), part).toBe(true);

      await click(page, 'Hint');
      expect(await readText(page, '.feedback')).toContain('needs one more vote');
      expect(await page.evaluate(isPartInView, '.feedback')).toBe(true);
      expect(await page.locator('.steps').count()).toBe(1);
    },
  );

  test('keeps the rest of a rewound run after a command that changes nothing', async () => {
    const page = await openPage('free');
    const slider = page.getByRole('slider');
    await type(page, 'crash n2', 'set x 1');
    await runUntilText(page, '.feedback', '→ ok');
    const end = await slider.inputValue();
    await click(page, 'Step back');

    await type(page, 'crash n2');
    expect(await readText(page, '.feedback')).toContain('crash n2 changes nothing');
    await slider.press('End');
    expect(await slider.inputValue()).toBe(end);
  });

  test('keeps the newest result in the picture when an older write times out', async () => {
    const page = await openPage('free');
    await type(page, 'isolate n1', 'set x 1 via n1', 'set y 2');
    const readSeconds = async (): Promise<number> => Number.parseFloat(await readText(page, 'footer > b'));
    await runUntil(page, async () => (await readSeconds()) > 5.5);
    expect(await page.getByRole('img', { name: 'The client sent' }).getAttribute('aria-label')).toMatch(/set y 2.*ok/);
  });

  test.each([390, 1280])('ends a state machine that does not fit with an ellipsis, at a width of %i', async (width) => {
    const page = await openPage('free', width);
    await type(page, 'set surname Smith', 'set name Alice', 'set x 1');
    await runUntilText(page, 'td.state-machine', 'x=1');
    const fit = await page
      .locator('td.state-machine div', { hasText: 'x=1' })
      .first()
      .evaluate((box) => {
        const text = box.firstElementChild ?? box;
        const isCut = text.scrollHeight > text.clientHeight;
        return {
          isCut,
          hasEllipsis: getComputedStyle(text).webkitLineClamp !== 'none',
          spill: text.clientHeight > box.clientHeight + 2,
        };
      });
    expect(fit).toEqual({ isCut: true, hasEllipsis: true, spill: false });
  });
});
