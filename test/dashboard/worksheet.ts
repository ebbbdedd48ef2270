/**
 * Reads src/guides/worksheet.md as a student does. In a numbered step, each code span is something to do. In the answer
 * with the same number, each code span is a quotation from the screen.
 */
import { at, defined } from '../../src/lib/assert.ts';
import { readPage } from '../support/readme.ts';

export interface Action {
  /** `start` runs the demo, and `shell` a program that ends by itself. `command` is typed into the dashboard. */
  readonly kind: 'start' | 'shell' | 'command' | 'key' | 'wait';
  readonly text: string;
}

export interface Step {
  readonly name: string;
  readonly actions: readonly Action[];
  readonly quotes: readonly string[];
}

export interface Experiment {
  readonly title: string;
  readonly steps: readonly Step[];
  /** The line of the sources that students replace before the steps. */
  readonly edit: { readonly path: string; readonly oldLine: string; readonly newLine: string } | undefined;
}

const [INTRODUCTION = '', ...SECTIONS] = readPage('src/guides/worksheet.md').split(/^## /m);

/** What students do after each start of the demo. */
export const PREPARATION: readonly Action[] = parseActions(
  defined(/\*\*After each start[^.]*/.exec(INTRODUCTION)?.[0], 'preparation'),
);

export const EXPERIMENTS: readonly Experiment[] = SECTIONS.map((section, i) => {
  const answers = listItems(defined(section.split('<details>')[1], 'folded answer'));
  const steps = listSteps(i + 1).map((text, j) => ({
    name: `step ${j + 1} of experiment ${i + 1}`,
    actions: parseActions(text),
    quotes: Array.from((answers[j] ?? '').matchAll(/`([^`]+)`/g), ([, quote = '']) => quote),
  }));

  const [, path, oldLine = '', newLine = ''] = /\[(src\/\S+)\].*```diff\n-(.*)\n\+(.*)\n```/s.exec(section) ?? [];
  const edit = path === undefined ? undefined : { path, oldLine, newLine };
  return { title: at(section.split('\n'), 0), steps, edit };
});

/** Lists the texts of an experiment's steps. Experiments are counted from 1. */
function listSteps(experiment: number): readonly string[] {
  return listItems(at(at(SECTIONS, experiment - 1).split('<details>'), 0));
}

function listItems(text: string): readonly string[] {
  return Array.from(text.matchAll(/\n\d\. (.*(?:\n {3}.*)*)/g), ([, item = '']) => item.replaceAll(/\s+/g, ' '));
}

function parseActions(step: string): readonly Action[] {
  const [, experiment] = /^Repeat steps 1 and 2 of experiment (\d)/.exec(step) ?? [];
  if (experiment !== undefined) return listSteps(Number(experiment)).slice(0, 2).flatMap(parseActions);

  return Array.from(step.matchAll(/(wait for )?`([^`]+)`/gi), ([, wait, text = '']): Action => {
    if (wait !== undefined) return { kind: 'wait', text };
    if (text.startsWith(':')) return { kind: 'command', text: text.slice(1) };
    if (text.length === 1) return { kind: 'key', text };
    return { kind: text.startsWith('npx oxide-kv demo') ? 'start' : 'shell', text };
  });
}
