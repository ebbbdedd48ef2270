/**
 * Leaves every key that comes with Alt, Ctrl or Cmd to the browser, which uses them to go back or to switch tabs, and
 * all keys to a dialog that is open.
 */

const SLIDER_KEY_PATTERN = /^(?:Arrow|Page|Home|End)/;

function belongsToBrowser(event: KeyboardEvent): boolean {
  const { key, ctrlKey, altKey, metaKey } = event;
  // Windows reports AltGr as Ctrl and Alt together, and macOS types brackets with Alt alone.
  const isTyping = event.getModifierState('AltGraph') ? key.length === 1 : altKey && /^[^\w ]$/.test(key);
  return metaKey || ((ctrlKey || altKey) && !isTyping);
}

/** In Chrome a slider takes its keys whatever the modifier, unless it is disabled at the end of the event. */
function disableDuringEvent(slider: HTMLInputElement): void {
  slider.disabled = true;
  setTimeout(() => {
    slider.disabled = false;
    slider.focus({ preventScroll: true });
  });
}

function keepFromViews(event: KeyboardEvent): void {
  if (!belongsToBrowser(event)) return;
  event.stopPropagation();

  const { target, key } = event;
  const isOnSlider = target instanceof HTMLInputElement && target.type === 'range' && !target.disabled;
  if (isOnSlider && SLIDER_KEY_PATTERN.test(key)) disableDuringEvent(target);
}

/** A handler of global keys must ask this. The target of a key does not tell, because a dialog may lose the focus. */
export function isDialogOpen(): boolean {
  return document.querySelector('dialog[open]') !== null;
}

/** Call this once. No handler of a view then sees these keys. */
export function leaveShortcutsToBrowser(): void {
  addEventListener('keydown', keepFromViews, { capture: true });
}
