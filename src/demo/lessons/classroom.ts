/** The progress that students' browsers report to the classroom server, and the counts that the teacher sees. */
import { FREE_PLAY_NAME, LESSONS_BY_NAME } from './address.ts';

/** The progress of one student. Steps of the tour and levels are identified by their names in links. */
export interface Report {
  /** The step or level that is open, or {@link FREE_PLAY_NAME} for anything else. */
  readonly place: string;
  readonly solved: readonly string[];
  /** Maps the name of each step that has a question to the key of the answer that the student chose. */
  readonly answers: ReadonlyMap<string, string>;
}

/** Maps a key to a number of students. A missing key means zero. */
export type Counts = Record<string, number>;

/** The summary of a class that the teacher sees. It identifies no student. */
export interface ClassSummary {
  readonly learnerCount: number;
  readonly places: Counts;
  readonly solved: Counts;
  /** The votes for each answer, by the name of the question's step. */
  readonly votes: Record<string, Counts>;
}

/** This limit keeps the memory of a class within a few megabytes. */
export const STUDENTS_MAX = 1000;

/** Encodes a report as a query string, such as `place=tour-4&answer=tour-2:3`. Only built-in steps and levels are included. */
export function encodeReport({ place, solved, answers }: Report): string {
  const query = new URLSearchParams({ place: LESSONS_BY_NAME.has(place) ? place : FREE_PLAY_NAME });
  for (const name of solved) if (LESSONS_BY_NAME.has(name)) query.append('solved', name);
  for (const [name, key] of answers) if (isChoice(name, key)) query.append('answer', `${name}:${key}`);
  return query.toString();
}

/** Parses a report from an untrusted browser. @returns undefined if it names a step, level or answer that does not exist */
export function parseReport(query: URLSearchParams): Report | undefined {
  const place = query.get('place') ?? '';
  const solved = [...new Set(query.getAll('solved'))];
  const answers = new Map<string, string>();
  for (const answer of query.getAll('answer')) {
    const [, name = '', key = ''] = /^([^:]*):(.*)$/.exec(answer) ?? [];
    if (!isChoice(name, key)) return undefined;
    answers.set(name, key);
  }
  const isValid =
    (place === FREE_PLAY_NAME || LESSONS_BY_NAME.has(place)) &&
    solved.every((name) => LESSONS_BY_NAME.has(name));
  return isValid ? { place, solved, answers } : undefined;
}

function isChoice(name: string, key: string): boolean {
  return LESSONS_BY_NAME.get(name)?.question?.choices.has(key) ?? false;
}

/**
 * Holds the reports of all students. A student who closes the page is kept, so that a phone that goes to sleep keeps its votes.
 */
export class Classroom {
  /** The students by their random ids, in the order in which they joined. `source` is the IP address. */
  readonly #students: Map<string, Report & { readonly source: string }> = new Map();

  /** Records a report. Only a student's first answer to a question counts, and a solved level stays solved. */
  record(id: string, source: string, { place, solved, answers }: Report): void {
    const previousReport = this.#students.get(id);
    this.#students.set(id, {
      source,
      place,
      solved: [...new Set([...(previousReport?.solved ?? []), ...solved])],
      answers: new Map([...answers, ...(previousReport?.answers ?? [])]),
    });
    if (this.#students.size > STUDENTS_MAX) this.#evict();
  }

  summarize(): ClassSummary {
    const summary: ClassSummary = { learnerCount: this.#students.size, places: {}, solved: {}, votes: {} };
    for (const { place, solved, answers } of this.#students.values()) {
      increment(summary.places, place);
      for (const name of solved) increment(summary.solved, name);
      for (const [name, key] of answers) increment((summary.votes[name] ??= {}), key);
    }
    return summary;
  }

  /**
   * Removes the newest student of the IP address that has the most students, so that a machine that registers fake students
   * evicts only its own.
   */
  #evict(): void {
    const counts: Counts = {};
    let [newestId, highestCount] = ['', 0];
    for (const [id, { source }] of this.#students) {
      const count = increment(counts, source);
      if (count >= highestCount) [newestId, highestCount] = [id, count];
    }
    this.#students.delete(newestId);
  }
}

function increment(counts: Counts, key: string): number {
  return (counts[key] = (counts[key] ?? 0) + 1);
}
