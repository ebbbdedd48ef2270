/**
 * Encodes a lesson position and the learner's progress in a link: `any-log-wins+f9c402`. So a reload, a bookmark or a link for
 * a whole class opens the position, without an account. Pure.
 */
import type { Place } from './lesson.ts';
import { LESSONS } from './lessons.ts';

/** The mark (score) of each solved position, from 1 to 3, by the position's name. */
export type Progress = ReadonlyMap<string, number>;

/** The name of free play in an address. */
export const FREE = 'free';
/** All levels loaded from links get this name, so that none can pose as a built-in level. */
export const WRITTEN = 'level';

/** All positions by name. */
export const PLACES: ReadonlyMap<string, Place> = new Map(
  LESSONS.flatMap((lesson) =>
    lesson.positions.map((_, index) => {
      const place = { lesson, index };
      return [nameOf(place), place];
    }),
  ),
);

/** The two bits of each position's mark: the hexadecimal digit, and the half of it. */
const MARKED = [...PLACES].flatMap(([name, { lesson, index }]) => {
  const { number } = lesson.positions[index] ?? {};
  return number === undefined ? [] : [{ name, digit: (number - 1) >> 1, shift: number % 2 === 0 ? 0 : 2 }];
});

/** The position's own name; by default its lesson's name with its number there, as in `tour-7`. */
export function nameOf({ lesson, index }: Place): string {
  return lesson.positions[index]?.name ?? `${lesson.name}-${index + 1}`;
}

/** @param name of a position, or of anything else that a page can open */
export function addressOf(name: string, progress: Progress): string {
  const digits = Array.from({ length: Math.max(...MARKED.map(({ digit }) => digit)) + 1 }, () => 0);
  for (const { name: marked, digit, shift } of MARKED)
    digits[digit] = (digits[digit] ?? 0) | ((progress.get(marked) ?? 0) << shift);
  const marks = digits
    .map((digit) => digit.toString(16))
    .join('')
    .replace(/0+$/, '');
  return marks === '' ? name : `${name}+${marks}`;
}

/** Parses an address. Invalid marks count as unsolved: chat programs may truncate links. */
export function readAddress(address: string): { readonly name: string; readonly progress: Progress } {
  const [name = '', marks = ''] = address.replace(/%2b/i, '+').split('+');
  const progress = MARKED.flatMap(({ name: marked, digit, shift }) => {
    const mark = (Number.parseInt(marks[digit] ?? '', 16) >> shift) & 3;
    return mark === 0 ? [] : [[marked, mark] as const];
  });
  return { name, progress: new Map(progress) };
}
