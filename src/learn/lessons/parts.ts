/** The two parts of the essay and the lecture. Each can be read or given alone. */

import { defined } from '../../lib/assert.ts';
import { ESSAY, SECTIONS } from './essay.ts';
import type { LessonSetup } from './lesson.ts';
import { describeRule } from './rules.ts';
import type { Section } from './section.ts';
import { STORE_SECTIONS } from './store-essay.ts';

export interface Part {
  /** The names of the first and the last slide of the part's lecture, as in `#lecture/part-2`. */
  readonly name: string;
  readonly endName: string;
  readonly title: string;
  /** What the part sets out to answer, for its first slide. */
  readonly question: string;
  /** All sections, in the order of the page. */
  readonly lessons: readonly LessonSetup[];
  /** The lessons that have a figure. They come first. */
  readonly sections: readonly Section[];
}

export const FIRST_PART: Part = {
  name: 'start',
  endName: 'levels',
  title: 'The Raft consensus algorithm',
  question: 'How can servers keep the same data, although some crash and messages get lost?',
  lessons: ESSAY,
  sections: SECTIONS,
};
export const SECOND_PART: Part = {
  name: 'part-2',
  endName: 'part-2-levels',
  title: 'From an algorithm to a store',
  question:
    'Raft elects a leader, which replicates its log on a majority. What else does it take to make a store that people can rely on?',
  lessons: STORE_SECTIONS,
  sections: STORE_SECTIONS,
};
export const PARTS: readonly Part[] = [FIRST_PART, SECOND_PART];

/** The sections of both parts that have a figure. */
export const ALL_SECTIONS: readonly Section[] = PARTS.flatMap(({ sections }) => sections);

/** Returns the part that has a section of this name. */
export function findPart(name: string | undefined): Part | undefined {
  return PARTS.find(({ lessons }) => lessons.some((lesson) => lesson.name === name));
}

/** Lists the one or two runs of a figure, each as a section of its own, which free play can open by its name. */
export function listRuns({ rerun, ...section }: Section): readonly Section[] {
  if (rerun === undefined) return [section];

  const { ruleName: ownRuleName, skipped = [], ...changes } = rerun;
  const ruleName = ownRuleName ?? describeRule(defined(section.mutantName, 'mutant')).name;
  const secondRun = {
    ...section,
    ...changes,
    name: `${section.name}-rule-on`,
    badge: `Rule on: ${ruleName}`,
    mutantName: undefined,
    prelude: [...section.prelude, ...skipped],
  };
  return [{ ...section, badge: `Rule off: ${ruleName}` }, secondRun];
}

/** Lists the captions of all steps of a section's figure. */
export function listCaptions(section: Section): readonly string[] {
  return listRuns(section).flatMap(listRunCaptions);
}

/** Returns the step that the answer follows. It belongs to the first run, about which the question asks. */
export function findAnswerStepIndex(section: Section): number {
  return section.answerStepIndex ?? listRunCaptions(section).length - 1;
}

function listRunCaptions({ script }: Section): readonly string[] {
  return script.flatMap((line) => line.split(' => ').slice(1));
}
