/**
 * Watches a page for everything that would go wrong under a browser's translator. It needs no translator, so every walk
 * through the page can use it. `wrapText` in prose.tsx says what translators do.
 */

import type { Browser, BrowserContextOptions, Page } from 'playwright-core';

declare global {
  interface Window {
    reportTranslationFault(fault: string): Promise<void>;
  }
}

const faults = new Set<string>();

/** Opens an empty page in a context of its own. `takeTranslationFaults` returns what goes wrong in it. */
export async function openWatchedPage(browser: Browser, options: BrowserContextOptions = {}): Promise<Page> {
  const page = await browser.newPage(options);
  await page.exposeFunction('reportTranslationFault', (fault: string) => void faults.add(fault));
  await page.addInitScript(installTranslationProbe);
  return page;
}

/** Returns the faults of all watched pages since the last call. */
export function takeTranslationFaults(): readonly string[] {
  const takenFaults = [...faults];
  faults.clear();
  return takenFaults;
}

/** This function runs in the page, so it uses nothing from outside itself. */
function installTranslationProbe(): void {
  const literalSelector = 'svg:has(text), table, dl, pre, code, kbd, .picture';
  // A paragraph may protect itself, if it lists state.
  const proseSelector =
    ':is(p:not([translate]), h1, li, figcaption, .prediction button, .lesson > .actions button):not(.picture *)';

  const isProtected = (element: Element): boolean => element.closest('[translate=no]') !== null;
  const report = (element: Element, fault: string): void => {
    const names = [element.parentElement, element].map((each) => [each?.localName, ...(each?.classList ?? [])]);
    void window.reportTranslationFault(`${names.map((name) => name.join('.')).join(' > ')}: ${fault}`);
  };
  const isText = (node: Node): boolean => node instanceof Text;
  const isBlock = (element: Element): boolean =>
    element instanceof SVGElement || !['inline', 'none'].includes(getComputedStyle(element).display);

  const checkChange = (parent: Element, { type, addedNodes, removedNodes }: MutationRecord): void => {
    if (type === 'characterData' || [...addedNodes, ...removedNodes].some(isText)) {
      report(parent, 'a text is changed, inserted or removed');
    } else if ([...parent.childNodes].some(isText)) {
      report(parent, 'an element is inserted or removed beside a text');
    } else if (parent.textContent !== '' && ![...parent.querySelectorAll('*')].some(isBlock)) {
      report(parent, 'an inline element is inserted or removed');
    }
  };
  const checkNewElement = (root: Element): void => {
    for (const { parentElement: parent } of root.querySelectorAll('.wrapped-text')) {
      if (parent !== null && [...parent.childNodes].some(isText)) report(parent, 'a wrapped text stands beside a text');
    }
    for (const element of [root, ...root.querySelectorAll(`${literalSelector}, ${proseSelector}`)]) {
      if (element.matches(literalSelector) && !isProtected(element)) report(element, 'it may be translated');
      if (element.matches(proseSelector) && isProtected(element)) report(element, 'it cannot be translated');
    }
  };

  const observer = new MutationObserver((records) => {
    for (const record of records) {
      const parent = record.target instanceof Element ? record.target : record.target.parentElement;
      // An element that has left the page since then no longer tells whether it was protected.
      if (parent === null || parent.closest('#root') === null) continue;
      if (!isProtected(parent)) checkChange(parent, record);
      for (const node of record.addedNodes) if (node instanceof Element && node.isConnected) checkNewElement(node);
    }
  });
  observer.observe(document, { subtree: true, childList: true, characterData: true });
}
