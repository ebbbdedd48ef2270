/** Checks the arithmetic of the workshop plans, by the estimates that the guide itself states. */

import { describe, expect, test } from 'vitest';
import { LEVELS } from '../src/learn/lessons/levels.ts';
import { PARTS } from '../src/learn/lessons/parts.ts';
import { listSlides } from '../src/learn/lessons/slides.ts';
import { at, defined } from '../src/lib/assert.ts';
import { GUIDES, findSection, readPage } from './support/readme.ts';

interface Row {
  readonly startMinute: number;
  readonly endMinute: number;
  readonly who: string;
  readonly text: string;
}

/** A plan is any section with a timetable. Its text begins with its heading. */
const PLANS = [...GUIDES.values()].flatMap((page) => page.split(/^#+ /m)).filter((text) => /\| who +\|/.test(text));
const ESTIMATES = findSection('How the times are estimated');
const WORKSHEET = readPage('src/guides/worksheet.md');

const SLIDE_MINUTES = readNumber(ESTIMATES, /(\d+) seconds for a slide/) / 60;
const VOTE_MINUTES = readNumber(ESTIMATES, /(\d+) minute for each vote/);
const LEVEL_MINUTES = readNumber(ESTIMATES, /(\d+) minutes for a level/);
const TOUR_MINUTES = readNumber(ESTIMATES, /(\d+) minutes for \[the tour/);
const WORKSHEET_MINUTES = readNumber(WORKSHEET, /for (\d+) minutes/);
const STORE_EXPERIMENT_MINUTES = readNumber(readPage('src/guides/store-experiments.md'), /about (\d+) minutes/);
const EXPERIMENT_COUNT = [...WORKSHEET.matchAll(/^## \d/gm)].length;

function readNumber(text: string, pattern: RegExp): number {
  return Number(defined(pattern.exec(text.replaceAll('\n', ' '))?.[1], String(pattern)));
}

/** Parses `35` or `1:05`. */
function parseMinute(time: string): number {
  return time.split(':').reduce((minutes, part) => 60 * minutes + Number(part), 0);
}

function parseRows(plan: string): readonly Row[] {
  const lines = plan.split('\n').filter((line) => line.startsWith('|'));
  return lines.slice(2).map((line) => {
    const [, times = '', who = '', text = ''] = line.split('|').map((cell) => cell.trim());
    const minutes = times.split(' to ').map(parseMinute);
    return { startMinute: at(minutes, 0), endMinute: at(minutes, 1), who, text };
  });
}

function sumMinutes(rows: readonly Row[]): number {
  return rows.reduce((sum, { startMinute, endMinute }) => sum + endMinute - startMinute, 0);
}

/** Returns the time that the sections, levels, tour or experiments of a row need, or 0 if it has none of these. */
function estimateMinutes(text: string): number {
  const [, part, first, last = first] = /Part (\d), sections? (\d+)(?: to (\d+))?/.exec(text) ?? [];
  if (part !== undefined) return estimateLectureMinutes(Number(part), Number(first), Number(last));
  expect(text, 'a row that names sections must name their part').not.toMatch(/sections? \d/i);

  const levels = /^Levels? ((?:\d+|, | and )+)/.exec(text)?.[1]?.match(/\d+/g) ?? [];
  for (const level of levels) expect(LEVELS[Number(level) - 1], `level ${level}`).toBeDefined();
  if (levels.length > 0) return levels.length * LEVEL_MINUTES;

  if (text.includes('takes the tour')) return TOUR_MINUTES;
  if (/^Experiment 1[2-5]:/.test(text)) return STORE_EXPERIMENT_MINUTES;
  if (!text.startsWith('The worksheet')) return 0;
  const experimentCount = Number(/experiments 1 to (\d)/.exec(text)?.[1] ?? EXPERIMENT_COUNT);
  return (WORKSHEET_MINUTES * experimentCount) / EXPERIMENT_COUNT;
}

function estimateLectureMinutes(partNumber: number, firstSection: number, lastSection: number): number {
  const part = at(PARTS, partNumber - 1);
  expect(lastSection).toBeLessThanOrEqual(part.lessons.length);
  const names = new Set(part.lessons.slice(firstSection - 1, lastSection).map(({ name }) => name));
  const slides = listSlides(true, part).filter(({ chapter }) => names.has(chapter.name));
  return slides.length * SLIDE_MINUTES + slides.filter(({ kind }) => kind === 'question').length * VOTE_MINUTES;
}

describe.each(PLANS.map((plan) => [at(plan.split('\n'), 0), plan]))('the plan "%s"', (_, plan) => {
  const rows = parseRows(plan);

  test('begins with the demo, and in a first workshop with a stepped election', () => {
    expect(at(rows, 0).text).toMatch(/^Run `npx oxide-kv demo/);
    if (!plan.startsWith('A second')) expect(at(rows, 0).text).toContain('[step through an election]');
  });

  test('has no gap or overlap, and ends with ten minutes to spare', () => {
    expect(rows.slice(1).map(({ startMinute }) => startMinute)).toEqual(
      rows.slice(0, -1).map(({ endMinute }) => endMinute),
    );
    expect(rows.at(-1)?.text).toBe('To spare.');
    expect(sumMinutes(rows.slice(-1))).toBeGreaterThanOrEqual(10);
    const [, minutes] = /\b([69]0) minutes/.exec(plan) ?? [];
    if (minutes !== undefined) expect(sumMinutes(rows)).toBe(Number(minutes));
  });

  test('lets students act for a third of the time', () => {
    expect(3 * sumMinutes(rows.filter(({ who }) => who === 'students'))).toBeGreaterThanOrEqual(sumMinutes(rows));
  });

  test('gives each row the time that it needs', () => {
    expect(rows.filter((row) => estimateMinutes(row.text) > 0)).not.toEqual([]);
    expect(rows.filter((row) => sumMinutes([row]) < estimateMinutes(row.text))).toEqual([]);
  });

  test('says what it needs, and sets homework in something that students take home', () => {
    expect(plan).toContain('**Needs:**');
    expect(plan).toMatch(/\*\*Homework:\*\* .*(?:the downloaded page|their clone|the installed package)/);
  });
});

test('the table from which a teacher chooses links to exactly these plans', () => {
  const links = findSection('Teach Raft in a workshop').matchAll(/^\| \[(.+?)\]\(#/gm);
  expect(Array.from(links, ([, title]) => title)).toEqual(PLANS.map((plan) => at(plan.split('\n'), 0)));
});

test.each(['Only terminals', 'A first hour', 'A second hour'])('the plan "%s" needs only terminals', (title) => {
  const plan = defined(
    PLANS.find((each) => each.startsWith(title)),
    'plan for terminals',
  );
  expect(parseRows(plan).filter(({ text }) => /Part \d|Level|QR code|oxide-kv learn/.test(text))).toEqual([]);
});
