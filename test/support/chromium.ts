/** Drives the Chromium on the PATH with Playwright. */
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Browser, type Page, chromium } from 'playwright-core';
import { assert } from '../../src/lib/assert.ts';
import { skipBecause } from './requirements.ts';

const NAMES = ['chromium', 'chromium-browser', 'google-chrome', 'chrome'];

/** The path of Chromium, or undefined if it is not installed. */
const CHROMIUM: string | undefined = (process.env['PATH'] ?? '')
  .split(delimiter)
  .flatMap((folder) => NAMES.map((name) => join(folder, name)))
  .find((path) => existsSync(path));

/** Options that skip a suite on a machine without Chromium. */
export const NEEDS_CHROMIUM = skipBecause(CHROMIUM === undefined ? 'not installed: chromium' : undefined);

const FLAGS = ['--disable-gpu', '--disable-quic'];
const POLL_MS = 15;

/** Starts a browser without pages. The caller closes it. */
export function launchChromium(): Promise<Browser> {
  assert(CHROMIUM !== undefined, 'There is no Chromium');
  return chromium.launch({ executablePath: CHROMIUM, args: FLAGS });
}

export interface Screen {
  readonly width: number;
  readonly height: number;
  readonly isDark?: boolean;
}

/** One page in a browser of its own. */
export class Chromium {
  /** The page's exceptions, failed requests and log messages. */
  readonly problems: string[] = [];
  /** The addresses that the page has asked for. */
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
  static async open({ width, height, isDark = false }: Screen): Promise<Chromium> {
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
  ask(expression: string): Promise<unknown> {
    return this.#page.evaluate(expression);
  }

  /**
   * Waits until an expression is true in the page, or in the one that follows. Playwright's `waitForFunction` needs `eval` for
   * a string, which the content security policy of the page forbids.
   */
  async until(expression: string, timeoutMs = 20_000): Promise<void> {
    const endMs = performance.now() + timeoutMs;
    while (performance.now() < endMs) {
      // The expression throws while its elements are missing, and during a navigation.
      if ((await this.ask(`Boolean(${expression})`).catch(() => false)) === true) return;
      await sleep(POLL_MS);
    }
    const text = await this.#page.innerText('body');
    throw new Error(`Not so after ${timeoutMs} ms: ${expression}; the page says: ${text}`);
  }

  /** Presses and releases keys, each by the name that browsers give it. */
  async press(...keys: readonly string[]): Promise<void> {
    for (const key of keys) {
      if (/^[ -~]+$/.test(key)) await this.#page.keyboard.press(key);
      else await this.#pressForeignKey(key);
    }
  }

  /** Playwright knows only the keys of a US keyboard. */
  async #pressForeignKey(key: string): Promise<void> {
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
