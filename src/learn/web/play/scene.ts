/** Resolves the fragment of the page's URL to the scene that it names. The fragment is untrusted input. */

import { OxideError } from '../../../lib/errors.ts';
import { expectFields, expectList, expectNumber, expectText, type Validator } from '../../../lib/validate.ts';
import type { TimedCommand } from '../../../sim/virtual/api.ts';
import { decodeRun } from '../../../sim/virtual/run-text.ts';
import { FREE_PLAY_NAME, LINKED_LEVEL_NAME } from '../../lessons/lesson-names.ts';
import type { LessonSetup } from '../../lessons/lesson.ts';
import { isLevelFragment, parseLevelFragment } from '../../lessons/level-link.ts';
import { LEVELS } from '../../lessons/levels.ts';
import { ALL_SECTIONS, listRuns } from '../../lessons/parts.ts';
import { NO_TASK } from '../../lessons/section.ts';

/** What the player shows: a level, or free play (`free`), which has no goals. */
export interface Scene {
  readonly kind: 'level' | 'free';
  /** The name under which the student's progress is stored. */
  readonly name: string;
  /** The URL fragment that opens this scene. */
  readonly urlFragment: string;
  /** Whether this scene replays a solved level with its disabled Raft rule enabled again. */
  readonly isRuleRestored?: true;
  /** The badge of the figure that the reader has taken over. */
  readonly badge?: string | undefined;
  readonly lesson: LessonSetup;
}

/** The student's commands, and how long the run lasts. Together with a scene they determine the run. */
export interface Playthrough {
  readonly commands: readonly TimedCommand[];
  readonly endMs: number;
}

/** The maximum number of commands and the maximum duration of a run. They limit how long a replay can take. */
export const COMMANDS_MAX = 500;
export const RUN_MS_MAX = 900_000;

/**
 * Guards an advance by about `ms`. A run beyond the limit could be neither shared nor restored.
 *
 * @throws OxideError if the run has no room for it
 */
export function checkTimeIsLeft(nowMs: number, ms: number): void {
  // An advance may overshoot by a fraction of a millisecond.
  if (nowMs + ms + 1 < RUN_MS_MAX) return;
  throw new OxideError('too_large', 'This run has reached its time limit. Reset it to continue');
}

/** These validate a run that the browser has stored. */
export const TIME_VALIDATOR: Validator<number> = expectNumber(0, RUN_MS_MAX);
export const PLAYTHROUGH_VALIDATOR: Validator<Playthrough> = expectFields({
  commands: expectList(expectFields({ atMs: TIME_VALIDATOR, text: expectText() }), COMMANDS_MAX),
  endMs: TIME_VALIDATOR,
});

/**
 * Separates the scene from the run in a shared link, as in `figure-8&okv2.….…`. A third part may name a moment, at
 * which the run ends ({@link formatMoment}) or to which only the view is rewound ({@link formatViewMoment}).
 */
export const RUN_SEPARATOR = '&';
const VIEW_PREFIX = 'at-';

const FREE_PLAY: LessonSetup = {
  ...NO_TASK,
  name: FREE_PLAY_NAME,
  title: 'Free play',
  nodes: 5,
  seed: 27,
  timeoutOrder: [],
  extensions: [],
  prelude: ['run until leader', 'run 20ms'],
  text: 'Select a server or a message to act on it. Drag the timeline back to try something else from there.',
};

/** Removes what was copied with a link from the sentence around it, such as a full stop or a bracket. */
export function trimPunctuation(fragment: string): string {
  return fragment.replace(/(?:[.,;:!?)\]}>'"]|%(?:22|29|3e|5d)){1,8}$/i, '');
}

/**
 * Returns the scene that a fragment names, the shared run if the fragment contains one, and the time to show if that
 * run is rewound. A run that ends at a moment of its own is that of a figure, which the reader has taken over.
 *
 * @throws OxideError that says what is wrong with the link
 */
export async function parseUrlFragment(
  fragment: string,
): Promise<{ scene: Scene; sharedPlaythrough?: Playthrough; viewMs?: number; isTakenOver?: boolean }> {
  const [sceneFragment = '', runText, moment] = trimPunctuation(fragment).split(RUN_SEPARATOR, 3);
  const scene = await findScene(sceneFragment);
  if (runText === undefined) return { scene };

  const { hasMutant, commands, endMs } = await decodeRun(runText);
  if (commands.length > COMMANDS_MAX || endMs > RUN_MS_MAX) {
    throw new OxideError('too_large', 'This run is too long for the page');
  }

  const sharedScene = hasMutant ? scene : restoreDisabledRule(scene);
  if (moment?.startsWith(VIEW_PREFIX)) {
    return { scene: sharedScene, sharedPlaythrough: { commands, endMs }, viewMs: parseViewMoment(moment, endMs) };
  }
  const sharedPlaythrough = cutPlaythrough({ commands, endMs }, moment);
  return { scene: sharedScene, sharedPlaythrough, isTakenOver: moment !== undefined };
}

/** Names the time that a rewound run shows, as in `at-350.5`. It is not rounded, which could show another frame. */
export function formatViewMoment(atMs: number): string {
  return `${VIEW_PREFIX}${atMs}`;
}

function parseViewMoment(moment: string, endMs: number): number {
  const text = moment.slice(VIEW_PREFIX.length);
  if (!/^\d+(?:\.\d+)?(?:e-\d+)?$/.test(text) || Number(text) > endMs) throw createMomentError(moment);
  return Number(text);
}

/** Names a moment of a shared run, as in `2-350.5`. The time alone would not do, because a command takes no time. */
export function formatMoment(commandCount: number, atMs: number): string {
  return `${commandCount}-${atMs}`;
}

/** Ends a playthrough at a moment from {@link formatMoment}, if one is given. */
function cutPlaythrough(playthrough: Playthrough, moment: string | undefined): Playthrough {
  if (moment === undefined) return playthrough;
  const match = /^(\d+)-(\d+(?:\.\d+)?)$/.exec(moment);
  const endMs = Number(match?.[2]);
  const commandCount = Number(match?.[1]);
  const commands = playthrough.commands.slice(0, commandCount);

  const areCommandsPast = commands.length === commandCount && commands.every(({ atMs }) => atMs <= endMs);
  if (match === null || endMs > playthrough.endMs || !areCommandsPast) throw createMomentError(moment);
  return { commands, endMs };
}

function createMomentError(moment: string): OxideError {
  return new OxideError('bad_request', `This run has no moment "${moment.slice(0, 40)}"`);
}

/**
 * Returns the fields of a leader that a scene hides, because neither its text nor that of an earlier level has
 * introduced them. Free play and a teacher's level hide nothing.
 */
export function listHiddenParts({ kind, name }: Scene): readonly string[] {
  if (kind === 'free' || name === LINKED_LEVEL_NAME) return [];
  const levelsSoFar = LEVELS.slice(0, LEVELS.findIndex((level) => level.name === name) + 1);
  return ['nextIndex', 'matchIndex'].filter((field) => !levelsSoFar.some(({ text }) => text.includes(`\`${field}\``)));
}

/** Returns the same scene with all Raft rules enabled. */
export function restoreDisabledRule(scene: Scene): Scene {
  const { mutantName, ...lesson } = scene.lesson;
  return mutantName === undefined ? scene : { ...scene, lesson, badge: undefined, isRuleRestored: true };
}

/** Returns the name of the section whose figure a fragment takes over, if it does. */
export function findTakenOverSection(fragment: string): string | undefined {
  const [sceneFragment] = fragment.split(RUN_SEPARATOR, 1);
  return ALL_SECTIONS.find((section) => listRuns(section).some(({ name }) => name === sceneFragment))?.name;
}

async function findScene(urlFragment: string): Promise<Scene> {
  if (urlFragment === FREE_PLAY_NAME) return { kind: 'free', name: FREE_PLAY_NAME, urlFragment, lesson: FREE_PLAY };
  if (isLevelFragment(urlFragment)) {
    return { kind: 'level', name: LINKED_LEVEL_NAME, urlFragment, lesson: await parseLevelFragment(urlFragment) };
  }

  const section = ALL_SECTIONS.flatMap(listRuns).find(({ name }) => name === urlFragment);
  if (section !== undefined) {
    const { question: _, badge, ...setup } = section;
    const text = `This is the cluster of “${section.title}”. ${FREE_PLAY.text}`;
    const lesson = { ...setup, ...NO_TASK, title: FREE_PLAY.title, text };
    return { kind: 'free', name: FREE_PLAY_NAME, urlFragment, badge, lesson };
  }

  const lesson = LEVELS.find(({ name }) => name === urlFragment);
  if (lesson === undefined) {
    throw new OxideError('bad_request', `There is no page or level "${urlFragment.slice(0, 40)}"`);
  }
  return { kind: 'level', name: lesson.name, urlFragment: lesson.name, lesson };
}
