/** Keeps what the student has solved and predicted in the browser. The page works without storage, too. */
import { encodeReport, parseReport, type Report } from '../lessons/classroom.ts';

const unsaved = new Map<string, string>();

/** Stores `value` if there is one, and returns what is stored. If the browser denies storage, values last until the page is closed. */
export function remember(name: 'progress' | 'learner' | 'teacher', value?: string): string | undefined {
  try {
    if (value !== undefined) localStorage.setItem(`oxide-kv.${name}`, value);
    return unsaved.get(name) ?? localStorage.getItem(`oxide-kv.${name}`) ?? undefined;
  } catch {
    if (value !== undefined) unsaved.set(name, value);
    return unsaved.get(name);
  }
}

/** Adds the result of one lesson to the stored progress, and returns all progress. Damaged storage counts as no progress. */
export function recordProgress(lessonName: string, isSolved: boolean, answer: string | undefined): Report {
  const stored = parseReport(new URLSearchParams(remember('progress')));
  const solved = new Set(stored?.solved);
  const answers = new Map(stored?.answers);
  if (isSolved) solved.add(lessonName);
  // Only the first prediction counts, since afterwards the right one is known.
  if (answer !== undefined && !answers.has(lessonName)) answers.set(lessonName, answer);
  const report = { place: lessonName, solved: [...solved], answers };
  remember('progress', encodeReport(report));
  return report;
}
