/** A figure of the essay stays at the step that the reader has chosen, and its controls stay where they are. */

import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { launchChromium, NEEDS_CHROMIUM } from '../../support/chromium.ts';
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
