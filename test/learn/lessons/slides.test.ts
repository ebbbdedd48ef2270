import { expect, test } from 'vitest';
import { SECTIONS } from '../../../src/learn/lessons/essay.ts';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import {
  findSlideIndex,
  formatSlideFragment,
  listSlides,
  splitSentences,
  tellsAnswer,
} from '../../../src/learn/lessons/slides.ts';

const SLIDES = listSlides(true);

test.each(SECTIONS)('$name tells its whole text before the run, and its whole explanation after it', (section) => {
  const slides = SLIDES.filter(({ chapter }) => chapter.name === section.name);
  const readText = (kind: string): string =>
    slides.flatMap((slide) => (slide.kind === kind ? slide.sentence : [])).join(' ');
  const order = slides.map(({ kind }) => kind).filter((kind, i, kinds) => kind !== kinds[i - 1]);

  expect(order.join(' ')).toBe(section.question ? 'situation question tally step answer rule' : 'situation step rule');
  expect(readText('situation')).toContain(section.text);
  expect(readText('situation')).toContain(section.caption);
  expect(readText('rule')).toBe(section.explanation);
  expect(slides.find(tellsAnswer)?.kind).toBe(section.question && 'answer');
});

test('only a class with a server has tallies and the questions of the levels', () => {
  const askedLevels = SLIDES.flatMap(({ kind, chapter }) => (kind === 'tally' ? (chapter.level ?? []) : []));
  expect(askedLevels).toEqual(LEVELS.filter(({ question }) => question !== undefined));
  expect(listSlides(false).filter(({ kind, chapter }) => kind === 'tally' || chapter.level)).toEqual([]);
});

test('every slide has an address of its own, and an unknown address leads to a beginning', () => {
  expect(SLIDES.map((slide) => findSlideIndex(SLIDES, formatSlideFragment(slide)))).toEqual([...SLIDES.keys()]);
  expect(findSlideIndex(SLIDES, 'lecture/tour-4/step-99')).toBe(findSlideIndex(SLIDES, 'lecture/tour-4/situation-1'));
  expect(findSlideIndex(SLIDES, 'lecture/nowhere')).toBe(0);
});

test('a text is cut between sentences, but not inside markup or a quotation, and short sentences stay together', () => {
  const long = 'A sentence that is long enough to need a slide of its own, as in the paper (§5.4.1).';
  const parts = [long, `**${long} ${long}**`, `It says: “${long} ${long}”`, 'n1 wins. Is it safe?', long];
  expect(splitSentences(parts.join(' '))).toEqual(parts);
});
