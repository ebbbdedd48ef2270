/** Drives a headless Chromium by its DevTools protocol, over two pipes. */
import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import type { Readable, Writable } from 'node:stream';
import { assert } from '../../../src/lib/assert.ts';
import { object, parseJson, valueAt } from '../../../src/lib/validate.ts';

const NAMES = ['chromium', 'chromium-browser', 'google-chrome', 'chrome'];

/** Where Chromium is; undefined on a machine without one. */
export const CHROMIUM: string | undefined = (process.env['PATH'] ?? '')
  .split(delimiter)
  .flatMap((folder) => NAMES.map((name) => join(folder, name)))
  .find((path) => existsSync(path));

const FLAGS = [
  '--headless=new',
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
  '--hide-scrollbars',
  '--remote-debugging-pipe',
  // It refuses to run as root otherwise.
  ...(process.getuid?.() === 0 ? ['--no-sandbox'] : []),
];

export interface Screen {
  readonly width: number;
  readonly height: number;
  readonly isDark?: boolean;
}

/** One page in a browser of its own. */
export class Chromium {
  /** What went wrong in the page: exceptions, refused requests, and what it has logged. */
  readonly problems: string[] = [];
  /** The addresses that the page has asked for. */
  readonly requests: string[] = [];
  readonly #home: string = mkdtempSync(join(tmpdir(), 'oxide-kv-chromium-'));
  readonly #child: ChildProcess;
  readonly #in: Writable;
  readonly #waiting: Map<number, (answer: unknown) => void> = new Map();
  #count = 0;
  #session: unknown;
  #rest = '';

  private constructor(program: string) {
    this.#child = spawn(program, [...FLAGS, `--user-data-dir=${this.#home}`, 'about:blank'], {
      stdio: ['ignore', 'ignore', 'ignore', 'pipe', 'pipe'],
    });
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the pipes asked for above
    const [, , , into, from] = this.#child.stdio as unknown as [null, null, null, Writable, Readable];
    this.#in = into;
    from.setEncoding('utf8').on('data', (text: string) => this.#hear(text));
  }

  static async open({ width, height, isDark = false }: Screen): Promise<Chromium> {
    assert(CHROMIUM !== undefined, 'There is no Chromium');
    const browser = new Chromium(CHROMIUM);
    const { targetInfos } = object(await browser.#call('Target.getTargets'), 'answer');
    const page = Array.isArray(targetInfos)
      ? targetInfos.find((each) => valueAt(each, 'type') === 'page')
      : undefined;
    const targetId = valueAt(page, 'targetId');
    browser.#session = valueAt(
      await browser.#call('Target.attachToTarget', { targetId, flatten: true }),
      'sessionId',
    );
    for (const domain of ['Runtime', 'Page', 'Network', 'Log']) await browser.#call(`${domain}.enable`);
    await browser.#call('Emulation.setDeviceMetricsOverride', {
      width,
      height,
      deviceScaleFactor: 1,
      mobile: width < 600,
    });
    await browser.#call('Emulation.setEmulatedMedia', {
      features: [{ name: 'prefers-color-scheme', value: isDark ? 'dark' : 'light' }],
    });
    return browser;
  }

  /** From now on it minds no certificate. */
  async trustAll(): Promise<void> {
    await this.#call('Security.setIgnoreCertificateErrors', { ignore: true });
  }

  async goTo(url: string): Promise<void> {
    await this.#call('Page.navigate', { url });
  }

  /** Loads the page anew. What is asked afterwards is asked of the new one. */
  async reload(): Promise<void> {
    await this.ask('window.isLeft = true');
    await this.#call('Page.reload');
    await this.until('window.isLeft === undefined');
  }

  /** What an expression gives in the page, as JSON has it. */
  async ask(expression: string): Promise<unknown> {
    const answer = await this.#call('Runtime.evaluate', {
      expression,
      awaitPromise: true,
      returnByValue: true,
    });
    const problem = valueAt(answer, 'exceptionDetails', 'exception', 'description');
    if (problem !== undefined) throw new Error(`${expression}: ${JSON.stringify(problem)}`);
    return valueAt(answer, 'result', 'value');
  }

  /** Waits until an expression is true in the page, or in the one that follows. The page looks with each of its frames. */
  async until(expression: string, ms = 20_000): Promise<void> {
    const endMs = performance.now() + ms;
    let isSo: unknown;
    // No answer: the page was left meanwhile.
    while (isSo === undefined && performance.now() < endMs) isSo = await this.#watchFor(expression, ms);
    if (isSo !== true)
      throw new Error(
        `Not so after ${ms} ms: ${expression}; the page says: ${String(await this.ask('document.body.innerText'))}`,
      );
  }

  #watchFor(expression: string, ms: number): Promise<unknown> {
    return this.ask(
      `new Promise((done) => { const end = performance.now() + ${ms}; const look = () => { let is = false; try { is = ${expression}; } catch {} if (is) done(true); else if (performance.now() > end) done(false); else requestAnimationFrame(look); }; look(); })`,
    );
  }

  /** Presses and releases keys, each by the name that browsers give it. */
  async press(...keys: readonly string[]): Promise<void> {
    for (const key of keys) {
      const isText = Array.from(key).length === 1;
      await this.#call('Input.dispatchKeyEvent', { type: 'keyDown', key, ...(isText ? { text: key } : {}) });
      await this.#call('Input.dispatchKeyEvent', { type: 'keyUp', key });
    }
  }

  /** Clicks in the middle of the first element with this selector. */
  async click(selector: string): Promise<void> {
    const place = await this.ask(
      `(() => { const { x, y, width, height } = document.querySelector(${JSON.stringify(selector)}).getBoundingClientRect(); return { x: x + width / 2, y: y + height / 2 }; })()`,
    );
    for (const type of ['mousePressed', 'mouseReleased'])
      await this.#call('Input.dispatchMouseEvent', {
        type,
        button: 'left',
        clickCount: 1,
        ...object(place, 'place'),
      });
  }

  /** A picture of the page, as PNG. */
  async look(): Promise<Buffer> {
    return Buffer.from(
      String(valueAt(await this.#call('Page.captureScreenshot', { format: 'png' }), 'data')),
      'base64',
    );
  }

  async close(): Promise<void> {
    const hasEnded = new Promise((resolve) => this.#child.once('exit', resolve));
    this.#session = undefined;
    void this.#call('Browser.close');
    await hasEnded;
    rmSync(this.#home, { recursive: true, force: true, maxRetries: 5 });
  }

  #call(method: string, params: object = {}): Promise<unknown> {
    this.#count += 1;
    const id = this.#count;
    this.#in.write(`${JSON.stringify({ id, method, params, sessionId: this.#session })}\0`);
    return new Promise((resolve) => this.#waiting.set(id, resolve));
  }

  #hear(text: string): void {
    const messages = (this.#rest + text).split('\0');
    this.#rest = messages.pop() ?? '';
    for (const message of messages.map(parseJson)) {
      const id = valueAt(message, 'id');
      if (typeof id === 'number')
        this.#waiting.get(id)?.(valueAt(message, 'result') ?? valueAt(message, 'error'));
      const params = valueAt(message, 'params');
      const method = valueAt(message, 'method');
      if (method === 'Network.requestWillBeSent')
        this.requests.push(String(valueAt(params, 'request', 'url')));
      if (method === 'Runtime.exceptionThrown')
        this.problems.push(String(valueAt(params, 'exceptionDetails', 'exception', 'description')));
      if (method === 'Log.entryAdded') this.problems.push(String(valueAt(params, 'entry', 'text')));
      if (method === 'Runtime.consoleAPICalled') this.problems.push(JSON.stringify(valueAt(params, 'args')));
    }
  }
}
