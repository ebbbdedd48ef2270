/** The lecture: the essay as slides for a projector, through which one key leads. */
import { type ReactNode, useEffect, useEffectEvent, useState } from 'react';
import { at } from '../../../lib/assert.ts';
import { findSlideIndex, formatSlideFragment, listSlides, type Slide } from '../../lessons/slides.ts';
import { Icon } from '../pictures/glyphs.tsx';
import { rememberLecturePlace } from './lecture-address.ts';
import { JoinPanel, type LectureClass, ProgressPanel, useLectureClass } from './lecture-class.tsx';
import { SlideView, useSlideFigure } from './lecture-slide.tsx';

const SLIDES_WITH_CLASSROOM = listSlides(true);
const SLIDES_WITHOUT_CLASSROOM = listSlides(false);

/** What the teacher of a class can lay over any slide. */
type Panel = 'join' | 'progress';

/** Opens at the slide that `initialFragment` names. `token` is the teacher's secret, or empty. */
export function Lecture(props: { initialFragment: string; token: string }): ReactNode {
  const [place, setPlace] = useState({ fragment: props.initialFragment, isReachedForwards: false });
  const [panel, setPanel] = useState<Panel>();
  const placedSlide = at(SLIDES_WITH_CLASSROOM, findSlideIndex(SLIDES_WITH_CLASSROOM, place.fragment));
  const lectureClass = useLectureClass(props.token, placedSlide);
  const { summary, obstacle } = lectureClass;

  const slides = summary === undefined ? SLIDES_WITHOUT_CLASSROOM : SLIDES_WITH_CLASSROOM;
  const index = findSlideIndex(slides, place.fragment);
  const slide = at(slides, index);
  const figure = useSlideFigure(slide, place.isReachedForwards);

  // The address follows the slide, so that a reload and Back return to it. That also removes the teacher's token,
  // which the class could read on the projector.
  useEffect(() => history.replaceState(null, '', `#${place.fragment}`), [place.fragment]);

  const goTo = (newIndex: number): void => {
    const newSlide = slides[newIndex];
    setPanel(undefined);
    if (newSlide === undefined) return;
    setPlace({ fragment: formatSlideFragment(newSlide), isReachedForwards: newIndex > index });
  };
  // While a panel hides the slide, the first key only closes it.
  const turn = (direction: -1 | 1): void => (panel === undefined ? goTo(index + direction) : setPanel(undefined));
  const togglePanel = (name: Panel): void => setPanel(name === panel || summary === undefined ? undefined : name);
  useLectureKeys(obstacle === undefined, turn, {
    q: () => togglePanel('join'),
    p: () => togglePanel('progress'),
    Escape: () => setPanel(undefined),
  });

  if (obstacle !== undefined) return <Obstacle text={obstacle} alert={lectureClass.alert} />;
  return (
    <div className="lecture">
      <title>{`Raft lecture · ${slide.chapter.title}`}</title>
      <header>
        <ChapterChooser slides={slides} slide={slide} onChoose={goTo} />
        {lectureClass.alert !== undefined && <p role="alert">{lectureClass.alert}</p>}
        <TakeOver slide={slide} fragment={figure.fragment} />
        {summary !== undefined && <PanelButtons panel={panel} onToggle={togglePanel} />}
        <a className="button quiet" href={`#${slide.chapter.section?.name ?? 'five-servers'}`}>
          Essay
        </a>
        <button className="quiet" aria-label="Previous" aria-disabled={index === 0} onClick={() => turn(-1)}>
          <Icon name="back" />
        </button>
        <button className="quiet" aria-label="Next" aria-disabled={index === slides.length - 1} onClick={() => turn(1)}>
          <Icon name="step" />
        </button>
      </header>
      {panel === undefined ? (
        <SlideView {...{ slide, figure, lectureClass }} />
      ) : (
        <PanelView {...{ panel, lectureClass }} />
      )}
    </div>
  );
}

/**
 * Listens for the keys that turn the slides, and for `otherKeys`. A presenter's remote must work wherever the last
 * click has left the focus, so these keys never reach a control. Enter presses a button, and ↑ and ↓ move through the
 * list.
 */
function useLectureKeys(
  isActive: boolean,
  turn: (direction: -1 | 1) => void,
  otherKeys: Readonly<Record<string, () => void>>,
): void {
  const handlers = new Map([
    ...['PageDown', 'ArrowRight', ' '].map((key) => [key, () => turn(1)] as const),
    ...['PageUp', 'ArrowLeft'].map((key) => [key, () => turn(-1)] as const),
    ...Object.entries(otherKeys),
  ]);
  const onKey = useEffectEvent((event: KeyboardEvent) => {
    const handler = handlers.get(event.key.length === 1 ? event.key.toLowerCase() : event.key);
    if (!isActive || handler === undefined || event.ctrlKey || event.altKey || event.metaKey) return;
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

/** Shows the title of the chapter, and jumps to the first slide of another one. */
function ChapterChooser(props: {
  slides: readonly Slide[];
  slide: Slide;
  onChoose: (index: number) => void;
}): ReactNode {
  const { slides, slide, onChoose } = props;
  const chapters = [...new Set(slides.map(({ chapter }) => chapter))];
  return (
    <select
      aria-label="Section"
      value={slide.chapter.name}
      onChange={({ target }) => onChoose(slides.findIndex(({ chapter }) => chapter.name === target.value))}
    >
      {chapters.map(({ name, title }) => (
        <option key={name} value={name}>
          {title}
        </option>
      ))}
    </select>
  );
}

/** Opens the moment that the figure shows in free play. */
function TakeOver({ slide, fragment }: { slide: Slide; fragment: string | undefined }): ReactNode {
  if (fragment === undefined) return undefined;
  return (
    <a className="button quiet" href={`#${fragment}`} onClick={() => rememberLecturePlace(formatSlideFragment(slide))}>
      Take over
    </a>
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
function Obstacle({ text, alert }: { text: string; alert: string | undefined }): ReactNode {
  return (
    <main className="lecture-obstacle">
      <p role="status">{text}</p>
      {alert !== undefined && <p role="alert">{alert}</p>}
      <a className="button primary" href="#five-servers">
        Go to the essay
      </a>
    </main>
  );
}
