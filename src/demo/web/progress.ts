/** Keeps what the learner has solved and predicted in the browser. The page works without storage, too. */
import { PLACES } from '../lessons/address.ts';
import type { Report } from '../lessons/classroom.ts';
import { encodeReport, parseReport } from '../lessons/classroom.ts';
import type { PlayerView } from './player.ts';

export type Progress = Omit<Report, 'place'>;

const STORAGE_KEY = 'oxide-kv.progress';
const NO_PROGRESS: Progress = { solved: [], answers: new Map() };

/** Returns the stored progress, or none if the storage is blocked or holds anything else. */
export function loadProgress(): Progress {
  try {
    return parseReport(new URLSearchParams(localStorage.getItem(STORAGE_KEY) ?? '')) ?? NO_PROGRESS;
  } catch {
    return NO_PROGRESS;
  }
}

/** Adds what a view shows, and stores the result. Returns the same object if there is nothing new. */
export function recordProgress(
  progress: Progress,
  { scene, isSolved, isOwnRun, answer }: PlayerView,
): Progress {
  if (scene === undefined || !PLACES.has(scene.name)) return progress;
  const { name } = scene;
  const isNewlySolved = isSolved && isOwnRun && !progress.solved.includes(name);
  // Only the first prediction counts, since afterwards the right one is known.
  const isNewAnswer = answer !== undefined && !progress.answers.has(name);
  if (!isNewlySolved && !isNewAnswer) return progress;
  // Another tab may have stored more in the meantime.
  const stored = loadProgress();
  const next = {
    solved: [...new Set([...stored.solved, ...progress.solved, ...(isNewlySolved ? [name] : [])])],
    answers: new Map([
      ...(isNewAnswer ? [[name, answer] as const] : []),
      ...stored.answers,
      ...progress.answers,
    ]),
  };
  try {
    localStorage.setItem(STORAGE_KEY, encodeReport({ ...next, place: name }));
  } catch {
    // Without storage, progress lasts until the page is closed.
  }
  return next;
}
