/** A figure of the essay stays at the step that the reader has chosen, and its controls stay where they are. */

import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { SECOND_PART } from '../../../src/learn/lessons/parts.ts';
import { launchChromium, NEEDS_CHROMIUM } from '../../support/chromium.ts';
import { sampleRows } from '../../support/tags.ts';
import { waitForFrames } from './page-probes.ts';

const PAGE = new URL('../../../dist/oxide-kv.html', import.meta.url).href;

/** Starts the run of a section, and returns its slider. */
async function play(page: Page, name: string): Promise<Locator> {
  await page.locator(`#${name} > button, #${name} .prediction button`).first().click();
  const slider = page.locator(`#${name} [type=range]:enabled`);
  await slider.waitFor();
  return slider;
}

async function goToSection(page: Page, name: string): Promise<void> {
  await page.goto(`${PAGE}#${name}`);
  await page.locator(`#${name} figure[aria-busy=false]`).waitFor();
}

describe('a figure', NEEDS_CHROMIUM, () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launchChromium();
  });
  afterAll(() => browser.close());
  afterEach(() => Promise.all(browser.contexts().map((context) => context.close())));

  async function openPage(name: string, width = 1280): Promise<Page> {
    const page = await browser.newPage({ viewport: { width, height: 720 }, reducedMotion: 'reduce' });
    await goToSection(page, name);
    return page;
  }

  test.each(['End', 'Home', 'ArrowLeft'])('keeps the step after %s through a reload, Back and Forward', async (key) => {
    const page = await openPage('persistent-state');
    const slider = await play(page, 'persistent-state');
    const answer = await slider.inputValue();
    await slider.press(key);
    const step = await slider.inputValue();
    expect(step).not.toBe(answer);

    await page.reload();
    expect(await slider.inputValue()).toBe(step);
    await page.goto(`${PAGE}#sheet`);
    await page.locator('.figure').first().waitFor({ state: 'detached' });
    await page.goBack();
    expect(await slider.inputValue()).toBe(step);
    await page.goBack();
    await page.goForward();
    expect(await slider.inputValue()).toBe(step);
  });

  test('has a step of its own in each entry of the history, which a link within the part takes along', async () => {
    const page = await openPage('figure-7');
    const slider = await play(page, 'figure-7');
    await slider.press('End');
    const end = await slider.inputValue();

    await goToSection(page, 'persistent-state');
    await page.reload();
    await page.locator('#figure-7 figure').scrollIntoViewIfNeeded();
    expect(await slider.inputValue()).toBe(end);

    await slider.press('Home');
    await page.goBack();
    await expect.poll(() => slider.inputValue()).toBe(end);
    await page.goForward();
    await expect.poll(() => slider.inputValue()).toBe('0');
  });

  test('that is paused before its answer stays so through a reload, and one that plays goes on', async () => {
    const page = await openPage('figure-8-old-entry');
    await page.emulateMedia({ reducedMotion: 'no-preference' });
    await page.reload();
    const section = page.locator('#figure-8-old-entry');
    const slider = await play(page, 'figure-8-old-entry');
    await expect.poll(() => slider.inputValue()).not.toBe('0');
    await section.getByRole('button', { name: 'Pause' }).click();
    const step = await slider.inputValue();

    await page.reload();
    expect(await slider.inputValue()).toBe(step);
    await section.getByRole('button', { name: 'Play', exact: true }).click();
    await page.reload();
    await section.getByRole('button', { name: 'Pause' }).waitFor();
  });

  test.each([
    ['1', 'right'],
    ['2', 'wrong'],
  ])('keeps the verdict on the prediction %s when it goes on', async (name, verdict) => {
    const page = await openPage('no-op');
    const section = page.locator('#no-op');
    await section.getByRole('button', { name, exact: true }).click();
    await section.getByRole('button', { name: 'Turn rule on' }).click();
    await section.getByText('With the rule off: 1.').waitFor();
    expect(await section.locator('.outcome').innerText()).toContain(`Your prediction was ${verdict}.`);
  });

  test('takes ← and → wherever the focus is, and leaves the other keys alone', async () => {
    const page = await openPage('figure-7');
    const figure = page.locator('#figure-7 figure');
    const slider = await play(page, 'figure-7');
    const answer = await slider.inputValue();
    const takeFocus = [
      () => figure.locator('.picture').click(),
      () => figure.getByRole('link').last().focus(),
      () => slider.focus(),
      () => page.locator('#figure-7 h1').click(),
      () => page.getByRole('button', { name: 'Switch theme' }).click(),
      () => page.getByRole('link', { name: 'Essay', exact: true }).focus(),
      () => page.reload().then(() => slider.waitFor()),
    ];
    for (const focus of takeFocus) {
      await focus();
      await page.keyboard.press('ArrowRight');
      expect(Number(await slider.inputValue())).toBeGreaterThan(Number(answer));
      for (const key of ['ArrowLeft', 'Shift+ArrowRight', 'Control+ArrowRight']) await page.keyboard.press(key);
      expect(await slider.inputValue()).toBe(answer);
    }

    await page.getByRole('button', { name: 'Levels' }).click();
    for (const key of ['ArrowRight', 'Escape']) await page.keyboard.press(key);
    expect(await slider.inputValue()).toBe(answer);

    const before = await page.evaluate(() => scrollY);
    await page.keyboard.press('ArrowDown');
    await expect.poll(() => page.evaluate(() => scrollY)).toBeGreaterThan(before);
  });

  test('takes ← only while it is in view, and only if no other figure is the reader’s', async () => {
    const page = await openPage('figure-7');
    const sliders = [await play(page, 'figure-7'), await play(page, 'persistent-state')] as const;
    const listMoved = async (focus: Locator, shownName: string, isCut = false): Promise<boolean[]> => {
      for (const slider of sliders) await slider.press('End');
      const before = await Promise.all(sliders.map((slider) => slider.inputValue()));
      await focus.focus();
      await page.locator(`#${shownName}`).evaluate((section) => section.scrollIntoView());
      // A figure sticks to the top of the window until the end of its section pushes it out.
      if (isCut) await page.evaluate(() => scrollBy(0, 330));
      await page.keyboard.press('ArrowLeft');
      return Promise.all(sliders.map(async (slider, i) => (await slider.inputValue()) !== before[i]));
    };
    expect(await listMoved(sliders[0], 'persistent-state')).toEqual([false, true]);
    expect(await listMoved(sliders[1], 'figure-7')).toEqual([true, false]);
    expect(await listMoved(sliders[1], 'snapshots')).toEqual([false, false]);

    // This window shows both figures whole.
    await page.setViewportSize({ width: 1280, height: 1440 });
    expect(await listMoved(page.locator('#persistent-state figure'), 'figure-7')).toEqual([false, true]);
    expect(await listMoved(page.getByRole('button', { name: 'Switch theme' }), 'figure-7')).toEqual([true, false]);

    // The reader works with the first figure, although the window cuts off its top.
    expect(await listMoved(page.locator('#figure-7 figure'), 'figure-7', true)).toEqual([true, false]);
  });

  test('is taken over as a cluster with its moves, also at a violation, and no earlier cluster comes first', async () => {
    const page = await openPage('figure-7');
    await page.evaluate(() => {
      new MutationObserver(() => {
        const badge = document.querySelector('.app .verdict.off')?.textContent;
        if (badge !== undefined) document.body.dataset['firstBadge'] ??= badge;
      }).observe(document.body, { childList: true, subtree: true });
    });
    const expectCluster = async (): Promise<void> => {
      await page.locator('.app[aria-busy=false] .verdict.bad').waitFor();
      expect(await page.locator('.inspector-actions button').count()).toBeGreaterThan(0);
    };

    const sections = SECOND_PART.sections.filter(({ mutantName }) => mutantName !== undefined);
    for (const { name } of sampleRows(sections, 3)) {
      await goToSection(page, name);
      await play(page, name);
      const mark = await page.locator(`#${name} .rule-mark`).innerText();
      await page.evaluate(() => delete document.body.dataset['firstBadge']);
      await page.locator(`#${name}`).getByRole('link', { name: 'Take over' }).click();
      await expectCluster();
      expect(await page.locator('body').getAttribute('data-first-badge')).toContain(mark);
    }

    await page.getByRole('button', { name: /^Crash/ }).click();
    await page.getByText('Time is paused').waitFor();
    await page.getByRole('button', { name: 'Undo' }).click();
    await page.getByText('Undone').waitFor();
    await expectCluster();
    await page.reload();
    await expectCluster();
  });

  test.each([
    ['before the leader’s', 0, 'n1 leads'],
    ['before the election', 1, 'Restart n1'],
  ])('explains no election if the reader’s crash comes %s, and offers its run again', async (_, stepCount, state) => {
    const page = await openPage('five-servers');
    const section = page.locator('#five-servers');
    const explanation = section.getByText('The other four chose');
    await page.emulateMedia({ reducedMotion: 'no-preference' });
    await page.clock.install();
    await page.reload();
    const slider = await play(page, 'five-servers');
    await slider.press('Home');
    // The second press ends the motion of a step.
    for (let i = 0; i < 2 * stepCount; i++) await slider.press('ArrowRight');
    await section.getByRole('button', { name: 'Crash n5' }).click();
    await section.getByRole('button', { name: 'Restart n5' }).waitFor();
    // A figure without a run has nowhere to go, and must keep the crash.
    await page.keyboard.press('ArrowRight');

    for (const act of [() => page.clock.fastForward(60_000), () => page.reload()]) {
      await act();
      await section.getByText(state).waitFor();
      await section.getByRole('button', { name: 'Restart n5' }).waitFor();
      await section.getByText('The explanation appears here').waitFor();
      expect(await explanation.isVisible()).toBe(false);
    }

    await (await play(page, 'five-servers')).press('End');
    await explanation.waitFor();
    await section.getByRole('button', { name: 'Crash n5' }).waitFor();
  });

  test('begins again in every tab and entry of the history, but only if the reader confirms', async () => {
    const context = await browser.newContext({ reducedMotion: 'reduce' });
    const [page, otherTab] = [await context.newPage(), await context.newPage()];
    await goToSection(page, 'request-vote');
    await page.evaluate(() => localStorage.setItem('oxide-kv.progress', 'class=&solved=crash-the-leader'));
    await (await play(page, 'request-vote')).press('Home');
    await goToSection(otherTab, 'no-op');
    await play(otherTab, 'no-op');
    await page.bringToFront();
    await goToSection(page, 'committing');
    const choose = async (name: string): Promise<void> => {
      await page.locator('#committing').getByRole('button', { name: 'Contents' }).click();
      await page.getByRole('dialog').getByRole('button', { name }).dblclick();
    };
    const traces = '[data-solved=true], .prediction [aria-pressed=true], [type=range]:enabled';

    await choose('Begin again');
    await page.getByRole('button', { name: 'Cancel' }).click();
    await page.locator('#committing button:focus').waitFor();
    expect(await page.locator('#request-vote [aria-pressed=true]').count()).toBe(1);

    await choose('Begin again');
    await page.getByRole('button', { name: 'Yes, begin again' }).click();
    for (const tab of [page, otherTab]) await expect.poll(() => tab.locator(traces).count()).toBe(0);
    await page.goBack();
    await page.reload();
    await page.locator('#request-vote figure[aria-busy=false]').waitFor();
    expect(await page.locator(traces).count()).toBe(0);

    await play(page, 'request-vote');
    await page.locator('#request-vote [data-solved=true]').waitFor();
    await page.getByRole('button', { name: 'Levels' }).click();
    expect(await page.getByRole('img', { name: 'solved' }).count()).toBe(1);
  });

  test.each([320, 390, 1280])('moves no control from its first step to its last, at a width of %i', async (width) => {
    const page = await openPage('figure-7', width);
    const controls = page.locator('#figure-7 .transport :is(button, input, a)');
    const measure = (): Promise<unknown> =>
      controls.evaluateAll((all) =>
        all.map((each) => {
          const { x, y, width: widthPx, height } = each.getBoundingClientRect();
          return [x, y + scrollY, widthPx, height];
        }),
      );
    const boxes = await measure();
    const slider = await play(page, 'figure-7');
    await page.locator('#figure-7').getByRole('button', { name: 'Turn rule on' }).waitFor();
    expect((await slider.boundingBox())?.width).toBeGreaterThan(100);

    for (const key of ['Shift', 'ArrowLeft', 'Home', 'End']) {
      await slider.press(key);
      await page.evaluate(waitForFrames);
      expect(await measure(), key).toEqual(boxes);
    }
  });
});
