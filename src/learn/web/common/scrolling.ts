/**
 * Scrolls within the page, and moves the point from which Tab goes on. It never uses `scrollIntoView`, which would also
 * scroll a course's site that shows the page in a frame.
 */

/** Puts an element at the top of the window. */
export function scrollToTopOf(element: Element): void {
  const marginPx = readPixels(getComputedStyle(element).scrollMarginTop);
  scrollTo(scrollX, scrollY + element.getBoundingClientRect().top - marginPx);
}

/**
 * Makes an element the point from which Tab goes on. A browser does that by itself only for a section that exists when
 * the address changes, but the page may draw it later.
 */
export function moveTabStart(element: Element): void {
  const isFocusOutsideFrame = window.parent !== window && !document.hasFocus();
  if (isFocusOutsideFrame || !(element instanceof HTMLElement || element instanceof SVGElement)) return;

  const needsTabIndex = !element.hasAttribute('tabindex');
  if (needsTabIndex) element.tabIndex = -1;
  element.focus({ preventScroll: true });
  const hasFocus = document.activeElement === element;
  if (needsTabIndex) element.removeAttribute('tabindex');

  // A disabled or hidden element takes no focus, so Tab goes on from what comes before it.
  const previous = element.previousElementSibling ?? element.parentElement;
  if (!hasFocus && previous !== null) return moveTabStart(previous);
  // Only a link or a figure keeps the focus, because a button would take the next Space. The browser still remembers the point.
  if (!element.matches('a, figure')) element.blur();
}

/**
 * Scrolls as little as is needed to show an element, or its beginning if it does not fit. Its parent scrolls, or else
 * the window, as on a phone.
 */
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

  scroller.scrollBy(0, Math.min(toAlignTopPx, Math.max(0, toAlignBottomPx)));
}

/** Reads a computed length, where `auto` counts as 0. */
function readPixels(length: string): number {
  return Number.parseFloat(length) || 0;
}
