/**
 * Runs the script of the built page without a browser, on just enough of a DOM for React to draw the essay once. This
 * shows that the bundle starts. Layout, input and the figures' runs need a browser, and have long tests.
 */

import { readFileSync } from 'node:fs';
import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import { FIRST_PART } from '../../../src/learn/lessons/parts.ts';

function ignore(): void {}

/** An element or a text node, which keeps only its text and its children. */
class FakeNode {
  readonly nodeType = 1;
  readonly style = { setProperty: ignore };
  readonly dataset = {};
  readonly children: FakeNode[] = [];
  readonly addEventListener = ignore;
  readonly setAttribute = ignore;
  readonly removeAttribute = ignore;
  readonly ownerDocument: object;
  textContent: string;

  constructor(ownerDocument: object, textContent = '') {
    this.ownerDocument = ownerDocument;
    this.textContent = textContent;
  }

  getAttribute(): null {
    return null;
  }

  appendChild(child: FakeNode): void {
    this.children.push(child);
  }

  listTexts(): string[] {
    return [this.textContent, ...this.children.flatMap((child) => child.listTexts())];
  }
}

/** Returns the globals of a page. Its timers, messages and observers never fire, so nothing outlives the test. */
function createWindow() {
  const document = {
    addEventListener: ignore,
    createElement: (): FakeNode => new FakeNode(document),
    createElementNS: (): FakeNode => new FakeNode(document),
    createTextNode: (text: string): FakeNode => new FakeNode(document, text),
    querySelectorAll: (): FakeNode[] => [],
    querySelector: (selector: string): FakeNode | null => (selector === '#root' ? root : null),
  };
  const root = new FakeNode(document);

  return {
    document: Object.assign(document, { documentElement: new FakeNode(document) }),
    location: { protocol: 'file:', hash: '' },
    history: { replaceState: ignore },
    scrollY: 0,
    scrollTo: ignore,
    innerWidth: 0,
    innerHeight: 0,
    navigator: { userAgent: '' },
    performance,
    AbortController,
    TextDecoder,
    TextEncoder,
    URLSearchParams,
    addEventListener: ignore,
    setTimeout: ignore,
    clearTimeout: ignore,
    matchMedia: () => ({ matches: false, addEventListener: ignore }),
    CSS: { supports: () => true },
    HTMLIFrameElement: FakeNode,
    IntersectionObserver: class {
      readonly observe = ignore;
    },
    ResizeObserver: class {
      readonly observe = ignore;
    },
    MessageChannel: class {
      readonly port1 = { addEventListener: ignore, start: ignore };
      readonly port2 = { postMessage: ignore };
    },
  };
}

test('the script of the built page draws every section of the essay’s first part', () => {
  const html = readFileSync(new URL('../../../dist/oxide-kv.html', import.meta.url), 'utf8');
  const script = /<script>(.*?)<\/script>/s.exec(html)?.[1] ?? expect.unreachable();
  const window = createWindow();
  // React does not throw the error of a component, but passes it to `reportError`.
  const errors: string[] = [];
  const reportError = (error: unknown): void => void errors.push(String(error));

  runInNewContext(script, Object.assign(window, { window, reportError }), { displayErrors: false });

  expect(errors).toEqual([]);
  const titles = FIRST_PART.lessons.map(({ title }) => title);
  expect(window.document.querySelector('#root')?.listTexts()).toEqual(expect.arrayContaining(titles));
});

test('the built page opts out of Dark Reader, which would erase the colours of its figures', () => {
  const html = readFileSync(new URL('../../../dist/oxide-kv.html', import.meta.url), 'utf8');
  expect(html.slice(0, html.indexOf('<style'))).toContain('<meta name="darkreader-lock"');
});
