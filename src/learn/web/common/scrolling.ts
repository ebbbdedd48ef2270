/**
 * Keeps the reader's place in the essay and on the sheet, and scrolls within the page. It never uses `scrollIntoView`,
 * which would also scroll a course's site that shows the page in a frame.
 */

/** These parts can mark the reader's place. Each follows the ones that contain it, so the last match is the smallest. */
const PART_SELECTOR = ':is(.essay, .sheet) :is(main, main > *, .sheet-page :is(h3, p, li))';

/** The gap below a paragraph counts as a part of it. */
const GAP_PX_MAX = 50;

/** The point of the text that is in the middle of the window. */
interface Place {
  readonly part: Element;
  /** How far down the part that point lies, as a share of its height. */
  readonly share: number;
  /** The distance of that point from the top of the page. It changes only with the layout. */
  readonly offsetPx: number;
  readonly windowSize: string;
}

let place: Place | undefined;
let isPrinting = false;

function measureWindow(): string {
  return `${innerWidth}×${innerHeight}`;
}

function rememberPlace(): void {
  // The very middle is the gap between the two columns of the sheet.
  const [x, y] = [innerWidth * 0.45, innerHeight / 2];
  const part = [...document.querySelectorAll(PART_SELECTOR)].findLast((each) => {
    const { left, right, top, bottom } = each.getBoundingClientRect();
    return left <= x && x < right && top <= y && y < bottom + GAP_PX_MAX;
  });

  // A reader at the very top stays there by itself.
  if (part === undefined || scrollY === 0) {
    place = undefined;
    return;
  }
  const { top, height } = part.getBoundingClientRect();
  place = { part, share: (y - top) / height, offsetPx: scrollY + y, windowSize: measureWindow() };
}

/** Returns where the remembered point now lies in the page, or undefined if the page no longer has it. */
function locatePlace(): number | undefined {
  if (place?.part.isConnected !== true) return undefined;
  const { top, height } = place.part.getBoundingClientRect();
  return scrollY + top + place.share * height;
}

function returnToPlace(): void {
  const offsetPx = locatePlace();
  if (offsetPx !== undefined) scrollTo(scrollX, offsetPx - innerHeight / 2);
}

/** Handles both a scroll and a resize, because a resize also scrolls, and either event may come first. */
function updatePlace(): void {
  if (isPrinting) return;

  const offsetPx = locatePlace();
  if (place === undefined || offsetPx === undefined) return rememberPlace();

  // A phone that hides its address bar resizes the window while the reader scrolls, but that moves no text.
  const windowSize = measureWindow();
  const hasTextMoved = Math.abs(offsetPx - place.offsetPx) > 1;
  if (windowSize !== place.windowSize && hasTextMoved) returnToPlace();

  // The point is kept until the reader scrolls on, even if it is now in the other column.
  const isAtPlace = Math.abs(offsetPx - (scrollY + innerHeight / 2)) <= 1;
  if (isAtPlace) place = { ...place, offsetPx, windowSize };
  else rememberPlace();
}

/**
 * Call this once. The text grows with the window, and browsers give up their own scroll anchoring if paddings change.
 * On paper the page is shorter, and they cut the scroll position to that length.
 */
export function keepReadersPlace(): void {
  addEventListener('scroll', updatePlace, { passive: true });
  addEventListener('resize', updatePlace);
  addEventListener('beforeprint', () => (isPrinting = true));
  addEventListener('afterprint', () => {
    // Firefox still has the layout of the paper at this event.
    requestAnimationFrame(() => {
      isPrinting = false;
      returnToPlace();
    });
  });
}

/** Puts a section of the essay at the top of the window, and lets Tab go on from there. */
export function scrollToSection(name: string): void {
  const section = document.querySelector<HTMLElement>(`#${name}`);
  if (section === null) return;

  // A frame in a folded part of a course's site has no size until that part is opened.
  if (innerHeight === 0) return addEventListener('resize', () => scrollToSection(name), { once: true });

  // After Back, Firefox would still restore its own scroll position if this were a relative scroll.
  const marginPx = readPixels(getComputedStyle(section).scrollMarginTop);
  scrollTo(scrollX, scrollY + section.getBoundingClientRect().top - marginPx);
  // A hidden tab gets no scroll event, and its window may be resized before it is shown.
  rememberPlace();
  moveTabStart(section);

  // At the end of the load, Chrome looks for the section of the address, and scrolls a site of the same host to it too.
  const isLoadingInFrame = document.readyState === 'loading' && window.parent !== window;
  if (isLoadingInFrame) {
    section.removeAttribute('id');
    addEventListener('load', () => (section.id = name));
  }
}

/**
 * Makes a section the point from which Tab goes on. A browser does that by itself only if the section exists when the
 * address changes, but the page may draw it later.
 */
function moveTabStart(section: HTMLElement): void {
  // A page that is opened at its top is read from its header on.
  const isOpenedAtTop = document.readyState === 'loading' && scrollY === 0;
  const isFocusOutsideFrame = window.parent !== window && !document.hasFocus();
  if (isOpenedAtTop || isFocusOutsideFrame) return;

  // Without the attribute, the section loses the focus again and gets no ring, but the browser remembers the point.
  section.tabIndex = -1;
  section.focus({ preventScroll: true });
  section.removeAttribute('tabindex');
}

/** Scrolls as little as is needed to show an element. Its parent scrolls, or else the window, as on a phone. */
export function scrollToShow(element: Element): void {
  const { parentElement: parent } = element;
  const isInPanel = parent !== null && getComputedStyle(parent).display !== 'contents';
  const scroller = isInPanel ? parent : document.documentElement;
  const view = isInPanel ? parent.getBoundingClientRect() : { top: 0, bottom: innerHeight };
  const { scrollPaddingTop, scrollPaddingBottom } = getComputedStyle(scroller);

  const { top, bottom } = element.getBoundingClientRect();
  const marginPx = readPixels(getComputedStyle(element).scrollMarginBottom);
  const toAlignTopPx = top - (view.top + readPixels(scrollPaddingTop));
  const toAlignBottomPx = bottom + marginPx - (view.bottom - readPixels(scrollPaddingBottom));

  // If the two have different signs, the element is in view already, or fills it.
  const [, distancePx = 0] = [toAlignTopPx, 0, toAlignBottomPx].toSorted((a, b) => a - b);
  scroller.scrollBy(0, distancePx);
}

/** Reads a computed length, where `auto` counts as 0. */
function readPixels(length: string): number {
  return Number.parseFloat(length) || 0;
}
