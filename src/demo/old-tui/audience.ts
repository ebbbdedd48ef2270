/** The people who follow the demo in browsers, as their teacher sees them: where they are, and what they have answered. Pure. */
import { FREE, nameOf, WRITTEN } from '../lessons/address.ts';
import { QUESTIONS } from '../lessons/answers.ts';
import { LESSONS } from '../lessons/lessons.ts';
import type { State } from './state.ts';

/** How many people watch, and which lesson positions the people with a private cluster have reached. */
export interface RoomView {
  /** The page that shows the cluster of this demo. */
  readonly address: string;
  /** The address for private clusters, as a QR code: see `codeOf`. Empty: other machines cannot reach it. */
  readonly code: readonly string[];
  readonly watchingCount: number;
  /** People with a cluster of their own, counted by the name of their position in the lessons. */
  readonly people: ReadonlyMap<string, number>;
  /** How often each answer was given: by the name of the position that asks, then by the key. */
  readonly answers: ReadonlyMap<string, ReadonlyMap<string, number>>;
}

/** The number of people at one page of the tour, at one level, or elsewhere. */
export interface Bar {
  /** A number as in the title of the position; empty: it is the only one of its group. */
  readonly label: string;
  readonly title: string;
  readonly count: number;
}

/** Bars that belong together. */
export interface BarGroup {
  readonly title: string;
  readonly bars: readonly Bar[];
}

const [TOUR, LEVELS, OPENING] = LESSONS;

/** A bar for each position, in the order of the lessons. */
export function barsOf({ people }: Pick<RoomView, 'people'>): readonly BarGroup[] {
  const countAt = (name: string): number => people.get(name) ?? 0;
  const begins = OPENING.positions.map((_, index) => countAt(nameOf({ lesson: OPENING, index })));
  return [
    single(
      'Start',
      'Start',
      begins.reduce((sum, count) => sum + count, 0),
    ),
    ...[TOUR, LEVELS].map((lesson) => ({
      title: lesson.title,
      bars: lesson.positions.map((position, index) => ({
        label: String(index + 1),
        title: 'title' in position ? String(position.title) : '',
        count: countAt(nameOf({ lesson, index })),
      })),
    })),
    ...(countAt(WRITTEN) === 0 ? [] : [single('Link', 'A level from a link', countAt(WRITTEN))]),
    single('Free', 'Free play', countAt(FREE)),
  ];
}

function single(title: string, name: string, count: number): BarGroup {
  return { title, bars: [{ label: '', title: name, count }] };
}

/** An address without the `http://` that browsers add. */
export function typed(address: string): string {
  return address.replace(/^http:\/\//, '');
}

/** How many people have a cluster of their own. */
export function learnerCount({ people }: Pick<RoomView, 'people'>): number {
  return [...people.values()].reduce((sum, count) => sum + count, 0);
}

/**
 * The room's answers to the open question: `n3: 2 · n4: 19 · all five: 6`. Until the teacher answers, only their
 * number, so that learners cannot copy the majority. Empty without answers or question.
 */
export function answersOfRoom({ lesson, room, ascii }: Pick<State, 'lesson' | 'room' | 'ascii'>): string {
  const name = lesson && nameOf(lesson);
  const counts = name === undefined ? undefined : room?.answers.get(name);
  if (lesson === undefined || name === undefined || counts === undefined) return '';
  const total = [...counts.values()].reduce((sum, count) => sum + count, 0);
  if (lesson.answer === '') return `${total} in the room ${total === 1 ? 'has' : 'have'} answered.`;
  const parts = [...(QUESTIONS.get(name) ?? [])].map(([key, says]) => `${says}: ${counts.get(key) ?? 0}`);
  return `The room said ${parts.join(ascii ? ' - ' : ' · ')}`;
}
