/**
 * A learner's answers in the tour, as the browser sends them to the teacher's demo: the key of each answer, in the order of the
 * questions, and `-` for none. Pure.
 */
import { PLACES } from './address.ts';

/** The keys of the answers, by the name of the question's position. */
export type Answers = ReadonlyMap<string, string>;

const NONE = '-';

/** The choices of each question, by the name of its position. */
export const QUESTIONS: ReadonlyMap<string, ReadonlyMap<string, string>> = new Map(
  [...PLACES].flatMap(([name, { lesson, index }]) => {
    const { question } = lesson.positions[index] ?? {};
    return question === undefined ? [] : [[name, question.choices] as const];
  }),
);

/** `3-2`: the first and the third question are answered. */
export function answersText(answers: Answers): string {
  const keys = [...QUESTIONS.keys()].map((name) => answers.get(name) ?? NONE);
  return keys.join('').replace(/-+$/, '');
}

/** Parses the answers that a browser sent. Undefined if the text is invalid. */
export function readAnswers(text: string): Answers | undefined {
  if (text.length > QUESTIONS.size) return undefined;
  const questions = [...QUESTIONS].slice(0, text.length);
  const answers = questions.map(([name, choices], i) => ({ name, choices, key: text.charAt(i) }));
  if (answers.some(({ choices, key }) => key !== NONE && !choices.has(key))) return undefined;
  return new Map(answers.flatMap(({ name, key }) => (key === NONE ? [] : [[name, key] as const])));
}
