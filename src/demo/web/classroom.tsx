/** The teacher's view for the projector. */
import { type ReactNode, useEffect, useState } from 'react';
import { FREE_PLAY_NAME } from '../lessons/lesson-names.ts';
import { type ClassSummary, isLoopbackUrl } from '../lessons/classroom.ts';
import { ESSAY, SECTIONS } from '../lessons/essay.ts';
import type { Question } from '../lessons/lesson.ts';
import { LEVELS } from '../lessons/levels.ts';
import { hasServer, usePolling, useSectionAnnouncement } from './classroom-client.ts';
import { Figure } from './figure.tsx';
import { getOrSetStoredValue } from './progress.ts';
import { formatText, SafetyProperties } from './prose.tsx';

const TEACHER_FRAGMENT = /^#teacher(?:=(\w*))?$/;
const EMPTY_SUMMARY: ClassSummary = {
  studentCount: 0,
  openCountByLesson: {},
  solvedCountByLesson: {},
  voteCountByLesson: {},
  votes: {},
  withheldLessons: [],
};
const CONNECTION_LOST_TEXT = 'The server does not respond. Is "oxide-kv learn" still running?';
const ACCESS_DENIED_TEXT = 'This view needs the teacher’s link that "oxide-kv learn" printed when it last started.';

/** All lessons (sections of the essay, and levels), each with its kind and its number within that kind. */
const NUMBERED_LESSONS = Object.entries({ Section: ESSAY, Level: LEVELS }).flatMap(([kind, lessons]) =>
  lessons.map((lesson, i) => ({ ...lesson, kind, number: i + 1 })),
);
type NumberedLesson = (typeof NUMBERED_LESSONS)[number];
/** What the teacher can put on the projector: every section, and the levels that have a question. */
const SLIDES = NUMBERED_LESSONS.filter(({ kind, question }) => kind === 'Section' || question !== undefined);

/** Whether the URL requests the teacher's view. */
export function isTeacherUrl(): boolean {
  return hasServer() && TEACHER_FRAGMENT.test(location.hash);
}

/** Shows how to join, and either the progress of the class or one lesson. */
export function TeacherView(): ReactNode {
  const [chosenLesson, setChosenLesson] = useState<NumberedLesson>();
  const [revealedLessons, setRevealedLessons] = useState<readonly string[]>([]);
  const token = getOrSetStoredValue('teacher', TEACHER_FRAGMENT.exec(location.hash)?.[1]) ?? '';
  // The token is removed from the address bar, where the class could read it on the projector.
  useEffect(() => history.replaceState(null, '', '#teacher'), []);

  const viewUrl = encodeURIComponent(location.origin + location.pathname);
  const url = [`class?token=${token}&view=${viewUrl}`, ...revealedLessons].join('&reveal=');
  const { body: summary = EMPTY_SUMMARY, failureCount, isDenied } = usePolling<ClassSummary>(url, () => true);
  useSectionAnnouncement(token, chosenLesson?.name);

  return (
    <div className="teacher">
      <section className="teacher-join" aria-label="Join the class">
        <h1>Join the class</h1>
        {summary.join !== undefined && <JoinAddress {...summary.join} />}
        <p role="status">
          <b>{summary.studentCount} joined</b>, {summary.openCountByLesson[FREE_PLAY_NAME] ?? 0} in free play or on
          another page
        </p>
        {failureCount > 0 && <p role="alert">{isDenied ? ACCESS_DENIED_TEXT : CONNECTION_LOST_TEXT}</p>}
        {summary.withheldLessons.length > 0 && (
          <button onClick={() => setRevealedLessons(summary.withheldLessons)}>Stop withholding answers</button>
        )}
      </section>
      <main>
        <SlideChooser lesson={chosenLesson} onChoose={setChosenLesson} />
        {chosenLesson === undefined ? (
          <div className="teacher-progress">
            <Progress kind="Section" summary={summary} />
            <Progress kind="Level" summary={summary} />
          </div>
        ) : (
          <Slide
            key={chosenLesson.name}
            lesson={chosenLesson}
            summary={summary}
            onReveal={() => setRevealedLessons([...revealedLessons, chosenLesson.name])}
          />
        )}
      </main>
    </div>
  );
}

/** Steps through the slides. The progress of the class, for which `lesson` is undefined, comes before the first one. */
function SlideChooser(props: {
  lesson: NumberedLesson | undefined;
  onChoose: (lesson: NumberedLesson | undefined) => void;
}): ReactNode {
  const { lesson, onChoose } = props;
  const index = lesson === undefined ? -1 : SLIDES.indexOf(lesson);

  return (
    <nav aria-label="Lessons">
      <select
        aria-label="Section or question"
        value={lesson?.name ?? ''}
        onChange={({ target }) => onChoose(SLIDES.find(({ name }) => name === target.value))}
      >
        <option value="">Progress of the class</option>
        {SLIDES.map(({ name, kind, number, title }) => (
          <option key={name} value={name}>{`${kind} ${number}: ${title}`}</option>
        ))}
      </select>
      <button disabled={lesson === undefined} onClick={() => onChoose(SLIDES[index - 1])}>
        Previous
      </button>
      <button disabled={index === SLIDES.length - 1} onClick={() => onChoose(SLIDES[index + 1])}>
        Next
      </button>
    </nav>
  );
}

function JoinAddress({ url, qrCode: { size, path } }: NonNullable<ClassSummary['join']>): ReactNode {
  return (
    <>
      <svg viewBox={`0 0 ${size} ${size}`} role="img" aria-label={`QR code of ${url}`}>
        <path d={path} shapeRendering="crispEdges" />
      </svg>
      {/* Only at the address of this view does the server recognize the teacher's browser. */}
      <a href={location.pathname} target="_blank" rel="noreferrer">
        {url.replace(/^http:\/\/|\/$/g, '')}
      </a>
      {isLoopbackUrl(url) && <p>Only this machine can open this address. For a class, add --host 0.0.0.0.</p>}
    </>
  );
}

/**
 * Shows a bar for each lesson. For a section, the bar is the share of the class that is currently reading it. For a
 * level, it is the share that has solved the level.
 */
function Progress({ kind, summary }: { kind: 'Section' | 'Level'; summary: ClassSummary }): ReactNode {
  const { openCountByLesson, solvedCountByLesson, studentCount } = summary;
  const isEssay = kind === 'Section';
  const heading = isEssay ? 'Essay' : 'Levels';
  const counts = isEssay ? openCountByLesson : solvedCountByLesson;

  return (
    <section aria-label={heading}>
      <h2>
        {heading} <small>{isEssay ? 'here now' : 'solved'}</small>
      </h2>
      <ol>
        {NUMBERED_LESSONS.filter((lesson) => lesson.kind === kind).map(({ name, number, title }) => (
          <li key={name}>
            <small>{number}</small>
            <span className="grow">{title}</span>
            {!isEssay && name in openCountByLesson && <strong>{openCountByLesson[name]} here</strong>}
            <progress aria-hidden="true" value={counts[name] ?? 0} max={studentCount} />
            <b>{counts[name]}</b>
          </li>
        ))}
      </ol>
    </section>
  );
}

/** Shows one lesson. Its run and its explanation wait until the teacher reveals the answer, or presses its button. */
function Slide(props: { lesson: NumberedLesson; summary: ClassSummary; onReveal: () => void }): ReactNode {
  const { lesson, summary, onReveal } = props;
  const { question } = lesson;
  const section = SECTIONS.find(({ name }) => name === lesson.name);
  const isEnding = lesson.name === ESSAY.at(-1)?.name;

  const [hasActed, setActed] = useState(false);
  const isRevealed = summary !== EMPTY_SUMMARY && !summary.withheldLessons.includes(lesson.name);
  const isOpen = question === undefined ? hasActed : isRevealed;
  const voteCount = summary.voteCountByLesson[lesson.name] ?? 0;

  return (
    <section className="teacher-poll" aria-label={question ? 'Votes' : lesson.title}>
      {question === undefined && <h1>{lesson.title}</h1>}
      <div className="teacher-scene">
        <div className="prose">
          <p>{formatText(lesson.text)}</p>
          {isEnding && <SafetyProperties />}
          <p aria-live="polite">{isOpen && formatText(lesson.explanation)}</p>
        </div>
        {section && <Figure section={section} isOpen={isOpen} />}
      </div>
      {question && <Poll {...{ question, isRevealed, voteCount }} votes={summary.votes[lesson.name] ?? {}} />}
      <div className="actions">
        {question && (
          <button className="primary" disabled={isRevealed} onClick={onReveal}>
            Reveal the answer
          </button>
        )}
        {section?.action !== undefined && (
          <button className="primary" disabled={hasActed} onClick={() => setActed(true)}>
            {section.action}
          </button>
        )}
        <a className="button" href={`#${lesson.name}`} target="_blank" rel="noreferrer">
          {lesson.kind === 'Section' ? 'Open the section' : 'Open the cluster'}
        </a>
        {question && <span>{`${voteCount} of ${summary.studentCount} have answered`}</span>}
      </div>
    </section>
  );
}

/** Shows a question and its choices, and once the answer is revealed, how the class has voted. */
function Poll(props: {
  question: Question;
  isRevealed: boolean;
  voteCount: number;
  votes: Readonly<Record<string, number>>;
}): ReactNode {
  const { question, isRevealed, voteCount, votes } = props;
  return (
    <>
      <h1>{formatText(question.text)}</h1>
      <ul>
        {[...question.choices].map(([key, choice]) => (
          <li key={key}>
            <span className="grow">
              {formatText(choice)} {isRevealed && key === question.correctKey && <strong>✓ Correct</strong>}
            </span>
            {isRevealed && <b>{votes[key] ?? 0}</b>}
            <progress aria-hidden="true" value={votes[key] ?? 0} max={voteCount} />
          </li>
        ))}
      </ul>
    </>
  );
}
