/** The sheet refers to figures and levels that exist, and to the parts of the paper that they cover. */

import { expect, test } from 'vitest';
import { EXAM_QUESTIONS } from '../../../src/learn/lessons/exam.ts';
import { LESSONS_BY_NAME } from '../../../src/learn/lessons/lesson-names.ts';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { ALL_SECTIONS, SECOND_PART } from '../../../src/learn/lessons/parts.ts';
import { RULE_GROUPS, SHEET_NAME, STORE_RULE_GROUPS } from '../../../src/learn/lessons/sheet.ts';

function findCitations(text = ''): readonly string[] {
  return text.match(/(?:thesis )?§[\d.]*\d|Figure \d+/g) ?? [];
}

test('no lesson has the address of the sheet', () => {
  expect(LESSONS_BY_NAME.has(SHEET_NAME)).toBe(false);
});

test('every rule cites the paper, and links to a section that has a figure', () => {
  for (const { name, text, sectionName } of [...RULE_GROUPS, ...STORE_RULE_GROUPS].flatMap(({ rules }) => rules)) {
    expect(findCitations(text), name).not.toEqual([]);
    expect(
      ALL_SECTIONS.map((section) => section.name),
      name,
    ).toContain(sectionName);
  }
});

test('every level has an exam question with its number, whose answer ends with the same source', () => {
  const sources = EXAM_QUESTIONS.map(({ levelName, answer }) => [levelName, findCitations(answer.split('(').at(-1))]);
  expect(sources).toEqual(LEVELS.map(({ name, paperSection }) => [name, findCitations(paperSection)]));
});

test('every section of the second part has a rule on its page', () => {
  const linkedNames = STORE_RULE_GROUPS.flatMap(({ rules }) => rules.map(({ sectionName }) => sectionName));
  expect(new Set(linkedNames)).toEqual(new Set(SECOND_PART.sections.map(({ name }) => name)));
});
