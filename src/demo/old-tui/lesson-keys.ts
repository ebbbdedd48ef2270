/** What keys do in a lesson. Pure. */
import { PLACES } from '../lessons/address.ts';
import { actIn, actOf, type Offered } from '../lessons/lesson.ts';
import { LEADER } from '../../sim/engine/selectors.ts';
import { defined } from '../../lib/assert.ts';
import { act, whyNothing } from './acting.ts';
import { keyName, type Key } from './keys.ts';
import { LEVELS_KEY, MESSAGES_KEY, toolsOf } from './level-tools.ts';
import { goTo } from './panel-keys.ts';
import {
  hintCountMax,
  offeredAt,
  positionOf,
  RULE_KEY,
  shownLesson,
  switchRuleOn,
  toPosition,
} from './positions.ts';
import { done, withToast, type LessonPlace, type Next, type State } from './state.ts';

/** Keys that always work in the guided tour. */
const ALWAYS: ReadonlySet<string> = new Set(['?', 'q', 'v']);

/** What a key does in a lesson; undefined for keys that keep their usual meaning. */
export function lessonKey(state: State, shown: LessonPlace, key: Key, nowMs: number): Next | undefined {
  const pressed = keyName(key);
  const { lesson, index, phase } = shown;
  const { isGuided, positions } = lesson;
  // A page that the help has opened covers the lesson: it can be scrolled and left.
  if (state.page !== undefined) return isGuided && key.kind !== 'named' ? done(state) : undefined;
  if (state.mode.kind !== 'normal' || ALWAYS.has(pressed)) return undefined;
  const offered = offeredAt(shown).find((each) => each.key === (pressed === 'enter' ? 'Enter' : pressed));
  if (offered !== undefined) return take(state, offered, nowMs);
  // A key that this position offers at other times has no other meaning meanwhile: P would crash all nodes.
  if (positions.some(({ offers = [] }) => offers.some((each) => each.key === pressed)))
    return done(withToast(state, `${pressed} does nothing right now`, nowMs));
  const isLast = index + 1 === positions.length;
  const isNext = phase === 'solved' && (pressed === 'enter' || (isGuided && pressed === ' '));
  if (isNext && !isLast) return toPosition(state, lesson, index + 1);
  if (isNext || pressed === 'escape') return leave(state, shown, isLast ? 0 : index, nowMs);
  return isGuided ? guidedKey(state, shown, pressed, nowMs) : freeKey(state, shown, pressed, nowMs);
}

/** Does what the position offers with this key. */
function take(before: State, { does }: Offered, nowMs: number): Next {
  const state: State = { ...before, toast: undefined };
  if ('place' in does) {
    const { lesson, index } = defined(PLACES.get(does.place), does.place);
    return toPosition(state, lesson, index);
  }
  const why = whyNothing(state);
  if (why !== undefined) return done(withToast(state, why, nowMs));
  const wanted = actIn(does.command);
  const leader = state.view?.leader ?? 0;
  const isOnLeader = 'node' in wanted && wanted.node === LEADER;
  if (isOnLeader && leader === 0)
    return done(withToast(state, 'No node leads just now: wait for the next leader', nowMs));
  // The key that undoes it acts on the selected node.
  return act(isOnLeader ? { ...state, selected: leader } : state, wanted, nowMs);
}

/** In the guided tour, only the keys that are shown lead on. */
function guidedKey(before: State, shown: LessonPlace, pressed: string, nowMs: number): Next {
  const state: State = { ...before, toast: undefined };
  const { lesson, index, phase, answer } = shown;
  const position = positionOf(shown);
  if (pressed === 'left' || pressed === 'backspace') {
    // Back to the beginning of this page, and then to the page before.
    const isBegun = answer !== '' || phase === 'moving' || (phase === 'solved' && position.why !== '');
    return toPosition(state, lesson, isBegun ? index : Math.max(0, index - 1));
  }
  const keys = [...(shownLesson(state)?.keys.keys() ?? [])];
  const isNext = pressed === 'enter' || pressed === ' ' ? keys.includes('Enter') : keys.includes(pressed);
  if (!isNext) {
    const awaited = keys.length === 1 ? keys.join() : `one of ${keys.join(' ')}`;
    const text =
      keys.length === 0 ? 'Time is running: wait a moment' : `Press ${awaited} to go on. Esc leaves the tour`;
    return done(withToast(state, text, nowMs));
  }
  const isAnswer = position.question !== undefined && answer === '';
  const answered = isAnswer ? { ...shown, answer: pressed } : shown;
  const wanted = actOf(position);
  if (isAnswer && wanted !== undefined) return done({ ...state, lesson: answered });
  if (position.goals.length === 0) return done({ ...state, lesson: { ...answered, phase: 'solved' } });
  const first = wanted === undefined ? done(state) : act(state, wanted, nowMs);
  if (wanted !== undefined && first.effects.length === 0) return first;
  return done({ ...first.state, lesson: { ...answered, phase: 'moving' } }, ...first.effects, {
    kind: 'goals',
  });
}

/** In a level, all other keys work as in free play. */
function freeKey(before: State, shown: LessonPlace, pressed: string, nowMs: number): Next | undefined {
  const { lesson, index, phase, hintCount, next } = shown;
  const state: State = { ...before, toast: undefined };
  if (pressed === 'R') return toPosition(state, lesson, index);
  if (pressed === LEVELS_KEY) return done(goTo(state, 't'));
  if (phase === 'solved')
    return pressed === RULE_KEY && shownLesson(state)?.keys.has(RULE_KEY) ? switchRuleOn(state) : undefined;
  const tool = toolsOf(state).find(({ key }) => key === pressed);
  if (tool?.act !== undefined) return act(state, tool.act, nowMs);
  if (tool?.key === MESSAGES_KEY) return done(goTo(state, MESSAGES_KEY));
  if (pressed === 'enter' && next !== undefined && shownLesson(state)?.keys.has('Enter'))
    // Where time has to run, it stops by itself.
    return act(state, next.act.kind === 'runFor' ? { kind: 'time', act: 'run' } : next.act, nowMs);
  if (pressed !== 'i') return undefined;
  const count = Math.min(hintCount + 1, hintCountMax(positionOf(shown)));
  return done({ ...state, lesson: { ...shown, hintCount: count } });
}

/** Goes to free play. If nothing has happened yet, time starts. */
function leave(state: State, { lesson, index }: LessonPlace, leftAt: number, nowMs: number): Next {
  const free = { ...state, lesson: undefined, ...(lesson.isGuided ? { leftAt } : {}) };
  if (lesson.isGuided && index === 0)
    return state.isReady ? done(free, { kind: 'time', act: 'run' }) : done(free);
  const text = 'All keys work now: ? lists them, Space starts time, T returns to the tour';
  return done(withToast(free, text, nowMs));
}
