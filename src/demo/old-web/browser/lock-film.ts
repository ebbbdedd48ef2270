/** The timeline of a failure on the lock page, one step per line, with the store's state at the selected line. */
import { screenView } from '../../old-tui/model.ts';
import type { FilmLine } from '../../../lock-page/film.ts';
import { MEMORY_PLATFORM } from '../../../sim/time-travel/memory-platform.ts';
import { runOfText } from '../../../sim/time-travel/run-text.ts';
import { VirtualCluster } from '../../../sim/time-travel/virtual-cluster.ts';
import { formFor } from '../picture-shape.ts';
import { movesOf, pictureOf } from '../picture.ts';
import { byId, make } from './dom.ts';

export class Film {
  readonly #box = byId('film', HTMLElement);
  readonly #picture = byId('picture', HTMLElement);
  #cluster: VirtualCluster | undefined;

  clear(): void {
    this.#box.replaceChildren();
    this.#picture.replaceChildren();
    void this.#cluster?.stop();
    this.#cluster = undefined;
  }

  /** @param replay the run of the store */
  async show(lines: readonly FilmLine[], replay: string): Promise<void> {
    this.clear();
    if (lines.length === 0) return;
    const beginMs = lines[0]?.atMs ?? 0;
    const asleep = new Set<string>();
    const rows = lines.map((line) => {
      const { atMs, who, kind } = line;
      if (kind === 'paused') asleep.add(who);
      if (kind === 'resumed') asleep.delete(who);
      const cells = ['a', 'b'].map((name) => {
        const cell = make('div', '', asleep.has(name) ? 'asleep' : '');
        if (name === who) cell.append(this.#buttonOf(line));
        return cell;
      });
      return [make('time', ((atMs - beginMs) / 1000).toFixed(3)), ...cells];
    });
    this.#box.replaceChildren(make('b'), make('b', 'server a'), make('b', 'server b'), ...rows.flat());
    const run = await runOfText(replay);
    const cluster = await VirtualCluster.start({ ...run, isToPlay: true, platform: MEMORY_PLATFORM });
    this.#cluster = cluster;
    try {
      await cluster.play(run);
    } catch (error) {
      // Another test has started meanwhile.
      if (this.#cluster !== cluster) return;
      throw error;
    }
    const chosen = this.#box.querySelector('.loses') ?? this.#box.querySelector('button');
    chosen?.dispatchEvent(new Event('click'));
    this.showEnd();
  }

  /** Scrolls to the failure, which is the last line. */
  showEnd(): void {
    if (this.#box.querySelector('.loses') !== null) this.#box.scrollTop = this.#box.scrollHeight;
  }

  #buttonOf(line: FilmLine): HTMLElement {
    const made = make('button', `${line.text}${line.times > 1 ? ` (${line.times} times)` : ''}`, line.kind);
    made.addEventListener('click', () => {
      for (const each of this.#box.querySelectorAll('[aria-current]')) each.removeAttribute('aria-current');
      made.setAttribute('aria-current', 'true');
      this.#look(line.atMs);
    });
    return made;
  }

  #look(atMs: number): void {
    if (this.#cluster === undefined) return;
    this.#cluster.time.lookAt(atMs);
    const view = screenView(this.#cluster.view(), false);
    const form = formFor(this.#picture.getBoundingClientRect());
    const still = pictureOf(view, { form, results: [], selected: 0 });
    // Both have only escaped texts.
    this.#picture.innerHTML = still + movesOf(view, view.atMs, { form });
  }
}
