/** Stops time in a level when the learner may want to act, so that the learner need not react quickly. */
import type { Stage } from '../../sim/script/executor.ts';
import type { TimedCommand } from '../../sim/time-travel/api.ts';
import type { ServerState } from '../../sim/time-travel/trace.ts';
import { nextStep } from './level-steps.ts';
import type { Level } from './level.ts';

/** Longer than any election timeout. */
const QUIET_MS = 800;
/** Servers without a majority would start elections for ever. */
const RUN_MS_MAX = 6000;

/** The reason for a pause when nothing will change until the learner acts. */
export const QUIET = 'Nothing more happens by itself.';

/** Decides when to pause, for one stretch of running time. */
export class Pauses {
  readonly #level: Level;
  readonly #stage: Stage;
  readonly #moves: readonly TimedCommand[];
  readonly #startMs: number;
  readonly #leaders: readonly string[];
  readonly #answerCount: number;
  /** If the next step of the solution lets time run, time stops at its end, where a move follows. */
  readonly #followsSolution: boolean;
  #state = '';
  #changedMs = 0;

  constructor(level: Level, stage: Stage, moves: readonly TimedCommand[]) {
    this.#level = level;
    this.#stage = stage;
    this.#moves = moves;
    this.#startMs = stage.clock.nowMs();
    this.#leaders = this.#describeLeaders();
    this.#answerCount = stage.answerCount;
    this.#followsSolution = this.#findNextStep()?.kind === 'runFor';
  }

  /** Returns why time has to stop now, in a sentence, or undefined if it goes on. */
  findReason(): string | undefined {
    const { answerCount, isWaiting, clock } = this.#stage;
    if (answerCount !== this.#answerCount) return 'The request of the client has ended.';
    const elected = this.#describeLeaders().find((each) => !this.#leaders.includes(each));
    if (elected !== undefined) return elected;
    if (this.#followsSolution && (this.#findNextStep()?.kind ?? 'runFor') !== 'runFor')
      return 'This may be a good moment to act.';
    // Terms do not count as a change, since failed elections raise them without end.
    const state = this.#servers
      .map(({ status, role, commitIndex, log }) =>
        [status, role === 'leader', commitIndex, log.length].join(),
      )
      .join();
    if (state !== this.#state) [this.#state, this.#changedMs] = [state, clock.nowMs()];
    const isQuiet = clock.nowMs() - this.#changedMs >= QUIET_MS && !isWaiting;
    return isQuiet || clock.nowMs() - this.#startMs >= RUN_MS_MAX ? QUIET : undefined;
  }

  get #servers(): readonly ServerState[] {
    return this.#stage.time.trace().at(-1)?.servers ?? [];
  }

  #describeLeaders(): readonly string[] {
    return this.#servers
      .filter(({ role }) => role === 'leader')
      .map(({ id, currentTerm }) => `n${id} is the leader of term ${currentTerm}.`);
  }

  #findNextStep(): ReturnType<typeof nextStep> {
    const stage = this.#stage;
    return nextStep(this.#level, this.#moves, {
      atMs: stage.clock.nowMs(),
      holds: (goal) => stage.holds(goal),
    });
  }
}
