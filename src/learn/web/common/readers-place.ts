/**
 * Keeps the reader's place in every view that scrolls: through a resize and a print, and for each entry of the history
 * through Back, Forward and a reload. The browser cannot do that, because it restores a scroll position before the
 * page has drawn the view, and counts in pixels although the text moves with the size of the window.
 */

import { allowMissing, expectFields, expectNumber, expectText, tryValidate } from '../../../lib/validate.ts';
import { hasLeftEntry, readEntryRecord, updateEntryRecord } from './history-entry.ts';
import { moveTabStart, scrollToTopOf } from './scrolling.ts';

/** These parts can mark the reader's place. Each follows the ones that contain it, so the last match is the smallest. */
const PART_SELECTOR = ':is(.essay, .sheet) :is(main, main > *, .sheet-page :is(h3, p, li))';

/** The gap below a paragraph counts as a part of it. */
const GAP_PX_MAX = 50;

const NUMBER_VALIDATOR = expectNumber(-Infinity, Infinity);
const PATH_VALIDATOR = expectText(/^#root(?:>[a-z][a-z\d]*:nth-of-type\(\d+\))*$/);
/** A place as an entry of the history stores it. A level has no parts, so only `scrollPx` locates a place in it. */
const PLACE_VALIDATOR = expectFields({
  scrollPx: NUMBER_VALIDATOR,
  point: allowMissing(expectFields({ partPath: PATH_VALIDATOR, share: NUMBER_VALIDATOR })),
  focusPath: allowMissing(PATH_VALIDATOR),
});
type Place = ReturnType<typeof PLACE_VALIDATOR>;

interface WindowSize {
  readonly width: number;
  readonly height: number;
}

/** The point of the text that is in the middle of the window. */
interface Point {
  readonly part: Element;
  /** How far down the part that point lies, as a share of its height. */
  readonly share: number;
  /** The distance of that point from the top of the page. It changes only with the layout. */
  readonly offsetPx: number;
  readonly windowSize: WindowSize;
}

let point: Point | undefined;
let isPrinting = false;
let focusPath: string | undefined;
/** While the page itself moves the focus, that is no act of the reader, and the view may be incomplete. */
let isArriving = false;
/**
 * From the opening of an entry until the reader acts, `repeat` goes to the place again whenever the layout changes. A
 * level is drawn later, the sheet may wait for the class, and a frame in a folded part of a site has no size at first.
 */
let arrival: { readonly repeat: () => void; readonly scrollPx: number } | undefined;

function measureWindow(): WindowSize {
  return { width: innerWidth, height: innerHeight };
}

function rememberPoint(): void {
  // The very middle is the gap between the two columns of the sheet.
  const [x, y] = [innerWidth * 0.45, innerHeight / 2];
  const part = [...document.querySelectorAll(PART_SELECTOR)].findLast((each) => {
    const { left, right, top, bottom } = each.getBoundingClientRect();
    return left <= x && x < right && top <= y && y < bottom + GAP_PX_MAX;
  });

  // A reader at the very top stays there by itself.
  if (part === undefined || scrollY === 0) {
    point = undefined;
    return;
  }
  const { top, height } = part.getBoundingClientRect();
  point = { part, share: (y - top) / height, offsetPx: scrollY + y, windowSize: measureWindow() };
}

/** Returns how far from the top of the page a point now lies. */
function locatePoint({ part, share }: Pick<Point, 'part' | 'share'>): number {
  const { top, height } = part.getBoundingClientRect();
  return scrollY + top + share * height;
}

function scrollToPoint(target: Pick<Point, 'part' | 'share'>): void {
  if (target.part.isConnected) scrollTo(scrollX, locatePoint(target) - innerHeight / 2);
}

function updatePoint(): void {
  if (point?.part.isConnected !== true) return rememberPoint();

  // A phone that hides its address bar resizes the window while the reader scrolls, but that moves no text. Zoom may
  // move none either, but it also changes the width.
  const offsetPx = locatePoint(point);
  const windowSize = measureWindow();
  const hasTextMoved = Math.abs(offsetPx - point.offsetPx) > 1;
  const { width, height } = point.windowSize;
  if (width !== windowSize.width || (height !== windowSize.height && hasTextMoved)) scrollToPoint(point);

  // The point is kept until the reader scrolls on, even if it is now in the other column, or too near the end of the
  // page to be in the middle.
  const scrollPxMax = document.documentElement.scrollHeight - innerHeight;
  const isAtPoint = Math.abs(Math.min(offsetPx - innerHeight / 2, scrollPxMax) - scrollY) <= 1;
  if (isAtPoint) point = { ...point, offsetPx, windowSize };
  else rememberPoint();
}

/** Handles both a scroll and a resize, because a resize also scrolls, and either event may come first. */
function updatePlace(): void {
  // The view of a failure replaces the root, and must not replace the place.
  if (isPrinting || hasLeftEntry() || document.querySelector('#root') === null) return;
  updatePoint();

  if (arrival?.scrollPx === scrollY) return;
  arrival = undefined;

  // The place is stored at once, because a link scrolls before the page learns of it.
  const place: Place = {
    scrollPx: scrollY,
    ...(point && { point: { partPath: formatPath(point.part), share: point.share } }),
    ...(focusPath !== undefined && { focusPath }),
  };
  updateEntryRecord({ place });
}

function noteInput(event: Event): void {
  const { type, target } = event;
  if (isArriving) return;
  // After Back from another site, Firefox has dropped the start of Tab that was set during the load.
  if (event instanceof KeyboardEvent && event.key === 'Tab') repeatArrival();

  // A dialog will be closed when the reader returns.
  const isFocusInView =
    type === 'focusin' && target instanceof Element && target.matches('#root :not(dialog, dialog *)');
  if (isFocusInView) focusPath = formatPath(target);
  arrival = undefined;
  updatePlace();
}

/** Returns a selector that finds an element of a view again after that view has been drawn anew. */
function formatPath(element: Element): string {
  const { parentElement: parent, localName } = element;
  if (parent === null || element.id === 'root') return '#root';
  const index = [...parent.children].filter((each) => each.localName === localName).indexOf(element);
  return `${formatPath(parent)}>${localName}:nth-of-type(${index + 1})`;
}

function findByPath(path: string | undefined): Element | undefined {
  return path === undefined ? undefined : (document.querySelector(path) ?? undefined);
}

function beginsInWindow(element: Element): boolean {
  const { top, bottom } = element.getBoundingClientRect();
  return top >= -1 && top < innerHeight && bottom > top;
}

function readStoredPlace(): Place | undefined {
  return tryValidate(PLACE_VALIDATOR, readEntryRecord()['place']);
}

/** Scrolls to a stored place. Tab goes on where the focus was if that is in the window, and otherwise at the point. */
function returnTo(stored: Place): void {
  const part = findByPath(stored.point?.partPath);
  if (part !== undefined && stored.point !== undefined) scrollToPoint({ part, share: stored.point.share });
  else scrollTo(scrollX, stored.scrollPx);

  // The first control of a long part may lie far above the window.
  const pieces = part?.querySelectorAll(':scope > *, h3, p, li') ?? [];
  const candidates = [findByPath(stored.focusPath), part, ...pieces];
  const tabStart = candidates.find((each) => each !== undefined && beginsInWindow(each)) ?? part;
  if (tabStart !== undefined) moveTabStart(tabStart);
}

/**
 * Shows the place of the entry that has just been opened and drawn. In a new entry, that is the section of the essay
 * with this name, or else the top of the view.
 */
export function goToPlace(sectionName: string | undefined): void {
  const stored = readStoredPlace();
  const section = sectionName === undefined ? null : document.querySelector(`#${sectionName}`);
  const isLoading = document.readyState === 'loading';

  const repeat = (): void => {
    isArriving = true;
    // A dialog belongs to the entry in which it was opened, and would keep the focus from the place.
    document.querySelector('dialog')?.close();
    if (stored !== undefined) returnTo(stored);
    else if (section === null) scrollTo(0, 0);
    else scrollToTopOf(section);

    // A page that is opened at its top is read from its header on.
    const isAtSection = stored === undefined || (stored.scrollPx === 0 && stored.focusPath === undefined);
    if (section !== null && isAtSection && !(isLoading && scrollY === 0)) moveTabStart(section);
    isArriving = false;

    // A hidden tab gets no scroll event, and its window may be resized before it is shown.
    rememberPoint();
    focusPath = stored?.focusPath;
    arrival = { repeat, scrollPx: scrollY };
  };
  repeat();

  // At the end of the load, a browser goes to the section of the address. Chrome scrolls a site around the frame too.
  if (isLoading && section !== null && (stored !== undefined || window.parent !== window)) {
    const { id } = section;
    section.removeAttribute('id');
    // Firefox looks for the section once more after this event.
    addEventListener('load', () => setTimeout(() => (section.id = id)));
  }
}

/** Goes to the place again, unless the reader has acted meanwhile. Call this when more of the view has been drawn. */
export function repeatArrival(): void {
  if (!isPrinting && !hasLeftEntry()) arrival?.repeat();
}

/** Call this once. */
export function keepReadersPlace(): void {
  history.scrollRestoration = 'manual';
  new ResizeObserver(repeatArrival).observe(document.body);
  for (const event of ['click', 'keydown', 'focusin']) addEventListener(event, noteInput, { capture: true });

  // A page that the browser has kept in memory is not opened again, and Tab would go on where it was first opened.
  addEventListener('pageshow', ({ persisted }) => {
    if (persisted && !hasLeftEntry() && readStoredPlace() !== undefined) goToPlace(undefined);
  });

  // Browsers give up their own scroll anchoring if paddings change.
  addEventListener('scroll', updatePlace, { passive: true });
  addEventListener('resize', updatePlace);

  // On paper the page is shorter, and browsers cut the scroll position to that length.
  addEventListener('beforeprint', () => (isPrinting = true));
  addEventListener('afterprint', () => {
    // Firefox still has the layout of the paper at this event.
    requestAnimationFrame(() => {
      isPrinting = false;
      if (point !== undefined) scrollToPoint(point);
    });
  });
}
