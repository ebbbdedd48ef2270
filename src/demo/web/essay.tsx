/** The front page: an essay in sections, each with one figure and one action. */
import { type ReactNode, useEffect, useRef, useState } from 'react';
import { at } from '../../lib/assert.ts';
import { ESSAY, type Section, SECTIONS } from '../lessons/essay.ts';
import { PROPERTIES } from '../lessons/rules.ts';
import { type QuestionState, useClassroom } from './classroom.tsx';
import { Dialog, LevelList } from './dialogs.tsx';
import { Figure, useIsInView } from './figure.tsx';
import { Icon } from './glyphs.tsx';
import { Navigation, ThemeButton } from './header.tsx';
import { recordProgress } from './progress.ts';
import { formatText, PaperReference } from './prose.tsx';

/** A section counts as the reader's place once it has been in the middle of the screen for this long. */
const SETTLE_MS = 300;
const NAMES = ESSAY.map(({ name }) => name);

export function Essay({ initialName }: { readonly initialName: string }): ReactNode {
  const [place, setPlace] = useState(initialName);
  const [progress, setProgress] = useState(() => recordProgress(place, false, undefined));
  const [isListOpen, setListOpen] = useState(false);
  const getQuestionState = useClassroom({ ...progress, currentLesson: place }, NAMES);
  const onVote = (name: string, key: string): void => setProgress(recordProgress(name, false, key));
  return (
    <div className="essay">
      <header>
        <Navigation current="essay" onShowLevels={() => setListOpen(true)} />
        <span className="grow" />
        <ThemeButton />
      </header>
      <main>
        {NAMES.map((name, i) => (
          <Place key={name} index={i} onEnter={setPlace}>
            {SECTIONS[i] ? (
              <Experiment section={SECTIONS[i]} onVote={onVote} {...getQuestionState(name)} />
            ) : (
              <Ending />
            )}
          </Place>
        ))}
      </main>
      {isListOpen && (
        <Dialog name="levels" onClose={() => setListOpen(false)}>
          <LevelList solvedLessons={progress.solvedLessons} />
        </Dialog>
      )}
    </div>
  );
}

/** Draws the frame and the text of a section. The address follows the reader, so that Back returns here from a level. */
function Place(props: { index: number; onEnter: (name: string) => void; children: ReactNode }): ReactNode {
  const { index, onEnter } = props;
  const { name, title, text } = at(ESSAY, index);
  const ref = useRef<HTMLElement>(null);
  const isHere = useIsInView(ref, '-50% 0px');
  useEffect(() => {
    const enter = (): void => {
      // A link may have been followed a moment ago, before the page has reacted to it.
      const { top = 0, bottom = 0 } = ref.current?.getBoundingClientRect() ?? {};
      if (top > innerHeight / 2 || bottom < innerHeight / 2) return;
      if (location.hash === '' ? scrollY > 0 : NAMES.includes(location.hash.slice(1)))
        history.replaceState(null, '', `#${name}`);
      onEnter(name);
    };
    const timer = isHere ? setTimeout(enter, SETTLE_MS) : undefined;
    return () => clearTimeout(timer);
  }, [isHere, name, onEnter]);
  const Title = index === 0 ? 'h1' : 'h2';
  return (
    <section ref={ref} id={name} aria-label={title}>
      <hgroup>
        <p className="eyebrow">{index === 0 ? 'An interactive guide to Raft' : `${index + 1} of ${ESSAY.length}`}</p>
        <Title>{title}</Title>
      </hgroup>
      <p>{formatText(text)}</p>
      {props.children}
    </section>
  );
}

/** The figure of a section, its question or button, and the explanation, whose room is reserved from the start. */
function Experiment(
  props: QuestionState & { section: Section; onVote: (name: string, key: string) => void },
): ReactNode {
  const { section, isWithheld, vote, onVote } = props;
  const { name, question, action, explanation } = section;
  // The answer is empty if the reader has started the run without a prediction.
  const [answer, setAnswer] = useState<string>();
  if (vote !== undefined && answer === undefined) setAnswer(vote);
  const [hasEnded, setEnded] = useState(false);
  const outcomeRef = useRef<HTMLDivElement>(null);
  const hasActed = answer !== undefined;
  const isDone = hasActed && !isWithheld && hasEnded;
  const choose = (key: string): void => {
    if (hasActed) return;
    setAnswer(key);
    // "Show me" is about to disappear, and the keyboard must not lose its place.
    if (key === '') outcomeRef.current?.focus({ preventScroll: true });
    else onVote(name, key);
  };
  const choices = [...(question?.choices ?? [])].map(([key, choice]) => {
    const isRight = isDone && key === question?.correctKey;
    const state = { 'aria-pressed': key === answer, 'aria-disabled': hasActed, className: isRight ? 'right' : '' };
    return (
      <button key={key} {...state} onClick={() => choose(key)}>
        {choice}
        {isDone && (isRight || key === answer) && <Icon name={isRight ? 'check' : 'cross'} />}
      </button>
    );
  });
  const correctChoice = question?.choices.get(question.correctKey);
  const verdict = answer === question?.correctKey ? 'Your prediction was right.' : `The answer is: ${correctChoice}.`;
  const waitingText = isWithheld ? 'Your teacher will reveal the answer.' : 'Watch what happens.';
  return (
    <>
      <Figure section={section} isOpen={hasActed && !isWithheld} onEnd={() => setEnded(true)} />
      {question === undefined ? (
        <button className={hasActed ? '' : 'primary'} disabled={hasActed} onClick={() => choose('')}>
          {action}
        </button>
      ) : (
        <div className="prediction" role="group" aria-label="Prediction">
          <b>{formatText(question.text)}</b>
          {choices}
        </div>
      )}
      <div ref={outcomeRef} className="outcome" data-solved={isDone} tabIndex={-1} aria-live="polite">
        <div key={`${isDone}`}>
          {question && <b>{isDone ? verdict : '…'}</b>}
          <p>{formatText(explanation)}</p>
        </div>
        {!isDone && (
          <small>
            {hasActed ? waitingText : 'The explanation appears here after the run.'}
            {question && !hasActed && !isWithheld && <button onClick={() => choose('')}>Show me</button>}
          </small>
        )}
      </div>
    </>
  );
}

/** Lists the safety properties of Figure 3, and the ways to go on. */
function Ending(): ReactNode {
  const properties = Object.entries(PROPERTIES).filter(([name]) => name !== 'Linearizability');
  return (
    <>
      <ol className="prose">
        {properties.map(([name, [paperSection, text]]) => (
          <li key={name}>{formatText(`**${name}** (${paperSection}). ${text}`)}</li>
        ))}
      </ol>
      <nav className="ways" aria-label="Where to go next">
        <div>
          <h3>Break the rules</h3>
          <p>In the levels you cause the faults yourself, and see what goes wrong when a rule is switched off.</p>
          <a className="button primary" href="#crash-the-leader">
            Play level 1
          </a>
          <a className="button" href="#figure-8">
            Switch the last rule off
          </a>
        </div>
        <div>
          <h3>Run a real cluster</h3>
          <p>The same servers in your terminal, with real threads and disks, and keys that crash them.</p>
          <pre>npx oxide-kv demo</pre>
        </div>
        <div>
          <h3>Write your own Raft</h3>
          <p>The lab gives you the skeleton of a server, and attacks your code with crashes and partitions.</p>
          <pre>{'npx oxide-kv lab init\nnpx oxide-kv lab'}</pre>
        </div>
      </nav>
      <PaperReference />
    </>
  );
}
