/** The browser's side of the classroom: a student's reports to the server, and the teacher's view for the projector. */
import { type ReactNode, useEffect, useState } from 'react';
import { encode } from 'uqr';
import { defined } from '../../lib/assert.ts';
import { FREE_PLAY_NAME } from '../lessons/lesson-names.ts';
import { type ClassSummary, type ProgressReport, encodeReport } from '../lessons/classroom.ts';
import { LEVELS } from '../lessons/levels.ts';
import { TOUR } from '../lessons/tour.ts';
import { getOrSetStoredValue } from './progress.ts';
import { formatText } from './prose.tsx';

const TEACHER_FRAGMENT = /^#teacher(?:=(\w*))?$/;
const EMPTY_SUMMARY: ClassSummary = { studentCount: 0, openCountByLesson: {}, solvedCountByLesson: {}, votes: {} };
const CONNECTION_LOST_TEXT = 'The server does not respond. Is "oxide-kv learn" still running?';
const ACCESS_DENIED_TEXT = 'This view needs the teacher’s link that "oxide-kv learn" printed when it last started.';

/** All lessons (tour pages and levels), each with its kind and its number within that kind. */
const NUMBERED_LESSONS = Object.entries({ Tour: TOUR, Level: LEVELS }).flatMap(([kind, lessons]) =>
  lessons.map((lesson, i) => ({ ...lesson, kind, number: i + 1 })),
);
type NumberedLesson = (typeof NUMBERED_LESSONS)[number];

/** Whether this page was served by `oxide-kv learn`. A copy of the page from anywhere else makes no requests. */
function hasServer(): boolean {
  return location.protocol !== 'file:' && document.documentElement.hasAttribute('data-classroom');
}

/** Returns the random id by which the server recognizes this browser after a reload, and in another tab. */
function getStudentId(): string | undefined {
  const digits = Array.from(crypto.getRandomValues(new Uint8Array(32)), (byte) => (byte % 16).toString(16));
  return getOrSetStoredValue('student') ?? getOrSetStoredValue('student', digits.join(''));
}

/** Reports the student's progress whenever it changes, so neither a timer nor an open connection is needed. */
export function useClassroom(report: ProgressReport): void {
  const query = report.currentLesson === '' ? undefined : encodeReport(report);
  useEffect(() => {
    if (!hasServer() || query === undefined) return undefined;
    const url = `report?student=${getStudentId()}&${query}`;
    // Every report is complete, so the next report makes up for a lost one.
    const send = (): void => void fetch(url, { method: 'PUT', keepalive: true }).catch(() => undefined);
    const listenerController = new AbortController();
    for (const event of ['online', 'focus']) addEventListener(event, send, { signal: listenerController.signal });
    send();
    return () => listenerController.abort();
  }, [query]);
}

/** Whether the URL requests the teacher's view. */
export function isTeacherUrl(): boolean {
  return hasServer() && TEACHER_FRAGMENT.test(location.hash);
}

/** Shows how to join, and either the progress of the class or its votes on one question. */
export function TeacherView(): ReactNode {
  const [summary, setSummary] = useState(EMPTY_SUMMARY);
  const [problem, setProblem] = useState<string>();
  const [chosenLesson, setChosenLesson] = useState<NumberedLesson>();
  useEffect(() => {
    const token = getOrSetStoredValue('teacher', TEACHER_FRAGMENT.exec(location.hash)?.[1]) ?? '';
    // The token is removed from the address bar, where the class could read it on the projector.
    history.replaceState(null, '', '#teacher');
    const source = new EventSource(`class?token=${token}`);
    source.addEventListener('open', () => setProblem(undefined));
    source.addEventListener('message', ({ data }: MessageEvent<string>) => setSummary(JSON.parse(data)));
    // The browser reconnects by itself unless the server has rejected the request.
    source.addEventListener('error', () =>
      setProblem(source.readyState === source.CLOSED ? ACCESS_DENIED_TEXT : CONNECTION_LOST_TEXT),
    );
    return () => source.close();
  }, []);
  const joinUrl = location.origin + location.pathname;
  return (
    <div className="teacher">
      <section className="teacher-join" aria-label="Join the class">
        <h1>Join the class</h1>
        <QrCode text={joinUrl} />
        <a href={joinUrl} target="_blank" rel="noreferrer">
          {joinUrl.replace(/^http:\/\/|\/$/g, '')}
        </a>
        <p role="status">
          <b>{summary.studentCount} joined</b>, {summary.openCountByLesson[FREE_PLAY_NAME] ?? 0} in free play or on
          another page
        </p>
        {problem !== undefined && <p role="alert">{problem}</p>}
      </section>
      <main>
        <select
          aria-label="Question"
          onChange={({ target }) => setChosenLesson(NUMBERED_LESSONS.find(({ name }) => name === target.value))}
        >
          <option value="">Progress of the class (or choose a question)</option>
          {NUMBERED_LESSONS.filter(({ question }) => question !== undefined).map(({ name, kind, number, title }) => (
            <option key={name} value={name}>{`${kind} ${number}: ${title}`}</option>
          ))}
        </select>
        {chosenLesson === undefined ? (
          <div className="teacher-progress">
            <Progress kind="Tour" summary={summary} />
            <Progress kind="Level" summary={summary} />
          </div>
        ) : (
          <Poll key={chosenLesson.name} lesson={chosenLesson} summary={summary} />
        )}
      </main>
    </div>
  );
}

function QrCode({ text }: { text: string }): ReactNode {
  const { data, size } = encode(text, { border: 3 });
  const modules = data.flatMap((row, y) => row.map((isDark, x) => (isDark ? `M${x} ${y}h1v1h-1z` : '')));
  return (
    <svg viewBox={`0 0 ${size} ${size}`} role="img" aria-label={`QR code of ${text}`}>
      <path d={modules.join('')} shapeRendering="crispEdges" />
    </svg>
  );
}

/**
 * Shows a bar for each lesson. For a tour page, the bar is the share of the class that is currently on that page. For a
 * level, it is the share that has solved the level.
 */
function Progress({ kind, summary }: { kind: 'Tour' | 'Level'; summary: ClassSummary }): ReactNode {
  const { openCountByLesson, solvedCountByLesson, studentCount } = summary;
  const isTour = kind === 'Tour';
  const [heading, counts] = isTour ? ['Tour', openCountByLesson] : ['Levels', solvedCountByLesson];
  return (
    <section aria-label={heading}>
      <h2>
        {heading} <small>{isTour ? 'here now' : 'solved'}</small>
      </h2>
      <ol>
        {NUMBERED_LESSONS.filter((lesson) => lesson.kind === kind).map(({ name, number, title }) => (
          <li key={name}>
            <small>{number}</small>
            <span className="grow">{title}</span>
            {!isTour && name in openCountByLesson && <strong>{openCountByLesson[name]} here</strong>}
            <progress aria-hidden="true" value={counts[name] ?? 0} max={studentCount} />
            <b>{counts[name]}</b>
          </li>
        ))}
      </ol>
    </section>
  );
}

/** Shows the votes on one question. The right answer is not marked until the teacher reveals it. */
function Poll({ lesson, summary }: { lesson: NumberedLesson; summary: ClassSummary }): ReactNode {
  const { text, choices, correctKey } = defined(lesson.question, 'question');
  const [isRevealed, setRevealed] = useState(false);
  const votes = summary.votes[lesson.name] ?? {};
  const total = Object.values(votes).reduce((sum, count) => sum + count, 0);
  return (
    <section className="teacher-poll" aria-label="Votes">
      <small>{`${total} of ${summary.studentCount} have answered`}</small>
      <p>{formatText(lesson.text)}</p>
      <h1>{formatText(text)}</h1>
      <ul>
        {[...choices].map(([key, choice]) => (
          <li key={key}>
            <span className="grow">
              {formatText(choice)} {isRevealed && key === correctKey && <strong>✓ Correct</strong>}
            </span>
            <b>{votes[key] ?? 0}</b>
            <progress aria-hidden="true" value={votes[key] ?? 0} max={total} />
          </li>
        ))}
      </ul>
      <p aria-live="polite">{isRevealed && formatText(lesson.explanation)}</p>
      <div className="actions">
        <button className="primary" onClick={() => setRevealed(!isRevealed)}>
          {isRevealed ? 'Hide the answer' : 'Reveal the answer'}
        </button>
        <a className="button" href={`#${lesson.name}`} target="_blank" rel="noreferrer">
          Open the cluster
        </a>
      </div>
    </section>
  );
}
