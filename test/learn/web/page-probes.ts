/** These functions run in the page, so they use nothing from outside themselves, except what they add to `window`. */

import type Axe from 'axe-core';

declare global {
  interface Window {
    axe: typeof Axe;
    probe: { readonly pending: ReadonlySet<string>; skippedMs: number; isFrozen: boolean };
    /** This is true if nothing covers or clips the upper edge, the centre and the lower edge of an element. */
    isInView(element: Element | null, container?: Element | null): boolean;
  }
}

/** Tracks the page's pending timers and animation frames, and lets a test advance the page's clock or hold its timers. */
export function installProbe(): void {
  type Start = (run: (timeMs: number) => void, ms?: number) => number;
  const pending = new Set<string>();
  window.probe = { pending, skippedMs: 0, isFrozen: false };
  const now = performance.now.bind(performance);
  performance.now = () => now() + window.probe.skippedMs;

  for (const [startName, cancelName] of [
    ['setTimeout', 'clearTimeout'],
    ['setInterval', 'clearInterval'],
    ['requestAnimationFrame', 'cancelAnimationFrame'],
  ] as const) {
    const realStart: Start = window[startName];
    const realCancel = window[cancelName];
    const start: Start = (run, ms) => {
      const fire = (timeMs: number): void => {
        if (!pending.has(startName + id)) return;
        if (window.probe.isFrozen && startName === 'setTimeout') return void realStart(fire, 50);
        if (startName !== 'setInterval') pending.delete(startName + id);
        run(timeMs);
      };
      const id = realStart(fire, ms);
      pending.add(startName + id);
      return id;
    };
    const cancel = (id: number): void => {
      pending.delete(startName + id);
      realCancel(id);
    };
    Object.assign(window, { [startName]: start, [cancelName]: cancel });
  }
}

/** Lists what is wrong with the section at the current address on a phone, and measures everything that must not move. */
export function inspectSection(): { faults: string[]; shown: string; positions: unknown[] } {
  const section = document.querySelector(location.hash);
  const findAll = (selector: string): Element[] => [...(section?.querySelectorAll(selector) ?? [])];
  const parts = findAll('hgroup, .picture, figcaption, .transport, .prediction button, :scope > button');
  const [caption] = findAll('figcaption');
  const [table] = findAll('.logs, .cluster');
  if (caption === undefined || table === undefined) throw new Error(`${location.hash} has no figure`);

  const faults: string[] = [];
  const checkFit = (part: Element, bottomMax: number, fault: string): void => {
    const { top, bottom } = part.getBoundingClientRect();
    if (bottom > bottomMax + 1 || top < 0) faults.push(fault);
  };
  for (const part of parts) checkFit(part, innerHeight, `${part.textContent} is off the screen`);
  checkFit(table, caption.getBoundingClientRect().top, 'the picture overflows');
  if (caption.clientHeight > Number.parseFloat(getComputedStyle(caption).minHeight) + 1) {
    faults.push('the caption grows');
  }
  if (document.documentElement.scrollWidth > innerWidth) faults.push('the page is too wide');

  const isVisible = (selector: string): boolean => findAll(selector).some((each) => each.checkVisibility());
  return {
    faults,
    shown: ['.server', '.timer', '.logs', '.state-machine', '.leader-progress'].filter(isVisible).join(' '),
    positions: [document.body.offsetHeight, ...parts.map((part) => JSON.stringify(part.getBoundingClientRect()))],
  };
}

export async function listAccessibilityFaults(): Promise<string[]> {
  const { violations } = await window.axe.run({ resultTypes: ['violations'] });
  return violations
    .filter(({ impact }) => impact === 'serious' || impact === 'critical')
    .flatMap(({ id, nodes }) => nodes.map(({ html, failureSummary }) => [id, html, failureSummary].join(' ')));
}

export function installIsInView(): void {
  window.isInView = (element, container = element) => {
    if (element === null || container === null) return false;
    const { x, y, width, height } = element.getBoundingClientRect();
    const tops = [y + 2, y + height / 2, y + height - 2];
    return tops.every((top) => container.contains(document.elementFromPoint(x + width / 2, top)));
  };
}

export function isPartInView(selector: string): boolean {
  return window.isInView(document.querySelector(selector));
}

/** Finds the last visible part of the picture, in the order in which the lessons introduce the parts. */
export function findLastPart(): string | undefined {
  const parts = ['.server', '.logs', '.fields', '.leader-progress'];
  return parts.findLast((part) => document.querySelector(part)?.checkVisibility());
}

/**
 * Scrolls to each button in turn, and lists what is wrong with the layout. On a phone, the servers and their logs must
 * be in view together with each button that changes them.
 */
export function listLayoutFaults(): string[] {
  const root = document.documentElement;
  const findVisible = (selector: string): HTMLElement[] =>
    [...root.querySelectorAll<HTMLElement>(selector)].filter((each) => each.checkVisibility());
  const faults = new Set<string>();
  const commandsByLabel = new Map<string, string>();
  for (const button of findVisible('button, nav a, select')) {
    const label = button.ariaLabel ?? button.firstChild?.textContent?.trim();
    if (label === undefined) throw new Error(`${button.outerHTML} has no label`);
    button.scrollIntoView({ block: 'nearest' });
    if (!window.isInView(button)) faults.add(`${label} is covered`);
    if ((commandsByLabel.get(label) ?? button.title) !== button.title) faults.add(`${label} has two meanings`);
    commandsByLabel.set(label, button.title);
    if (innerWidth > 900 || button.closest('.prediction, .toolbox, .actions') === null) continue;
    for (const part of findVisible('.server .body, .logs tbody th')) {
      if (!window.isInView(part, part.closest('svg, table'))) faults.add(`the picture is out of view at ${label}`);
    }
  }

  const track = root.querySelector('.track')?.getBoundingClientRect();
  if (track === undefined) throw new Error('The page has no timeline');
  for (const mark of findVisible('.track :is(.mark, .band, .head)')) {
    const { x, width } = mark.getBoundingClientRect();
    const centre = x + width / 2;
    if (centre < track.left - 1 || centre > track.right + 1) faults.add(`${mark.title} is off the timeline`);
  }
  if (root.scrollWidth > innerWidth) faults.add('the page is too wide');
  scrollTo(0, 0);
  return [...faults];
}

/** Returns the name of the section of the essay that is in the middle of the window. */
export function findCenteredSection(): string | undefined {
  return document.elementFromPoint(innerWidth / 2, innerHeight / 2)?.closest('main > section')?.id;
}

/** Resolves once the browser has drawn the present state, and has sent the scroll and resize events for it. */
export async function waitForFrames(): Promise<void> {
  for (let count = 0; count < 3; count++) await new Promise(requestAnimationFrame);
}
