/** The lecture: slides for a projector, through which one key leads. */

import { type ReactNode, useEffect, useEffectEvent, useMemo, useState } from 'react';
import { at } from '../../../lib/assert.ts';
import { ESSAY_FRAGMENT } from '../../lessons/essay.ts';
import { type Part, PARTS } from '../../lessons/parts.ts';
import {
  findLecturePart,
  findSlideBeforeAnswer,
  findSlideIndex,
  formatSlideFragment,
  LECTURE_FRAGMENT,
  listSlides,
  type Slide,
} from '../../lessons/slides.ts';
import { isDialogOpen } from '../common/browser-keys.ts';
import { Icon } from '../common/glyphs.tsx';
import { rememberLecturePlace } from '../common/lecture-address.ts';
import { wrapText } from '../common/prose.tsx';
import { ConnectionNotice } from '../common/student.tsx';
import { JoinPanel, type LectureClass, ProgressPanel, useLectureClass } from './lecture-class.tsx';
import { PrintedSlides } from './lecture-print.tsx';
import { SlideView, useSlideFigure } from './lecture-slide.tsx';

/** A style sheet would need a named page for this rule, which Firefox applies only to the first two slides. */
const PAGE_RULE = '@page { size: 1280px 720px; margin: 0 }';

/** What the teacher of a class can lay over any slide. */
type Panel = 'join' | 'progress';

/** Opens at the slide that `initialFragment` names. `token` is the teacher's secret, or empty. */
export function Lecture(props: { initialFragment: string; token: string }): ReactNode {
  const [place, setPlace] = useState({ fragment: props.initialFragment, isReachedForwards: false });
  const [chosenPanel, setPanel] = useState<Panel>();
  const [isBlank, setBlank] = useState(false);
  const { part, slides, lectureClass } = useSlides(place.fragment, props.token);
  const { summary, obstacle, alert, isDenied } = lectureClass;
  const panel = summary === undefined ? undefined : chosenPanel;

  const index = findSlideIndex(slides, place.fragment);
  const slide = at(slides, index);
  const earlierFragment = findFragmentOfClass(slides, slide, lectureClass);
  if (earlierFragment !== undefined) setPlace({ fragment: earlierFragment, isReachedForwards: false });
  const figure = useSlideFigure(slide, place.isReachedForwards);
  useSlideAddress(place.fragment);

  const uncover = (): void => {
    setPanel(undefined);
    setBlank(false);
  };
  const goTo = (newIndex: number): void => {
    const newSlide = slides[newIndex];
    uncover();
    if (newSlide === undefined) return;
    setPlace({ fragment: formatSlideFragment(newSlide), isReachedForwards: newIndex === index + 1 });
  };
  const openChapter = (name: string): void => {
    uncover();
    setPlace({ fragment: findChapterStart(name), isReachedForwards: false });
  };
  // While a panel or the blank screen hides the slide, the first key only uncovers it.
  const turn = (direction: -1 | 1): void => {
    if (panel !== undefined || isBlank) uncover();
    else goTo(direction === 1 ? index + 1 : findPreviousIndex(slides, index, lectureClass));
  };
  const toggleBlank = (): void => setBlank(!isBlank);
  const togglePanel = (name: Panel): void => setPanel(name === panel || summary === undefined ? undefined : name);
  useLectureKeys(obstacle === undefined, turn, {
    q: () => togglePanel('join'),
    p: () => togglePanel('progress'),
    b: toggleBlank,
    '.': toggleBlank,
    Home: () => goTo(0),
    End: () => goTo(slides.length - 1),
    Escape: uncover,
  });

  if (obstacle !== undefined) return <Obstacle text={obstacle} lectureClass={lectureClass} />;
  return (
    <>
      <div className="lecture">
        <title>{`Raft lecture · ${slide.chapter.title}`}</title>
        <header>
          <ChapterChooser slides={slides} slide={slide} onChoose={openChapter} />
          {alert !== undefined && !isDenied && <p role="alert">{wrapText(alert)}</p>}
          <TakeOverLink fragment={figure.fragment} />
          {summary !== undefined && <PanelButtons panel={panel} onToggle={togglePanel} />}
          <a className="button quiet" href={`#${slide.chapter.section?.name ?? at(part.lessons, 0).name}`}>
            Essay
          </a>
          <PageButtons index={index} count={slides.length} onTurn={turn} />
        </header>
        <LeadBanner lectureClass={lectureClass} />
        {panel === undefined ? (
          <SlideView {...{ slide, figure, lectureClass }} />
        ) : (
          <PanelView {...{ panel, lectureClass }} />
        )}
        {isBlank && <button className="lecture-blank" aria-label="Show the slide again" onClick={uncover} />}
      </div>
      <style>{PAGE_RULE}</style>
      <PrintedSlides sections={part.sections} slides={slides} />
    </>
  );
}

/**
 * The address follows the slide, so that a reload and Back return to it. That also removes the teacher's token, which
 * the class could read on the projector.
 */
function useSlideAddress(fragment: string): void {
  useEffect(() => history.replaceState(null, '', `#${fragment}`), [fragment]);
  useEffect(() => rememberLecturePlace(fragment), [fragment]);
}

/** Returns the slides of the part that a fragment names. They have tallies only if there is a class. */
function useSlides(
  fragment: string,
  token: string,
): { part: Part; slides: readonly Slide[]; lectureClass: LectureClass } {
  const part = findLecturePart(fragment);
  const slidesWithClassroom = useMemo(() => listSlides(true, part), [part]);
  const slidesWithoutClassroom = useMemo(() => listSlides(false, part), [part]);
  const placedSlide = at(slidesWithClassroom, findSlideIndex(slidesWithClassroom, fragment));
  const lectureClass = useLectureClass(token, part, placedSlide);
  const slides = lectureClass.hasTaught ? slidesWithClassroom : slidesWithoutClassroom;
  return { part, slides, lectureClass };
}

/** A section ends with its answer, so the way back into one whose answer is withheld leads to its question. */
function findPreviousIndex(slides: readonly Slide[], index: number, { isWithheld }: LectureClass): number {
  const name = slides[index - 1]?.chapter.name;
  if (name === undefined || name === at(slides, index).chapter.name || !isWithheld(name)) return index - 1;
  return slides.findIndex(({ chapter, kind }) => chapter.name === name && kind === 'question');
}

/**
 * The leading window is never ahead of the phones, however it has come to its slide. If it would be, this returns the
 * URL fragment to show instead: the question while the vote is open, and afterwards the slide before the answer.
 */
function findFragmentOfClass(slides: readonly Slide[], slide: Slide, lectureClass: LectureClass): string | undefined {
  if (lectureClass.isAheadOfVote) return formatSlideFragment({ ...slide, kind: 'question', index: 0 });
  const earlierSlide = lectureClass.isAnswerAwaited ? findSlideBeforeAnswer(slides, slide) : undefined;
  return earlierSlide && formatSlideFragment(earlierSlide);
}

/** Returns the URL fragment of the first slide of a chapter, in either part. */
function findChapterStart(name: string): string {
  const fragment = `${LECTURE_FRAGMENT}/${name}`;
  const slides = listSlides(false, findLecturePart(fragment));
  return formatSlideFragment(at(slides, findSlideIndex(slides, fragment)));
}

function TakeOverLink({ fragment }: { fragment: string | undefined }): ReactNode {
  if (fragment === undefined) return undefined;
  return (
    <a className="button quiet" href={`#${fragment}`}>
      Take over
    </a>
  );
}

function PageButtons(props: { index: number; count: number; onTurn: (direction: -1 | 1) => void }): ReactNode {
  const { index, count, onTurn } = props;
  return (
    <>
      <button className="quiet" aria-label="Previous" aria-disabled={index === 0} onClick={() => onTurn(-1)}>
        <Icon name="back" />
      </button>
      <span className="lecture-counter" translate="no">{`${index + 1} / ${count}`}</span>
      <button className="quiet" aria-label="Next" aria-disabled={index === count - 1} onClick={() => onTurn(1)}>
        <Icon name="step" />
      </button>
    </>
  );
}

/**
 * Listens for the keys that turn the slides, and for `otherKeys`. A presenter's remote must work wherever the last
 * click has left the focus, so these keys reach no control outside a dialog. Enter presses a button, or opens the list.
 */
function useLectureKeys(
  isActive: boolean,
  turn: (direction: -1 | 1) => void,
  otherKeys: Readonly<Record<string, () => void>>,
): void {
  const handlers = new Map([
    ...['PageDown', 'ArrowRight', 'ArrowDown', ' '].map((key) => [key, () => turn(1)] as const),
    ...['PageUp', 'ArrowLeft', 'ArrowUp'].map((key) => [key, () => turn(-1)] as const),
    ...Object.entries(otherKeys),
  ]);
  const onKey = useEffectEvent((event: KeyboardEvent) => {
    const handler = handlers.get(event.key.length === 1 ? event.key.toLowerCase() : event.key);
    if (!isActive || handler === undefined || event.ctrlKey || event.altKey || event.metaKey || isDialogOpen()) return;
    event.preventDefault();
    // A key that is held a little too long must not run on to the answer.
    if (!event.repeat) handler();
  });

  useEffect(() => {
    const listener = (event: KeyboardEvent): void => onKey(event);
    addEventListener('keydown', listener);
    return () => removeEventListener('keydown', listener);
  }, []);
}

/** Shows the title of the chapter, and jumps to the first slide of another one, or of the other part. */
function ChapterChooser(props: {
  slides: readonly Slide[];
  slide: Slide;
  onChoose: (chapterName: string) => void;
}): ReactNode {
  const { slides, slide, onChoose } = props;
  const chapters = [...new Map(slides.map(({ chapter }) => [chapter.name, chapter])).values()];
  const otherParts = PARTS.filter(({ name }) => name !== chapters[0]?.name);
  return (
    <select aria-label="Section" value={slide.chapter.name} onChange={({ target }) => onChoose(target.value)}>
      {chapters.map(({ name, title }) => (
        <option key={name} value={name}>
          {title}
        </option>
      ))}
      {otherParts.map((part) => (
        <option key={part.name} value={part.name}>
          {`Part ${PARTS.indexOf(part) + 1}: ${part.title}`}
        </option>
      ))}
    </select>
  );
}

/**
 * Says that the phones do not follow this window, if its link is rejected, or another one leads or has led. The lead
 * never passes by itself when that window falls silent, because a window in which the teacher looks ahead would then
 * reveal answers.
 */
function LeadBanner({ lectureClass }: { lectureClass: LectureClass }): ReactNode {
  const { alert, isDenied, isLedElsewhere, takeLead } = lectureClass;
  const canTakeLead = isLedElsewhere && alert === undefined;
  if (!canTakeLead && !isDenied) return undefined;
  return (
    <div className="lecture-banner" role="alert">
      <p>The phones do not follow this window.</p>
      {canTakeLead ? <button onClick={takeLead}>Lead the class</button> : <p>{`${alert}.`}</p>}
    </div>
  );
}

function PanelButtons({ panel, onToggle }: { panel: Panel | undefined; onToggle: (panel: Panel) => void }): ReactNode {
  return (
    <>
      <button className="quiet" aria-pressed={panel === 'join'} aria-keyshortcuts="q" onClick={() => onToggle('join')}>
        QR code
      </button>
      <button
        className="quiet"
        aria-pressed={panel === 'progress'}
        aria-keyshortcuts="p"
        onClick={() => onToggle('progress')}
      >
        Progress
      </button>
    </>
  );
}

function PanelView({ panel, lectureClass }: { panel: Panel; lectureClass: LectureClass }): ReactNode {
  const { summary, revealAll } = lectureClass;
  if (summary === undefined) return undefined;
  return (
    <main className="lecture-panel">
      {panel === 'join' ? <JoinPanel summary={summary} /> : <ProgressPanel summary={summary} onRevealAll={revealAll} />}
    </main>
  );
}

/** Takes the place of the slides for somebody who may not see their answers. */
function Obstacle({ text, lectureClass }: { text: string; lectureClass: LectureClass }): ReactNode {
  const { alert, classroom } = lectureClass;
  return (
    <main className="lecture-obstacle">
      <p role="status">{wrapText(text)}</p>
      {alert !== undefined && <p role="alert">{wrapText(alert)}</p>}
      <a className="button primary" href={`#${ESSAY_FRAGMENT}`}>
        Go to the essay
      </a>
      <ConnectionNotice classroom={classroom} />
    </main>
  );
}
