/** Keeps what the student has solved and predicted in the browser. The page works without storage, too. */
import { encodeReport, parseReport, type Report } from '../lessons/classroom.ts';

const fallbackStorage = new Map<string, string>();

/** Stores `value` if there is one, and returns what is stored. If the browser denies storage, values last until the page is closed. */
export function syncStoredValue(
  name: 'progress' | 'learner' | 'teacher',
  value?: string,
): string | undefined {
  try {
    if (value !== undefined) localStorage.setItem(`oxide-kv.${name}`, value);
    return fallbackStorage.get(name) ?? localStorage.getItem(`oxide-kv.${name}`) ?? undefined;
  } catch {
    if (value !== undefined) fallbackStorage.set(name, value);
    return fallbackStorage.get(name);
  }
}

/** Adds the result of one lesson to the stored progress, and returns all progress. Damaged storage counts as no progress. */
export function recordProgress(lessonName: string, isSolved: boolean, answer: string | undefined): Report {
  const storedReport = parseReport(new URLSearchParams(syncStoredValue('progress')));
  const solved = new Set(storedReport?.solved);
  const answers = new Map(storedReport?.answers);
  if (isSolved) solved.add(lessonName);
  // Only the first prediction counts, since afterwards the right one is known.
  if (answer !== undefined && !answers.has(lessonName)) answers.set(lessonName, answer);
  const report = { place: lessonName, solved: [...solved], answers };
  syncStoredValue('progress', encodeReport(report));
  return report;
}
