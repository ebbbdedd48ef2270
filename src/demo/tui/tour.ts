/**
 * The guided tour, as a pure state machine. Each step asks the user for an action, watches the views of the cluster until they show
 * its effect, and then explains what happened. The tour never acts on the cluster, and never learns which keys were pressed.
 *
 * @example
 * let tour = startTour(readTourInput(stage));
 * cluster.onView(() => (tour = tour && observeTour(tour, readTourInput(stage))));
 * // When the user presses t. After the last page the result is undefined.
 * tour = continueTour(tour, readTourInput(stage));
 * console.log(describeTour(tour).text);
 */
import { at } from '../../lib/assert.ts';
import type { Stage } from '../../sim/script/executor.ts';
import { type Memory, type Prompt, type TourInput, checkSize, formatNodes } from './tour-prompts.ts';
import { STEPS } from './tour-steps.ts';

export type { TourInput } from './tour-prompts.ts';

export interface Tour {
  /** The index of the present step. */
  readonly step: number;
  /** Undefined while the cluster is not ready for the action of the step. */
  readonly memory: Memory | undefined;
  /** An explanation holds the pages that are still to be read. It does not change when the cluster does. */
  readonly shown: Prompt | { readonly pages: readonly string[] };
}

/** What a screen shows of the tour. */
export interface TourPage {
  /** For example `Tour 3/8: Crash the leader`. */
  readonly title: string;
  /** `action`: the user has to do something. `waiting`: the cluster has to. `explanation`: the user reads, and then continues. */
  readonly kind: 'action' | 'waiting' | 'explanation';
  /** One paragraph, which fits into five lines of 75 columns. */
  readonly text: string;
  /** The command that does what an `action` asks for. */
  readonly command: string | undefined;
  /** What {@link continueTour} does on this page. */
  readonly next: 'skip' | 'next' | 'finish';
}

/** Reads what the tour needs to know from a stage. */
export function readTourInput({ cluster, workload }: Pick<Stage, 'cluster' | 'workload'>): TourInput {
  const wiped = cluster.nodes.filter((node) => node.isWiped).map((node) => node.id);
  return { view: cluster.view(), writesPerSecond: workload.rate, wiped };
}

/** Starts the tour on a cluster in any state. */
export function startTour(input: TourInput): Tour {
  return evaluateStep(0, undefined, input);
}

/** Follows the cluster. Call it several times a second: a write stays in the reported part of a log only for a short time. */
export function observeTour(tour: Tour, input: TourInput): Tour {
  return 'pages' in tour.shown ? tour : evaluateStep(tour.step, tour.memory, input);
}

/** Turns the page of an explanation, or skips a step that is not complete. @returns undefined after the last step */
export function continueTour(tour: Tour, input: TourInput): Tour | undefined {
  const { shown, memory } = tour;
  if ('pages' in shown && shown.pages.length > 1) return { ...tour, shown: { pages: shown.pages.slice(1) } };
  const step = tour.step + 1;
  if (step === STEPS.length) return undefined;
  // The user may have undone a fault while reading about it. The step that undoes it then still has something to explain.
  return evaluateStep(step, 'pages' in shown && at(STEPS, step).isRepair ? memory : undefined, input);
}

/** @param device `commands` for a user who types commands instead of pressing hotkeys */
export function describeTour({ step, shown }: Tour, device: 'keys' | 'commands' = 'keys'): TourPage {
  const title = `Tour ${step + 1}/${STEPS.length}: ${at(STEPS, step).title}`;
  if ('pages' in shown) {
    const next = step === STEPS.length - 1 && shown.pages.length === 1 ? 'finish' : 'next';
    return { title, kind: 'explanation', text: at(shown.pages, 0), command: undefined, next };
  }
  const { text, command, keys } = shown;
  if (command === undefined) return { title, kind: 'waiting', text, command, next: 'skip' };
  const hotkeys = keys === undefined ? `Press : and enter "${command}".` : `Press ${keys}.`;
  const how = device === 'keys' ? hotkeys : `Type: ${command}`;
  return { title, kind: 'action', text: `${text} ${how}`, command, next: 'skip' };
}

function evaluateStep(step: number, memory: Memory | undefined, input: TourInput): Tour {
  const { view } = input;
  const { watch, prepare, ask } = at(STEPS, step);
  // A simulated run can be rewound to before the action.
  const progress = memory !== undefined && memory.before.atMs <= view.atMs ? watch(memory, input) : undefined;
  if (progress !== undefined && 'pages' in progress)
    return { step, memory: { before: view }, shown: progress };
  if (progress !== undefined)
    return { step, memory: progress.memory ?? memory, shown: explainWait(progress, input) };
  const obstacle = checkSize(input) ?? prepare(input);
  if (obstacle !== undefined) return { step, memory: undefined, shown: explainWait(obstacle, input) };
  return ask === undefined
    ? evaluateStep(step, { before: view }, input)
    : { step, memory: { before: view }, shown: ask(input) };
}

/** Adds to a waiting prompt why it may take long: a simulated cluster is paused, or several candidates compete. */
function explainWait(prompt: Prompt, { view }: TourInput): Prompt {
  if (prompt.command !== undefined) return prompt;
  if (view.time?.isRunning === false)
    return { text: `${prompt.text} Time is paused: let it run.`, command: 'run', keys: 'Space' };
  const candidates = view.nodes.filter(
    ({ state, status }) =>
      state === 'running' && status?.raft.role === 'candidate' && status.raft.term === view.term,
  );
  if (candidates.length < 2) return prompt;
  const rule = 'If they split the votes, nobody wins, and a new election follows the next timeout (§5.2).';
  return { text: `${prompt.text} ${formatNodes(candidates)} are candidates in term ${view.term}. ${rule}` };
}
