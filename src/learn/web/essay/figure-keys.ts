/** Gives ← and → to the figure that is in view, wherever the focus is. */

import { useEffect, useEffectEvent } from 'react';
import { isDialogOpen } from '../common/browser-keys.ts';
import { isSectionCentered } from '../common/follow-teacher.tsx';

/** Returns the share of an element's height that is in the window, in whole percent. */
function measureVisiblePercent(element: Element): number {
  const { top, bottom, height } = element.getBoundingClientRect();
  return Math.round((100 * Math.max(0, Math.min(bottom, innerHeight) - Math.max(top, 0))) / height);
}

/**
 * Returns the figure in the section with the focus, if half of it or its focused slider is in view. Otherwise it is the
 * figure of which the window shows the largest share, and among equals the one in the middle of the window.
 */
function findFigureInView(slider: Element | undefined): Element | undefined {
  if (slider !== undefined && measureVisiblePercent(slider) > 0) return slider.closest('.figure') ?? undefined;

  const figures = [...document.querySelectorAll('.figure')];
  const focused = figures.find((figure) => figure.closest('section')?.contains(document.activeElement) === true);
  if (focused !== undefined && measureVisiblePercent(focused) >= 50) return focused;

  const percentMax = Math.max(1, ...figures.map(measureVisiblePercent));
  const candidates = figures.filter((figure) => measureVisiblePercent(figure) === percentMax);
  return (
    candidates.find((figure) => isSectionCentered(figure.closest('section')?.dataset['section'] ?? '')) ?? candidates[0]
  );
}

/** Calls `onMove` for the keys that are meant for this figure. It is undefined while the figure has nowhere to go. */
export function useFigureKeys(
  ref: { readonly current: Element | null },
  onMove: ((direction: -1 | 1) => void) | undefined,
): void {
  const onKey = useEffectEvent((event: KeyboardEvent) => {
    const { key, shiftKey, target } = event;
    if ((key !== 'ArrowLeft' && key !== 'ArrowRight') || isDialogOpen()) return;

    // The browser would move a slider even if that has been scrolled away. Elsewhere, Shift selects text.
    const slider = target instanceof HTMLInputElement && target.type === 'range' ? target : undefined;
    if (slider !== undefined) event.preventDefault();
    if (shiftKey || onMove === undefined || findFigureInView(slider) !== ref.current) return;

    event.preventDefault();
    onMove(key === 'ArrowLeft' ? -1 : 1);
  });

  useEffect(() => {
    const listener = (event: KeyboardEvent): void => onKey(event);
    addEventListener('keydown', listener);
    return () => removeEventListener('keydown', listener);
  }, []);
}
