/** Uses the built page in Firefox, which prints without running the microtasks of `beforeprint`. */

import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { FIRST_PART, listRuns, type Part, SECOND_PART } from '../../../src/learn/lessons/parts.ts';
import { listSlides } from '../../../src/learn/lessons/slides.ts';
import { openFirefox } from '../../support/firefox.ts';
import { requirePrograms } from '../../support/requirements.ts';

const PAGE = new URL('../../../dist/oxide-kv.html', import.meta.url);
const OPTIONS = { ...requirePrograms('firefox-esr', 'pdftotext'), timeout: 300_000 };
const POLL_OPTIONS = { timeout: 90_000, interval: 200 };
/** This is 1280 × 720 pixels, in centimetres. */
const SLIDE_PAPER = { page: { width: 33.87, height: 19.05 } };
const NOT_READY = 'Please print again';

declare global {
  interface Window {
    runCount: number;
  }
}

/** Each simulated run ends by compressing its link. A print cannot tell how far the page is, since it starts the rest. */
function countRuns(): void {
  window.runCount = 0;
  window.CompressionStream = class extends CompressionStream {
    constructor(format: CompressionFormat) {
      super(format);
      window.runCount++;
    }
  };
}

test('Firefox plays a section and a link, and prints the essay and the lecture', OPTIONS, async () => {
  const call = await openFirefox();
  const run = (inPage: (text: string) => unknown, text = ''): Promise<unknown> =>
    call('ExecuteScript', { script: `return (${String(inPage)})(...arguments)`, args: [text] });
  const waitFor = (selector: string): Promise<void> =>
    expect.poll(() => run((query) => document.querySelector(query) !== null, selector), POLL_OPTIONS).toBe(true);
  const click = async (selector: string): Promise<void> => {
    await waitFor(selector);
    await run((query) => document.querySelector<HTMLElement>(query)?.click(), selector);
  };
  const print = async (settings = {}): Promise<string> => {
    const input = Buffer.from(String(await call('Print', settings)), 'base64');
    return execFileSync('pdftotext', ['-', '-'], { input, encoding: 'utf8' });
  };
  const openAndWaitForRuns = async (fragment: string, { sections }: Part): Promise<void> => {
    await run((hash) => {
      window.runCount = 0;
      location.hash = hash;
    }, fragment);
    await expect.poll(() => run(() => window.runCount), POLL_OPTIONS).toBe(sections.flatMap(listRuns).length);
  };
  await call('Navigate', { url: `${PAGE.href}#sheet` });
  await run(countRuns);

  await openAndWaitForRuns('one-server', FIRST_PART);
  await click('#one-server > button, #one-server .prediction button');
  await waitFor('#one-server [data-solved=true]');
  const essay = await print();
  expect(essay).toContain('follower');
  expect(essay).not.toContain(NOT_READY);

  await click('#one-server .transport a[href]');
  await waitFor('.app[aria-busy=false] .server.is-crashed');

  await openAndWaitForRuns(`lecture/${SECOND_PART.name}`, SECOND_PART);
  // The last run has been counted, but its recording is complete only when its slide has a picture.
  await run((hash) => (location.hash = hash), `lecture/${SECOND_PART.sections.at(-1)?.name}`);
  await waitFor('.lecture .picture svg');
  const lecture = await print(SLIDE_PAPER);
  expect(lecture.match(/\f/g)).toHaveLength(listSlides(false, SECOND_PART).length);
  expect(lecture).not.toContain(NOT_READY);

  await run((hash) => (location.hash = hash), SECOND_PART.sections[0]?.name);
  await waitFor('.essay #figure-7');
  // The PDF has a ligature in "off".
  const secondPart = (await print()).normalize('NFKC');
  expect(secondPart).not.toContain(NOT_READY);
  expect(secondPart.match(/Rule\s+off/g)).toHaveLength(SECOND_PART.sections.filter(({ rerun }) => rerun).length);

  // A phone records nothing ahead, so its first print has to say what is missing.
  await call('SetWindowRect', { width: 500, height: 800 });
  await call('Navigate', { url: `${PAGE.href}?phone` });
  expect(await print()).toContain(NOT_READY);
  await expect.poll(() => print(), POLL_OPTIONS).not.toContain(NOT_READY);
});
