/** Simulates the script of a section once, and cuts the run into the stills that its figure plays. A recording needs no simulator. */
import { at } from '../../lib/assert.ts';
import { waitForNextLine } from '../../sim/script/script.ts';
import type { Frame, Trace } from '../../sim/time-travel/trace.ts';
import type { Section } from '../lessons/essay.ts';
import { parseAction } from '../lessons/lesson.ts';
import { Run } from './run.ts';
import { formatMoment, RUN_SEPARATOR } from './scene.ts';

/** What a figure shows for `STILL_MS` of real time. */
export interface Still {
  readonly frameIndex: number;
  /** The virtual time, at or after that of the frame. */
  readonly nowMs: number;
  readonly caption: string;
}

export interface Recording {
  readonly trace: Trace;
  readonly stills: readonly Still[];
  /** The URL fragment that opens the whole run in free play. */
  readonly fragment: string;
}

export const STILL_MS = 16;
/** Playback rests for this many stills after a change in the logs. */
const CHANGE_STILLS = 16;
/** The ratios of virtual time to real time, while messages fly and while only timers run. */
const MESSAGE_SPEED = 0.004;
const TIMER_SPEED = 0.12;

/** A reader needs this long to notice a new caption, and this long for each of its words. */
const NOTICE_MS = 1000;
const WORD_MS = 250;

const recordings = new Map<Section, Promise<Recording>>();

/** Plays the prelude and the script of a section, once. The first still is the state before the script. */
export function recordSection(section: Section): Promise<Recording> {
  // Sections take turns, so that the first one that is asked for is not slowed down by its neighbours.
  const recording = recordings.get(section) ?? Promise.allSettled(recordings.values()).then(() => record(section));
  recordings.set(section, recording);
  return recording;
}

/** Returns the real time for which a figure rests at a caption. */
export function computeReadingMs(caption: string): number {
  return NOTICE_MS + WORD_MS * caption.split(' ').length;
}

/** Returns the URL fragment that opens free play in the state that a still shows. */
export function createStillFragment({ trace, stills, fragment }: Recording, { frameIndex, nowMs }: Still): string {
  const playedFrames = trace.slice(at(stills, 0).frameIndex + 1, frameIndex + 1);
  const commands = playedFrames.flatMap(({ events }) => events.filter(({ kind }) => kind === 'command'));
  return [fragment, formatMoment(commands.length, nowMs)].join(RUN_SEPARATOR);
}

async function record(section: Section): Promise<Recording> {
  const run = await Run.start({ lesson: section }, { commands: [], endMs: 0 }, new AbortController().signal);
  const { time } = run.executor;
  let still: Still = { frameIndex: time.trace().length - 1, nowMs: run.nowMs, caption: section.caption };
  const stills = [still];
  const hold = (count: number): unknown => stills.push(...Array.from({ length: count }, () => still));
  // A picture without timers skips the time in which it does not change.
  const isAnimated = section.shows.includes('timers');
  for (const [line = '', caption] of section.script.map((each) => each.split(' => '))) {
    const action = parseAction(line);
    await waitForNextLine(action, run.executor.perform(action));
    const trace = time.trace();
    for (let frameIndex = still.frameIndex; frameIndex < trace.length; frameIndex++) {
      const [frame, endMs] = [at(trace, frameIndex), trace[frameIndex + 1]?.atMs ?? run.nowMs];
      const hasChanged = summarizeLogs(frame) !== summarizeLogs(at(trace, still.frameIndex));
      if (hasChanged && !isAnimated) hold(CHANGE_STILLS);
      still = { ...still, frameIndex, nowMs: isAnimated ? still.nowMs : frame.atMs };
      if (!isAnimated) continue;
      const isBusy = frame.pending.some(
        ({ status, message }) => status === 'inFlight' && section.shows.includes(message.rpc),
      );
      const speed = isBusy ? MESSAGE_SPEED : TIMER_SPEED;
      for (; still.nowMs < endMs; hold(1)) still = { ...still, nowMs: Math.min(endMs, still.nowMs + STILL_MS * speed) };
    }
    if (caption === undefined) continue;
    still = { ...still, caption };
    hold(Math.ceil(computeReadingMs(caption) / STILL_MS));
  }
  const trace = [...time.trace()];
  const fragment = [section.name, await time.share()].join(RUN_SEPARATOR);
  await run.close();
  return { trace, fragment, stills: [...stills.filter((each) => each !== still), still] };
}

function summarizeLogs({ servers }: Frame): string {
  return JSON.stringify(servers.map(({ role, status, log, commitIndex }) => [role, status, log, commitIndex]));
}
