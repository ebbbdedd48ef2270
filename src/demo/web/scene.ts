/** Resolves the fragment of the page's URL to the scene that it names. The fragment is untrusted input. */
import { OxideError } from '../../lib/errors.ts';
import type { TimedCommand } from '../../sim/time-travel/api.ts';
import { decodeRun, type SharedRun } from '../../sim/time-travel/run-text.ts';
import { FREE_PLAY_NAME, LESSONS_BY_NAME, LINKED_LEVEL_NAME } from '../lessons/address.ts';
import type { LessonSetup } from '../lessons/lesson.ts';
import { isLevelFragment, parseLevelFragment } from '../lessons/level-link.ts';
import { isLevel } from '../lessons/level.ts';
import { OPENING } from '../lessons/tour.ts';

/** What the page shows: the start page (`opening`), a page of the tour, a level or free play. */
export interface Scene {
  readonly kind: 'opening' | 'tour' | 'level' | 'free';
  /** The name under which the student's progress is stored. */
  readonly name: string;
  /** The URL fragment that opens this scene. */
  readonly address: string;
  /** Whether this scene replays a solved level with the Raft rule that the level disables switched back on. */
  readonly isRuleRestored?: true;
  readonly lesson: LessonSetup;
  /** A run that belongs to no lesson, such as one from the dashboard. It is played instead of the lesson's prelude (its setup script). */
  readonly recording?: SharedRun;
}

/** The student's moves, and how long the run lasts. Together with a scene they determine the run. */
export interface Playthrough {
  readonly moves: readonly TimedCommand[];
  readonly endMs: number;
}

/** These limits bound the work of a replay. */
export const MOVES_MAX = 500;
export const RUN_MS_MAX = 900_000;

/** Separates the scene from the run in a shared link, as in `figure-8&okv1.….…`. */
export const RUN_SEPARATOR = '&';

const FREE_PLAY: LessonSetup = {
  name: FREE_PLAY_NAME,
  title: 'Free play',
  nodes: 5,
  seed: 27,
  timeoutOrder: [],
  extensions: [],
  prelude: ['run until leader', 'run 20ms'],
  isRunning: true,
  text: 'Select a server or a message to act on it. Drag the timeline back to try something else from there.',
  goals: [],
  hints: [],
  explanation: '',
  solution: [],
};

/**
 * Returns the scene that a fragment names, and the shared run if the fragment contains one.
 * @throws OxideError that says what is wrong with the link
 */
export async function parseAddress(fragment: string): Promise<{ scene: Scene; sharedPlaythrough?: Playthrough }> {
  const isBareRun = /^okv\d+\./.test(fragment);
  const [address = '', runText] = isBareRun ? [FREE_PLAY_NAME, fragment] : fragment.split(RUN_SEPARATOR, 2);
  const scene = await findScene(address);
  if (runText === undefined) return { scene };
  const run = await decodeRun(runText);
  const moves = run.actions.flatMap(({ action, position }) =>
    action.kind === 'command' ? [{ atMs: position.atMs, text: action.text }] : [],
  );
  const endMs = run.position.atMs;
  if (moves.length > MOVES_MAX || endMs > RUN_MS_MAX)
    throw new OxideError('too_large', 'This run is too long for the page. Open it with "oxide-kv replay"');
  if (!isBareRun)
    return {
      scene: run.broken === undefined ? switchRuleOn(scene) : scene,
      sharedPlaythrough: { moves, endMs },
    };
  const { extensions: _, ...freePlay } = FREE_PLAY;
  const { position: _end, ...runSetup } = run;
  const lesson = { ...freePlay, ...runSetup, title: 'A shared run' };
  return {
    scene: { ...scene, address: fragment, lesson, recording: run },
    sharedPlaythrough: { moves: [], endMs },
  };
}

/** Returns the same scene with all rules of Raft on. */
export function switchRuleOn(scene: Scene): Scene {
  const { broken, ...lesson } = scene.lesson;
  return broken === undefined ? scene : { ...scene, lesson, isRuleRestored: true };
}

async function findScene(address: string): Promise<Scene> {
  if (address === FREE_PLAY_NAME) return { kind: 'free', name: FREE_PLAY_NAME, address, lesson: FREE_PLAY };
  if (isLevelFragment(address))
    return { kind: 'level', name: LINKED_LEVEL_NAME, address, lesson: await parseLevelFragment(address) };
  const lesson = address === '' ? OPENING : LESSONS_BY_NAME.get(address);
  if (lesson === undefined) throw new OxideError('bad_request', `There is no page or level "${address.slice(0, 40)}"`);
  const kind = isLevel(lesson) ? 'level' : lesson === OPENING ? 'opening' : 'tour';
  return { kind, name: lesson.name, address: lesson.name, lesson };
}
