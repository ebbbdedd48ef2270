/** The browser's side of the classroom: a learner's reports to the server, and the teacher's view for the projector. */
import { type ReactNode, useEffect, useState } from 'react';
import { encode } from 'uqr';
import { FREE, PLACES } from '../lessons/address.ts';
import { type ClassSummary, type Counts, type Report, encodeReport } from '../lessons/classroom.ts';
import type { Position, Question } from '../lessons/lesson.ts';
import { isLevel } from '../lessons/level.ts';
import { Prose } from './prose.tsx';

const TEACHER_FRAGMENT = /^#teacher(?:=(\w*))?$/;
const LEARNER_KEY = 'oxide-kv.learner';
const TOKEN_KEY = 'oxide-kv.teacher';

/** A step of the tour or a level, with its name in links and its number in its lesson. */
interface Step {
  readonly name: string;
  readonly number: number;
  readonly position: Position;
}

const STEPS = [...PLACES].flatMap(([name, { lesson, index }]) => {
  const position = lesson.positions[index];
  return position === undefined ? [] : [{ name, number: index + 1, position, lesson: lesson.name }];
});
const TOUR_STEPS: readonly Step[] = STEPS.filter(({ lesson }) => lesson === 'tour');
const LEVEL_STEPS: readonly Step[] = STEPS.filter(({ position }) => isLevel(position));
const QUESTION_STEPS = [...TOUR_STEPS, ...LEVEL_STEPS].filter(
  ({ position }) => position.question !== undefined,
);

function describeStep({ number, position }: Step): string {
  return `${isLevel(position) ? 'Level' : 'Tour'} ${number}: ${position.title}`;
}

/** Whether `oxide-kv learn` has served this page. A copy from anywhere else makes no request. */
function hasServer(): boolean {
  return location.protocol !== 'file:' && document.documentElement.hasAttribute('data-classroom');
}

/** Stores `value` if there is one, and returns what is stored. A browser may deny all storage. */
function exchange(key: string, value?: string): string | undefined {
  try {
    if (value !== undefined) localStorage.setItem(key, value);
    return localStorage.getItem(key) ?? undefined;
  } catch {
    return value;
  }
}

let learnerId: string | undefined;

/** Returns the random id by which the server recognizes this browser after a reload, and in another tab. */
function getLearnerId(): string {
  learnerId ??=
    exchange(LEARNER_KEY) ??
    Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, '0')).join(
      '',
    );
  exchange(LEARNER_KEY, learnerId);
  return learnerId;
}

/** Reports the learner's progress whenever it changes. It draws nothing, and needs neither a timer nor an open connection. */
export function ClassroomLink(report: Report): ReactNode {
  const query = encodeReport(report);
  useEffect(() => {
    if (!hasServer()) return undefined;
    const url = `report?learner=${getLearnerId()}&${query}`;
    // Every report is complete, so the next one makes up for one that is lost.
    const send = (): void => void fetch(url, { method: 'PUT', keepalive: true }).catch(() => undefined);
    const listening = new AbortController();
    for (const event of ['online', 'focus']) addEventListener(event, send, { signal: listening.signal });
    send();
    return () => listening.abort();
  }, [query]);
  return null;
}

/** Whether the address asks for the teacher's view. */
export function isTeacherAddress(): boolean {
  return hasServer() && TEACHER_FRAGMENT.test(location.hash);
}

/** Takes the token out of the address bar, where the class could read it on the projector. */
function takeToken(): string {
  const token = exchange(TOKEN_KEY, TEACHER_FRAGMENT.exec(location.hash)?.[1]) ?? '';
  history.replaceState(null, '', '#teacher');
  return token;
}

const PROBLEMS = {
  lost: 'The server does not respond. Is "oxide-kv learn" still running?',
  denied: 'This view needs the teacher’s link that "oxide-kv learn" printed when it last started.',
};

function useClassSummary(): { readonly summary: ClassSummary; readonly problem: string | undefined } {
  const [summary, setSummary] = useState<ClassSummary>({
    learnerCount: 0,
    places: {},
    solved: {},
    votes: {},
  });
  const [problem, setProblem] = useState<string>();
  useEffect(() => {
    const source = new EventSource(`class?token=${takeToken()}`);
    source.addEventListener('message', ({ data }: MessageEvent<string>) => {
      setSummary(JSON.parse(data));
      setProblem(undefined);
    });
    // The browser reconnects by itself unless the server has rejected the request.
    source.addEventListener('error', () =>
      setProblem(source.readyState === EventSource.CLOSED ? PROBLEMS.denied : PROBLEMS.lost),
    );
    return () => source.close();
  }, []);
  return { summary, problem };
}

/** Shows how to join, and either the progress of the class or its votes on one question. */
export function TeacherView(): ReactNode {
  const { summary, problem } = useClassSummary();
  const [chosen, setChosen] = useState<Step>();
  const address = location.origin + location.pathname;
  const question = chosen?.position.question;
  return (
    <div className="teacher">
      <section className="teacher-join" aria-label="Join the class">
        <h1>Join the class</h1>
        <QrCode text={address} />
        <a href={address} target="_blank" rel="noreferrer">
          {address.replace(/^http:\/\/|\/$/g, '')}
        </a>
        <p role="status">
          <b>{summary.learnerCount}</b> {summary.learnerCount === 1 ? 'learner has' : 'learners have'} joined
          <small>{summary.places[FREE] ?? 0} outside the tour and the levels</small>
        </p>
        {problem !== undefined && <p role="alert">{problem}</p>}
      </section>
      <main>
        <nav aria-label="Views">
          <button aria-pressed={chosen === undefined} onClick={() => setChosen(undefined)}>
            Progress
          </button>
          <select
            aria-label="Question"
            value={chosen?.name ?? ''}
            onChange={({ target }) => setChosen(QUESTION_STEPS.find(({ name }) => name === target.value))}
          >
            <option value="">Show the votes on a question…</option>
            {QUESTION_STEPS.map((step) => (
              <option key={step.name} value={step.name}>
                {describeStep(step)}
              </option>
            ))}
          </select>
        </nav>
        {chosen === undefined || question === undefined ? (
          <div className="teacher-progress">
            <Progress title="Tour" steps={TOUR_STEPS} summary={summary} />
            <Progress title="Levels" steps={LEVEL_STEPS} summary={summary} />
          </div>
        ) : (
          <Poll key={chosen.name} step={chosen} question={question} summary={summary} />
        )}
      </main>
    </div>
  );
}

function QrCode({ text }: { readonly text: string }): ReactNode {
  const { data, size } = encode(text, { border: 3 });
  const modules = data.flatMap((row, y) => row.map((isDark, x) => (isDark ? `M${x} ${y}h1v1h-1z` : '')));
  return (
    <svg
      viewBox={`0 0 ${size} ${size}`}
      shapeRendering="crispEdges"
      role="img"
      aria-label={`QR code of ${text}`}
    >
      <path d={modules.join('')} />
    </svg>
  );
}

function Bar({ count, total }: { readonly count: number; readonly total: number }): ReactNode {
  return (
    <span className="teacher-bar">
      <i style={{ width: `${(100 * count) / Math.max(total, 1)}%` }} />
    </span>
  );
}

/** A bar shows the share of the class that is at a step of the tour, or that has solved a level. */
function Progress(props: {
  readonly title: 'Tour' | 'Levels';
  readonly steps: readonly Step[];
  readonly summary: ClassSummary;
}): ReactNode {
  const { title, steps, summary } = props;
  const isTour = title === 'Tour';
  return (
    <section aria-label={title}>
      <h2>
        {title} <small>{isTour ? 'here now' : 'here now · solved'}</small>
      </h2>
      <ol>
        {steps.map(({ name, number, position }) => {
          const here = summary.places[name] ?? 0;
          const count = isTour ? here : (summary.solved[name] ?? 0);
          return (
            <li key={name}>
              <small>{number}</small>
              <span>{position.title}</span>
              {!isTour && here > 0 && <em>{here} here</em>}
              <Bar count={count} total={summary.learnerCount} />
              <b>{count > 0 && count}</b>
            </li>
          );
        })}
      </ol>
    </section>
  );
}

/** The votes on one question. Nothing tells the right answer until the teacher reveals it. */
function Poll(props: {
  readonly step: Step;
  readonly question: Question;
  readonly summary: ClassSummary;
}): ReactNode {
  const { step, question, summary } = props;
  const [isRevealed, setRevealed] = useState(false);
  const votes: Counts = summary.votes[step.name] ?? {};
  const total = Object.values(votes).reduce((sum, count) => sum + count, 0);
  return (
    <section className="teacher-poll" aria-label="Votes">
      <small>
        {describeStep(step)} · {total} of {summary.learnerCount} have answered
      </small>
      <p>
        <Prose text={step.position.text} />
      </p>
      <h2>
        <Prose text={question.text} />
      </h2>
      <ul>
        {[...question.choices].map(([key, text]) => {
          const isRight = isRevealed && key === question.right;
          return (
            <li key={key} className={isRight ? 'teacher-right' : undefined}>
              <span>
                <Prose text={text} /> {isRight && <b>✓ Correct</b>}
              </span>
              <b>{votes[key] ?? 0}</b>
              <Bar count={votes[key] ?? 0} total={total} />
            </li>
          );
        })}
      </ul>
      <p aria-live="polite">{isRevealed && <Prose text={step.position.why} />}</p>
      <div className="teacher-actions">
        <button className="primary" onClick={() => setRevealed(!isRevealed)}>
          {isRevealed ? 'Hide the answer' : 'Reveal the answer'}
        </button>
        <a className="button" href={`#${step.name}`} target="_blank" rel="noreferrer">
          Open the cluster
        </a>
      </div>
    </section>
  );
}
