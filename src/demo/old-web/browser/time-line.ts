/** The slider for the run so far, with its turning points, and the buttons for time. Events are evenly spaced on it. */
import { COMMANDS } from '../../../sim/script/commands.ts';
import { seconds } from '../../old-tui/panels/format.ts';
import { SIGNS } from '../../old-tui/panels/tape.ts';
import type { State } from '../../old-tui/state.ts';
import { marksOf } from '../../old-tui/tape.ts';
import type { TimeControl } from '../../../sim/time-travel/api.ts';
import { button, byId, make } from './dom.ts';

/** The keys for time, with their icons. */
const ICONS = {
  '<': 'M4 4h3v16H4zM20 4v16L8 12z',
  ',': 'M17 4v16L6 12z',
  ' ': 'M3 4v16l9-8zM14 4h3v16h-3zM19 4h3v16h-3z',
  '.': 'M7 4v16l11-8z',
  '>': 'M4 4v16l12-8zM17 4h3v16h-3z',
  '[': 'M5 11h14v3H5z',
  ']': 'M11 5h3v6h6v3h-6v6h-3v-6H5v-3h6z',
} as const;

const bar = byId('time', HTMLElement);
const slider = byId('moment', HTMLInputElement);
const marks = byId('marks', HTMLElement);

export class TimeLine {
  #time: TimeControl | undefined;
  #marked = '';

  /** @param press handles a key as the terminal does */
  constructor(press: (key: string) => void) {
    const keys = Object.entries(ICONS).map(([key, path]) => {
      const does = COMMANDS.find((command) => command.key === key)?.does ?? '';
      const made = button('', does, () => press(key));
      made.ariaLabel = does;
      made.dataset['key'] = key;
      made.innerHTML = `<svg viewBox="0 0 24 24" aria-hidden="true"><path d="${path}"/></svg>`;
      return made;
    });
    bar.replaceChildren(...keys, slider.parentElement ?? slider);
    // Keys must reach the session again.
    slider.addEventListener('pointerup', () => slider.blur());
    slider.addEventListener('input', () =>
      this.#time?.lookAt(this.#time.moments()[slider.valueAsNumber] ?? 0),
    );
  }

  show(state: State, time: TimeControl): void {
    this.#time = time;
    const { view, lesson } = state;
    // In the guided tour, time runs only after the learner's acts.
    for (const key of bar.getElementsByTagName('button')) key.hidden = lesson?.lesson.isGuided === true;
    bar.hidden = false;
    slider.disabled = lesson?.phase === 'moving';
    if (view === undefined) return;
    const moments = time.moments();
    const placeAt = (atMs: number): number =>
      Math.max(
        0,
        moments.findLastIndex((each) => each <= atMs),
      );
    slider.max = String(moments.length - 1);
    slider.valueAsNumber = view.time?.isPast === true ? placeAt(view.atMs) : moments.length - 1;
    slider.ariaValueText = `${seconds(view.atMs)} s`;
    const turning = marksOf(state.forgotten, state.events).map(({ kind, sinceMs }) => {
      const share = placeAt(sinceMs) / Math.max(1, moments.length - 1);
      return [SIGNS[kind].sign[0], `${Math.round(1000 * share) / 10}%`] as const;
    });
    const marked = JSON.stringify(turning);
    if (marked === this.#marked) return;
    this.#marked = marked;
    marks.replaceChildren(
      ...turning.map(([sign, left]) => {
        const mark = make('i', sign);
        mark.style.left = left;
        return mark;
      }),
    );
  }

  /** In the guided tour, returns from the past before a key is handled. */
  leavePast({ view, lesson }: State): void {
    if (lesson?.lesson.isGuided === true && view?.time?.isPast === true) this.#time?.steer('stop');
  }
}
