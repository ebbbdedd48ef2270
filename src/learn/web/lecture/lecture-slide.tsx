/** One slide of the lecture: a figure that fills the screen, and a short text below it. */

import { type ReactNode, useEffect, useEffectEvent, useLayoutEffect, useState } from 'react';
import { at } from '../../../lib/assert.ts';
import { getErrorMessage } from '../../../lib/errors.ts';
import type { ClassSummary } from '../../lessons/classroom.ts';
import { FIGURE_8_NAME } from '../../lessons/figure-8.ts';
import type { Question } from '../../lessons/lesson.ts';
import { LEVELS } from '../../lessons/levels.ts';
import { ALL_SECTIONS, FIRST_PART, SECOND_PART } from '../../lessons/parts.ts';
import { SAFETY_PROPERTIES } from '../../lessons/rules.ts';
import type { Section } from '../../lessons/section.ts';
import { CLOSING_QUESTIONS, findShownStep, LECTURE_FRAGMENT, type Slide } from '../../lessons/slides.ts';
import { formatText, wrapText } from '../common/prose.tsx';
import { usePlayback } from '../essay/playback.tsx';
import { createStillFragment, type Recording, recordSection, type Still } from '../essay/recording.ts';
import { StillPicture } from '../essay/still-picture.tsx';
import { JoinPanel, type LectureClass, ProgressPanel } from './lecture-class.tsx';

/** What the figure of a slide shows at present. All fields are undefined while its run is being recorded. */
interface SlideFigure {
  readonly recording: Recording | undefined;
  readonly still: Still | undefined;
  /** The URL fragment that opens the still in free play. */
  readonly fragment: string | undefined;
  readonly error: string | undefined;
  readonly isPlaying: boolean;
}

/** Plays the step of a slide that was reached forwards. Any other slide shows its figure at rest. */
export function useSlideFigure(slide: Slide, isReachedForwards: boolean): SlideFigure {
  const { recording, error } = useRecording(slide.chapter.section);
  const { index, isPlaying, show, playStep } = usePlayback();

  const enter = useEffectEvent(() => {
    if (recording === undefined) return show(0);
    const step = findShownStep(slide, recording.steps);
    if (step === undefined) return show(0);
    return slide.kind === 'step' && isReachedForwards ? playStep(step) : show(step.restIndex);
  });
  // This runs before the browser paints, or the new text would flash under the picture of the previous slide.
  useLayoutEffect(() => enter(), [slide, recording]);

  const still = recording?.stills[index];
  const fragment = recording && still && createStillFragment(recording, still);
  return { recording, still, fragment, error, isPlaying };
}

/** Records the run of a section, and then that of the next one, so that the class does not wait for it. */
function useRecording(section: Section | undefined): { recording?: Recording; error?: string } {
  const [result, setResult] = useState<{ section: Section; recording?: Recording; error?: string }>();
  useEffect(() => {
    let isCurrent = true;
    if (section !== undefined) {
      recordSection(section).then(
        (recording) => isCurrent && setResult({ section, recording }),
        (cause: unknown) => isCurrent && setResult({ section, error: getErrorMessage(cause) }),
      );
    }

    const nextSection = ALL_SECTIONS[ALL_SECTIONS.findIndex((each) => each === section) + 1];
    // A failure is reported when the lecture comes to that section.
    if (nextSection !== undefined) recordSection(nextSection).catch(() => undefined);
    return () => {
      isCurrent = false;
    };
  }, [section]);
  return result !== undefined && result.section === section ? result : {};
}

interface SlideProps {
  readonly slide: Slide;
  readonly figure: Omit<SlideFigure, 'fragment'>;
  /** A printed slide has no class. */
  readonly lectureClass?: LectureClass;
}

export function SlideView(props: SlideProps): ReactNode {
  const { slide, figure, lectureClass } = props;
  const summary = lectureClass?.summary;
  if (slide.kind === 'end' && lectureClass?.summary !== undefined) {
    return (
      <main className="lecture-panel">
        <ProgressPanel summary={lectureClass.summary} onRevealAll={lectureClass.revealAll} />
      </main>
    );
  }

  const { section, lesson } = slide.chapter;
  const isLoading = section !== undefined && figure.still === undefined;
  const question = ['question', 'tally', 'answer'].includes(slide.kind) ? lesson?.question : undefined;
  // The answer stands under a later picture, of which the premise is no longer true.
  const premise = slide.kind === 'question' || slide.kind === 'tally' ? section?.slides.premise : undefined;
  return (
    <main>
      <figure data-kind={slide.kind} aria-busy={isLoading || figure.isPlaying}>
        <div className="lecture-stage">
          <Stage {...props} />
        </div>
        <figcaption aria-live="polite">
          {premise !== undefined && <div className="lecture-premise">{formatText(premise)}</div>}
          <p>{formatText(figure.error ?? slide.text)}</p>
          {question !== undefined && <Poll {...{ slide, question, summary }} />}
        </figcaption>
      </figure>
    </main>
  );
}

/** Draws the figure of a section, or what stands in its place on the other slides. */
function Stage({ slide, figure: { recording, still }, lectureClass }: SlideProps): ReactNode {
  const summary = lectureClass?.summary;
  const { section, title } = slide.chapter;
  if (section !== undefined) return <StillPicture {...{ section, recording, still }} isWide />;
  if (slide.kind === 'start') {
    return summary === undefined ? <h1>{wrapText(title)}</h1> : <JoinPanel summary={summary} />;
  }
  if (slide.kind === 'end') {
    return (
      <>
        <h1>{wrapText(title)}</h1>
        <nav className="lecture-levels" aria-label="Levels">
          <a className="button primary" href={`#${at(LEVELS, 0).name}`}>
            Play level 1
          </a>
          {slide.chapter.name === FIRST_PART.endName && (
            <>
              <a className="button" href={`#${FIGURE_8_NAME}`}>
                Solve Figure 8 together
              </a>
              <a className="button" href={`#${LECTURE_FRAGMENT}/${SECOND_PART.name}`}>
                Part 2
              </a>
            </>
          )}
        </nav>
      </>
    );
  }

  const items = slide.kind === 'closing' ? CLOSING_QUESTIONS : SAFETY_PROPERTIES.map(([name]) => name);
  return (
    <ol className="lecture-list">
      {items.map((item) => (
        <li key={item}>{item}</li>
      ))}
    </ol>
  );
}

/** A bare number would seem to belong to a choice that ends with one. */
function formatVoteCount(count: number): string {
  return `${count} ${count === 1 ? 'vote' : 'votes'}`;
}

/** Shows the choices of a question. The votes appear with the tally, so that the projector sways nobody before it. */
function Poll(props: { slide: Slide; question: Question; summary: ClassSummary | undefined }): ReactNode {
  const { slide, question, summary } = props;
  const { name } = slide.chapter;
  const voteCount = summary?.voteCountByLesson[name] ?? 0;
  const votes = summary === undefined || slide.kind === 'question' ? undefined : (summary.votes[name] ?? {});
  const isAnswered = slide.kind === 'answer';
  const isTooLate = !isAnswered && summary?.withheldLessons.includes(name) === false;
  const note = isTooLate ? '. Voting has ended, because the phones show the answer.' : '';

  return (
    <section className="lecture-poll" aria-label="Votes">
      <ul>
        {[...question.choices].map(([key, choice]) => (
          <li key={key}>
            <span className="grow">{formatText(choice)}</span>
            {isAnswered && key === question.correctKey && <strong>✓ Correct</strong>}
            {votes !== undefined && <b>{wrapText(formatVoteCount(votes[key] ?? 0))}</b>}
            {votes !== undefined && <progress aria-hidden="true" value={votes[key] ?? 0} max={voteCount} />}
          </li>
        ))}
      </ul>
      {summary !== undefined && (
        <small>{wrapText(`${voteCount} of ${summary.studentCount} have answered${note}`)}</small>
      )}
      {summary === undefined && !isAnswered && <small>Vote by a show of hands.</small>}
    </section>
  );
}
