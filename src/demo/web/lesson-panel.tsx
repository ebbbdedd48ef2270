/** The lesson beside the picture: its text, prediction, goal and feedback, and the buttons to continue. */
import { type ReactNode, useEffect, useRef } from 'react';
import { FREE_PLAY_NAME } from '../lessons/address.ts';
import { parseGoals, type Question } from '../lessons/lesson.ts';
import { isAction, isLevel, type Level, countSolutionActions } from '../lessons/level.ts';
import { LEVELS } from '../lessons/levels.ts';
import type { Story } from '../lessons/story.ts';
import { TOUR } from '../lessons/tour.ts';
import { CHAPTERS, type PanelProps } from './dialogs.tsx';
import { Icon } from './glyphs.tsx';
import { PAUSED_NOTICE } from './player.ts';
import { formatText, Paragraphs } from './prose.tsx';
import type { Scene } from './scene.ts';
import { StorySteps } from './space-time.tsx';
import { Toolbox } from './toolbox.tsx';

/** Draws the lesson. With a story, its lettered steps take the place of the lesson's text. */
export function LessonPanel(props: PanelProps & { story: Story | undefined }): ReactNode {
  const { view, scene, story, solved } = props;
  const { isSolved, notice, response, hintCount } = view;
  const hasStory = story !== undefined;
  const feedback = useRef<HTMLDivElement>(null);
  useEffect(() => {
    // On a wide screen the lesson has its own scrollbar, and new feedback must be scrolled into view.
    const isWide = matchMedia('(min-width: 901px)').matches;
    if (isWide && !hasStory && (notice !== '' || hintCount > 0 || isSolved))
      feedback.current?.scrollIntoView({ block: 'nearest' });
  }, [notice, hintCount, isSolved, hasStory]);
  const { kind, lesson } = scene;
  const { question, hints, why } = lesson;
  const isDone = isSolved || scene.isRuleRestored === true;
  const hint =
    isDone || (notice !== '' && notice !== PAUSED_NOTICE)
      ? undefined
      : hints[Math.min(hintCount, hints.length) - 1];
  const text = isDone && why !== '' ? why : lesson.text;
  const showsQuestion = isSolved ? view.answer !== undefined : !hasStory && !isDone;
  const hasTools = !hasStory && (kind === 'free' || (kind === 'level' && !isDone));
  return (
    <article className={`lesson ${kind}`} aria-label="Lesson">
      <hgroup>
        <p className="eyebrow">{describeScene(scene, story)}</p>
        <h1>{story?.title ?? lesson.title}</h1>
      </hgroup>
      <div key={String(hasStory)} className="lesson-body" tabIndex={0} role="group" aria-label="Text">
        {hasStory ? (
          <StorySteps story={story} />
        ) : (
          <div className="prose" aria-live="polite">
            <Paragraphs texts={text.split('\n\n')} />
          </div>
        )}
        {!hasStory && isLevel(lesson) && !scene.isRuleRestored && <Goal {...props} level={lesson} />}
        {question !== undefined && showsQuestion && <Prediction {...props} question={question} />}
        <div className="feedback" role="status" ref={feedback}>
          {!hasStory && <Paragraphs texts={[hint && `**Hint:** ${hint}`, notice, response]} />}
        </div>
        {kind === 'opening' && !hasStory && <Chapters {...props} />}
      </div>
      {hasTools && <Toolbox {...props} />}
      {kind === 'level' && (
        <div className="course roomy">
          <small>{`${LEVELS.filter(({ name }) => solved.includes(name)).length} of ${LEVELS.length} levels solved`}</small>
          <LevelProgressMarks {...props} levels={LEVELS} />
        </div>
      )}
      <div className="actions">{listChoices(props).map(drawChoice)}</div>
    </article>
  );
}

function describeScene({ kind, lesson }: Scene, story: Story | undefined): string {
  if (story !== undefined)
    return story.property === undefined
      ? 'Space-time diagram'
      : `Safety check failed · Raft ${story.property.section}`;
  if (isLevel(lesson)) return [lesson.chapter, lesson.rule.split(':')[0]].filter(Boolean).join(' · ');
  if (kind === 'tour') return `Tour · ${TOUR.indexOf(lesson) + 1} of ${TOUR.length}`;
  return kind === 'opening' ? 'An interactive guide to Raft' : 'A simulated cluster';
}

function Goal({ level, view: { isSolved, moveCount } }: PanelProps & { level: Level }): ReactNode {
  const goal = parseGoals(level)
    .map(({ says }) => says)
    .join(', and ');
  const solutionMoveCount = countSolutionActions(level);
  return (
    <p className="goal">
      <small>
        <b>{isSolved ? 'Solved' : 'Goal'}</b>
        {`${moveCount} ${moveCount === 1 ? 'move' : 'moves'}${solutionMoveCount === 0 ? '' : ` · best ${solutionMoveCount}`}`}
      </small>
      {formatText(`${isSolved ? 'You reached' : 'Reach'} a state in which ${goal}.`)}
    </p>
  );
}

/** Offers all choices until the student picks one. Then it shows that choice, and at the end also the right one. */
function Prediction({ player, view, question }: PanelProps & { question: Question }): ReactNode {
  const { answer, isSolved } = view;
  const { text, choices, right } = question;
  const shownChoices = [...choices].filter(([key]) => (answer ?? key) === key || (isSolved && key === right));
  const verdict = answer === right ? 'Your prediction was right.' : `The answer is: ${choices.get(right)}`;
  return (
    <div className="prediction" role="group" aria-label="Prediction">
      <b>{formatText(text)}</b>
      {shownChoices.map(([key, choice]) => (
        <button key={key} aria-pressed={key === answer} onClick={() => void player.predict(key)}>
          {isSolved && <Icon name={key === right ? 'check' : 'crash'} />}
          <span>{formatText(choice)}</span>
        </button>
      ))}
      <small role="status">
        {answer !== undefined && formatText(isSolved ? verdict : 'The run will show whether you are right.')}
      </small>
    </div>
  );
}

function LevelProgressMarks({ scene, solved, levels }: PanelProps & { levels: readonly Level[] }): ReactNode {
  return (
    <span className="ticks">
      {levels.map(({ name }) => (
        <i key={name} className={name === scene.name ? 'here' : solved.includes(name) ? 'done' : ''} />
      ))}
    </span>
  );
}

/** Each chapter leads to its first unsolved level. */
function Chapters(props: PanelProps): ReactNode {
  const isUnsolved = ({ name }: Level): boolean => !props.solved.includes(name);
  return (
    <nav className="chapters" aria-label="Chapters">
      {CHAPTERS.map(({ title, levels }, i) => (
        <a key={title} href={`#${(levels.find(isUnsolved) ?? levels[0])?.name}`}>
          <small>{i + 1}</small>
          <span className="grow">{title}</span>
          <LevelProgressMarks {...props} levels={levels} />
        </a>
      ))}
    </nav>
  );
}

/** A button of the lesson: its label, and what it does or the fragment to which it leads. */
type Choice = readonly [label: string, target: string | (() => unknown)];

/** Returns the buttons of a scene, the main one first. */
function listChoices({ player, view, scene, onDialog }: PanelProps): readonly Choice[] {
  const { isSolved, isPlaying, hintCount, moveCount } = view;
  const { kind, name, lesson } = scene;
  const names = (kind === 'tour' ? TOUR : LEVELS).map((each) => each.name);
  const index = names.indexOf(name);
  const [previous, next] = index === -1 ? [] : [names[index - 1], names[index + 1]];
  const reset: Choice = ['Reset', () => player.reset()];
  const undo: Choice = ['Undo', () => player.undo()];
  const share: Choice = ['Share', () => onDialog('share')];
  const play: Choice = [isPlaying ? 'Pause' : 'Run', () => player.setPlaying(!isPlaying)];
  const freePlayChoice: Choice = ['Free play', FREE_PLAY_NAME];
  if (kind === 'opening') return [['Start the tour', 'tour-1'], freePlayChoice];
  if (kind === 'free') return [share, undo, reset];
  if (kind === 'tour') {
    const back: readonly Choice[] = previous === undefined ? [] : [['Back', previous]];
    if (isSolved) {
      const nextChoice: Choice =
        next === undefined ? ['Go to the levels', LEVELS[0]?.name ?? FREE_PLAY_NAME] : ['Next', next];
      return [nextChoice, ...back, ...(lesson.solution.length > 0 ? [['Again', reset[1]] as const] : [])];
    }
    if (lesson.question !== undefined && view.answer === undefined)
      return [['Skip', next ?? FREE_PLAY_NAME], ...back];
    const command = !isPlaying && moveCount === 0 ? lesson.solution.find(isAction) : undefined;
    return [command === undefined ? play : [`Run: ${command}`, play[1]], ...back];
  }
  const nextChoice: Choice = next === undefined ? freePlayChoice : ['Next level', next];
  if (scene.isRuleRestored === true) return [nextChoice, play, reset];
  if (!isSolved) {
    const hasMoves = hintCount >= lesson.hints.length && lesson.solution.length > 0;
    const hint: Choice = [hasMoves ? 'Reveal' : 'Hint', () => player.hint()];
    return [play, hint, undo, reset, share];
  }
  if (lesson.broken === undefined) return [nextChoice, reset, share];
  return [['Replay with the rule on', () => player.replayWithRuleOn()], nextChoice, reset, share];
}

/** The buttons are keyed by position, so that the focus stays on the main one when its meaning changes. */
function drawChoice([label, target]: Choice, i: number): ReactNode {
  return (
    <button
      key={i}
      className={i === 0 && label !== 'Skip' ? 'primary' : ''}
      data-hint={label === 'Hint' || label === 'Reveal' ? '' : undefined}
      title={label === 'Reveal' ? 'Start again, and play one more move of the solution' : undefined}
      onClick={() => (typeof target === 'string' ? location.assign(`#${target}`) : void target())}
    >
      {label}
    </button>
  );
}
