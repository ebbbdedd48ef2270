/**
 * Nothing that people ordinarily do to a browser costs them their place or their moves. These tests try each habit in
 * each view of the built page. They use the real mouse, because a dispatched click moves no focus.
 */

import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { launchChromium, NEEDS_CHROMIUM } from '../../support/chromium.ts';
import { openFirefox } from '../../support/firefox.ts';
import { requirePrograms } from '../../support/requirements.ts';
import { sampleRows } from '../../support/tags.ts';
import { findCenteredSection, waitForFrames } from './page-probes.ts';
import { openWatchedPage, takeTranslationFaults } from './translation-probe.ts';

const PAGE = new URL('../../../dist/oxide-kv.html', import.meta.url).href;
const LAPTOP = { width: 1536, height: 730 };
const SECTION = 'figure-8-overwritten';
const ENDING = 'safety-properties';
const LEVEL = 'no-majority';

interface View {
  readonly fragment: string;
  /** Does something that is worth keeping. */
  readonly work: (page: Page) => Promise<void>;
  /** Describes the place and the work. */
  readonly read: (page: Page) => Promise<unknown>;
  /** Clicks something, presses a key, and expects the key to have its usual effect. */
  readonly clickAndPressKey: (page: Page) => Promise<void>;
}

async function settle(page: Page): Promise<void> {
  // No figure is near the end of part 1, so none is recorded there.
  const isAtEnding = page.url().endsWith(`#${ENDING}`);
  await page
    .locator(isAtEnding ? '.ways' : ':is(.app, figure)[aria-busy=false], .sheet')
    .first()
    .waitFor();
  await page.evaluate(waitForFrames);
}

async function click(page: Page, name: string | RegExp): Promise<void> {
  await page.getByRole('button', { name, exact: true }).first().click();
  await settle(page);
}

/** Lists the moves by their marks on the timeline, and what else the student has done. */
async function readRun(page: Page): Promise<unknown> {
  return {
    marks: await page.locator('footer [role=img]').evaluateAll((marks) => marks.map((mark) => mark.ariaLabel)),
    time: await page.getByRole('slider').getAttribute('aria-valuetext'),
    texts: await page.locator('.goal, .prediction').allInnerTexts(),
    isPaused: await page.getByRole('button', { name: 'Play', exact: true }).isVisible(),
  };
}

async function expectSpaceToRunAndPause(page: Page): Promise<void> {
  for (const nextLabel of ['Pause', 'Play']) {
    await page.keyboard.press('Space');
    await page.locator('footer').getByRole('button', { name: nextLabel, exact: true }).waitFor();
  }
}

/** Clicks a control of each kind. None of them may take the next Space for itself. */
async function clickControlsOfPlayer(page: Page): Promise<void> {
  // At the lowest speed, the run reaches no event at which it would pause by itself.
  for (let i = 0; i < 3; i++) await page.keyboard.press('[');
  await click(page, 'Switch theme');
  await expectSpaceToRunAndPause(page);
  expect(await page.locator('html').getAttribute('data-theme')).toBe('dark');

  await click(page, /^n2 /);
  await page.keyboard.press('3');
  await expectSpaceToRunAndPause(page);
  await page.getByRole('button', { name: /^n3 /, pressed: true }).waitFor();

  await click(page, 'Glossary and keys');
  await click(page, 'Close');
  await expectSpaceToRunAndPause(page);

  // The first click opens the list, and Escape closes it.
  await page.getByRole('combobox', { name: 'Speed' }).click();
  await page.keyboard.press('Escape');
  await expectSpaceToRunAndPause(page);
}

async function expectPageDownToScroll(page: Page): Promise<void> {
  const before = await page.evaluate(() => scrollY);
  await page.keyboard.press('PageDown');
  await expect.poll(() => page.evaluate(() => scrollY)).toBeGreaterThan(before);
}

/** Finds a paragraph of the sheet's second page. The default is in the left column, if there are two. */
function findSheetRule(page: Page, index = 3): Locator {
  return page.locator('.sheet-page').nth(1).locator('.sheet-columns p').nth(index);
}

function scrollToMiddle(rule: Locator): Promise<void> {
  return rule.evaluate((element) => element.scrollIntoView({ block: 'center' }));
}

function isInView(rule: Locator): Promise<boolean> {
  return rule.evaluate((element) => {
    const { top, bottom } = element.getBoundingClientRect();
    return top >= 0 && bottom <= innerHeight;
  });
}

/** A view in which the reader has scrolled to the paragraph of a link. */
function createViewAtLink(fragment: string, linkName: string): View {
  const findLink = (page: Page): Locator => page.getByRole('link', { name: linkName, exact: true }).last();
  return {
    fragment,
    work: (page) => scrollToMiddle(findLink(page)),
    read: (page) => isInView(findLink(page)),
    clickAndPressKey: async (page) => {
      await findLink(page).locator('..').locator('b').first().click();
      await page.keyboard.press('PageUp');
      await expect.poll(() => isInView(findLink(page))).toBe(false);
    },
  };
}

const VIEWS: Readonly<Record<string, View>> = {
  'the essay': {
    fragment: SECTION,
    work: (page) => page.locator(`#${SECTION} .prediction button`).first().click(),
    read: async (page) => ({
      section: await page.evaluate(findCenteredSection),
      vote: await page.locator(`#${SECTION} .prediction [aria-pressed=true]`).innerText(),
    }),
    clickAndPressKey: async (page) => {
      await page.locator(`#${SECTION} .prediction button`).last().click({ force: true });
      await expectPageDownToScroll(page);
    },
  },
  'the figure with switches': {
    fragment: 'five-servers',
    work: async (page) => {
      for (const name of ['Crash n3', 'Crash n4']) await click(page, name);
      await page.getByText('3 of 5 are running').waitFor();
    },
    read: (page) => page.locator('#five-servers :is(figcaption, .server-switches)').allInnerTexts(),
    clickAndPressKey: async (page) => {
      await click(page, 'Restart n3');
      await expectPageDownToScroll(page);
    },
  },
  'the lecture': {
    fragment: 'lecture/request-vote',
    work: (page) => click(page, 'Next'),
    read: (page) => page.locator('.lecture-counter').innerText(),
    clickAndPressKey: async (page) => {
      const before = page.url();
      await click(page, 'Previous');
      await page.keyboard.press('Space');
      await page.waitForURL(before);
    },
  },
  'a level': {
    fragment: LEVEL,
    work: async (page) => {
      await page.locator('.prediction button').first().click();
      for (const name of [/^Crash/, /^n4 /, /^Crash/, 'Hint']) await click(page, name);
    },
    read: async (page) => [await readRun(page), await page.getByText('Hint, from the start').count()],
    clickAndPressKey: clickControlsOfPlayer,
  },
  'free play': {
    fragment: 'free',
    work: async (page) => {
      for (const name of [/^set x/, /^Crash/, 'Step forward', 'Step back']) await click(page, name);
    },
    read: readRun,
    clickAndPressKey: clickControlsOfPlayer,
  },
  'the sheet': {
    fragment: 'sheet',
    work: (page) => scrollToMiddle(findSheetRule(page)),
    read: (page) => isInView(findSheetRule(page)),
    clickAndPressKey: async (page) => {
      await page.locator('.sheet-page').nth(1).getByRole('heading').first().click();
      await expectPageDownToScroll(page);
    },
  },
  'the answers of the exam': createViewAtLink('sheet', 'Level 12'),
  'the rules of part 1': createViewAtLink(ENDING, 'Essay 17'),
};

/** Expects `read` to give the same before and after each of the steps. */
async function expectKept(
  page: Page,
  read: View['read'],
  ...steps: readonly (() => Promise<unknown>)[]
): Promise<void> {
  const before = await read(page);
  for (const step of steps) {
    await step();
    await settle(page);
    await expect.poll(() => read(page)).toEqual(before);
  }
}

async function expectMoves(page: Page, count: number): Promise<void> {
  await expect.poll(() => page.locator('[aria-busy=false] .goal small').innerText()).toContain(`${count} move`);
}

async function leaveAndReturn(page: Page, url: string): Promise<void> {
  await page.goto(url);
  await page.evaluate(waitForFrames);
  await page.goBack();
}

const HABITS: Readonly<Record<string, (page: Page, view: View) => Promise<void>>> = {
  'a resize': (page, { read }) => {
    const sizes = [{ width: 1536, height: 864 }, { width: 760, height: 864 }, { width: 1920, height: 1080 }, LAPTOP];
    return expectKept(page, read, ...sizes.map((size) => () => page.setViewportSize(size)));
  },
  'a click and then a key': (page, { clickAndPressKey }) => clickAndPressKey(page),
  'a print': (page, { read }) => expectKept(page, read, () => page.pdf()),
  'a reload': (page, { read }) => {
    // The second reload interrupts the replay of the first.
    const reloadTwice = (): Promise<unknown> => page.reload().then(() => page.reload());
    return expectKept(page, read, () => page.reload(), reloadTwice);
  },
  'leaving and Back': (page, { read }) => {
    const urls = [`${PAGE}#serial-numbers`, `${PAGE}#crash-the-leader`, 'about:blank'];
    return expectKept(page, read, ...urls.map((url) => () => leaveAndReturn(page, url)));
  },
};

const ROWS = Object.entries(HABITS).flatMap(([habitName, habit]) =>
  Object.entries(VIEWS).map(([viewName, view]) => [viewName, habitName, view, habit] as const),
);

describe('habits', NEEDS_CHROMIUM, () => {
  let browser: Browser;
  const errors: Error[] = [];
  beforeAll(async () => {
    browser = await launchChromium();
  });
  afterAll(() => browser.close());
  afterEach(async () => {
    await Promise.all(browser.contexts().map((context) => context.close()));
    expect([...errors.splice(0), ...takeTranslationFaults()]).toEqual([]);
  });

  async function openPage(fragment: string, script: () => void = () => undefined): Promise<Page> {
    const page = await openWatchedPage(browser, { viewport: LAPTOP, reducedMotion: 'reduce' });
    page.on('pageerror', (error) => errors.push(error));
    await page.addInitScript(script);
    await page.goto(`${PAGE}#${fragment}`);
    await settle(page);
    return page;
  }

  async function openLevelWithMove(script?: () => void): Promise<Page> {
    const page = await openPage(LEVEL, script);
    await click(page, /^Crash/);
    await expectMoves(page, 1);
    return page;
  }

  test.each(sampleRows(ROWS, 3))('%s is not disturbed by %s', async (_viewName, _habitName, view, habit) => {
    const page = await openPage(view.fragment);
    await view.work(page);
    await settle(page);
    await habit(page, view);
  });

  test('Space presses a button that the keyboard or a screen reader has reached after a click', async () => {
    const page = await openLevelWithMove();
    await click(page, 'Hint');
    await page.keyboard.press('Tab');
    await page.keyboard.press('Space');
    await expectMoves(page, 0);

    // A click on a text takes the focus away, and Tab then comes back to the button.
    await click(page, 'Switch theme');
    await page.locator('h1').click();
    const focusedButton = page.getByRole('button', { name: 'Switch theme' }).and(page.locator(':focus'));
    while ((await focusedButton.count()) === 0) await page.keyboard.press('Shift+Tab');
    await page.keyboard.press('Space');
    await page.locator('html[data-theme=light]').waitFor();

    await click(page, /^Crash/);
    await page.getByRole('button', { name: 'Reset' }).focus();
    await page.keyboard.press('Space');
    await expectMoves(page, 0);
  });

  test('Space still runs after a drag of the scrollbar, which leaves the focus on the clicked button', async () => {
    const page = await openLevelWithMove();
    await click(page, 'Switch theme');
    // This browser hides its scrollbars.
    await page.locator('html').dispatchEvent('mousedown', { detail: 1 });
    await expectSpaceToRunAndPause(page);
  });

  test('a link opens a level anew, and each entry of the history keeps its own moves', async () => {
    const page = await openLevelWithMove();
    // A link to the open level changes nothing.
    await click(page, /^Level \d/);
    await page.locator(`dialog a[href="#${LEVEL}"]`).click();
    await page.getByRole('link', { name: 'Essay' }).click();
    await page.locator('.essay').waitFor();
    await page.goto(`${PAGE}#${LEVEL}`);
    await expectMoves(page, 0);
    for (const name of [/^Crash/, /^n4 /, /^Crash/]) await click(page, name);

    await page.evaluate(() => history.go(-2));
    await expectMoves(page, 1);
    await page.evaluate(() => history.go(2));
    await expectMoves(page, 2);
    await click(page, 'Reset');
    await page.reload();
    await expectMoves(page, 0);
  });

  test('a hidden page saves its moves, since a phone may discard it without another event', async () => {
    const page = await openLevelWithMove(() =>
      addEventListener('pagehide', (event) => event.stopImmediatePropagation()),
    );
    await page.reload();
    await expectMoves(page, 1);
  });

  test('in free play, a move plays after each look aside, and only a pause outlasts a reload', async () => {
    const page = await openPage('sheet');
    await page.emulateMedia({ reducedMotion: 'no-preference' });
    await page.goto(`${PAGE}#free`);
    const makeMove = (): Promise<void> => page.getByRole('button', { name: /^set x/ }).click();
    const pressKeys = async (...keys: readonly string[]): Promise<void> => {
      for (const key of keys) await page.keyboard.press(key);
    };
    const looks: readonly (() => Promise<unknown>)[] = [
      () => click(page, 'Share').then(() => click(page, 'Close')),
      () => pressKeys('v', 'v'),
      () => pressKeys('m', '3'),
      () => page.reload(),
    ];
    await settle(page);
    // At the lowest speed, the run reaches no rest.
    await pressKeys('[', '[', '[');
    for (const look of looks) {
      await makeMove();
      await page.getByRole('button', { name: 'Pause' }).waitFor();
      await page.locator('.message').first().waitFor({ state: 'attached' });
      await look();
      await page.getByRole('button', { name: 'Play', exact: true }).waitFor();
    }

    await makeMove();
    await click(page, 'Pause');
    await page.reload();
    await makeMove();
    await page.getByText('Time is paused. Press Play').waitFor();
  });

  test('"Back to the lecture" outlasts a reload, and free play comes back paused', async () => {
    const page = await openPage('lecture/request-vote/step-1');
    await page.getByRole('link', { name: 'Take over' }).click();
    await page.emulateMedia({ reducedMotion: 'no-preference' });
    await click(page, 'Play');
    await page.reload();
    await page.getByRole('button', { name: 'Play', exact: true }).waitFor();
    await page.getByRole('link', { name: 'Back to the lecture' }).click();
    await page.waitForURL(/#lecture\/request-vote\/step-1$/);
  });

  test.each([
    ['is no JSON', () => (Storage.prototype.getItem = () => '{')],
    [
      'is denied',
      () => Object.defineProperty(window, 'sessionStorage', { get: () => document.querySelector('not a selector!') }),
    ],
  ])('a level begins anew if the storage %s', async (_, script) => {
    const page = await openLevelWithMove(script);
    await page.reload();
    await expectMoves(page, 0);
  });

  test('a page that has failed drops its run, so that a reload helps', async () => {
    const page = await openLevelWithMove();
    await page.reload();
    await settle(page);
    await page.evaluate(() => Object.assign(document, { createElement: undefined }));
    await page.getByRole('button', { name: 'Hint' }).click();
    await page.getByRole('button', { name: 'Reload' }).click();
    await expectMoves(page, 0);
    expect(errors.splice(0)).not.toEqual([]);
  });

  test('a rule of the sheet stays in view while it moves to the right column and back', async () => {
    const page = await openPage('sheet');
    const rule = findSheetRule(page, -4);
    const resizeTo = (width: number) => () => page.setViewportSize({ ...LAPTOP, width });
    await resizeTo(700)();
    await scrollToMiddle(rule);
    await settle(page);
    await expectKept(page, () => isInView(rule), resizeTo(1536), resizeTo(700));
  });

  test('zoom keeps the middle of the window, although it moves no text', async () => {
    const page = await openPage('sheet');
    const rule = findSheetRule(page);
    await page.setViewportSize({ width: 2560, height: 1300 });
    await scrollToMiddle(rule);
    await settle(page);
    await page.setViewportSize({ width: 1280, height: 650 });
    await expect.poll(() => isInView(rule)).toBe(true);
  });

  test('a resize that moves no text, as by the address bar of a phone, does not scroll', async () => {
    const page = await openPage('sheet');
    await page.setViewportSize({ width: 390, height: 664 });
    await page.evaluate(() => scrollTo(0, 3000));
    await page.evaluate(waitForFrames);
    await page.setViewportSize({ width: 390, height: 720 });
    await page.evaluate(waitForFrames);
    expect(await page.evaluate(() => scrollY)).toBe(3000);
  });
});

test('Firefox keeps the moves and the place through the same habits', requirePrograms('firefox-esr'), async () => {
  const call = await openFirefox();
  const run = (inPage: (text: string) => unknown, text = ''): Promise<unknown> =>
    call('ExecuteScript', { script: `return (${String(inPage)})(...arguments)`, args: [text] });
  const find = (path: string): Promise<unknown> => call('FindElement', { using: 'xpath', value: path });
  const clickOn = async (path: string): Promise<unknown> =>
    call('ElementClick', { id: Object.values(Object(await find(path))).at(0) });
  const expectMove = (): Promise<unknown> => find('//*[@aria-busy="false"]//*[@class="goal"][contains(., "1 move")]');
  await call('SetTimeouts', { implicit: 20_000 });

  await call('Navigate', { url: `${PAGE}#${LEVEL}` });
  await clickOn('//button[starts-with(., "Crash")]');
  await expectMove();
  // A link to the open level clears the state of its entry in the history.
  await clickOn('//nav/button');
  await clickOn(`//dialog//a[@href="#${LEVEL}"]`);
  await clickOn('//button[contains(., "Hint")]');
  const space = ['keyDown', 'keyUp'].map((type) => ({ type, value: ' ' }));
  for (const nextLabel of ['Pause', 'Play']) {
    await call('PerformActions', { actions: [{ type: 'key', id: 'keyboard', actions: space }] });
    await find(`//footer//button[@aria-label="${nextLabel}"]`);
  }

  await call('Refresh', {});
  await expectMove();
  expect(await run(() => JSON.parse(Object.values(sessionStorage).join()).run.hintCount)).toBe(1);

  await call('Navigate', { url: `${PAGE}#${SECTION}` });
  await find(`//*[@id="${SECTION}"]//figure[@aria-busy="false"]`);
  for (const [command, parameters] of [
    ['SetWindowRect', { width: 720, height: 700 }],
    ['Print', {}],
    ['SetWindowRect', { width: 1360, height: 600 }],
  ] as const) {
    await call(command, parameters);
    await run(waitForFrames);
    expect(await run(findCenteredSection), command).toBe(SECTION);
  }

  await call('Back', {});
  await expectMove();
  await call('SetWindowRect', { width: 1360, height: 950 });
  await call('Forward', {});
  await find(`//*[@id="${SECTION}"]//figure[@aria-busy="false"]`);
  expect(await run(findCenteredSection)).toBe(SECTION);
});
