/**
 * The state of the screen, and how it changes. Pure: an action and a state give the next state and its effects, which the
 * session carries out on the cluster. Keys are in `key-actions.ts`.
 */
import { unreachable } from '../../lib/assert.ts';
import type { ClusterEvent, EventLevel } from '../../cluster/view.ts';
import type { MessageView, ShownView } from '../../sim/time-travel/view.ts';
import { changeText, type Act, type Change } from '../../sim/script/action.ts';
import type { ConditionResult } from '../../sim/script/conditions.ts';
import type { Progress } from '../lessons/address.ts';
import type { Place } from '../lessons/lesson.ts';
import type { PromiseCount } from '../../sim/script/promises.ts';
import type { WorkloadStats } from '../../sim/script/workload.ts';
import type { RoomView } from './audience.ts';
import { withEvents, withLine } from './events.ts';
import type { Judged } from './judge.ts';
import type { Key } from './keys.ts';
import type { FrameSize, PageName, PanelName } from './layout.ts';
import {
  screenView,
  type ClientResult,
  type ScreenEvent,
  type ScreenHistory,
  type ScreenView,
  type ShownFate,
} from './model.ts';
import type { Mark } from './tape.ts';

const RESULTS_MAX = 50;
/** How long a toast stays: long enough to read a whole line slowly. */
export const TOAST_MS = 6000;
/** The purpose of a prompt. */
export type PromptKind = 'write' | 'read' | 'command';

/** The input mode, which decides what keys do. */
export type Mode =
  | { readonly kind: 'normal' }
  /** `top`: the number of lines scrolled off. */
  | { readonly kind: 'help'; readonly top: number }
  | {
      readonly kind: 'prompt';
      readonly for: PromptKind;
      /** The node that a request goes to; 0 for the leader. */
      readonly via: number;
      readonly text: readonly string[];
      readonly cursor: number;
    }
  /** `apart`: the nodes to cut off from the others, together. */
  | { readonly kind: 'partition'; readonly apart: ReadonlySet<number> }
  /** The first of two keys was pressed. */
  | { readonly kind: 'menu'; readonly key: string }
  /** Asks whether to make `change`, which cannot be undone; without one, whether to quit although that interrupts something. */
  | { readonly kind: 'confirm'; readonly change: Change | undefined };

/** A message that disappears by itself. */
interface Toast {
  readonly text: string;
  readonly untilMs: number;
  /** The state of the cluster that it is about: it disappears when that changes. Undefined: it is about an event. */
  readonly situation: string | undefined;
}

/** The learner's position in a lesson, and their progress there. */
export interface LessonPlace extends Place, Judged {
  /** `moving`: the learner has acted, and time runs to the goals. */
  readonly phase: 'open' | 'moving' | 'solved';
  /** The key of the learner's answer to the question; empty: none yet. */
  readonly answer: string;
  readonly hintCount: number;
  /** The objection of nodes that follow all rules to the acts that solved the level. Undefined: not tried. */
  readonly objection: string | undefined;
}

/** The level of detail: the essentials, the same in large type for a projector, or all panels. */
export type Detail = 'few' | 'large' | 'all';

export interface State {
  /** Undefined: free play. */
  readonly lesson: LessonPlace | undefined;
  /** The position that the cluster is being prepared for. Until it is ready, the screen does not change. */
  readonly coming: Place | undefined;
  /**
   * Time stays stopped after an act, because the user has stopped or stepped it, or types commands. Otherwise an act in free play
   * starts it.
   */
  readonly isTimeHeld: boolean;
  /** Index of the tour page to which `T` returns. */
  readonly leftAt: number;
  /** The positions that were solved, with their marks. */
  readonly solved: Progress;
  readonly size: FrameSize;
  readonly ascii: boolean;
  /** Whether a key can end the demo. */
  readonly canQuit: boolean;
  /** The people in browsers. Undefined: the demo is not shared with browsers. */
  readonly room: RoomView | undefined;
  /** Number of nodes; before the first view, as configured. */
  readonly nodeCount: number;
  /** The cluster accepts acts. */
  readonly isReady: boolean;
  readonly view: ScreenView | undefined;
  /** Oldest first; at most {@link EVENTS_MAX}. */
  readonly events: readonly ScreenEvent[];
  /** Marks of older events, for the tape. */
  readonly forgotten: readonly Mark[];
  readonly nextSeq: number;
  /** Events up to this level are shown. */
  readonly level: EventLevel;
  readonly selected: number;
  readonly panel: PanelName;
  readonly detail: Detail;
  /** The open page; undefined: the panels are visible. */
  readonly page: PageName | undefined;
  /** The command that replays the run; empty until the user has shared it. */
  readonly sharedRun: string;
  /** Lines of the page scrolled off. */
  readonly pageTop: number;
  /** The receiver of the selected link, which begins at the selected node; 0 until one was selected. */
  readonly linkTo: number;
  /** The selected line among the messages, from 0. */
  readonly messageIndex: number;
  /** The message that is being read, as it was when it was opened. */
  readonly openMessage: MessageView | undefined;
  /** The newest event shown while scrolled back; undefined: the newest there is. */
  readonly eventsTop: number | undefined;
  readonly keysTop: number;
  readonly resultsTop: number;
  readonly storageTop: number;
  readonly mode: Mode;
  readonly toast: Toast | undefined;
  /** Newest first. */
  readonly results: readonly ClientResult[];
  /** The newest result belongs to the user's last act. */
  readonly isAnswerNew: boolean;
  readonly workload: WorkloadStats;
  readonly promises: PromiseCount;
  /** The verdict over all replies to clients so far. */
  readonly history: ScreenHistory;
  /** Pending changes of the cluster. */
  readonly underWay: readonly Change[];
  /** The last line of each prompt, for the Up key; an example at first. */
  readonly recalled: Readonly<Record<PromptKind, string>>;
  /** The last key, prefixed by its menu's key. The large view shows it, and it limits a held key to one act per frame. */
  readonly lastKey: { readonly name: string; readonly atMs: number } | undefined;
  /** Time of the user's last act, on the cluster's clock. */
  readonly userAtMs: number;
}

/** An input of the reducer. `nowMs` is the screen's monotonic clock. */
export type KeyAction =
  | { readonly kind: 'key'; readonly key: Key; readonly nowMs: number }
  /**
   * A line from an external editor, such as a browser's field, and the key that ended it. It becomes the text of the open
   * prompt. If no prompt is open, it is a command.
   */
  | { readonly kind: 'line'; readonly text: string; readonly key: Key; readonly nowMs: number }
  /** An act chosen from a menu. */
  | { readonly kind: 'act'; readonly act: Act; readonly nowMs: number }
  | { readonly kind: 'ready' }
  | { readonly kind: 'view'; readonly view: ShownView }
  | { readonly kind: 'events'; readonly events: readonly ClusterEvent[] }
  | { readonly kind: 'resize'; readonly size: FrameSize }
  /** See `State.room`. */
  | { readonly kind: 'room'; readonly room: RoomView }
  /** A request was sent or has ended. Strings are safe already. */
  | { readonly kind: 'result'; readonly result: ClientResult }
  /** What became of an unanswered write. Safe already. */
  | { readonly kind: 'fate'; readonly id: number; readonly fate: ShownFate }
  /** A change of the cluster has ended. The answer is safe already. */
  | {
      readonly kind: 'changeEnded';
      readonly change: Change;
      readonly verdict: Exclude<ConditionResult, 'waiting'>;
      readonly answer: string;
      readonly nowMs: number;
    }
  /** The results of clients so far, and the progress in the lesson. Safe already. */
  | ({ readonly kind: 'progress' } & Judged & Pick<State, 'workload' | 'history' | 'promises'>)
  /** The cluster is ready for the position; or `problem` says why not. */
  | { readonly kind: 'arrived'; readonly problem?: string; readonly nowMs: number }
  /** The acts that solved the level were repeated with its rule on. Safe already. */
  | { readonly kind: 'objected'; readonly objection: string }
  /** This command replays the run. */
  | { readonly kind: 'shared'; readonly command: string }
  /** A message for the user. The text is safe already. */
  | { readonly kind: 'toast'; readonly text: string; readonly nowMs: number }
  | { readonly kind: 'tick'; readonly nowMs: number };

/** What the session has to do. */
export type Effect =
  | Act
  /** Prepares the cluster for the position in `State.coming`. */
  | { readonly kind: 'position' }
  /** Repeats the acts that solved the level, now with its rule on. */
  | { readonly kind: 'ruleOn' }
  /** Lets time run until the goals of the position are met. */
  | { readonly kind: 'goals' }
  | { readonly kind: 'suspend' }
  | { readonly kind: 'quit' };

export interface Next {
  readonly state: State;
  readonly effects: readonly Effect[];
}

/** The initial state. */
export function initialState(options: {
  readonly size: FrameSize;
  readonly nodeCount: number;
  readonly ascii: boolean;
  /** Default true. */
  readonly canQuit?: boolean | undefined;
  readonly room?: RoomView | undefined;
  /** Default `few`. */
  readonly detail?: Detail;
  /** Default: nothing. */
  readonly solved?: Progress | undefined;
}): State {
  return {
    lesson: undefined,
    coming: undefined,
    isTimeHeld: false,
    leftAt: 0,
    solved: options.solved ?? new Map(),
    size: options.size,
    ascii: options.ascii,
    canQuit: options.canQuit ?? true,
    room: options.room,
    nodeCount: options.nodeCount,
    isReady: false,
    view: undefined,
    events: [],
    forgotten: [],
    nextSeq: 1,
    level: 2,
    selected: 1,
    panel: 'events',
    detail: options.detail ?? 'few',
    // The address stays visible until people have joined.
    page: (options.room?.code.length ?? 0) > 0 ? 'people' : undefined,
    sharedRun: '',
    pageTop: 0,
    linkTo: 0,
    messageIndex: 0,
    openMessage: undefined,
    eventsTop: undefined,
    keysTop: 0,
    resultsTop: 0,
    storageTop: 0,
    mode: { kind: 'normal' },
    toast: undefined,
    results: [],
    isAnswerNew: false,
    workload: { isOn: false, okCount: 0, refusedCount: 0, unknownCount: 0, tookMsP50: undefined },
    promises: { keptCount: 0, brokenCount: 0 },
    history: { answerCount: 0, contradiction: undefined, unsure: [] },
    underWay: [],
    recalled: { write: 'color red', read: 'color', command: 'crash n1' },
    lastKey: undefined,
    userAtMs: -Infinity,
  };
}

type News = Exclude<KeyAction, { readonly kind: 'key' | 'line' | 'act' | 'arrived' | 'objected' }>;

/** The state after news of the cluster or the session. */
export function applyNews(state: State, action: News): State {
  const next = withNews(state, action);
  const situation = next.toast?.situation;
  return situation === undefined || situation === situationOf(next) ? next : { ...next, toast: undefined };
}

/** The state of the cluster that the reason for an impossible act depends on, as text. */
function situationOf({ isReady, view, underWay }: State): string {
  const nodes = view?.nodes.map(({ id, standing, state, cut, group }) => [id, standing, state, cut, group]);
  return JSON.stringify([isReady, view?.leader, nodes, underWay.length]);
}

function withNews(state: State, action: News): State {
  switch (action.kind) {
    case 'ready':
      return { ...state, isReady: true };
    case 'view':
      return withView(state, screenView(action.view, state.ascii));
    case 'events':
      return withEvents(state, action.events);
    case 'resize':
      return { ...state, size: action.size };
    case 'room':
      return { ...state, room: action.room };
    case 'result': {
      const { result } = action;
      const isAnswerNew = state.isAnswerNew || isLateAnswer(state, result);
      const index = state.results.findIndex(({ id }) => id === result.id);
      const before = state.results[index];
      const results =
        before === undefined
          ? [result, ...state.results].slice(0, RESULTS_MAX)
          : state.results.with(index, updated(before, result));
      return { ...state, results, isAnswerNew };
    }
    case 'fate': {
      const { id, fate } = action;
      const results = state.results.map((result) => (result.id === id ? { ...result, fate } : result));
      // A lost write is shown again, whatever the user has done since.
      const isLost = fate.lostIndex !== undefined && results[0]?.id === id;
      return { ...state, results, isAnswerNew: state.isAnswerNew || isLost };
    }
    case 'changeEnded':
      return withOutcome(state, action);
    case 'progress':
      return { ...state, workload: action.workload, history: action.history, promises: action.promises };
    case 'shared':
      return { ...state, sharedRun: action.command, page: 'run', pageTop: 0 };
    case 'toast':
      return withFailure(state, action.text, action.nowMs);
    case 'tick':
      return state.toast !== undefined && state.toast.untilMs <= action.nowMs
        ? { ...state, toast: undefined }
        : state;
    default:
      return unreachable(action);
  }
}

/** Whether this is the late answer to the newest request. Changes are excluded: events report them. */
function isLateAnswer(
  { results: [newest], underWay }: State,
  { id, verdict, request }: ClientResult,
): boolean {
  const isWaitedFor = newest?.id === id && newest.verdict === 'waiting' && verdict !== 'waiting';
  return isWaitedFor && !underWay.some((change) => changeText(change) === request);
}

/** The next result, which keeps the write's fate until its outcome is certain. */
function updated({ fate }: ClientResult, next: ClientResult): ClientResult {
  const isOpen = next.verdict === 'waiting' || next.verdict === 'unknown';
  return isOpen && fate !== undefined ? { ...next, fate } : next;
}

/** The state without prompt, question, menu or help. */
export function atRest(state: State): State {
  return { ...state, mode: { kind: 'normal' } };
}

/** The state with these effects. */
export function done(state: State, ...effects: readonly Effect[]): Next {
  return { state, effects };
}

/** Nodes are added and removed while the screen runs. */
function withView(state: State, view: ScreenView): State {
  return { ...state, view, nodeCount: view.nodes.length, selected: selectedIn(state, view) };
}

/** The selected node; if it was removed, its replacement or its neighbour. */
function selectedIn({ selected, underWay }: State, { nodes }: ScreenView): number {
  if (nodes.some(({ id }) => id === selected)) return selected;
  const isReplaced = underWay.some((change) => change.kind === 'replace' && change.node === selected);
  const neighbour = isReplaced ? undefined : nodes.find(({ id }) => id > selected);
  return (neighbour ?? nodes.at(-1))?.id ?? selected;
}

function withOutcome(state: State, ended: Extract<KeyAction, { readonly kind: 'changeEnded' }>): State {
  const { change, verdict, answer, nowMs } = ended;
  const text = `${changeText(change)} ${verdict}: ${answer}`;
  const noted = withLine(state, 'change', text);
  const next = { ...noted, underWay: state.underWay.filter((each) => each !== change) };
  return verdict === 'ok' ? next : withFailure(next, text, nowMs);
}

/** `state` with the reason why an act is impossible now. */
export function withToast(state: State, text: string, nowMs: number): State {
  return { ...state, toast: { text, untilMs: nowMs + TOAST_MS, situation: situationOf(state) } };
}

/** `state` with the message of an error. */
export function withFailure(state: State, text: string, nowMs: number): State {
  return { ...state, toast: { text, untilMs: nowMs + TOAST_MS, situation: undefined } };
}

/** The requests as they were at the moment that is shown. */
export function resultsSoFar({ results, view }: Pick<State, 'results' | 'view'>): readonly ClientResult[] {
  if (view === undefined) return results;
  const { atMs, time } = view;
  const isPast = time?.isPast === true;
  return results.flatMap((result): readonly ClientResult[] => {
    const { fate: _, answer, written, ...asked } = result;
    const sinceMs = atMs - asked.askedAtMs;
    if (isPast && sinceMs < 0) return [];
    if (isPast && sinceMs < asked.tookMs)
      return [{ ...asked, verdict: 'waiting', answer: '', tookMs: sinceMs }];
    if (asked.verdict === 'waiting') return [{ ...result, tookMs: Math.max(0, sinceMs) }];
    return [isPast ? { ...asked, answer, written } : result];
  });
}
