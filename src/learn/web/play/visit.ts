/**
 * Keeps the student's work in a level or in free play across Back, Forward and a reload. A visit is one entry of the
 * browser's history, so a link, which makes a new entry, begins anew. An entry cannot be changed once it has been left,
 * so it holds only a key. The work is in `sessionStorage`, which even a page that is being hidden can write at once.
 */

import {
  allowMissing,
  expectBoolean,
  expectFields,
  expectList,
  expectNatural,
  expectNumber,
  expectText,
  getValueAtPath,
  parseJson,
  tryValidate,
} from '../../../lib/validate.ts';
import { getLecturePlace, rememberLecturePlace } from '../common/lecture-address.ts';
import type { Player, SavedRun } from './player.ts';
import { COMMANDS_MAX, RUN_MS_MAX } from './scene.ts';

const TIME_VALIDATOR = expectNumber(0, RUN_MS_MAX);
const RUN_VALIDATOR = expectFields({
  playthrough: expectFields({
    commands: expectList(expectFields({ atMs: TIME_VALIDATOR, text: expectText() }), COMMANDS_MAX),
    endMs: TIME_VALIDATOR,
  }),
  nowMs: TIME_VALIDATOR,
  isRuleRestored: expectBoolean,
  isOwnRun: expectBoolean,
  isSolved: expectBoolean,
  hintCount: expectNatural(),
  answer: allowMissing(expectText()),
  notice: expectText(),
});
const VISIT_VALIDATOR = expectFields({
  fragment: expectText(),
  lecturePlace: allowMissing(expectText()),
  run: allowMissing(RUN_VALIDATOR),
});

function readEntryKey(): string | undefined {
  const key = getValueAtPath(history.state, 'visitKey');
  return typeof key === 'string' ? key : undefined;
}

/** A reload of the site around a frame gives the frame a new entry, so its first visit is known by its address. */
function createKey(): string {
  const isFirstInFrame = document.readyState === 'loading' && window.parent !== window;
  return `oxide-kv.visit.${isFirstInFrame ? location.href : Math.random()}`;
}

export class Visit {
  readonly #player: Player;
  readonly #fragment: string;
  readonly #hash: string = location.hash;
  readonly #key: string;
  /** Until the scene is open, the player still has the run of an earlier visit. */
  #isOpen = false;

  /** Opens the scene of the current entry of the history, with the work that the student has left there. */
  constructor(player: Player, fragment: string, canAutoplay: boolean) {
    this.#player = player;
    this.#fragment = fragment;
    this.#key = readEntryKey() ?? createKey();
    this.keepEntry();

    // The same address shows another level if a teacher has restarted `oxide-kv lesson` with a changed file.
    const stored = this.#read();
    const isReturn = stored?.fragment === fragment;
    if (isReturn) rememberLecturePlace(stored.lecturePlace);
    else this.#write(undefined);

    void player.open(fragment, canAutoplay, isReturn ? stored.run : undefined).then(() => (this.#isOpen = true));
  }

  /**
   * Records in the current entry of the history that it belongs to this visit. Call this at every input, because
   * Firefox clears that record without any event if the student follows a link to the address that is already open.
   */
  keepEntry(): void {
    const isUnmarked = location.hash === this.#hash && readEntryKey() === undefined;
    if (isUnmarked) history.replaceState({ visitKey: this.#key }, '');
  }

  /** Whether a jump through the history has led to another visit at this address. It causes no `hashchange`. */
  isSuperseded(): boolean {
    return location.hash === this.#hash && (readEntryKey() ?? this.#key) !== this.#key;
  }

  save(): void {
    if (this.#isOpen) this.#write(this.#player.saveRun());
  }

  /** Forgets the run, because it may be what has made the page fail, and a reload must not fail again. */
  dropRun(): void {
    this.#write(undefined);
  }

  #read(): ReturnType<typeof VISIT_VALIDATOR> | undefined {
    try {
      return tryValidate(VISIT_VALIDATOR, parseJson(sessionStorage.getItem(this.#key) ?? undefined));
    } catch {
      return undefined;
    }
  }

  #write(run: SavedRun | undefined): void {
    const json = JSON.stringify({ fragment: this.#fragment, lecturePlace: getLecturePlace(), run });
    try {
      sessionStorage.setItem(this.#key, json);
    } catch {
      // If the browser denies access to its storage, every visit begins anew.
    }
  }
}
