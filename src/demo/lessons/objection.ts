/**
 * "Now with the rule on": repeats the acts that solved a level on nodes that follow all rules, and finds the first
 * "objection": the event where the rule makes a difference. Both runs are the same until then.
 */
import type { ClusterEvent } from '../../cluster/view.ts';
import type { TimedCommand } from '../../sim/time-travel/api.ts';
import { actIn, takePosition } from './lesson.ts';
import type { Level } from './level.ts';
import { endOf, nextLineAfter } from '../../sim/script/script.ts';
import type { Stage } from '../../sim/script/executor.ts';
import type { StageAnswer } from '../../sim/script/action.ts';

/** The first event that differs because of the rule. */
export interface Objection {
  readonly atMs: number;
  /** `n3 refuses n1 its pre-vote for term 3: log older: 6@1 < 5@2`. It may contain data of clients: sanitize it before showing it. */
  readonly text: string;
}

/** Time for the effects of the last act. */
const AFTER_MS = 2000;
/** Shorter than the time between any two events, so that an act follows the event that led to it. */
const JUST_MS = 1e-6;

interface ReportedEvent extends Objection {
  readonly isRefusal: boolean;
}

interface Run {
  readonly events: readonly ReportedEvent[];
  /** By request. A repeated request has its last answer. */
  readonly answers: ReadonlyMap<string, Objection>;
}

/**
 * Plays the learner's acts with and without the rule, and stops the run with the rule at the objection. That is
 * a node's refusal, or else a different answer to a client, or else the first event that differs.
 *
 * @param acts `stage.time.commands()` of the run that solved the level, read before this starts other runs
 * @returns undefined when the rule makes no difference to these acts
 */
export async function findObjection(
  level: Level,
  acts: readonly TimedCommand[],
  stage: Stage,
): Promise<Objection | undefined> {
  const { broken: _, ...sound } = level;
  const objection = difference(await play(level, acts, stage), await play(sound, acts, stage));
  if (objection !== undefined) await play(sound, acts, stage, objection.atMs);
  return objection;
}

/** Plays each act at its time. @param untilMs the end; default: once the effects of the last act have shown */
async function play(
  level: Omit<Level, 'broken'>,
  acts: readonly TimedCommand[],
  stage: Stage,
  untilMs: number = (acts.at(-1)?.atMs ?? 0) + AFTER_MS,
): Promise<Run> {
  await takePosition(level, stage);
  const run = new Listener(stage);
  try {
    for (const { atMs, text } of acts) {
      if (atMs > untilMs) break;
      await runTo(atMs, stage);
      const act = actIn(text);
      const answered = stage.perform(act);
      if (act.kind === 'request') void run.hear(text, answered);
      // An act that was impossible for the learner is so again.
      await nextLineAfter(act, answered).catch(() => undefined);
    }
    await runTo(untilMs, stage);
  } finally {
    run.stop();
  }
  return run;
}

async function runTo(atMs: number, { time }: Stage): Promise<void> {
  const ms = atMs + JUST_MS - time.nowMs();
  if (ms > 0) await time.runFor(ms, () => false);
}

/** Records the events and answers of a run from now on. */
class Listener implements Run {
  readonly events: ReportedEvent[] = [];
  readonly answers: Map<string, Objection> = new Map();
  readonly #stage: Stage;
  readonly #stopListening: () => void;
  #isOn = false;

  constructor(stage: Stage) {
    this.#stage = stage;
    // Earlier events are delivered at once, and skipped.
    this.#stopListening = stage.cluster.onEvent((event) => this.#isOn && this.events.push(reported(event)));
    this.#isOn = true;
  }

  async hear(request: string, answered: Promise<StageAnswer>): Promise<void> {
    const text = await endOf(answered);
    if (this.#isOn)
      this.answers.set(request, { atMs: this.#stage.clock.nowMs(), text: `${request}: ${text}` });
  }

  stop(): void {
    this.#isOn = false;
    this.#stopListening();
  }
}

function reported({ atMs, node, kind, text }: ClusterEvent): ReportedEvent {
  const isRefusal =
    kind === 'refuse' ||
    kind === 'unelected' ||
    (kind === 'vote' && !text.startsWith('grants')) ||
    (kind === 'role' && text.includes('majority'));
  return { atMs, text: node === 0 ? text : `n${node} ${text}`, isRefusal };
}

/** Prefers a refusal, then a client's answer, then the first difference. */
function difference(broken: Run, sound: Run): Objection | undefined {
  const news = newIn(sound, broken);
  const [gone] = newIn(broken, sound);
  const withheld = gone && { atMs: gone.atMs, text: `This does not happen now: ${gone.text}` };
  const [first] = news;
  const isLater = first === undefined || (withheld !== undefined && withheld.atMs < first.atMs);
  return (
    news.find(({ isRefusal }) => isRefusal) ?? otherAnswer(broken, sound) ?? (isLater ? withheld : first)
  );
}

/** The events of one run that the other lacks. */
function newIn(run: Run, other: Run): readonly ReportedEvent[] {
  const known = new Set(other.events.map(({ text }) => text));
  return run.events.filter(({ text }) => !known.has(text));
}

function otherAnswer(broken: Run, sound: Run): Objection | undefined {
  for (const [request, before] of broken.answers) {
    const now = sound.answers.get(request);
    if (now === undefined) return { atMs: before.atMs, text: `${request}: no answer` };
    if (now.text !== before.text) return now;
  }
  return undefined;
}
