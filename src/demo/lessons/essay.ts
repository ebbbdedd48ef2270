/**
 * The essay on the front page, whose texts and scripts are in essay.json. A test checks them against the servers' state. The reader
 * sees the next section while a question is open, so the beginning of a section must not give the previous answer away.
 */
import content from './essay.json' with { type: 'json' };
import { createQuestion, type LessonSetup } from './lesson.ts';

/** A section has one idea, one figure and one action. Its name is its address, which does not depend on its position. */
export interface Section extends LessonSetup {
  /** The words that choose the picture and its parts: `ring` or `logs`, names of RPCs, and the words that essay.css knows. */
  readonly shows: string;
  /** The line under the picture before the script has been played. */
  readonly caption: string;
  /** The label of the button that plays the script, if there is no question. */
  readonly action?: string | undefined;
  /** The script lines that the figure plays. In `line => caption`, the caption appears when the line has finished. */
  readonly script: readonly string[];
}

/** The fields of a lesson that has no goals, and only shows a state. */
export const NO_TASK = { goals: [], hints: [], explanation: '', solution: [] } as const;
/** The essay runs the algorithm of Figure 2, without extensions and without no-op entries. */
const CLUSTER = { ...NO_TASK, nodes: 5, seed: 27, extensions: [], omitsNoop: true } as const;

/** The sections that have a figure, in the order of the page. By default, n1 times out first, and n2 second. */
export const SECTIONS: readonly Section[] = content.sections.map(
  ({ question = [], timeoutOrder = [1, 2], ...rest }) => {
    const [text, ...choices] = question;
    return {
      ...CLUSTER,
      ...rest,
      timeoutOrder,
      ...(text !== undefined && { question: createQuestion(text, ...choices) }),
    };
  },
);

/** All sections. The last one has no figure, but lists the safety properties and the ways to go on. */
export const ESSAY: readonly LessonSetup[] = [
  ...SECTIONS,
  { ...CLUSTER, timeoutOrder: [], prelude: [], ...content.ending },
];
export const WAYS_ON = content.ways;
