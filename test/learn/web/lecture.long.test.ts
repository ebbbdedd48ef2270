/** Gives the lecture with the keys of a presenter's remote. The votes are tested in classroom.long.test.ts. */

import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { FIRST_PART, PARTS, SECOND_PART } from '../../../src/learn/lessons/parts.ts';
import { formatSlideFragment, listSlides, type Slide } from '../../../src/learn/lessons/slides.ts';
import { PageServer } from '../../../src/learn/web/server/page-server.ts';
import { launchChromium, NEEDS_CHROMIUM } from '../../support/chromium.ts';
import { listSlideFaults, listSmallTexts } from './lecture-faults.ts';
import { openWatchedPage, takeTranslationFaults } from './translation-probe.ts';

const FILE_URL = new URL('../../../dist/oxide-kv.html', import.meta.url).href;
const SLIDE_COUNTS_MAX = new Map([
  [FIRST_PART, 140],
  [SECOND_PART, 82],
]);

/** Waits until the figure is at rest, and returns what the slide says and what its picture shows. */
function readSlide(page: Page): Promise<{ fragment: string; sentence: string | undefined; facts: string | undefined }> {
  return page.evaluate(async () => {
    while (document.querySelector('[aria-busy=true]') !== null) await new Promise(requestAnimationFrame);
    return {
      fragment: location.hash.slice(1),
      sentence: document.querySelector('figcaption > p')?.textContent,
      facts: document.querySelector('.picture')?.ariaLabel ?? undefined,
    };
  });
}

/** Returns the earlier slide whose picture a slide repeats. */
function findPictureSource({ chapter, kind }: Slide, earlierSlides: readonly Slide[]): Slide | undefined {
  return kind === 'step' ? undefined : earlierSlides.findLast((each) => each.chapter === chapter);
}

describe('the lecture', NEEDS_CHROMIUM, () => {
  let browser: Browser;
  const errors: Error[] = [];

  async function openPage(url: string, reducedMotion: 'reduce' | 'no-preference'): Promise<Page> {
    const page = await openWatchedPage(browser, { viewport: { width: 1280, height: 720 }, reducedMotion });
    page.on('pageerror', (error) => errors.push(error));
    onTestFinished(() => page.close());
    await page.goto(url);
    return page;
  }

  beforeAll(async () => {
    browser = await launchChromium();
  });
  afterEach(() => expect([...errors, ...takeTranslationFaults()]).toEqual([]));
  afterAll(() => browser.close());

  test('PageDown leads through all slides and PageUp back, and each slide can be read from afar', async () => {
    const server = await PageServer.start({ host: '127.0.0.1', port: 0 });
    onTestFinished(() => server.close());
    const page = await openPage(`${server.urls[0]}#teacher=${server.teacherToken}`, 'reduce');
    await page.getByRole('img', { name: /^QR code/ }).waitFor();
    const faults = await page.evaluate(listSlideFaults);
    const factsBySlide = new Map<Slide, string | undefined>();

    const turnTo = async (slide: Slide, key: string): Promise<string | undefined> => {
      await page.keyboard.press(key);
      const { fragment, sentence, facts } = await readSlide(page);
      expect(fragment).toBe(formatSlideFragment(slide));
      expect(sentence).toBe(slide.kind === 'end' ? undefined : slide.text.replaceAll(/[`*]/g, ''));
      for (const fault of await page.evaluate(listSlideFaults)) faults.push(`${key} to ${fragment}: ${fault}`);
      return facts;
    };

    const slides = listSlides(true);
    for (const slide of slides.slice(1)) factsBySlide.set(slide, await turnTo(slide, 'PageDown'));
    // Only a step changes the picture of a section, so nothing of the run is seen before it or lost after it.
    const jumps = slides.filter((slide, i) => {
      const source = findPictureSource(slide, slides.slice(0, i));
      return source !== undefined && factsBySlide.get(slide) !== factsBySlide.get(source);
    });
    expect(jumps.map(formatSlideFragment)).toEqual([]);

    // The way back is on an old projector, whose lines are shorter.
    await page.setViewportSize({ width: 1024, height: 768 });
    for (const slide of slides.slice(0, -1).toReversed()) {
      expect(await turnTo(slide, 'PageUp')).toBe(factsBySlide.get(slide));
    }
    expect(faults).toEqual([]);
  });

  test.each(PARTS)('"$title" is short, keeps no picture for more than three slides, and prints', async (part) => {
    const slides = listSlides(false, part);
    expect(slides.length).toBeLessThanOrEqual(SLIDE_COUNTS_MAX.get(part) ?? 0);

    // Nothing has been recorded yet, so printing has to do that by itself.
    const page = await openPage(`${FILE_URL}#lecture/${part.name}`, 'reduce');
    await page.getByText(`1 / ${slides.length}`).waitFor();
    const printed = await page.evaluateHandle(() => {
      const paper = { pictures: [] as string[] };
      const readPictures = (): void => {
        const stages = document.querySelectorAll('.printed .lecture-stage');
        paper.pictures = [...stages].map((stage) => stage.firstElementChild?.innerHTML ?? '');
      };
      addEventListener('afterprint', readPictures, { capture: true });
      return paper;
    });
    const pdf = await page.pdf({ preferCSSPageSize: true });
    expect(pdf.toString('latin1').match(/\/MediaBox \[0 0 960 540\]/g)).toHaveLength(slides.length);

    const { pictures } = await printed.jsonValue();
    expect(pictures.filter((picture) => picture !== '')).toHaveLength(slides.length);
    const fourthSlides = slides.filter((_, i) => i >= 3 && new Set(pictures.slice(i - 3, i + 1)).size === 1);
    expect(fourthSlides.map(formatSlideFragment)).toEqual([]);
  });

  test('B and the full stop blank the screen, and Home and End go to the ends', async () => {
    const page = await openPage(`${FILE_URL}#lecture/conflicting-entries/step-1`, 'reduce');
    await page.locator('.row-server', { hasText: /^n2.*leader$/ }).waitFor();
    const slide = await readSlide(page);
    const blank = page.getByRole('button', { name: 'Show the slide again' });
    for (const [onKey, offKey] of [
      ['b', '.'],
      ['.', 'PageDown'],
    ] as const) {
      await page.keyboard.press(onKey);
      expect(await blank.boundingBox()).toEqual({ x: 0, y: 0, width: 1280, height: 720 });
      await page.keyboard.press(offKey);
      await blank.waitFor({ state: 'detached' });
      expect(await readSlide(page)).toEqual(slide);
    }

    const { length } = listSlides(false);
    await page.keyboard.press('End');
    await page.getByText(`${length} / ${length}`).waitFor();
    await page.keyboard.press('Home');
    await page.getByText(`1 / ${length}`, { exact: true }).waitFor();
  });

  test('free play and a level can be read from afar, if the lecture has opened them', async () => {
    const page = await openPage(`${FILE_URL}#lecture/conflicting-entries/rule-1`, 'reduce');
    await page.getByRole('link', { name: 'Take over' }).click();
    await page.locator('.app[aria-busy=false]').waitFor();
    expect(await page.evaluate(listSmallTexts)).toEqual([]);

    await page.goto(`${FILE_URL}#lecture/levels`);
    await page.getByRole('link', { name: 'Solve Figure 8 together' }).click();
    await page.getByRole('heading', { name: 'Figure 8' }).waitFor();
    expect(await page.evaluate(listSmallTexts)).toEqual([]);
    await page.getByRole('button', { name: 'Diagram' }).click();
    await page.locator('.figure-steps').waitFor();
    expect(await page.evaluate(listSmallTexts)).toEqual([]);

    await page.goto(`${FILE_URL}#one-server`);
    await page.getByRole('link', { name: 'Free play' }).click();
    await page.locator('.app:not(.projected)').waitFor();
  });

  test.each([
    ['stale-read/answer-1', 'Rule off: majority for reads'],
    ['timing/rule-1', 'Rule on: timeout ≫ round trip'],
  ])('"Take over" keeps the badge of %s', async (place, badge) => {
    const page = await openPage(`${FILE_URL}#lecture/${place}`, 'reduce');
    await page.locator('.rule-mark', { hasText: badge }).waitFor();
    await page.getByRole('link', { name: 'Take over' }).click();
    expect(await page.locator('.differences').innerText()).toBe(badge);
  });

  test('it works from the file, plays a step, and keeps its place after a reload and "Take over"', async () => {
    const page = await openPage(FILE_URL, 'no-preference');
    await page.context().setOffline(true);
    await page.getByRole('link', { name: 'Lecture' }).click();

    // The keys turn the slides, wherever the focus is.
    await page.getByRole('combobox').focus();
    await page.getByRole('combobox').selectOption('election-timeout');
    await page.keyboard.press('ArrowRight');
    await page.getByRole('button', { name: 'Previous' }).focus();
    for (const key of ['Space', 'ArrowDown', 'ArrowDown', 'ArrowUp', 'ArrowLeft']) await page.keyboard.press(key);
    expect((await readSlide(page)).fragment).toBe('lecture/election-timeout/step-1');

    await page.goto(`${FILE_URL}#lecture/election-timeout/question-1`);
    await page.getByText('show of hands').waitFor();
    const question = await readSlide(page);
    const isMoving = await page.evaluate(async () => {
      dispatchEvent(new KeyboardEvent('keydown', { key: 'PageDown' }));
      while (!location.hash.includes('step')) await new Promise(requestAnimationFrame);
      return document.querySelector('figure')?.ariaBusy;
    });
    expect(isMoving).toBe('true');
    const step = await readSlide(page);
    expect(step.fragment).toBe('lecture/election-timeout/step-1');
    expect(step.facts).not.toBe(question.facts);

    await page.reload();
    await page.getByRole('link', { name: 'Take over' }).waitFor();
    expect(await readSlide(page)).toEqual(step);
    await page.getByRole('link', { name: 'Take over' }).click();
    await page.getByRole('link', { name: 'Back to the lecture' }).click();
    await page.getByRole('link', { name: 'Take over' }).waitFor();
    expect(await readSlide(page)).toEqual(step);
  });
});
