/** Stops time in a level when the learner may want to act, so that the learner need not react quickly. */
import type { ShownView } from '../../sim/time-travel/view.ts';
import { leadersOf } from '../../sim/script/conditions.ts';
import type { Level } from './level.ts';
import { nextStep } from './level-steps.ts';
import type { Stage } from '../../sim/script/executor.ts';

/** The interval of the checks, in the cluster's time. */
const LOOK_MS = 50;
/** Longer than any election timeout. */
const QUIET_MS = 1500;
/** After so long without news, time speeds up while a client waits. */
const DULL_MS = 400;
const FASTER_STEPS = 3;
/** Nodes without a majority would start elections for ever. */
const RUN_MS_MAX = 12_000;

/** The reason for a pause when nothing will change until the learner acts. */
export const QUIET = 'Nothing more happens by itself';

/** Decides when to pause, for one stretch of running time. The owner closes it. */
export class Pauses {
  readonly #level: Level;
  readonly #stage: Stage;
  readonly #startMs: number;
  readonly #leaders: readonly string[];
  readonly #answerCount: number;
  /** The next step of the solution lets time run: stop at its end, where an act follows. */
  readonly #followsSolution: boolean;
  readonly #stopTimer: () => void;
  #seen = '';
  #newsMs: number;
  #isFast = false;
  readonly #chosenSpeed: number;

  constructor(level: Level, stage: Stage) {
    this.#level = level;
    this.#stage = stage;
    this.#startMs = stage.clock.nowMs();
    this.#newsMs = this.#startMs;
    this.#chosenSpeed = this.#speed;
    this.#leaders = leadersIn(stage.cluster.view());
    this.#answerCount = stage.answerCount;
    this.#followsSolution = this.#isToRun();
    // `reason` is called only after an event: this timer makes sure that there is one.
    this.#stopTimer = stage.clock.every(LOOK_MS, () => undefined);
  }

  /** Why time has to stop now, in a sentence; undefined if it goes on. */
  reason(): string | undefined {
    const { answerCount, lastVerdict = '' } = this.#stage;
    if (answerCount !== this.#answerCount) return `The client got "${lastVerdict}".`;
    const view = this.#stage.cluster.view();
    const news = leadersIn(view).find((each) => !this.#leaders.includes(each));
    if (news !== undefined) return `${news}.`;
    if (this.#followsSolution && !this.#isToRun())
      return 'Time is stopped: this may be a good moment to act.';
    const nowMs = this.#stage.clock.nowMs();
    const quietMs = nowMs - this.#lastNewsMs(view, nowMs);
    const isWaiting = this.#stage.isWaiting;
    if (isWaiting && quietMs >= DULL_MS) this.#hurry();
    const isOver = quietMs >= QUIET_MS && !isWaiting;
    return isOver || nowMs - this.#startMs >= RUN_MS_MAX ? QUIET : undefined;
  }

  /** Restores the speed. Idempotent. */
  close(): void {
    this.#stopTimer();
    if (!this.#isFast) return;
    // Set first: each change of speed is reported, and the listener calls this again.
    this.#isFast = false;
    while (this.#speed > this.#chosenSpeed) this.#stage.time.steer('slower');
  }

  #hurry(): void {
    if (this.#isFast) return;
    this.#isFast = true;
    for (let i = 0; i < FASTER_STEPS; i++) this.#stage.time.steer('faster');
  }

  /** The present speed; the chosen one while time is stopped. */
  get #speed(): number {
    return this.#stage.cluster.view().time?.speed ?? 1;
  }

  #isToRun(): boolean {
    const { time } = this.#stage;
    const now = {
      atMs: time.nowMs(),
      holds: this.#stage.holds.bind(this.#stage),
    };
    return nextStep(this.#level, time.commands(), now)?.kind === 'runFor';
  }

  /** Time of the last change that matters. Timers and failed elections do not count. */
  #lastNewsMs({ nodes }: ShownView, nowMs: number): number {
    const seen = nodes
      .map(({ state, status }) => {
        const { role, term, commit, last } = status?.raft ?? {};
        return [state, role === 'leader', term, commit, last?.index].join();
      })
      .join(' ');
    if (seen !== this.#seen) this.#newsMs = nowMs;
    this.#seen = seen;
    return this.#newsMs;
  }
}

/** `n1 leads term 2`, for each node that believes that it leads. */
function leadersIn(view: ShownView): readonly string[] {
  const leaders = leadersOf(view);
  return view.nodes
    .filter(({ id }) => leaders.includes(id))
    .map(({ id, status }) => `n${id} leads term ${status?.raft.term ?? 0}`);
}
