/** Moves learners to a position of a lesson, and says what they read and do there, for every screen. Pure. */
import { COMMANDS, isUseOf } from '../../sim/script/commands.ts';
import { actText } from '../../sim/script/action.ts';
import { isLevel, type Level, parOf } from '../lessons/level.ts';
import { nameOf } from '../lessons/address.ts';
import { actOf, goalsOf, type Lesson, type Offered, type Place, type Position } from '../lessons/lesson.ts';
import { at } from '../../lib/assert.ts';
import type { Judged } from './judge.ts';
import {
  atRest,
  done,
  withFailure,
  type KeyAction,
  type LessonPlace,
  type Next,
  type State,
} from './state.ts';

/** The key of each level on the page of levels. `q` is left out, since it quits. */
export const LEVEL_KEYS: readonly string[] = Array.from('abcdefghijklmnoprstuvwxyz');

/** Starts to prepare the cluster for a position. Until it is ready, the screen shows the previous position. */
export function toPosition(state: State, lesson: Lesson, index: number): Next {
  // Events of the new run must not pass for echoes of acts in the old one.
  const quiet = { page: undefined, toast: undefined, userAtMs: -Infinity };
  const next = atRest({ ...state, ...quiet, coming: { lesson, index } });
  return state.isReady ? done(next, { kind: 'position' }) : done(next);
}

/** The position itself. */
export function positionOf({ lesson, index }: Place): Position {
  return at(lesson.positions, index);
}

/** The state after preparing the cluster for a position has succeeded or failed. */
export function arrived(
  state: State,
  { problem, nowMs }: Extract<KeyAction, { readonly kind: 'arrived' }>,
): State {
  const { coming, view } = state;
  const next = { ...state, coming: undefined };
  if (problem !== undefined) return withFailure(next, problem, nowMs);
  if (coming === undefined) return state;
  return {
    ...next,
    lesson: { ...arrivedAt(coming), hintCount: hintsKept(state.lesson, coming) },
    selected: view?.leader || 1,
    // In a level the learner sends the requests.
    isAnswerNew: state.results.length > 0 && !isLevel(positionOf(coming)),
  };
}

/** A learner who restarts the same position keeps the hints. */
function hintsKept(before: LessonPlace | undefined, { lesson, index }: Place): number {
  const isAgain = before?.phase === 'open' && before.lesson === lesson && before.index === index;
  return isAgain ? before.hintCount : 0;
}

/** The speeds below real time. At the first one, messages can be read. */
const FASTER: readonly number[] = [0.01, 0.1];

/** Starts time at real speed if the position has `isRunning`. After such a position, restores the slower speed. */
export function setOff(state: State, { lesson: before }: State): Next {
  const speed = state.view?.time?.speed ?? 1;
  if (isRunning(state.lesson)) {
    const steps = FASTER.filter((each) => each >= speed);
    const faster = steps.map(() => ({ kind: 'time', act: 'faster' }) as const);
    return done(state, ...faster, { kind: 'time', act: 'run' });
  }
  if (!isRunning(before) || speed !== 1) return done(state);
  return done(state, ...FASTER.map(() => ({ kind: 'time', act: 'slower' }) as const));
}

function isRunning(place: Place | undefined): boolean {
  return place !== undefined && positionOf(place).isRunning === true;
}

/** The state with the learner's progress. Once a position is solved, its result stays. */
export function judged(state: State, told: Judged): State {
  const { lesson: shown, solved } = state;
  if (shown === undefined || shown.phase === 'solved') return state;
  const { missing, proof, acts, pause, isStuck, next } = told;
  const { lesson, phase } = shown;
  const now = { ...shown, missing, proof, acts, pause, isStuck, next };
  const isSolved = missing === '' && phase === (lesson.isGuided ? 'moving' : 'open');
  if (!isSolved) return { ...state, lesson: now };
  const name = nameOf(shown);
  return {
    ...state,
    lesson: { ...now, phase: 'solved' },
    solved: new Map([...solved, [name, Math.max(markOf(now), solved.get(name) ?? 0)]]),
    // It is outdated.
    toast: undefined,
  };
}

/** The mark of a solution: 1; 2 with no more acts than par; 3 if without hints, too. */
function markOf({ acts, hintCount, ...place }: LessonPlace): number {
  const position = positionOf(place);
  if (!isLevel(position) || acts.length > parOf(position)) return 1;
  return hintCount === 0 ? 3 : 2;
}

/** Repeats the acts that solved the level, now with its rule on. */
export function switchRuleOn(state: State): Next {
  return done({ ...state, coming: state.lesson, toast: undefined }, { kind: 'ruleOn' });
}

/** The state after the learner's acts were repeated with the rule on. */
export function objected(state: State, objection: string): State {
  const { lesson } = state;
  return { ...state, coming: undefined, lesson: lesson && { ...lesson, objection } };
}

/** The learner's progress before the first check. */
export const UNJUDGED: Judged = {
  missing: undefined,
  proof: '',
  acts: [],
  pause: '',
  isStuck: false,
  next: undefined,
};

/** The state of a learner who has just arrived. A position without question and goals is solved already. */
export function arrivedAt({ lesson, index }: Place): LessonPlace {
  const { question, goals } = at(lesson.positions, index);
  const phase = question === undefined && goals.length === 0 ? 'solved' : 'open';
  return { ...UNJUDGED, lesson, index, phase, answer: '', hintCount: 0, objection: undefined };
}

/** The texts of a position. Empty ones are not shown. */
export interface ShownLesson {
  /** `Tour, 7 of 14`. */
  readonly title: string;
  readonly sketch: readonly string[];
  /** The result of an answer or a task. `isRight` is undefined until the events decide. */
  readonly verdict: { readonly isRight: boolean | undefined; readonly text: string } | undefined;
  readonly text: string;
  readonly question: string;
  /** The last hint, a proof or the rule. */
  readonly note: string;
  /** The keys that advance the lesson, each with its meaning; none while the learner has to wait. */
  readonly keys: ReadonlyMap<string, string>;
}

/** `Tour, 7 of 14`. */
export function titleOf(shown: Place): string {
  const { lesson, index } = shown;
  const position = positionOf(shown);
  if (position.offers !== undefined || lesson.positions.length === 1) return lesson.title;
  return `${isLevel(position) ? position.title : lesson.title}, ${index + 1} of ${lesson.positions.length}`;
}

/** The texts of the present position; undefined in free play. */
export function shownLesson({
  lesson: shown,
  coming,
}: Pick<State, 'lesson' | 'coming'>): ShownLesson | undefined {
  // The first page can be read while the nodes start.
  if (shown === undefined) return coming && shownLesson({ lesson: arrivedAt(coming), coming });
  const { lesson, phase, answer, hintCount, proof } = shown;
  const position = positionOf(shown);
  const common = { title: titleOf(shown), keys: coming === undefined ? keysOf(shown) : new Map() };
  if (isLevel(position)) return { ...common, sketch: [], ...levelWords(position, shown) };
  const { text, why, question, sketch = [], hints } = position;
  const isSolved = phase === 'solved';
  const offered = offeredAt(shown);
  return {
    ...common,
    sketch,
    verdict: verdictOf(shown),
    text: isSolved && why !== '' ? why : text,
    question:
      question === undefined
        ? (offered.findLast((each) => each.text)?.text ?? '')
        : answer === ''
          ? question.text
          : '',
    note: isSolved ? proof : lesson.isGuided ? '' : (hints[hintCount - 1] ?? ''),
  };
}

/** News comes first: the text has been read by then, and a phone shows few lines. */
function levelWords(
  level: Level,
  { phase, pause, proof, objection, acts, hintCount, missing = '' }: LessonPlace,
): Pick<ShownLesson, 'verdict' | 'text' | 'question' | 'note'> {
  const { rule, why, text, hints } = level;
  const par = parOf(level);
  const count = `${acts.length} ${acts.length === 1 ? 'act' : 'acts'}${par === 0 ? '' : `, par ${par}`}`;
  if (objection !== undefined) {
    const verdict = { isRight: undefined, text: `Now with the rule on: ${objection}` };
    return { verdict, text: rule, question: '', note: '' };
  }
  if (phase === 'solved')
    return {
      verdict: { isRight: true, text: `Done: ${count}. ${proof}`.trim() },
      text: why,
      question: '',
      note: rule,
    };
  const goals = goalsOf(level).map(({ says }) => says);
  const soFar = acts.length === 0 || pause !== '' || missing === '' ? '' : ` So far: ${missing}.`;
  const hint = hints[Math.min(hintCount, hints.length) - 1];
  return {
    verdict: pause === '' ? undefined : { isRight: undefined, text: pause },
    text: hint ?? text,
    question: `Goal: ${goals.join(', and ')}.${soFar} ${count}.`,
    note: hint === undefined ? '' : text,
  };
}

/** Whether the position offers acts of its own, and counts kept promises. */
export function hasOffers({ lesson }: Pick<State, 'lesson'>): boolean {
  return lesson !== undefined && positionOf(lesson).offers !== undefined;
}

/** The acts that the position offers now. */
export function offeredAt(shown: LessonPlace): readonly Offered[] {
  const { phase, acts } = shown;
  return (positionOf(shown).offers ?? []).filter(({ after = 0 }) =>
    phase === 'solved' ? after === 'solved' : after !== 'solved' && after <= acts.length,
  );
}

function verdictOf(shown: LessonPlace): ShownLesson['verdict'] {
  const { phase, answer } = shown;
  if (answer === '') return undefined;
  const { choices, right = '' } = positionOf(shown).question ?? {};
  const [own, other] = [choices?.get(answer) ?? '', choices?.get(right) ?? ''];
  if (phase !== 'solved') return { isRight: undefined, text: `You say: ${own}.` };
  return answer === right
    ? { isRight: true, text: `Right: ${own}.` }
    : { isRight: false, text: `You said "${own}". The answer is "${other}".` };
}

/** The number of hints. A level with a solution has one extra, which shows the solution's next act. */
export function hintCountMax(position: Position): number {
  return position.hints.length + (isLevel(position) && parOf(position) > 0 ? 1 : 0);
}

/** The key that repeats the acts of a solved level with its rule on. */
export const RULE_KEY = 'N';

function levelKeys(
  level: Level,
  { phase, hintCount, next, objection }: LessonPlace,
): ReadonlyMap<string, string> {
  if (phase === 'solved')
    return new Map([
      ...(level.broken === undefined || objection !== undefined
        ? []
        : [[RULE_KEY, 'now with the rule on'] as const]),
      ...(parOf(level) === 0 ? [['y', 'copy this run: it is the report'] as const] : []),
      ['Enter', 'go on'],
    ]);
  if (hintCount < level.hints.length) return new Map([['i', 'hint']]);
  if (parOf(level) === 0) return new Map();
  // The known solution is out of reach.
  if (next === undefined) return new Map([['R', 'begin again']]);
  return new Map([hintCount < hintCountMax(level) ? ['i', 'show the next act'] : ['Enter', next.text]]);
}

function keysOf(shown: LessonPlace): ReadonlyMap<string, string> {
  const { lesson, phase, answer } = shown;
  const position = positionOf(shown);
  if (isLevel(position)) return levelKeys(position, shown);
  const offered = offeredAt(shown);
  if (offered.length > 0) return new Map(offered.map(({ key, says }) => [key, says]));
  if (phase === 'solved') return new Map([['Enter', '']]);
  if (phase === 'moving') return new Map();
  if (!lesson.isGuided) return new Map([['i', 'hint']]);
  if (position.question !== undefined && answer === '') return position.question.choices;
  const act = actOf(position);
  if (act === undefined) return new Map([['Enter', '']]);
  const text = actText(act);
  const command = COMMANDS.find((each) => each.key !== undefined && isUseOf(each, text));
  return new Map([[command?.key ?? '', text]]);
}
