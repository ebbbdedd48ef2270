/** Checks the goals of a lesson for the session, and lets time run to the next moment that matters. */
import type { TimedCommand } from '../../sim/time-travel/api.ts';
import { type StageAnswer, type Act, actText } from '../../sim/script/action.ts';
import { isLevel, type Level } from '../lessons/level.ts';
import { answerTo, nextStep } from '../lessons/level-steps.ts';
import { goalsOf, type Place } from '../lessons/lesson.ts';
import { Pauses, QUIET } from '../lessons/pauses.ts';
import type { Stage } from '../../sim/script/executor.ts';
import { positionOf, UNJUDGED } from './positions.ts';
import { display, displayOwn } from './text.ts';

/** How far a learner has come in a position of a lesson. All texts are safe to show. */
export interface Judged {
  /** What the first unmet goal lacks; empty: all are met. Undefined: not checked yet. */
  readonly missing: string | undefined;
  /** The facts that prove that the goals are met. Empty if they are not met, or if the facts only repeat the goals. */
  readonly proof: string;
  /** The learner's acts in this position. */
  readonly acts: readonly TimedCommand[];
  /** Why time has stopped by itself, or the level's answer to a common first try. */
  readonly pause: string;
  /** Nothing more will happen if time runs on. */
  readonly isStuck: boolean;
  /** The next act of the solution, and its text, safe to show. Undefined: the solution does not go on from here. */
  readonly next: { readonly act: Act; readonly text: string } | undefined;
}

/** Checks lesson goals on one cluster. */
export class Judge {
  readonly #stage: Stage;
  readonly #ascii: boolean;
  #pauses: Pauses | undefined;
  /** Why time has stopped by itself; outdated after the next act. */
  #reason = '';

  constructor(stage: Stage, ascii: boolean) {
    this.#stage = stage;
    this.#ascii = ascii;
  }

  /** Stops checking for pauses, and forgets the reason for the last one. */
  rest(): void {
    this.#pauses?.close();
    this.#pauses = undefined;
    this.#reason = '';
  }

  /** Lets time run until the goals of the position are met; in a level, also until an event is worth a pause. */
  run(place: Place): void {
    const { time } = this.#stage.cluster;
    if (time === undefined) return;
    this.rest();
    const position = positionOf(place);
    const pauses = isLevel(position) ? new Pauses(position, this.#stage) : undefined;
    this.#pauses = pauses;
    time.runUntil(() => {
      if (this.#missing(place) === '') return true;
      this.#reason = pauses?.reason() ?? '';
      return this.#reason !== '';
    });
  }

  /** Carries out a typed `run`, but stops when the goals of the position are met. */
  async runFor({ ms, until, isSilent }: Act<'runFor'>, place: Place): Promise<StageAnswer> {
    const stage = this.#stage;
    this.rest();
    const isThere = (): boolean => this.#missing(place) === '' || (until !== undefined && stage.holds(until));
    const hasArrived = await stage.time.runFor(ms, isThere, { isSilent: isSilent === true });
    return until === undefined || hasArrived ? { text: '' } : stage.expect(until);
  }

  look(place: Place | undefined): Judged {
    if (place === undefined) return { ...UNJUDGED, missing: '' };
    const { cluster } = this.#stage;
    const position = positionOf(place);
    const missing = this.#missing(place);
    const acts = cluster.time?.commands() ?? [];
    const isRunning = cluster.view().time?.isRunning === true;
    if (!isRunning) this.#pauses?.close();
    const told = { missing, proof: missing === '' ? this.#proof(place) : '', acts };
    if (!isLevel(position) || missing === '') return { ...UNJUDGED, ...told };
    const next = this.#next(position, acts);
    return { ...UNJUDGED, ...told, next, ...(isRunning ? {} : this.#pause(position, acts, missing)) };
  }

  /** The level answers a first try once its effects have shown. */
  #pause(
    level: Level,
    acts: readonly TimedCommand[],
    missing: string,
  ): Pick<Judged, 'pause' | 'isStuck'> | undefined {
    const isPast = this.#stage.clock.nowMs() <= (acts.at(-1)?.atMs ?? -1);
    if (isPast || this.#reason === '') return undefined;
    const isQuiet = this.#reason === QUIET;
    const answer = answerTo(level, acts);
    const text = answer ?? (isQuiet ? `${QUIET}. So far: ${missing}.` : this.#reason);
    return { pause: displayOwn(text, this.#ascii), isStuck: isQuiet || answer !== undefined };
  }

  #next(level: Level, acts: readonly TimedCommand[]): Judged['next'] {
    const { clock } = this.#stage;
    const holds = this.#stage.holds.bind(this.#stage);
    const act = nextStep(level, acts, { atMs: clock.nowMs(), holds });
    return act && { act, text: displayOwn(actText(act), this.#ascii) };
  }

  #missing(place: Place): string {
    for (const goal of goalsOf(positionOf(place))) {
      const found = this.#stage.mismatch(goal);
      if (found !== undefined) return display(found, this.#ascii);
    }
    return '';
  }

  /** Empty unless the facts say more than the goals. */
  #proof(place: Place): string {
    const goals = goalsOf(positionOf(place));
    const facts = this.#stage.evidence(goals) ?? [];
    const news = facts.filter((fact) => goals.every(({ text }) => text !== fact));
    return news.length === 0 ? '' : display(`Proof: ${news.join('; ')}.`, this.#ascii);
  }
}
