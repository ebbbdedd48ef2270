/**
 * Simulates the script of a section once, and cuts the run into the stills that its figure plays. A recording needs no
 * simulator.
 */

import { at, defined } from '../../../lib/assert.ts';
import { waitForNextLine } from '../../../script/script.ts';
import type { Frame, Trace, Violation } from '../../../sim/trace/trace.ts';
import { parseAction } from '../../lessons/lesson.ts';
import { listRuns } from '../../lessons/parts.ts';
import type { Section } from '../../lessons/section.ts';
import { type Exchange, listExchanges, type Moment } from '../pictures/causes.ts';
import { Run } from '../play/run.ts';
import { formatMoment, RUN_SEPARATOR } from '../play/scene.ts';
import { listLogMoments } from './log-moments.ts';

/** What a figure shows for `STILL_MS` of real time. */
export interface Still extends Moment {
  readonly caption: string;
  /** Whether the still belongs to the second run of its figure. See {@link selectRun}. */
  readonly isRerun?: true;
}

/** A caption, then the motion that it announces, and then a rest. The numbers are indexes of stills. */
export interface Step {
  readonly caption: string;
  /** The caption appears, and the picture waits for it to be read. */
  readonly firstIndex: number;
  /** The picture begins to move. */
  readonly motionIndex: number;
  /** The motion has ended. The stills between this one and the next step repeat it. */
  readonly restIndex: number;
}

export interface Recording {
  readonly trace: Trace;
  readonly stills: readonly Still[];
  readonly steps: readonly Step[];
  /** The requests and replies that a figure of logs draws. */
  readonly exchanges: readonly Exchange[];
  /** The URL fragment that opens the whole run in free play. A recording for print has none. */
  readonly fragment?: string;
  readonly violation: Violation | undefined;
  /** The second run. `stills` and `steps` go on into it, while all other fields describe only the first run. */
  readonly rerun?: Recording;
}

/** A finished run. The browser compresses its text in the background, for which printing cannot wait. */
interface Simulation {
  readonly name: string;
  readonly recording: Recording;
  readonly sharedText: Promise<string>;
}

export const STILL_MS = 16;
/** The ratios of virtual time to real time, while messages fly and while only timers run. */
const MESSAGE_SPEED = 0.0025;
const TIMER_SPEED = 0.12;

/** A reader needs this long to notice a new caption, and this long for each of its words. */
const NOTICE_MS = 1000;
const WORD_MS = 250;
/** A figure that plays by itself shows the result of a step for this long, before the next caption appears. */
const REST_MS = 1200;

const simulations = new Map<string, Promise<Simulation>>();

/** Plays the prelude and the script of a section, once. The first still is the state before the script. */
export function recordSection(section: Section): Promise<Recording> {
  return recordRuns(section, async ({ recording, name, sharedText }) => ({
    ...recording,
    fragment: [name, await sharedText].join(RUN_SEPARATOR),
  }));
}

/** Returns the recording without its `fragment`. It therefore waits for nothing but `setImmediate` and microtasks. */
export function recordSectionForPrint(section: Section): Promise<Recording> {
  return recordRuns(section, ({ recording }) => recording);
}

async function recordRuns(
  section: Section,
  finish: (simulation: Simulation) => Recording | Promise<Recording>,
): Promise<Recording> {
  const recordings = await Promise.all(listRuns(section).map((run) => simulateOnce(run).then(finish)));
  const first = at(recordings, 0);
  return recordings[1] === undefined ? first : appendRerun(first, recordings[1]);
}

/** The picture goes back to the start of the second run when the first caption of that run appears. */
function appendRerun(first: Recording, rerun: Recording): Recording {
  const firstStills = [...first.stills, ...holdStill(at(first.stills, first.stills.length - 1), REST_MS)];
  const rerunStills = rerun.stills.slice(1).map((still): Still => ({ ...still, isRerun: true }));
  const offset = firstStills.length - 1;
  const rerunSteps = rerun.steps.map(({ caption, firstIndex, motionIndex, restIndex }) => ({
    caption,
    firstIndex: firstIndex + offset,
    motionIndex: motionIndex + offset,
    restIndex: restIndex + offset,
  }));
  return { ...first, stills: [...firstStills, ...rerunStills], steps: [...first.steps, ...rerunSteps], rerun };
}

/** Returns the recording whose trace a still shows. */
export function selectRun(recording: Recording, { isRerun }: Still): Recording {
  return isRerun === true ? defined(recording.rerun, 'second run') : recording;
}

function simulateOnce(section: Section): Promise<Simulation> {
  // Sections take turns, so that the first one that is asked for is not slowed down by its neighbours.
  const simulation =
    simulations.get(section.name) ?? Promise.allSettled(simulations.values()).then(() => simulate(section));
  simulations.set(section.name, simulation);
  return simulation;
}

/** Returns the real time for which a figure rests at a caption. */
export function computeReadingMs(caption: string): number {
  return NOTICE_MS + WORD_MS * caption.split(' ').length;
}

/** Returns the URL fragment that opens free play in the state that a still shows. */
export function createStillFragment(recording: Recording, still: Still): string | undefined {
  const { trace, stills, fragment } = selectRun(recording, still);
  const { frameIndex, nowMs } = still;
  if (fragment === undefined) return undefined;
  const playedFrames = trace.slice(at(stills, 0).frameIndex + 1, frameIndex + 1);
  const commands = playedFrames.flatMap(({ events }) => events.filter(({ kind }) => kind === 'command'));
  return [fragment, formatMoment(commands.length, nowMs)].join(RUN_SEPARATOR);
}

/** Returns the moment at which the step of a still begins. Steps are told apart by their captions. */
export function findStepStart({ stills, steps }: Recording, { caption }: Still): Moment {
  return at(stills, steps.find((step) => step.caption === caption)?.firstIndex ?? 0);
}

async function simulate(section: Section): Promise<Simulation> {
  const run = await Run.start({ lesson: section }, { commands: [], endMs: 0 }, new AbortController().signal);
  const { time } = run.executor;
  const findPresent = (): Moment => ({ frameIndex: time.trace().length - 1, nowMs: run.nowMs });
  const start = findPresent();

  // The whole script runs first, because only the future tells whether a message changes anything.
  const stepEnds: { end: Moment; caption: string }[] = [];
  for (const [line = '', caption] of section.script.map((each) => each.split(' => '))) {
    const action = parseAction(line);
    await waitForNextLine(action, run.executor.perform(action));
    if (caption !== undefined) stepEnds.push({ end: findPresent(), caption });
  }
  const trace = time.trace();
  const violation = time.violation();
  const sharedText = time.share();
  await run.close();

  const exchanges = section.shows.includes('logs') ? listExchanges(trace, start.frameIndex, section.shows) : [];
  const stills: Still[] = [{ ...start, caption: section.caption }];
  const steps: Step[] = [];
  for (const { end, caption } of stepEnds) {
    const previousRest = at(stills, stills.length - 1);
    if (steps.length > 0) stills.push(...holdStill(previousRest, REST_MS));

    const firstIndex = stills.length;
    stills.push(...holdStill({ ...previousRest, caption }, computeReadingMs(caption)));

    const motionIndex = stills.length;
    const moments = section.shows.includes('timers')
      ? listTimerMoments(trace, section, previousRest, end)
      : listLogMoments(trace, exchanges, previousRest, end);
    stills.push(...moments.map((moment) => ({ ...moment, caption })));
    steps.push({ caption, firstIndex, motionIndex, restIndex: stills.length - 1 });
  }
  return { name: section.name, recording: { trace, exchanges, stills, steps, violation }, sharedText };
}

function holdStill(still: Still, durationMs: number): Still[] {
  return Array.from({ length: Math.ceil(durationMs / STILL_MS) }, () => still);
}

/** Lists one moment for each still after `start`, up to `end`. A picture with timers skips no time. */
function listTimerMoments(trace: Trace, { shows }: Section, start: Moment, end: Moment): Moment[] {
  const moments: Moment[] = [];
  let { nowMs } = start;
  for (let frameIndex = start.frameIndex; frameIndex <= end.frameIndex; frameIndex++) {
    const endMs = frameIndex === end.frameIndex ? end.nowMs : at(trace, frameIndex + 1).atMs;
    const isBusy = hasFastMessage(at(trace, frameIndex), shows);
    // `endMs` belongs to the next frame, which is what free play would show at that time.
    while (nowMs < endMs) {
      moments.push({ frameIndex, nowMs });
      nowMs = Math.min(endMs, nowMs + STILL_MS * (isBusy ? MESSAGE_SPEED : TIMER_SPEED));
    }
  }
  return [...moments, end];
}

/** Whether a message that the figure draws is on its way. One on a slow link can be followed at the speed of the timers. */
function hasFastMessage({ pending, links }: Frame, shows: Section['shows']): boolean {
  return pending.some(({ status, message: { rpc, from, to } }) => {
    const isSlow = links.some((link) => link.from === from && link.to === to && link.fault === 'slow');
    return status === 'inFlight' && shows.includes(rpc) && !isSlow;
  });
}
