/**
 * Tells whether a control has the focus only because it was clicked. A browser sends such a control the keys too, so
 * Space would repeat the click, although the student means the page's own shortcut. `:focus-visible` cannot tell,
 * because it becomes true with the first key.
 */

const CONTROL_SELECTOR = 'button, summary, select, [role=button]';

let clickedControl: Element | undefined;

export function hasPointerFocus(element: EventTarget | null): boolean {
  return element === clickedControl;
}

function isOutsideDialog(target: EventTarget | null): target is Element {
  return target instanceof Element && target.closest('dialog') === null;
}

/** Call this once. What happens in a dialog does not count, because the focus then returns to where it came from. */
export function trackPointerFocus(): void {
  addEventListener('mousedown', ({ target, detail }) => {
    // The mouse events that a browser makes up for a screen reader have a `detail` of 0.
    if (!isOutsideDialog(target) || detail === 0) return;
    // A drag of a scrollbar leaves the focus on the control that was clicked before.
    clickedControl = target.closest(CONTROL_SELECTOR) ?? clickedControl;
  });
  addEventListener('keydown', ({ key }) => {
    if (key === 'Tab') clickedControl = undefined;
  });
  addEventListener('focusin', ({ target }) => {
    if (isOutsideDialog(target) && target !== clickedControl) clickedControl = undefined;
  });
}
