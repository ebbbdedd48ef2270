/** The lesson beside the picture: its text, prediction, goal and feedback, and the buttons to continue. */

import { type KeyboardEvent, type MouseEvent, type ReactNode, useEffect, useRef } from 'react';
import type { DiagramContent } from '../../lessons/diagram-content.ts';
import { FREE_PLAY_NAME } from '../../lessons/lesson-names.ts';
import { parseGoals, type Question } from '../../lessons/lesson.ts';
import { isLevel, type Level, countSolutionActions, describeTask } from '../../lessons/level.ts';
import { LEVELS } from '../../lessons/levels.ts';
import { Icon } from '../common/glyphs.tsx';
import { formatText, Paragraphs, wrapText } from '../common/prose.tsx';
import { scrollToShow } from '../common/scrolling.ts';
import { DiagramSteps } from '../pictures/space-time.tsx';
import type { PanelProps } from './dialogs.tsx';
import { findForwardingNote, findHandoverNote } from './paper-notes.ts';
import type { Scene } from './scene.ts';
import { Toolbox } from './toolbox.tsx';

/**
 * Draws the lesson. While the space-time diagram is shown, the lettered steps of `diagram` replace the lesson's task,
 * but neither its goal nor the feedback.
 */
export function LessonPanel(props: PanelProps & { diagram: DiagramContent | undefined }): ReactNode {
  const { player, view, scene, diagram, solvedLessons } = props;
  const { isSolved, isReplaying, isResting, lastOutcome, hintCount } = view;
  const notice = isReplaying ? 'Replaying the run. It is long, so this takes a while.' : view.notice;
  const paperNotes = [findForwardingNote, findHandoverNote].map((find) => find(view.trace, props.frame));
  // The outcome belongs to the end of the run, so it is hidden while the past is shown.
  const outcome = view.nowMs < view.endMs ? '' : lastOutcome;
  const isDiagramShown = diagram !== undefined;
  const isWon = isSolved && scene.kind === 'level';

  const feedbackRef = useRef<HTMLDivElement>(null);
  useEffect(() => {
    // New feedback is scrolled into view, but it must not push away the explanation of a lesson that has just been
    // solved. A rest comes unasked, so it must not move the button that the student is about to press.
    if (isSolved && notice === '') {
      scrollTo(0, 0);
    } else if ((notice !== '' || hintCount > 0) && (isReplaying || !isResting) && feedbackRef.current !== null) {
      scrollToShow(feedbackRef.current);
    }
  }, [notice, hintCount, isSolved, isDiagramShown]);

  const { kind, lesson } = scene;
  const { question, hints, explanation } = lesson;
  const isDone = isSolved || scene.isRuleRestored === true;
  const hint = isDone || notice !== '' ? undefined : hints[Math.min(hintCount, hints.length) - 1];
  const hintLabel = view.moveCount > 0 ? 'Hint, from the start of the level' : 'Hint';
  const task = isLevel(lesson) ? describeTask(lesson) : lesson.text.split('\n\n');
  const paragraphs = isDone && explanation !== '' ? explanation.split('\n\n') : task;
  const shouldShowQuestion = isSolved ? view.answer !== undefined : !isDiagramShown && !isDone;
  const hasTools = !isDiagramShown && (kind === 'free' || !isDone);
  const solvedCount = LEVELS.filter(({ name }) => solvedLessons.includes(name)).length;

  return (
    <article className={`lesson ${kind}`} aria-label="Lesson">
      <hgroup>
        {isWon && isLevel(lesson) ? (
          <Goal {...props} level={lesson} />
        ) : (
          <p className="eyebrow">{formatText(describeScene(scene, diagram))}</p>
        )}
        <h1>{wrapText(diagram?.title ?? lesson.title)}</h1>
      </hgroup>
      <div key={`${isDiagramShown} ${isWon}`} className="lesson-body" tabIndex={0} role="group" aria-label="Text">
        {(isWon || !isDiagramShown) && (
          <div className="prose" aria-live="polite">
            <Paragraphs texts={paragraphs} />
          </div>
        )}
        {isLevel(lesson) && !isDone && <Goal {...props} level={lesson} />}
        {question !== undefined && shouldShowQuestion && <Prediction {...props} question={question} />}
        <div className="feedback" role="status" ref={feedbackRef}>
          <Paragraphs
            texts={[hint && `**${hintLabel}:** ${hint}`, notice, ...(isDiagramShown ? [] : [outcome, ...paperNotes])]}
          />
          {isReplaying && <button onClick={() => player.giveUpReplay()}>Give up</button>}
        </div>
        {isDiagramShown && <DiagramSteps content={diagram} />}
      </div>
      {hasTools && <Toolbox {...props} />}
      {kind === 'level' && !isDiagramShown && (
        <div className="level-progress wide-only">
          <small>{wrapText(`${solvedCount} of ${LEVELS.length} levels solved`)}</small>
          <LevelProgressMarks {...props} />
        </div>
      )}
      <div className="actions">{listButtons(props).map(renderButton)}</div>
    </article>
  );
}

function describeScene({ lesson }: Scene, diagram: DiagramContent | undefined): string {
  if (diagram !== undefined) {
    return diagram.violatedProperty === undefined
      ? 'Space-time diagram'
      : `Safety check failed · Raft ${diagram.violatedProperty.section}`;
  }
  if (isLevel(lesson)) return [lesson.chapter, lesson.paperSection.split(':')[0]].filter(Boolean).join(' · ');
  return 'A simulated cluster';
}

function Goal({ level, view: { isSolved, moveCount } }: PanelProps & { level: Level }): ReactNode {
  const goal = parseGoals(level)
    .map(({ description }) => description)
    .join(', and ');
  const solutionMoveCount = countSolutionActions(level);
  const moves = `${moveCount} ${moveCount === 1 ? 'move' : 'moves'}`;
  return (
    <p className="goal">
      <small>
        <b>{wrapText(isSolved ? 'Solved' : 'Goal')}</b>
        {wrapText(solutionMoveCount === 0 ? moves : `${moves} · solvable in ${solutionMoveCount}`)}
      </small>
      {!isSolved && formatText(`Reach a state in which ${goal}.`)}
    </p>
  );
}

/**
 * Shows all choices until the student picks one, and then only the picked choice. Once the scene is solved, it also
 * shows the correct choice.
 */
function Prediction({ player, view, question }: PanelProps & { question: Question }): ReactNode {
  const { answer, isSolved } = view;
  const { text, choices, correctKey } = question;
  const shownChoices = [...choices].filter(([key]) => (answer ?? key) === key || (isSolved && key === correctKey));
  const verdict =
    answer === correctKey
      ? 'Your prediction was right.'
      : `Your prediction was wrong. The answer is: ${choices.get(correctKey)}`;

  return (
    <div className="prediction" role="group" aria-label="Prediction">
      <b>{formatText(text)}</b>
      {shownChoices.map(([key, choice]) => (
        <button key={key} aria-pressed={key === answer} onClick={() => void player.predict(key)}>
          {isSolved && <Icon name={key === correctKey ? 'check' : 'cross'} />}
          {formatText(choice)}
        </button>
      ))}
      <small role="status">
        {answer !== undefined && formatText(isSolved ? verdict : 'The answer appears when you have solved the level.')}
      </small>
    </div>
  );
}

function LevelProgressMarks({ scene, solvedLessons }: PanelProps): ReactNode {
  const getClassName = (name: string): string => {
    if (name === scene.name) return 'here';
    return solvedLessons.includes(name) ? 'done' : '';
  };

  return (
    <span className="progress-marks">
      {LEVELS.map(({ name }) => (
        <i key={name} className={getClassName(name)} />
      ))}
    </span>
  );
}

/** A button below the lesson. Its target is the URL fragment to navigate to, or the function to call. */
type LessonButton = readonly [
  label: string,
  target: string | (() => unknown),
  attributes?: { readonly 'data-hint': ''; readonly title: string | undefined },
];

/** Returns the buttons of a scene, the main one first. */
function listButtons({ player, view, scene, onDialogChange }: PanelProps): readonly LessonButton[] {
  const { isSolved, isPlaying, hintCount } = view;
  const { kind, name, lesson } = scene;
  const index = LEVELS.findIndex((level) => level.name === name);
  const next = index === -1 ? undefined : LEVELS[index + 1]?.name;

  const reset: LessonButton = ['Reset', () => player.reset()];
  const undo: LessonButton = ['Undo', () => player.undo()];
  const share: LessonButton = ['Share', () => onDialogChange('share')];
  const play: LessonButton = [isPlaying ? 'Pause' : 'Run', () => player.setPlaying(!isPlaying)];
  if (kind === 'free') return [share, undo, reset];

  const nextButton: LessonButton = next === undefined ? ['Free play', FREE_PLAY_NAME] : ['Next level', next];
  if (scene.isRuleRestored === true) return [nextButton, play, reset];
  if (!isSolved) {
    const canRevealMoves = hintCount >= lesson.hints.length && lesson.solution.length > 0;
    const label = canRevealMoves ? 'Reveal' : 'Hint';
    const title = canRevealMoves ? 'Start again, and play one more move of the solution' : undefined;
    const hint: LessonButton = [label, () => player.showNextHint(), { 'data-hint': '', title }];
    return [play, hint, undo, reset, share];
  }
  if (lesson.mutantName === undefined) return [nextButton, reset, share];
  return [['Replay with the rule on', () => player.replayWithRuleOn()], nextButton, reset, share];
}

/** The buttons are keyed by position, so that the main button keeps the focus when its label and action change. */
function renderButton([label, target, attributes]: LessonButton, i: number): ReactNode {
  // A click may put another action under the pointer, as "Reveal" after the last hint, which discards the moves.
  const isRepeatable = ['Undo', 'Run', 'Pause'].includes(label);
  const press = ({ detail: clickCount }: MouseEvent): void => {
    if (clickCount > 1 && !isRepeatable) return;
    if (typeof target === 'string') location.assign(`#${target}`);
    else void target();
  };
  const ignoreHeldEnter = (event: KeyboardEvent): void => {
    if (event.key === 'Enter' && event.repeat && !isRepeatable) event.preventDefault();
  };

  return (
    <button key={i} className={i === 0 ? 'primary' : ''} {...attributes} onClick={press} onKeyDown={ignoreHeldEnter}>
      {wrapText(label)}
    </button>
  );
}
