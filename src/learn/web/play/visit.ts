/**
 * Keeps the student's work in a level or in free play across Back, Forward and a reload. A visit is one entry of the
 * browser's history, so a link, which makes a new entry, begins anew.
 */

import {
  allowMissing,
  expectBoolean,
  expectEnum,
  expectFields,
  expectNatural,
  expectText,
  tryValidate,
} from '../../../lib/validate.ts';
import { getEssayPlace, rememberEssayPlace } from '../common/essay-address.ts';
import { readEntryRecord, updateEntryRecord } from '../common/history-entry.ts';
import { getLecturePlace, rememberLecturePlace } from '../common/lecture-address.ts';
import { PAUSE_SOURCES, type Player, type SavedRun } from './player.ts';
import { findTakenOverSection, PLAYTHROUGH_VALIDATOR, TIME_VALIDATOR } from './scene.ts';

const RUN_VALIDATOR = expectFields({
  playthrough: PLAYTHROUGH_VALIDATOR,
  nowMs: TIME_VALIDATOR,
  isRuleRestored: expectBoolean,
  isOwnRun: expectBoolean,
  isSolved: expectBoolean,
  hintCount: expectNatural(),
  answer: allowMissing(expectText()),
  notice: expectText(),
  pausedBy: allowMissing(expectEnum(...PAUSE_SOURCES)),
});
const VISIT_VALIDATOR = expectFields({
  fragment: expectText(),
  essayPlace: allowMissing(expectText()),
  lecturePlace: allowMissing(expectText()),
  run: allowMissing(RUN_VALIDATOR),
});

export class Visit {
  /** Resolves when the player shows the scene. */
  readonly opened: Promise<unknown>;
  readonly #player: Player;
  readonly #fragment: string;
  /** Until the scene is open, the player still has the run of an earlier visit. */
  #isOpen = false;

  /** Opens the scene of the current entry of the history, with the work that the student has left there. */
  constructor(player: Player, fragment: string, canAutoplay: boolean) {
    this.#player = player;
    this.#fragment = fragment;

    // The same address shows another level if a teacher has restarted `oxide-kv lesson` with a changed file.
    const { place: _place, figures: _figures, teacherSection: _teacherSection, ...record } = readEntryRecord();
    const stored = tryValidate(VISIT_VALIDATOR, record);
    const isReturn = stored?.fragment === fragment;
    rememberEssayPlace(isReturn ? stored.essayPlace : findTakenOverSection(fragment));
    if (isReturn) rememberLecturePlace(stored.lecturePlace);
    else this.#write(undefined);

    this.opened = player
      .open(fragment, canAutoplay, isReturn ? stored.run : undefined)
      .then(() => (this.#isOpen = true));
  }

  save(): void {
    if (this.#isOpen) this.#write(this.#player.saveRun());
  }

  /** Forgets the run, because it may be what has made the page fail, and a reload must not fail again. */
  dropRun(): void {
    this.#write(undefined);
  }

  #write(run: SavedRun | undefined): void {
    updateEntryRecord({ fragment: this.#fragment, essayPlace: getEssayPlace(), lecturePlace: getLecturePlace(), run });
  }
}
