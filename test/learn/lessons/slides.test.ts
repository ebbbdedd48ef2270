import { expect, test } from 'vitest';
import { ALL_SECTIONS, PARTS } from '../../../src/learn/lessons/parts.ts';
import {
  CLOSING_QUESTIONS,
  findSlideIndex,
  formatSlideFragment,
  listSlides,
  tellsAnswer,
} from '../../../src/learn/lessons/slides.ts';
import { findSection } from '../../support/readme.ts';

const SLIDES = PARTS.flatMap((part) => listSlides(true, part));

test.each(ALL_SECTIONS)(
  '$name sets the scene before its run, answers before the rule is on, and never goes back in time',
  (section) => {
    const slides = SLIDES.filter(({ chapter }) => chapter.name === section.name);
    const order = slides.flatMap(({ kind }) => (kind === 'note' ? [] : kind)).join(' ');

    expect(order).toMatch(
      section.question ? /^(situation )?question tally (step )+answer (step )*rule$/ : /^situation (step )+rule$/,
    );
    expect(section.slides.premise === undefined).toBe(section.question === undefined);
    expect(slides.find(tellsAnswer)?.kind).toBe(section.question && 'answer');

    const stepIndexes = slides.flatMap(({ stepIndex }) => stepIndex ?? []);
    expect(stepIndexes).toEqual(stepIndexes.toSorted((a, b) => a - b));
    const firstRunCount = section.script.filter((line) => line.includes(' => ')).length;
    expect(slides.find(tellsAnswer)?.stepIndex ?? 0).toBeLessThan(firstRunCount);
  },
);

test('only a class with a server has tallies', () => {
  expect(PARTS.flatMap((part) => listSlides(false, part))).toEqual(SLIDES.filter(({ kind }) => kind !== 'tally'));
});

test('every slide has an address of its own, and an unknown address leads to a beginning', () => {
  expect(SLIDES.map((slide) => findSlideIndex(SLIDES, formatSlideFragment(slide)))).toEqual([...SLIDES.keys()]);
  expect(findSlideIndex(SLIDES, 'lecture/two-candidates/step-99')).toBe(
    findSlideIndex(SLIDES, 'lecture/two-candidates/question-1'),
  );
  expect(findSlideIndex(SLIDES, 'lecture/nowhere')).toBe(0);
});

test('no slide speaks of the page, or of its sections', () => {
  const texts = SLIDES.flatMap(({ text, chapter }) => [text, chapter.section?.slides.premise ?? '']);
  expect(texts.filter((text) => /\b(page|essay|sections?)\b/i.test(text))).toEqual([]);
});

test('the guide answers the closing questions, which have a slide', () => {
  const guide = findSection('Questions').replaceAll("'", '’');
  for (const question of CLOSING_QUESTIONS) expect(guide).toContain(`- **${question}** `);
  expect(SLIDES.filter(({ kind }) => kind === 'closing').map(({ chapter }) => chapter.title)).toEqual([
    expect.stringMatching(/^22\. /),
  ]);
});
