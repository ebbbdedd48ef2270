/** The data type of a section of the essay, and the setup that most sections share. */

import type { Message } from '../../sim/trace/trace.ts';
import type { LessonSetup } from './lesson.ts';

type RingPart = 'ring' | 'timers';
type LogPart =
  | 'logs'
  | 'commitment'
  | 'commitIndex'
  | 'stateMachine'
  | 'nextIndex'
  | 'history'
  | 'configurations'
  | 'partition';

/**
 * What the lecture puts on the wall for a section, besides its question and the captions of its steps. Each text is one
 * slide, and must make sense to somebody who has just looked up.
 */
export interface SlideTexts {
  /** Introduces the first picture and its new terms, in at most three lines. Omit it if the premise says it all. */
  readonly situation?: string;
  /** One line above the question. With the picture, it holds all that the answer depends on. Every question has one. */
  readonly premise?: string;
  /** The whole rule that the run has shown, in at most three lines. */
  readonly rule: string;
  /** The reasons for what the step at `stepIndex` shows, in at most three lines each. They follow that step. */
  readonly notes?: readonly { readonly text: string; readonly stepIndex: number }[];
}

/** The second run of a figure. The first one shows what fails while a rule is off, and this one has the rule on. */
interface Rerun extends Partial<Pick<LessonSetup, 'extensions' | 'electionMsMin'>> {
  /** The few words with which the picture marks the rule as off or on. Default: the name of the mutant's rule. */
  readonly ruleName?: string;
  /** Whether the answer to the question is the same with the rule on. */
  readonly keepsAnswer?: true;
  /** The lines that run after the prelude and are not shown: steps that the rule does not change, or a long wait. */
  readonly skipped?: readonly string[];
  readonly script: readonly string[];
}

/** A section has one idea, one figure and one action. Its name is its address, and names its topic. */
export interface Section extends LessonSetup {
  /** The picture (`ring` or `logs`), and those of its parts and RPCs that the text has introduced. */
  readonly shows: readonly (RingPart | LogPart | 'terms' | Message['rpc'])[];
  /** The groups of neighbouring servers that the text speaks of. They are drawn beside the logs. */
  readonly brackets?: readonly { readonly label: string; readonly firstId: number; readonly lastId: number }[];
  /** The line under the picture before the script has been played. */
  readonly caption: string;
  /** Says how a run differs from Raft, in its figure and in free play. `listRuns` sets it for a figure with two runs. */
  readonly badge?: string;
  /** The label of the button that plays the script, if there is no question. */
  readonly action?: string;
  /** Whether the reader can crash and restart servers in the figure itself. Other figures link to free play. */
  readonly hasSwitches?: true;
  /**
   * The script lines that the figure plays. `line => caption` ends a step, whose motion is all lines since the previous
   * caption. A caption appears before that motion, announces all that moves, and must still be true afterwards.
   */
  readonly script: readonly string[];
  /** The step of `script` that decides the question. The figure stops there for the answer. Default: the last. */
  readonly answerStepIndex?: number;
  readonly rerun?: Rerun;
  readonly slides: SlideTexts;
}

/** The fields of a lesson that has no goals, and only shows a state. */
export const NO_TASK = { goals: [], hints: [], explanation: '', solution: [] } as const;
/**
 * The essay runs the algorithm of Figure 2, without extensions and without no-op entries. By default, n1 times out
 * first.
 */
export const DEFAULTS: Pick<
  LessonSetup,
  keyof typeof NO_TASK | 'nodes' | 'seed' | 'timeoutOrder' | 'extensions' | 'omitsNoop'
> = { ...NO_TASK, nodes: 5, seed: 27, timeoutOrder: [1, 2], extensions: [], omitsNoop: true };

export const ELECTED: readonly string[] = ['run until leader n1', 'run 20ms'];
export const WRITTEN: readonly string[] = [...ELECTED, 'set x 1 via n1', 'run until ok', 'run until equal'];

/** A section that may leave out the fields of `DEFAULTS`. */
export type SectionContent = Omit<Section, keyof typeof DEFAULTS> & Partial<Section>;
