/**
 * Uses the built page under Firefox's own translator, and walks through the states of the levels that no other test
 * reaches. The other tests in a browser watch their views with the same probe.
 */

import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { at } from '../../../src/lib/assert.ts';
import { launchChromium, NEEDS_CHROMIUM } from '../../support/chromium.ts';
import { openFirefox } from '../../support/firefox.ts';
import { requirePrograms } from '../../support/requirements.ts';
import { sampleRows } from '../../support/tags.ts';
import { openWatchedPage, takeTranslationFaults } from './translation-probe.ts';

const PAGE = new URL('../../../dist/oxide-kv.html', import.meta.url);
const POLL_OPTIONS = { timeout: 90_000, interval: 100 };

/**
 * Starts Firefox's translator through an internal class of Firefox 153. Only the language model is replaced, by one
 * whose language is capitals. While the root has the attribute `data-held`, the model holds back its responses, as the
 * real one does while it loads.
 */
const START_TRANSLATOR = String.raw`
  const path = 'chrome://global/content/translations/translations-document.sys.mjs';
  const { TranslationsDocument, LRUCache } = ChromeUtils.importESModule(path);
  const root = window.document.documentElement;
  const toCapitals = (html) =>
    html.replaceAll(/<code.*?<\/code>|<[^>]*>|&\w+;|([a-z]+)/g, (part, word) => word?.toUpperCase() ?? part);
  const reply = (data) =>
    window.setTimeout(() => (root.hasAttribute('data-held') ? reply(data) : port.onmessage({ data })), 10);
  const port = {
    close() {},
    postMessage({ type, translationId, sourceText, cachedTranslation = null }) {
      if (type.endsWith('GetEngineStatusRequest')) {
        port.onmessage({ data: { type: 'TranslationsPort:GetEngineStatusResponse', status: 'ready' } });
      } else if (!type.includes('Cancel')) {
        root.setAttribute('data-requested', '');
        const targetText = sourceText === undefined ? cachedTranslation : toCapitals(sourceText);
        reply({ type: 'TranslationsPort:TranslationResponse', translationId, targetText });
      }
    },
  };
  const cache = new LRUCache({ sourceLanguage: 'en', targetLanguage: 'de' });
  const { innerWindowId } = window.windowGlobalChild;
  window.translator = new TranslationsDocument(window.document, 'en', 'de', innerWindowId, port, () => {}, () => {}, cache, false);
`;

/** Each scenario clicks these elements in turn. `prose` must be translated afterwards, and `literal` must not. */
const SCENARIOS = [
  {
    fragment: 'lecture/one-server',
    clicks: Array.from({ length: 6 }, () => 'header > button:last-child'),
    scope: '.lecture',
    prose: 'figcaption p',
    literal: '.picture',
  },
  {
    fragment: 'request-vote',
    clicks: ['#request-vote .prediction button', '#request-vote .transport button'],
    scope: '#request-vote',
    prose: '#request-vote :is(figcaption, .prediction, .outcome)',
    literal: '#request-vote .picture',
  },
  {
    fragment: at(LEVELS, 0).name,
    clicks: ['.inspector-actions button', '[data-hint]', '[data-log="2"] button', '.view-toggle', '.view-toggle'],
    scope: '.app',
    prose: '.goal, .feedback, .view-toggle, .lesson > .actions, aside p',
    literal: '.cluster, .logs, .fields',
  },
];

test.for(SCENARIOS)(
  'Firefox translates the prose of $fragment, which then says what the English page says',
  requirePrograms('firefox-esr'),
  async ({ fragment, clicks, scope, prose, literal }) => {
    const call = await openFirefox({ 'ui.prefersReducedMotion': 1 });
    const run = (inPage: (text: string) => unknown, text = ''): Promise<unknown> =>
      call('ExecuteScript', { script: `return (${String(inPage)})(...arguments)`, args: [text] });
    const read = async (selector: string): Promise<string> =>
      String(await run((query) => Array.from(document.querySelectorAll(query), (each) => each.textContent), selector));
    const waitFor = (selector: string): Promise<void> =>
      expect.poll(() => run((query) => document.querySelector(query) !== null, selector), POLL_OPTIONS).toBe(true);
    const waitForRest = (): Promise<void> => waitFor(`${scope}[aria-busy=false], ${scope} figure[aria-busy=false]`);
    const open = async (): Promise<void> => {
      // Firefox does not wait for the load if only the end of the address changes.
      await call('Navigate', { url: 'about:blank' });
      await call('Navigate', { url: `${PAGE.href}#${fragment}` });
      await waitForRest();
    };
    const click = async (selector: string): Promise<void> => {
      await run((query) => document.querySelector<HTMLElement>(query)?.click(), selector);
      await call('ExecuteAsyncScript', { script: 'requestAnimationFrame(() => setTimeout(arguments[0]))', args: [] });
      await waitForRest();
    };

    await open();
    const englishSteps = [];
    for (const selector of clicks) {
      await click(selector);
      englishSteps.push({ selector, text: await read(scope), literalText: await read(literal) });
    }
    await run(() => localStorage.clear());

    // The first click comes while the translations of the first screen are still under way.
    await open();
    await run(() => document.documentElement.setAttribute('data-held', ''));
    await call('ExecuteScript', { script: START_TRANSLATOR, args: [], sandbox: 'system' });
    await waitFor('[data-requested]');
    for (const { selector, text, literalText } of englishSteps) {
      await click(selector);
      await run(() => document.documentElement.removeAttribute('data-held'));

      // Code within the prose keeps its small letters.
      const readEnglishWords = async (): Promise<string[]> => {
        const code = await read(`:is(${prose}) code`);
        return ((await read(prose)).match(/[a-z]+/g) ?? []).filter((word) => !code.includes(word));
      };
      await expect.poll(readEnglishWords, POLL_OPTIONS).toEqual([]);
      expect((await read(scope)).toLowerCase(), selector).toBe(text.toLowerCase());
      expect(await read(literal), selector).toBe(literalText);
    }
  },
);

describe('the probe for translators', NEEDS_CHROMIUM, () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launchChromium();
  });
  afterEach(() => expect(takeTranslationFaults()).toEqual([]));
  afterAll(() => browser.close());

  async function openPage(fragment: string): Promise<Page> {
    const page = await openWatchedPage(browser, { viewport: { width: 1280, height: 720 }, reducedMotion: 'reduce' });
    onTestFinished(() => page.close());
    await page.goto(`${PAGE.href}#${fragment}`);
    await page.locator('.app[aria-busy=false]').waitFor();
    return page;
  }

  test.for([
    ['<p>n1 <b>leads</b></p>', 'p.firstChild.data = "n2 "', 'a text is changed'],
    ['<p>Run</p>', 'p.textContent = "Pause"', 'a text is changed'],
    ['<p>n1 <b>leads</b></p>', 'p.lastChild.remove()', 'beside a text'],
    ['<p><b>n1</b></p>', 'p.append(document.createElement("i"))', 'an inline element'],
    ['<p></p>', 'p.innerHTML = "<div><span class=wrapped-text></span> </div>"', 'a wrapped text'],
    ['<p></p>', 'p.innerHTML = "<table></table>"', 'it may be translated'],
    ['<p></p>', 'p.innerHTML = "<div translate=no><h1></h1></div>"', 'it cannot be translated'],
  ] as const)('reports it if %s is changed by %s', async ([html, change, fault]) => {
    const page = await openPage(at(LEVELS, 0).name);
    await page.evaluate(`document.querySelector('#root').insertAdjacentHTML('beforeend', '${html}')`);
    await page.evaluate(`{ const p = document.querySelector('#root > p'); ${change} }`);
    await expect.poll(takeTranslationFaults).toEqual([expect.stringContaining(fault)]);
  });

  test.for(sampleRows(LEVELS, 4))('finds nothing while "$title" is solved and replayed', async ({ name }) => {
    const page = await openPage(name);
    const click = async (selector: string): Promise<void> => {
      await page.locator(selector).first().dispatchEvent('click');
      await page.locator('.app[aria-busy=false]').waitFor();
    };
    const inspectEverything = async (): Promise<void> => {
      for (const key of ['m', 'm', '2', '1', 'v', 'ArrowLeft', 'v', 'v', 'ArrowRight']) await page.keyboard.press(key);
    };

    if ((await page.locator('.prediction button').count()) > 0) await click('.prediction button');
    while ((await page.locator('.app[data-solved=true]').count()) === 0) {
      await inspectEverything();
      await click('[data-hint]');
    }
    await inspectEverything();
    await click('.lesson > .actions .primary');
    await inspectEverything();
    for (const selector of ['.verdict', '[aria-label^=Glossary]']) {
      await click(selector);
      await click('.dialog-title .close');
      await page.locator('dialog').waitFor({ state: 'detached' });
    }
  });
});
