/** The page as a file, and in a browser where there is one. */
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { levelAddress } from '../../../src/demo/old-web/level-link.ts';
import { type SharedRun, runOfText, textOfRun } from '../../../src/sim/time-travel/run-text.ts';
import { breaker } from '../../../src/sim/mutants/index.ts';
import { VirtualCluster } from '../../../src/sim/time-travel/virtual-cluster.ts';
import { Typist } from '../old-tui/typist.ts';
import { Chromium, NEEDS_CHROMIUM } from './chromium.ts';

const url = new URL('../../../dist/oxide-kv.html', import.meta.url);
const html = readFileSync(url, 'utf8');
const [, script = ''] = /<script>([^]*)<\/script>/.exec(html) ?? [];

describe('oxide-kv.html', () => {
  test('is small, and has all that it needs', () => {
    expect(html.length).toBeLessThan(1_000_000);
    const elsewhere = /(?:\ssrc=|<link[^>]*href="(?!data:)|@import|url\(|import\()/;
    expect(elsewhere.exec(html)).toBeNull();
    // The name of SVG, and that of an author: nobody asks them for anything.
    const names = new Set(html.match(/https?:\/\/[\w.-]+/g));
    expect(names).toEqual(new Set(['http://www.w3.org', 'https://feross.org']));
  });

  test('runs no text as a program, and lets nothing in that does', () => {
    expect(/\beval\(|new Function\(|document\.write/.exec(script)).toBeNull();
    const hash = createHash('sha256').update(script).digest('base64');
    expect(html).toContain(`default-src 'none'; script-src 'sha256-${hash}'; style-src`);
  });
});

/** A run that breaks a rule of which only later versions know. */
async function futureRun(): Promise<string> {
  const cluster = await VirtualCluster.start({ breaker, nodes: 3, seed: 1 });
  const run = await runOfText(await cluster.time.share());
  await cluster.stop();
  return await textOfRun({ ...run, broken: 'sleeps-on-sundays' });
}

describe('oxide-kv.html in Chromium, from a file', NEEDS_CHROMIUM, () => {
  let browser: Chromium;

  beforeAll(async () => {
    browser = await Chromium.open({ width: 1280, height: 720 });
  });

  afterAll(async () => {
    expect(browser.problems).toEqual([]);
    expect(browser.requests.filter((each) => !each.startsWith('file:'))).toEqual([]);
    await browser.close();
  });

  async function open(name: string): Promise<void> {
    await browser.goTo('about:blank');
    await browser.goTo(`${url.href}${name}`);
    await browser.until(`document.querySelector('#still svg') !== null`);
  }

  /** The run as the page gives it to others. */
  async function shared(): Promise<SharedRun> {
    await browser.press('y');
    await browser.until(`document.querySelector('#title').textContent === 'This run'`);
    const run = await runOfText(String(await browser.ask('location.href')));
    await browser.press('Escape');
    return run;
  }

  test('a run of the terminal is the same one there, to the last bit, and back', async () => {
    const typist = await Typist.sitDown({ nodes: 3, seed: 7 });
    await typist.say(
      'run until leader',
      'write color red',
      'run 300ms',
      'crash n1',
      'run 2s',
      'restart n1',
      'run 1s',
    );
    const text = await typist.cluster.time.share();
    await typist.leave();
    await open(`#${text}`);
    const endMs = (await runOfText(text)).position.atMs;
    await browser.until(
      `document.querySelector('#clock').textContent === 'time stopped ${(endMs / 1000).toFixed(3)} s'`,
    );
    const here = await shared();
    expect(here.position).toEqual((await runOfText(text)).position);
    await browser.press('c');
    await browser.until(`document.querySelector('#still .down') !== null`);
    await browser.press('>', '>');
    await browser.until(`document.querySelector('#clock').textContent.startsWith('time stopped')`);
    const there = await shared();
    expect(there.acts.length).toBeGreaterThan(here.acts.length);
    const cluster = await VirtualCluster.start({ breaker, ...there, isToPlay: true });
    // Rejects when the hash of the page is another one.
    await cluster.play(there);
    expect(cluster.hash).toBe(there.position.hash);
    await cluster.stop();
  });

  test('it begins with a cluster at work, whose promises break when a rule is off', async () => {
    const offers = (key: string): Promise<void> =>
      browser.until(`document.querySelector('#offers [data-key=${key}]') !== null`);
    const counts = (form: RegExp): Promise<void> =>
      browser.until(`${form.toString()}.test(document.querySelector('#promises').textContent)`);
    await open('');
    await offers('C');
    await counts(/^[1-9]\d* promises kept · 0 broken$/);
    await browser.ask(`document.querySelector('#offers [data-key=C]').focus() ?? 0`);
    await browser.press('C');
    await browser.until(`document.querySelector('#still .down[data-node="3"]') !== null`);
    await offers('r');
    // There are other buttons now, and who goes by Tab is where they were.
    expect(await browser.ask('document.activeElement.dataset.key')).toBe('C');
    await browser.click('#offers [data-key=r]');
    await browser.until(`document.querySelector('#still .down') === null`);
    await offers('N');
    await browser.click('#offers [data-key=N]');
    await offers('P');
    await browser.click('#offers [data-key=P]');
    await counts(/ [1-9]\d* broken$/);
    await browser.until(`document.querySelector('#said').textContent.includes('Proof: a client was told')`);
    expect(await browser.ask('location.hash')).toBe('#two-are-enough');
    await browser.click('#offers .main');
    await browser.until(`location.hash === '#three-of-five'`);
    await counts(/ 0 broken$/);
  });

  test('the tour is led by keys, buttons and clicks', async () => {
    await open('#tour-1');
    await browser.press('Enter');
    await browser.until(`document.querySelector('#title').textContent.startsWith('Tour, 2 ')`);
    await browser.click(`#still [data-node='3'] .name`);
    // The only thing to choose there is chosen at once.
    await browser.until(`document.querySelector('#said .good')?.textContent.startsWith('Right')`);
    await browser.click('#offers .main');
    await browser.until(`document.querySelector('#title').textContent.startsWith('Tour, 3 ')`);
    expect(await browser.ask(`document.querySelectorAll('#moves [data-message]').length`)).toBeGreaterThan(3);
  });

  test('a click offers what can be done, and the line of time leads to every moment', async () => {
    await open('#free');
    await browser.press('>');
    await browser.until(`/^time stopped 0\\.[1-9]/.test(document.querySelector('#clock').textContent)`);
    await browser.click(`#still [data-node='2'] .name`);
    await browser.until(`document.querySelector('#menu > div button') !== null`);
    const names = await browser.ask(
      `[...document.querySelectorAll('#menu > div button')].map((each) => each.textContent)`,
    );
    expect(names).toEqual(['crash', 'restart', 'freeze', 'cut', 'write', 'read']);
    await browser.click('#menu button');
    await browser.until(`document.querySelector('#still .down[data-node="2"]') !== null`);
    expect(await browser.ask(`document.querySelector('#menu').matches(':popover-open')`)).toBe(false);
    await browser.ask(
      `(() => { const line = document.querySelector('#moment'); line.value = 0; line.dispatchEvent(new Event('input')); })()`,
    );
    await browser.until(`document.querySelector('#clock').textContent === 'the past 0.000 s'`);
    // The picture follows with the next frame.
    await browser.until(`document.querySelector('#still .down') === null`);
  });

  test('the address keeps the place and what is done, so that reload and Back lead there', async () => {
    const isAt = (title: string): Promise<void> =>
      // On the way there the title is seen already, and nothing can be done.
      browser.until(
        `document.querySelector('#title').textContent === '${title}' && document.querySelector('#offers button') !== null`,
      );
    const hash = (): Promise<unknown> => browser.ask('location.hash');
    await open('#two-kings');
    await isAt('Two kings, 2 of 23');
    await browser.press('3', 'z', ' ');
    await browser.until(`document.querySelector('#said .good')?.textContent === 'Done: 1 act, par 1.'`);
    expect(await hash()).toBe('#two-kings+3');
    await browser.press('Enter');
    await isAt('Five can be too few, 3 of 23');
    await browser.reload();
    await isAt('Five can be too few, 3 of 23');
    expect(await hash()).toBe('#five-can-be-too-few+3');
    await browser.ask('history.back()');
    await isAt('Two kings, 2 of 23');
    expect(await hash()).toBe('#two-kings+3');
  });

  test('a level in a link is played, and stays in the address', async () => {
    const level = await levelAddress(
      '# Away with n1\n# cluster: 3 nodes, seed 1, n1 n2 first\n# tools: crash\n# text: Make n2 the leader.\n# goal: leader n2\n# hint: n1?\n# why: n1 was silent.\nrun until leader n1\n# you\ncrash n1\nrun until leader n2',
    );
    await open(`#${level}`);
    await browser.until(`document.querySelector('#said').textContent.includes('Make n2 the leader')`);
    // The text is there before the nodes are.
    await browser.until(`document.querySelector('#offers [data-key=c]') !== null`);
    // Whether or not an act sets time going.
    await browser.press('1', 'c', ':', ...Array.from('run until leader n2'), 'Enter');
    await browser.until(`document.querySelector('#said').textContent.includes('n1 was silent')`);
    expect(await browser.ask('location.hash')).toBe(`#${level}`);
  });

  test.each([
    ['is damaged', 'Cannot read this run', async () => 'okv1.x'],
    ['names a rule that this version does not know', 'There is no broken rule', futureRun],
  ])('a link that %s says so, and leads on', async (_, why, link) => {
    await browser.goTo('about:blank');
    await browser.goTo(`${url.href}#${await link()}`);
    await browser.until(`document.querySelector('#said').textContent.startsWith('${why}')`);
    await browser.click('#offers .main');
    await browser.until(`document.querySelector('#title').textContent === 'Try to make it lose a promise'`);
  });

  /** The texts that leave their boxes. */
  const OUTSIDE = `[...document.querySelectorAll('.entry > text:last-child, .asked text, .told:not(.lost) text, .pill + text')].filter((said) => {
    const [box, own] = [said.parentNode.querySelector('rect').getBBox(), said.getBBox()];
    return own.x < box.x || own.x + own.width > box.x + box.width;
  }).map((said) => said.textContent)`;

  test('texts in the picture fit their boxes', async () => {
    await open('#10');
    await browser.until(`document.querySelectorAll('#offers .main').length === 3`);
    await browser.press('3');
    await browser.until(`document.querySelector('.asked text').textContent === 'blue: unknown'`);
    expect(await browser.ask(OUTSIDE)).toEqual([]);
    await browser.press('Escape', 'h', 'w', ...Array.from('color Größenwahn'), 'Enter');
    await browser.until(
      `[...document.querySelectorAll('.entry.safe')].some((each) => each.textContent.includes('Größe'))`,
    );
    expect(await browser.ask(OUTSIDE)).toEqual([]);
  });

  test('who listens hears everything in the picture, and once', async () => {
    await open('#10');
    // The offers of a step may appear before the picture has caught up with the cluster.
    await browser.until(
      `document.querySelector('#still [aria-label*="color blue via n3: waiting"]') !== null`,
    );
    await browser.until(`document.querySelector('#still [aria-label*="n3: leader, cut off"]') !== null`);
    const said = await browser.ask(
      `[...document.querySelectorAll('#still [aria-label]')].map((each) => each.getAttribute('aria-label')).join('; ')`,
    );
    expect(said).toContain('n3: leader, cut off, term 1');
    expect(said).toContain('color=blue not safe yet');
    expect(said).toContain('Client: write color blue via n3: waiting');
    const others = `[...document.querySelectorAll('#still text')].filter((each) => !each.closest('[aria-hidden]')).map((each) => each.textContent)`;
    expect(await browser.ask(others)).toEqual(['client']);
  });

  test('what is typed goes to the node that was clicked', async () => {
    await open('#free');
    await browser.press(' ');
    await browser.until(`document.querySelector('#still .leader') !== null`);
    await browser.press('3', 'w');
    await browser.until(`document.activeElement.id === 'prompt'`);
    await browser.press(...Array.from('fruit <b>fig</b>'), 'Enter');
    await browser.until(
      `document.querySelector('#lines').textContent.includes('write fruit <b>fig</b> via n3')`,
    );
  });
});

test('the file is where the package says', () => {
  expect(fileURLToPath(url)).toBe(fileURLToPath(import.meta.resolve('#page')));
});
