/** Connects screen, keyboard and cluster: feeds the reducer, carries out its effects, and limits the frame rate. */
import type { ShownCluster } from '../../sim/time-travel/api.ts';
import type { ClusterEvent } from '../../cluster/view.ts';
import type { ShownView } from '../../sim/time-travel/view.ts';
import { messageOf, OxideError } from '../../lib/errors.ts';
import { type StageAnswer, type Act, actText, performAct } from '../../sim/script/action.ts';
import type { Progress } from '../lessons/address.ts';
import { type Place, takePosition } from '../lessons/lesson.ts';
import { isLevel } from '../lessons/level.ts';
import { findObjection } from '../lessons/objection.ts';
import { isStart } from '../lessons/tour.ts';
import { Stage, verdictOf } from '../../sim/script/executor.ts';
import { playedTo } from '../lessons/unanswered.ts';
import {
  type FollowedWrite,
  fateText,
  followWrite,
  isSettled,
  lostIndexOf,
  seenIn,
} from '../../sim/script/write-fate.ts';
import { ExpectationFailure } from '../../sim/engine/selectors.ts';
import type { RoomView } from './audience.ts';
import { EVENTS_MAX } from './events.ts';
import type { FrameSize } from './layout.ts';
import { update } from './key-actions.ts';
import { Judge } from './judge.ts';
import type { Key } from './keys.ts';
import type { ConditionResult } from '../../sim/script/conditions.ts';
import { screenHistory, type ClientResult } from './model.ts';
import { initialState, TOAST_MS, type KeyAction, type Effect, type State } from './state.ts';
import { arrivedAt, positionOf, UNJUDGED } from './positions.ts';
import { display, displayOwn } from './text.ts';

/** At most eleven frames a second: views come ten times a second. */
const FRAME_MS = 90;
/** In real time, when nothing has happened for a while, only the timers move: four frames a second are enough. */
const REST_FRAME_MS = 250;
const REST_AFTER_MS = 1000;
/** After a key, the next frame comes sooner. */
const KEY_FRAME_MS = 20;
const WAITING_MAX = 20;

/** The people who watch in browsers. */
export interface Audience {
  readonly view: RoomView;
  /** Called when that changes. */
  onChange: (() => void) | undefined;
  show(state: State): void;
}

/** The demo, independent of the device that shows it. */
export interface DemoOptions {
  /** The cluster, which may still be starting. The caller stops it. */
  readonly cluster: Promise<ShownCluster>;
  /** The number of its nodes. */
  readonly nodes: number;
  /** Begin at this position of a lesson, which needs virtual time. Default: free play. */
  readonly place?: Place | undefined;
  /** The positions that the learner has solved before. Default: none. */
  readonly solved?: Progress;
  /** Gets every frame, too. The caller closes it. Default: none. */
  readonly audience?: Audience | undefined;
  /** Runs before the user can act. If it fails, so does {@link ScreenSession.run}. Default: none. */
  readonly prelude?: (() => Promise<void>) | undefined;
}

/** The options of a session, with the callbacks of its device. */
export interface SessionOptions extends DemoOptions {
  readonly ascii: boolean;
  readonly size: FrameSize;
  /** Whether a key can end the demo. Default true. */
  readonly canQuit?: boolean;
  /** Draws a state. */
  readonly show: (state: State) => void;
  /** Suspends the process (Ctrl-Z). Default: nothing happens. */
  readonly suspend?: () => void;
  /** Copies a text to the clipboard. Default: nothing happens. */
  readonly copy?: (text: string) => void;
  /** Makes a link or a command that replays the run with this text. Default: a command. */
  readonly replayOf?: (run: string) => string;
}

/** One run of the UI. It does not stop the cluster. */
export class ScreenSession {
  readonly #options: SessionOptions;
  readonly #undo: (() => void)[] = [];
  /** Pending requests, by the id of their result. */
  readonly #waiting = new Set<number>();
  /** Writes whose outcome is pending or unknown, by the id of their result. */
  readonly #followed = new Map<number, FollowedWrite>();
  readonly #ended: Promise<void>;
  #end: () => void = () => undefined;
  #fail: (error: unknown) => void = () => undefined;
  #state: State;
  #queue: ClusterEvent[] = [];
  #stage: Stage | undefined;
  #judge: Judge | undefined;
  /** The last progress that was dispatched, as JSON: only a change needs a frame. Empty: none in this position. */
  #lastProgress = '';
  #frameTimer: NodeJS.Timeout | undefined;
  #nextFrameMs = Infinity;
  #toastTimer: NodeJS.Timeout | undefined;
  #lastFrameMs = -FRAME_MS;
  /** Time of the last event or key. */
  #newsMs = 0;
  #shown: State | undefined;
  #requestCount = 0;
  #isClosed = false;
  /** The cluster starts in the state of this position, which needs no restart. */
  #begun: Place | undefined;

  constructor(options: SessionOptions) {
    this.#options = options;
    const { nodes: nodeCount, place, audience, solved = new Map() } = options;
    const state = initialState({
      ...options,
      solved,
      nodeCount,
      room: audience?.view,
      detail: 'few',
    });
    // The first page can be read before the cluster has started.
    if (place !== undefined && isStart(place)) {
      const coming = positionOf(place).before.length === 0 ? undefined : place;
      this.#begun = coming;
      this.#state = { ...state, lesson: arrivedAt(place), coming };
    } else this.#state = { ...state, coming: place };
    if (audience !== undefined)
      audience.onChange = (): void => this.#dispatch({ kind: 'room', room: audience.view });
    this.#ended = new Promise((resolve, reject) => {
      this.#end = resolve;
      this.#fail = reject;
    });
  }

  /** The present state, for observers. */
  get state(): State {
    return this.#state;
  }

  /** Draws the first frame, then runs until the user quits. Rejects when the cluster cannot start. */
  run(): Promise<void> {
    this.#requestFrame();
    this.#options.cluster.then(
      (handle) => this.#attach(handle),
      (error: unknown) => this.#fail(error),
    );
    return this.#ended;
  }

  /** Ends {@link run}, as `q` does. */
  end(): void {
    this.#end();
  }

  /** Ends {@link run} with `error`. */
  fail(error: unknown): void {
    this.#fail(error);
  }

  /** Ends {@link run} when `stopped` settles, with its error if it rejects. */
  endAfter(stopped: Promise<void>): void {
    stopped.then(this.#end, this.#fail);
  }

  /** Stops timers and listeners. Idempotent. */
  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#frameTimer);
    clearTimeout(this.#toastTimer);
    for (const undo of this.#undo.splice(0)) undo();
    // The caller stops the cluster, which ends all pending requests.
    this.#stage?.close().catch(() => undefined);
  }

  keys(keys: readonly Key[]): void {
    this.#newsMs = performance.now();
    this.#look();
    for (const key of keys) {
      this.#dispatch({ kind: 'key', key, nowMs: performance.now() });
      // The next key acts on what this one has changed.
      this.#look();
    }
    this.#requestFrame(KEY_FRAME_MS);
  }

  /** Takes a line from an external editor, such as a browser's field, and the key that ended it: see {@link KeyAction}. */
  line(text: string, key: Key = { kind: 'named', name: 'enter' }): void {
    this.#look();
    this.#dispatch({ kind: 'line', text, key, nowMs: performance.now() });
  }

  /** Carries out an act chosen from a menu. */
  act(act: Act): void {
    this.#look();
    this.#dispatch({ kind: 'act', act, nowMs: performance.now() });
  }

  /** Takes a view before the user acts: the last one may be old, and the event of the act gets the time of the view. */
  #look(): void {
    const cluster = this.#stage?.cluster;
    if (cluster !== undefined && !this.#isPreparing) this.#dispatch({ kind: 'view', view: cluster.view() });
  }

  #attach(handle: ShownCluster): void {
    if (this.#isClosed) return;
    const stage = new Stage(handle);
    this.#stage = stage;
    this.#judge = new Judge(stage, this.#options.ascii);
    this.#undo.push(handle.onEvent((event) => this.#enqueue(event)));
    this.#undo.push(
      handle.onView((view) => {
        if (this.#isPreparing) return;
        this.#reportFates(view);
        const nowMs = performance.now();
        const isAtRest = view.time === undefined && nowMs - this.#newsMs > REST_AFTER_MS;
        this.#dispatch({ kind: 'view', view }, isAtRest ? REST_FRAME_MS : FRAME_MS);
        // Time stops when the goals of a lesson are met: report that at once.
        if (view.time?.isRunning === false) this.#reportProgress(stage);
      }),
    );
    this.#dispatch({ kind: 'view', view: handle.view() });
    const { prelude, place } = this.#options;
    if (prelude !== undefined) return void this.#watch(prelude, stage);
    this.#dispatch({ kind: 'ready' });
    // The user may have left the tour before the cluster was ready, when time could not start yet.
    const isLeft = this.#state.lesson === undefined && this.#state.coming === undefined;
    if (place !== undefined && isLeft) handle.time?.steer('run');
  }

  /** Whether the cluster is being prepared for a position. Until it is ready, the view does not change. */
  get #isPreparing(): boolean {
    return this.#state.coming !== undefined && this.#state.isReady;
  }

  async #takePosition(): Promise<void> {
    const { coming } = this.#state;
    const stage = this.#stage;
    if (coming === undefined || stage === undefined) return;
    // The run that they belong to is over.
    this.#waiting.clear();
    this.#judge?.rest();
    const isBegun = coming === this.#begun;
    this.#begun = undefined;
    let problem: string | undefined;
    try {
      // The requests of the prelude are listed, too.
      const perform = (act: Act): Promise<unknown> =>
        act.kind === 'request'
          ? this.#follow(act, stage, () => performAct(act, stage))
          : performAct(act, stage);
      await takePosition(positionOf(coming), stage, perform, isBegun);
    } catch (error) {
      problem = `Cannot begin: ${messageOf(error)}`;
    }
    const nowMs = performance.now();
    const view = stage.cluster.view();
    this.#reportFates(view);
    this.#dispatch({ kind: 'view', view });
    this.#lastProgress = '';
    this.#dispatch({ kind: 'arrived', ...(problem === undefined ? {} : { problem }), nowMs });
  }

  async #watch(prelude: () => Promise<void>, stage: Stage): Promise<void> {
    try {
      const unanswered = await playedTo(stage.cluster, prelude);
      stage.resume();
      this.#dispatch({ kind: 'ready' });
      for (const { act, answer } of unanswered) void this.#follow(act, stage, () => answer);
    } catch (error) {
      this.#fail(error);
    }
  }

  #enqueue(event: ClusterEvent): void {
    if (['fork', 'undo', 'begin'].includes(event.kind)) this.#waiting.clear();
    this.#newsMs = performance.now();
    this.#queue.push(event);
    if (this.#queue.length > 2 * EVENTS_MAX) this.#queue = this.#queue.slice(-EVENTS_MAX);
    this.#requestFrame();
  }

  #dispatch(action: KeyAction, frameAfterMs: number = FRAME_MS): void {
    if (this.#isClosed) return;
    this.#takeEvents();
    const { state, effects } = update(this.#state, action);
    if (state.toast !== undefined && state.toast !== this.#state.toast) this.#scheduleToastEnd();
    this.#state = state;
    for (const effect of effects) this.#perform(effect);
    this.#requestFrame(frameAfterMs);
  }

  #takeEvents(): void {
    if (this.#queue.length === 0) return;
    const events = this.#queue;
    this.#queue = [];
    this.#state = update(this.#state, { kind: 'events', events }).state;
  }

  /** Draws the next frame at most `afterMs` after the last one. */
  #requestFrame(afterMs: number = FRAME_MS): void {
    const atMs = this.#lastFrameMs + afterMs;
    if (this.#isClosed || this.#nextFrameMs <= atMs) return;
    clearTimeout(this.#frameTimer);
    this.#nextFrameMs = atMs;
    this.#frameTimer = setTimeout(() => this.#frame(), Math.max(0, atMs - performance.now()));
  }

  #frame(): void {
    this.#takeEvents();
    if (this.#stage !== undefined) this.#reportProgress(this.#stage);
    // Only now: the changes above are part of this frame.
    this.#nextFrameMs = Infinity;
    if (this.#shown === this.#state) return;
    this.#lastFrameMs = performance.now();
    this.#shown = this.#state;
    this.#options.show(this.#state);
    this.#options.audience?.show(this.#state);
  }

  #scheduleToastEnd(): void {
    clearTimeout(this.#toastTimer);
    this.#toastTimer = setTimeout(
      () => this.#dispatch({ kind: 'tick', nowMs: performance.now() }),
      TOAST_MS + 1,
    );
  }

  #perform(effect: Effect): void {
    if (effect.kind === 'quit') this.#end();
    else if (effect.kind === 'suspend') this.#options.suspend?.();
    else if (effect.kind === 'position') void this.#takePosition();
    else if (this.#stage === undefined) return;
    else if (effect.kind === 'ruleOn') void this.#switchRuleOn(this.#stage);
    else if (effect.kind === 'goals' || this.#isTowardsGoals(effect)) this.#runToGoals();
    else this.#onCluster(effect, this.#stage).catch((error: unknown) => this.#refuse(effect, error));
  }

  /** In a lesson, `run` stops when the goals are met, at any speed. */
  #isTowardsGoals(effect: Act): boolean {
    return effect.kind === 'time' && effect.act === 'run' && this.#state.lesson?.phase === 'open';
  }

  #runToGoals(): void {
    const { lesson } = this.#state;
    if (lesson !== undefined) this.#judge?.run(lesson);
  }

  /** Repeats the learner's acts on nodes that follow all rules, up to the first objection. */
  async #switchRuleOn(stage: Stage): Promise<void> {
    const { lesson } = this.#state;
    const position = lesson && positionOf(lesson);
    if (lesson === undefined || position === undefined || !isLevel(position)) return;
    this.#waiting.clear();
    this.#judge?.rest();
    let text: string;
    try {
      text = (await findObjection(position, lesson.acts, stage))?.text ?? 'no node objects to what you did';
    } catch (error) {
      text = `cannot repeat it: ${messageOf(error)}`;
    }
    this.#dispatch({ kind: 'view', view: stage.cluster.view() });
    this.#dispatch({ kind: 'objected', objection: display(text, this.#options.ascii) });
  }

  async #onCluster(act: Act, stage: Stage): Promise<void> {
    if (act.kind === 'request') {
      if (this.#waiting.size >= WAITING_MAX)
        throw new OxideError('overloaded', `${WAITING_MAX} requests are pending already`);
      await this.#follow(act, stage);
    } else if (act.kind === 'change') {
      // Needs no limit: the reducer allows one pending change at a time.
      const { verdict, answer } = await this.#follow(act, stage);
      const { change } = act;
      this.#look();
      this.#dispatch({ kind: 'changeEnded', change, verdict, answer, nowMs: performance.now() });
    } else {
      const { lesson } = this.#state;
      const isToGoals = act.kind === 'runFor' && lesson?.phase === 'open';
      const { text } = await ((isToGoals ? this.#judge?.runFor(act, lesson) : undefined) ??
        stage.perform(act));
      if (act.kind === 'share') {
        const { replayOf = commandOf } = this.#options;
        const command = replayOf(text);
        this.#options.copy?.(command);
        return this.#dispatch({ kind: 'shared', command });
      }
      if (text !== '') this.#dispatch({ kind: 'toast', text, nowMs: performance.now() });
    }
  }

  #refuse(act: Act, error: unknown): void {
    const why = messageOf(error);
    const text = display(
      error instanceof ExpectationFailure ? why : `Cannot ${actText(act)}: ${why}`,
      this.#options.ascii,
    );
    this.#dispatch({ kind: 'toast', text, nowMs: performance.now() });
  }

  /** Carries out a request or a change, and keeps its result up to date until it ends. Never rejects. */
  async #follow(
    act: Act,
    stage: Stage,
    perform: () => Promise<StageAnswer> = () => stage.perform(act),
  ): Promise<Ending> {
    const { clock } = stage;
    this.#requestCount += 1;
    const id = this.#requestCount;
    const startedMs = clock.nowMs();
    const asked = {
      id,
      request: display(actText(act), this.#options.ascii),
      node: act.kind === 'request' ? act.via : 0,
      askedAtMs: stage.cluster.view().atMs,
    };
    const report = (result: Pick<ClientResult, 'verdict' | 'answer' | 'written'>): void => {
      // The run may have been restarted, with its clock.
      const tookMs = Math.max(0, clock.nowMs() - startedMs);
      // Without a certain node, the leader has answered.
      const isOfLeader = act.kind === 'request' && act.via === 0 && result.verdict === 'ok';
      const node = isOfLeader ? stage.cluster.view().leader : asked.node;
      this.#dispatch({ kind: 'result', result: { ...asked, ...result, node, tookMs } });
    };
    this.#waiting.add(id);
    if (act.kind === 'request' && act.request.kind !== 'get')
      this.#followed.set(id, followWrite(act.request, stage.cluster.view()));
    report({ verdict: 'waiting', answer: '' });
    const ending = await endingOf(perform(), this.#options.ascii);
    if (ending.verdict !== 'unknown') this.#followed.delete(id);
    // Otherwise the run was rewound to before the request.
    if (this.#waiting.delete(id)) report(ending);
    this.#reportProgress(stage);
    return ending;
  }

  /** Reports what becomes of unanswered writes, according to the logs. */
  #reportFates(view: ShownView): void {
    // A view of the past shows no later fate of a write.
    if (view.time?.isPast === true) return;
    for (const [id, write] of this.#followed) {
      const next = seenIn(write, view);
      if (isSettled(next) || !this.#state.results.some((result) => result.id === id))
        this.#followed.delete(id);
      else this.#followed.set(id, next);
      if (next.fate === undefined) continue;
      const text = displayOwn(fateText(next.fate), this.#options.ascii);
      if (write.fate === undefined || fateText(write.fate) !== fateText(next.fate))
        this.#dispatch({ kind: 'fate', id, fate: { text, lostIndex: lostIndexOf(next) } });
    }
  }

  /**
   * Dispatches results and goals if they have changed. Replies arrive, and runs are rewound, between two views: so each frame
   * checks.
   */
  #reportProgress(stage: Stage): void {
    // A position that is being prepared has no progress yet, and the past solves nothing.
    if (this.#isPreparing || stage.cluster.view().time?.isPast === true) return;
    const now = {
      workload: stage.workload.stats,
      history: screenHistory(stage.history.verdict, this.#options.ascii),
      promises: stage.promiseCount,
      ...(this.#judge?.look(this.#state.lesson) ?? UNJUDGED),
    };
    const progress = JSON.stringify(now);
    if (progress === this.#lastProgress) return;
    this.#lastProgress = progress;
    this.#dispatch({ kind: 'progress', ...now });
  }
}

/** In quotes, so that it works even if it is copied from the screen with line breaks. */
function commandOf(run: string): string {
  return `oxide-kv replay "${run}"`;
}

/** The end of a request. Safe to show. */
interface Ending extends Pick<ClientResult, 'answer' | 'written'> {
  readonly verdict: Exclude<ConditionResult, 'waiting'>;
}

async function endingOf(answered: Promise<StageAnswer>, ascii: boolean): Promise<Ending> {
  try {
    const { text, written } = await answered;
    const answer = display(text, ascii);
    if (written === undefined) return { verdict: 'ok', answer };
    return { verdict: 'ok', answer, written: { ...written, what: display(written.what, ascii) } };
  } catch (error) {
    return { verdict: verdictOf(error), answer: displayOwn(messageOf(error), ascii) };
  }
}
