/** Drives Chromium and Firefox through one interface, for the tests that must pass in both. */

import { onTestFinished } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { launchChromium, NEEDS_CHROMIUM } from '../../support/chromium.ts';
import { openFirefox } from '../../support/firefox.ts';
import { requirePrograms } from '../../support/requirements.ts';

/** WebDriver names the keys by private characters. */
const WEBDRIVER_KEYS = { Tab: '\uE004', Enter: '\uE007', ArrowLeft: '\uE012' };

type Script = (text: string) => unknown;

/** A page, or the frame in it. */
export interface View {
  readonly press: (key: keyof typeof WEBDRIVER_KEYS) => Promise<unknown>;
  readonly run: (script: Script, text?: string) => Promise<unknown>;
}

/** What the tests need of a browser. */
export interface Driver extends View {
  readonly open: (url: string) => Promise<unknown>;
  readonly go: (where: 'Back' | 'Forward' | 'Refresh') => Promise<unknown>;
  readonly resize: (width: number, height: number) => Promise<unknown>;
  readonly print: () => Promise<unknown>;
  readonly frame: View;
}

async function driveChromium(): Promise<Driver> {
  const browser = await launchChromium();
  onTestFinished(() => browser.close());
  const page = await browser.newPage({ viewport: { width: 1366, height: 730 } });
  const moves = { Back: () => page.goBack(), Forward: () => page.goForward(), Refresh: () => page.reload() };
  const press: View['press'] = (key) => page.keyboard.press(key);
  return {
    open: (url) => page.goto(url),
    go: (where) => moves[where](),
    resize: (width, height) => page.setViewportSize({ width, height }),
    print: () => page.pdf({ pageRanges: '1' }),
    press,
    run: (script, text = '') => page.evaluate(script, text),
    frame: { press, run: (script, text = '') => at(page.frames(), 1).evaluate(script, text) },
  };
}

async function driveFirefox(): Promise<Driver> {
  const call = await openFirefox();
  const run: View['run'] = (script, text = '') =>
    call('ExecuteScript', { script: `return (${String(script)})(...arguments)`, args: [text] });
  const press: View['press'] = (key) => {
    const actions = ['keyDown', 'keyUp'].map((type) => ({ type, value: WEBDRIVER_KEYS[key] }));
    return call('PerformActions', { actions: [{ type: 'key', id: 'keyboard', actions }] });
  };
  const actInFrame = async (act: () => Promise<unknown>): Promise<unknown> => {
    await call('SwitchToFrame', { id: 0, focus: false });
    try {
      return await act();
    } finally {
      await call('SwitchToParentFrame', {});
    }
  };

  return {
    open: (url) => call('Navigate', { url }),
    go: (where) => call(where, {}),
    resize: (width, height) => call('SetWindowRect', { width, height }),
    print: () => call('Print', { pageRanges: ['1'] }),
    press,
    run,
    frame: { press: (key) => actInFrame(() => press(key)), run: (...args) => actInFrame(() => run(...args)) },
  };
}

/** The name of each browser, the options of its tests, and the function that starts it for the current test. */
export const BROWSERS = [
  ['Chromium', NEEDS_CHROMIUM, driveChromium],
  ['Firefox', requirePrograms('firefox-esr'), driveFirefox],
] as const;
