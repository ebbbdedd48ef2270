/** Drives the Chromium on the PATH with Playwright. */
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Browser, type Page, chromium } from 'playwright-core';
import { assert } from '../../src/lib/assert.ts';
import { skipBecause } from './requirements.ts';

const EXECUTABLE_NAMES = ['chromium', 'chromium-browser', 'google-chrome', 'chrome'];

/** This is undefined if Chromium is not installed. */
const CHROMIUM_PATH: string | undefined = (process.env['PATH'] ?? '')
  .split(delimiter)
  .flatMap((folder) => EXECUTABLE_NAMES.map((name) => join(folder, name)))
  .find((path) => existsSync(path));

/** Options that skip a suite on a machine without Chromium. */
export const NEEDS_CHROMIUM = skipBecause(CHROMIUM_PATH === undefined ? 'not installed: chromium' : undefined);

const FLAGS = ['--disable-gpu', '--disable-quic'];
const POLL_MS = 15;

/** Starts a browser without pages. The caller closes it. */
export function launchChromium(): Promise<Browser> {
  assert(CHROMIUM_PATH !== undefined, 'Chromium is not installed');
  return chromium.launch({ executablePath: CHROMIUM_PATH, args: FLAGS });
}

export interface ScreenOptions {
  readonly width: number;
  readonly height: number;
  readonly isDark?: boolean;
}

/** One page in a browser of its own. */
export class Chromium {
  /** The page's exceptions, failed requests and log messages. */
  readonly problems: string[] = [];
  /** The URLs that the page has requested. */
  readonly requests: string[] = [];
  readonly #browser: Browser;
  readonly #page: Page;

  private constructor(browser: Browser, page: Page) {
    this.#browser = browser;
    this.#page = page;
    page.on('request', (request) => this.requests.push(request.url()));
    page.on('pageerror', (error) => this.problems.push(String(error)));
    page.on('console', (message) => this.problems.push(message.text()));
  }

  /** Starts a browser. It accepts any certificate, since the tests sign their own. */
  static async open({ width, height, isDark = false }: ScreenOptions): Promise<Chromium> {
    const browser = await launchChromium();
    const page = await browser.newPage({
      viewport: { width, height },
      isMobile: width < 600,
      colorScheme: isDark ? 'dark' : 'light',
      ignoreHTTPSErrors: true,
    });
    return new Chromium(browser, page);
  }

  async goTo(url: string): Promise<void> {
    await this.#page.goto(url, { waitUntil: 'commit' });
  }

  async reload(): Promise<void> {
    await this.#page.reload();
  }

  /** Evaluates an expression in the page. */
  evaluate(expression: string): Promise<unknown> {
    return this.#page.evaluate(expression);
  }

  /**
   * Waits until an expression is true in the page, even across navigations. Playwright's `waitForFunction` cannot be
   * used, because it needs `eval` for a string, which the content security policy of the page forbids.
   */
  async waitUntil(expression: string, timeoutMs = 20_000): Promise<void> {
    const deadlineMs = performance.now() + timeoutMs;
    while (performance.now() < deadlineMs) {
      // The expression throws while its elements are missing, and during a navigation.
      if ((await this.evaluate(`Boolean(${expression})`).catch(() => false)) === true) return;
      await sleep(POLL_MS);
    }
    const text = await this.#page.innerText('body');
    throw new Error(`Still false after ${timeoutMs} ms: ${expression}; the page says: ${text}`);
  }

  /** Presses and releases keys, which are named as in `KeyboardEvent.key`. */
  async press(...keys: readonly string[]): Promise<void> {
    for (const key of keys) {
      if (/^[ -~]+$/.test(key)) await this.#page.keyboard.press(key);
      else await this.#pressNonAsciiKey(key);
    }
  }

  /** Uses the DevTools protocol, because Playwright knows only the keys of a US keyboard. */
  async #pressNonAsciiKey(key: string): Promise<void> {
    const session = await this.#page.context().newCDPSession(this.#page);
    await session.send('Input.dispatchKeyEvent', { type: 'keyDown', key, text: key });
    await session.send('Input.dispatchKeyEvent', { type: 'keyUp', key });
    await session.detach();
  }

  /** Clicks the first element with this selector. */
  click(selector: string): Promise<void> {
    return this.#page.locator(selector).first().click();
  }

  close(): Promise<void> {
    return this.#browser.close();
  }
}
