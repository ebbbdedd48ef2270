/** Prints the sheet and the essay in Chromium, and opens them as a student whose teacher withholds the answers. */

import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { SECTIONS } from '../../../src/learn/lessons/essay.ts';
import { EXAM_QUESTIONS } from '../../../src/learn/lessons/exam.ts';
import { ALL_SECTIONS } from '../../../src/learn/lessons/parts.ts';
import { PageServer } from '../../../src/learn/web/server/page-server.ts';
import { launchChromium, NEEDS_CHROMIUM } from '../../support/chromium.ts';
import { announce } from './teacher.ts';
import { openWatchedPage, takeTranslationFaults } from './translation-probe.ts';

const PAGE = new URL('../../../dist/oxide-kv.html', import.meta.url);

async function countPrintedPages(page: Page, format: string): Promise<number | undefined> {
  const pdf = await page.pdf({ format });
  return pdf.toString('latin1').match(/\/Type \/Page\b/g)?.length;
}

describe('the sheet and the printed essay', NEEDS_CHROMIUM, () => {
  let browser: Browser;
  let page: Page;
  beforeAll(async () => {
    browser = await launchChromium();
    page = await openWatchedPage(browser, { viewport: { width: 390, height: 664 }, reducedMotion: 'reduce' });
  });
  afterEach(() => expect(takeTranslationFaults()).toEqual([]));
  afterAll(() => browser.close());

  test('the essay leads to the sheet, which fits a phone, prints on three pages and links back', async () => {
    await page.goto(`${PAGE.href}#safety-properties`);
    await page.getByRole('link', { name: 'Open for printing' }).press('Enter');
    await page.getByRole('heading', { name: 'Raft on three pages' }).waitFor();
    expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(390);
    expect(await countPrintedPages(page, 'A4')).toBe(3);
    expect(await countPrintedPages(page, 'Letter')).toBe(3);

    await page.locator('p', { hasText: 'Election restriction.' }).getByRole('link', { name: 'Essay' }).press('Enter');
    await page.locator('#election-restriction .figure[aria-busy=false]').waitFor();
  });

  test('printing draws every figure, from the same run that scrolling would have recorded', async () => {
    const takeOverLink = page.locator('#figure-8-overwritten .transport a[href]');
    await page.goto(`${PAGE.href}#figure-8-overwritten`);
    const sharedRun = await takeOverLink.getAttribute('href');

    await page.goto(PAGE.href);
    await page.locator('#one-server .figure[aria-busy=false]').waitFor();
    expect(await page.locator('#figure-8-overwritten .figure').getAttribute('aria-busy')).toBe('true');
    // A listener that is added now runs after those of the page.
    const printed = await page.evaluateHandle(() => {
      const pictures = { count: 0 };
      addEventListener('beforeprint', () => {
        pictures.count = document.querySelectorAll('.figure .picture:has(svg)').length;
      });
      return pictures;
    });
    await page.pdf({ pageRanges: '1' });
    expect(await printed.jsonValue()).toEqual({ count: SECTIONS.length });
    expect(await takeOverLink.getAttribute('href')).toBe(sharedRun);
  });

  test('neither gives away what a teacher withholds', async () => {
    const server = await PageServer.start({ host: '127.0.0.1', port: 0 });
    onTestFinished(() => server.close());
    const reveal = (lessons: readonly { name: string }[]): Promise<unknown> =>
      announce(server, lessons.map(({ name }) => `reveal=${name}`).join('&'));
    await reveal([]);
    await page.emulateMedia({ media: 'print' });

    await page.goto(`${server.urls[0]}#safety-properties`);
    await page.getByText('The rules appear here').waitFor();
    expect(await page.locator('#five-servers .outcome p').isVisible()).toBe(true);
    expect(await page.locator('#election-timeout .outcome p').isVisible()).toBe(false);
    expect(await page.locator('[data-printed-right=true]').count()).toBe(0);
    await page.goto(`${server.urls[0]}#sheet`);
    await page.locator('.sheet').getByText('The rules appear here').waitFor();
    expect(await page.locator('.sheet-columns').count()).toBe(0);

    await reveal(SECTIONS);
    await page.getByText('Election restriction.').waitFor();
    expect(await page.getByText('Joint consensus.').count()).toBe(0);
    await reveal(ALL_SECTIONS);
    await page.getByText('Serial numbers.').first().waitFor();
    const answers = page.getByRole('region', { name: 'Answers' }).getByRole('listitem');
    await answers.nth(EXAM_QUESTIONS.length - 1).waitFor();
  });
});
