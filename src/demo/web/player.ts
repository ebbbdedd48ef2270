/**
 * Holds the state of the page and implements all of the student's actions, without using the DOM. The player has no clock of its
 * own. Its owner calls `tick` for every animation frame during playback, so a paused page does no work at all.
 */
import { at } from '../../lib/assert.ts';
import { getErrorMessage, OxideError } from '../../lib/errors.ts';
import { type Action, formatAction } from '../../sim/script/action.ts';
import { describeOutcome } from '../../sim/script/script.ts';
import type { Trace, Violation } from '../../sim/time-travel/trace.ts';
import { parseAction, parseGoals } from '../lessons/lesson.ts';
import { isLevel } from '../lessons/level.ts';
import { findRuleEffect } from '../lessons/rule-effect.ts';
import { getPauseText, QUIET_REASON, watchForPause } from '../lessons/pauses.ts';
import { chooseSpeed, DEFAULT_SPEED, findFrameIndex, isNotable } from './playback-speed.ts';
import { parseMove, Run, EVENT_MARGIN_MS } from './run.ts';
import {
  MOVES_MAX,
  parseAddress,
  type Playthrough,
  RUN_MS_MAX,
  RUN_SEPARATOR,
  type Scene,
  switchRuleOn,
} from './scene.ts';
import { isAllowed } from './tools.ts';

/** The state that the page draws. */
export interface PlayerView {
  /**
   * The scene is undefined until the first scene has been opened. It is also undefined if a link cannot be opened, in which case
   * `notice` gives the reason.
   */
  readonly scene: Scene | undefined;
  readonly trace: Trace;
  readonly violation: Violation | undefined;
  /** `nowMs` is the virtual time that is shown, and `endMs` is the latest time that the run has reached. */
  readonly nowMs: number;
  readonly endMs: number;
  readonly speed: number;
  readonly isPlaying: boolean;
  readonly isBusy: boolean;
  readonly isSolved: boolean;
  /** Whether the student made the moves, as opposed to opening a link that contains them. */
  readonly isOwnRun: boolean;
  readonly moveCount: number;
  /** The number of hints shown. Once the level's hints are used up, each revealed move of the solution counts as one more. */
  readonly hintCount: number;
  /** The key of the choice that the student picked in the lesson's prediction question. */
  readonly answer: string | undefined;
  /** Says why time has stopped or why a move was rejected, or gives the level's feedback on the moves so far. */
  readonly notice: string;
  /** The outcome of the student's latest client request or membership change. */
  readonly response: string;
}

/** The page pauses after this much real time without input. */
export const IDLE_MS = 60_000;
/**
 * The notice for a move that is made while time is paused. A request, a restart or a delivery has no visible effect until time
 * runs again.
 */
export const PAUSED_NOTICE = 'Time is paused. Let it run to see what follows.';
/** A replay that takes more real time than this is aborted. */
const LOAD_MS_MAX = 30_000;
/** A slow animation frame counts as at most this much real time. */
const TICK_MS_MAX = 100;
/** Playback recomputes its speed after this much virtual time, which is less than the delay of any message. */
const SLICE_MS = 1.5;
const SPEED_MIN = DEFAULT_SPEED / 8;
/** A single step simulates at most this much virtual time while it looks for a notable frame. */
const STEP_MS_MAX = 1000;
const EMPTY_PLAYTHROUGH: Playthrough = { moves: [], endMs: 0 };
const NO_SCENE = { scene: undefined, trace: [], violation: undefined } as const;
const INITIAL_RUN_STATE = {
  isSolved: false,
  isOwnRun: true,
  isPlaying: false,
  notice: '',
  response: '',
} as const;

export class Player {
  view: PlayerView = {
    ...INITIAL_RUN_STATE,
    ...NO_SCENE,
    nowMs: 0,
    endMs: 0,
    speed: DEFAULT_SPEED,
    isBusy: true,
    moveCount: 0,
    hintCount: 0,
    answer: undefined,
  };
  readonly #listeners: Set<() => void> = new Set();
  #run: Run | undefined;
  #queue: Promise<unknown> = Promise.resolve();
  #loadController = new AbortController();
  #findPauseReason: ReturnType<typeof watchForPause> | undefined;
  /**
   * The actions of a tour page that are still to be played, and the virtual time at which the current action (`actions[0]`)
   * began.
   */
  #script: { readonly actions: readonly Action[]; readonly startMs: number } | undefined;
  #idleMs = 0;

  /** Calls the listener after each change of {@link view}. Returns a function that unsubscribes it. */
  readonly subscribe = (listener: () => void): (() => void) => {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  };

  /** Opens the scene that a URL fragment names. Like all methods here, it reports a failure in the view and does not reject. */
  open(fragment: string, canAutoplay = true): Promise<void> {
    this.#loadController.abort(new OxideError('closed', 'Another page was opened'));
    return this.#enqueue(async () => {
      try {
        const { scene, sharedPlaythrough } = await parseAddress(fragment);
        const isPlaying = canAutoplay && sharedPlaythrough === undefined && scene.lesson.isRunning === true;
        const isOwnRun = sharedPlaythrough === undefined;
        await this.#load(scene, sharedPlaythrough ?? EMPTY_PLAYTHROUGH, {
          hintCount: 0,
          answer: undefined,
          isPlaying,
          isOwnRun,
        });
      } catch (error) {
        await this.#closeRun();
        this.#update({ ...INITIAL_RUN_STATE, ...NO_SCENE, notice: getErrorMessage(error) });
      }
    });
  }

  /**
   * Restarts the scene. If `replayWithRuleOn` has restored the Raft rule that the level disables, the rule is disabled again. The
   * hints are kept, and so is the prediction, except on a tour page.
   */
  reset(): Promise<void> {
    return this.#withRun(async (_, { address }) => {
      const { scene, sharedPlaythrough } = await parseAddress(address);
      await this.#load(
        scene,
        sharedPlaythrough ?? EMPTY_PLAYTHROUGH,
        scene.kind === 'tour' ? { answer: undefined } : {},
      );
    });
  }

  /** Executes a command at the moment that is shown. If that moment is in the past, the rest of the run is discarded. */
  move(command: string): Promise<void> {
    return this.#withRun(async (currentRun, scene) => {
      const action = parseMove(command);
      const { nowMs, isPlaying } = this.view;
      if (!isAllowed(scene, this.view.isSolved, command))
        throw new OxideError('bad_request', 'That command is not among the tools here');
      if (nowMs < currentRun.startMs) {
        this.#update({ nowMs: currentRun.startMs });
        throw new OxideError('bad_request', 'That moment is part of the setup. You can act from here on');
      }
      const moves = currentRun.moves.filter(({ atMs }) => atMs <= nowMs);
      if (moves.length >= MOVES_MAX) throw new OxideError('too_large', 'This run is full. Reset it to go on');
      const run = nowMs < currentRun.nowMs ? await this.#load(scene, { moves, endMs: nowMs }) : currentRun;
      this.#update({ response: '' });
      await this.#perform(run, action);
      this.#showLatestState(run, { isPlaying, notice: isPlaying ? '' : PAUSED_NOTICE });
    });
  }

  undo(): Promise<void> {
    return this.#withRun(async ({ moves }, scene) => {
      const lastMove = moves.at(-1);
      if (lastMove === undefined) throw new OxideError('bad_request', 'There is no move to undo');
      const playthrough = { moves: moves.slice(0, -1), endMs: lastMove.atMs };
      await this.#load(scene, playthrough, { notice: `Undone: \`${lastMove.text}\`` });
    });
  }

  /** Records a prediction. A page of the tour then plays its solution, which shows the answer. */
  predict(answer: string | undefined): Promise<void> {
    return this.#withRun((run, { kind, lesson }) => {
      if (this.view.answer !== undefined || this.view.isSolved || this.#script !== undefined) return;
      if (kind !== 'tour') return this.#update({ answer });
      this.#script = { actions: lesson.solution.map(parseAction), startMs: run.nowMs };
      this.#showLatestState(run, { answer, isPlaying: true });
    });
  }

  /** Shows the next hint. After the last hint, each call restarts the scene and plays one more move of the solution. */
  hint(): Promise<void> {
    return this.#withRun(async (_, scene) => {
      const { hints, solution } = scene.lesson;
      const hintCount = this.view.hintCount + 1;
      if (hintCount <= hints.length || solution.length === 0) return this.#update({ hintCount, notice: '' });
      const run = await this.#load((await parseAddress(scene.address)).scene, EMPTY_PLAYTHROUGH, {
        hintCount,
      });
      const hasMetGoals = (): boolean => this.#meetsGoals(run, scene);
      for (const action of [...solution, 'run 3s'].map(parseAction)) {
        if (hasMetGoals() || (action.kind !== 'runFor' && run.moves.length >= hintCount - hints.length)) break;
        if (action.kind !== 'runFor') await this.#perform(run, action);
        else
          await run.advance(
            action.ms,
            () => hasMetGoals() || (action.until !== undefined && run.executor.isConditionMet(action.until)),
          );
      }
      const moves = run.moves.map(({ text }) => `\`${text}\``).join(', ');
      this.#showLatestState(run, { notice: `The solution begins: ${moves}.` });
    });
  }

  /**
   * Replays the moves with the Raft rule that the level disables switched back on, and shows the first moment at which the rule
   * changes the run.
   */
  replayWithRuleOn(): Promise<void> {
    return this.#withRun(async ({ moves, nowMs, executor }, scene) => {
      if (!isLevel(scene.lesson)) return;
      const ruleEffect = await findRuleEffect(scene.lesson, moves, executor);
      const endMs = Math.max(nowMs, ruleEffect?.atMs ?? 0) + EVENT_MARGIN_MS;
      const notice = `**With the rule on:** ${ruleEffect?.text ?? 'no single step explains the difference. Step through the run to compare it.'}`;
      await this.#load(switchRuleOn(scene), { moves, endMs }, { notice, isOwnRun: false });
      // If the student made a move while playback was paused at this event, the move comes `EVENT_MARGIN_MS` after the event. The
      // view stops halfway between the two, because the move would hide what the notice describes.
      if (ruleEffect !== undefined)
        this.#update({ nowMs: Math.min(this.view.endMs, ruleEffect.atMs + EVENT_MARGIN_MS / 2) });
    });
  }

  /** Returns the fragment of a link that opens this scene with this run, or undefined if the run cannot be shared. */
  async share(): Promise<string | undefined> {
    let fragment: string | undefined;
    await this.#withRun(async ({ executor }, { address, recording }) => {
      const text = await executor.time.share();
      fragment = recording === undefined ? `${address}${RUN_SEPARATOR}${text}` : text;
    });
    return fragment;
  }

  setPlaying(isPlaying: boolean): void {
    if (this.view.scene === undefined) return;
    this.#findPauseReason = undefined;
    this.resetIdleTimer();
    this.#update(isPlaying ? { isPlaying, notice: '' } : { isPlaying });
  }

  readonly setSpeed = (speed: number): void => {
    this.#update({ speed: Math.max(SPEED_MIN, Math.min(1, speed)) });
  };

  /** Postpones the automatic pause that follows `IDLE_MS` without user input. */
  resetIdleTimer(): void {
    this.#idleMs = 0;
  }

  /** Pauses, and shows an earlier moment. This only reads the trace and simulates nothing. */
  seek(atMs: number): void {
    const { trace, endMs } = this.view;
    this.#update({ isPlaying: false, nowMs: Math.max(trace[0]?.atMs ?? 0, Math.min(endMs, atMs)) });
  }

  /** Goes to the next or the previous frame in which something other than heartbeats happens. */
  step(direction: -1 | 1): Promise<void> {
    return this.#withRun(async (run, scene) => {
      const { nowMs, endMs } = this.view;
      const findStopMs = (): number | undefined => {
        const trace = run.executor.time.trace();
        for (let i = findFrameIndex(trace, nowMs); i >= 0 && i < trace.length; i += direction) {
          const frame = at(trace, i);
          const isInStepDirection = direction === 1 ? frame.atMs > nowMs : frame.atMs < nowMs - 2 * EVENT_MARGIN_MS;
          if (isInStepDirection && isNotable(frame, trace[i - 1])) return frame.atMs + EVENT_MARGIN_MS;
        }
        return undefined;
      };
      const stopMs = findStopMs();
      if (direction === -1 || stopMs !== undefined) return this.seek(stopMs ?? 0);
      this.#update({ nowMs: endMs, notice: '' });
      if (scene.kind === 'tour' && !this.view.isSolved) return this.#advance(run, scene, SLICE_MS);
      const isFound = await run.advance(STEP_MS_MAX, () => findStopMs() !== undefined);
      this.#showLatestState(run, {
        isPlaying: false,
        notice: this.#describePause(run, scene, isFound ? '' : QUIET_REASON),
      });
    });
  }

  /** Plays for the length of one animation frame, given in real time. */
  tick(elapsedMs: number): Promise<void> {
    return this.#withRun(async (run, scene) => {
      this.#idleMs += elapsedMs;
      if (this.#idleMs >= IDLE_MS)
        return this.#update({ isPlaying: false, notice: 'Paused after a minute without input.' });
      const deadlineMs = performance.now() + TICK_MS_MAX / 4;
      for (let remainingMs = Math.min(elapsedMs, TICK_MS_MAX); remainingMs > 0.01 && this.view.isPlaying;) {
        const speed = chooseSpeed(this.view.trace, this.view.nowMs, this.view.speed);
        const ms = Math.min(remainingMs * speed, Math.max(SLICE_MS, speed * 10));
        remainingMs = performance.now() > deadlineMs ? 0 : remainingMs - ms / speed;
        await this.#advance(run, scene, ms);
      }
    }, false);
  }

  async close(): Promise<void> {
    this.#loadController.abort(new OxideError('closed', 'The page was closed'));
    await this.#enqueue(() => this.#closeRun());
  }

  /** Advances by `ms`. In the recorded past this only moves the view, and at the end of the run it continues the simulation. */
  async #advance(run: Run, scene: Scene, ms: number): Promise<void> {
    const { nowMs, endMs, isSolved } = this.view;
    if (nowMs < endMs) return this.#update({ nowMs: Math.min(endMs, nowMs + ms) });
    if (nowMs + STEP_MS_MAX >= RUN_MS_MAX)
      return this.#update({ isPlaying: false, notice: 'This run is full. Reset it to go on.' });
    if (scene.kind === 'tour' && !isSolved) return await this.#advanceScript(run, scene, ms);
    if (isLevel(scene.lesson) && !isSolved)
      this.#findPauseReason ??= watchForPause(scene.lesson, run.executor, run.moves);
    let reason: string | undefined;
    await run.advance(ms, () => {
      reason ??= this.#findPauseReason?.();
      return reason !== undefined || (!isSolved && this.#meetsGoals(run, scene));
    });
    this.#showLatestState(
      run,
      reason === undefined ? {} : { isPlaying: false, notice: this.#describePause(run, scene, reason) },
    );
  }

  async #advanceScript(run: Run, { lesson }: Scene, ms: number): Promise<void> {
    if (this.#script === undefined && lesson.question !== undefined)
      return this.#update({ isPlaying: false, notice: 'Choose an answer first.' });
    this.#script ??= { actions: lesson.solution.map(parseAction), startMs: run.nowMs };
    const [action, ...actions] = this.#script.actions;
    if (action?.kind === 'runFor') {
      const remainingMs = this.#script.startMs + action.ms - run.nowMs;
      const isDone = await run.advance(
        Math.min(ms, remainingMs),
        () => action.until !== undefined && run.executor.isConditionMet(action.until),
      );
      if (!isDone && remainingMs > ms) return this.#showLatestState(run);
    } else if (action !== undefined) await this.#perform(run, action);
    this.#script = { actions, startMs: run.nowMs };
    this.#showLatestState(run);
  }

  async #perform(run: Run, action: Action): Promise<void> {
    const { result } = await run.move(action);
    this.#findPauseReason = undefined;
    if (action.kind !== 'request' && action.kind !== 'change') return;
    const showOutcome = (outcome: string): void => {
      if (this.#run === run) this.#update({ response: `\`${formatAction(action)}\` → ${outcome}` });
    };
    showOutcome(action.kind === 'request' ? 'sent, no response yet' : 'waiting');
    void describeOutcome(result).then((outcome) =>
      showOutcome(outcome.startsWith('unknown') ? 'no response, so it may or may not take effect' : outcome),
    );
  }

  /** Returns the level's feedback on the moves if there is any, and otherwise the generic reason for the pause. */
  #describePause({ executor, moves }: Run, { lesson }: Scene, reason: string): string {
    if (!isLevel(lesson) || this.view.isSolved || moves.length === 0) return reason;
    return getPauseText(lesson, executor, moves, reason);
  }

  #meetsGoals({ executor }: Run, { lesson }: Scene): boolean {
    return lesson.goals.length > 0 && parseGoals(lesson).every((goal) => executor.isConditionMet(goal));
  }

  /** Publishes the newest state of the run. Time stops when the scene is solved or a safety property is violated. */
  #showLatestState(run: Run, changes: Partial<PlayerView> = {}): void {
    const view = { ...this.view, ...changes };
    const { scene } = view;
    if (scene === undefined) return;
    const { solution, question } = scene.lesson;
    const isTourDone = this.#script?.actions.length === 0 || (solution.length === 0 && question === undefined);
    const isSolved = view.isSolved || (scene.kind === 'tour' ? isTourDone : this.#meetsGoals(run, scene));
    const violation = run.executor.time.violation();
    const shouldPause = isSolved !== view.isSolved || (violation !== undefined && view.violation === undefined);
    const isPlaying = view.isPlaying && !shouldPause;
    if (!isPlaying) this.#findPauseReason = undefined;
    const timeline = { nowMs: run.nowMs, endMs: run.nowMs, trace: run.executor.time.trace() };
    const notice = shouldPause && changes.scene === undefined ? '' : view.notice;
    this.#update({
      ...view,
      ...timeline,
      violation,
      isSolved,
      isPlaying,
      notice,
      moveCount: run.moves.length,
    });
  }

  /** Replaces the current run with a new one. The current run is kept if the new one cannot be played. */
  async #load(scene: Scene, playthrough: Playthrough, changes: Partial<PlayerView> = {}): Promise<Run> {
    const loadController = new AbortController();
    this.#loadController = loadController;
    const timeoutError = new OxideError('too_large', 'This run takes too long to play in a browser');
    const watchdog = setTimeout(() => loadController.abort(timeoutError), LOAD_MS_MAX);
    // The first prelude (the lesson's setup script) is slow, since the simulator is not JIT-compiled yet. While it runs, the
    // start page already shows the servers starting.
    const showPreview = (trace: Trace): void => {
      if (scene.kind === 'opening' && this.view.scene === undefined)
        this.#update({ ...INITIAL_RUN_STATE, scene, trace });
    };
    const run = await Run.start(scene, playthrough, loadController.signal, showPreview).finally(() =>
      clearTimeout(watchdog),
    );
    await this.#closeRun();
    this.#run = run;
    this.resetIdleTimer();
    // On a tour page, only the page's script makes moves. A playthrough that goes beyond the prelude has therefore already played
    // that script.
    this.#script = scene.kind === 'tour' && playthrough.endMs > run.startMs ? { actions: [], startMs: 0 } : undefined;
    this.#showLatestState(run, { ...INITIAL_RUN_STATE, scene, violation: undefined, ...changes });
    return run;
  }

  async #closeRun(): Promise<void> {
    const run = this.#run;
    this.#run = undefined;
    this.#findPauseReason = undefined;
    await run?.close();
  }

  #withRun(task: (run: Run, scene: Scene) => Promise<void> | void, shouldShowBusy = true): Promise<void> {
    return this.#enqueue(async () => {
      if (this.#run !== undefined && this.view.scene !== undefined) await task(this.#run, this.view.scene);
    }, shouldShowBusy);
  }

  /** Runs one task at a time, since every task may advance the clock of the run. */
  #enqueue(task: () => Promise<void>, shouldShowBusy = true): Promise<void> {
    const completion = this.#queue.then(async () => {
      if (shouldShowBusy) this.#update({ isBusy: true });
      await task().catch((error: unknown) => this.#update({ isPlaying: false, notice: `${getErrorMessage(error)}.` }));
      if (shouldShowBusy) this.#update({ isBusy: false });
      for (const listener of this.#listeners) listener();
      return undefined;
    });
    this.#queue = completion;
    return completion;
  }

  #update(changes: Partial<PlayerView>): void {
    const isAnimating = this.view.isPlaying && changes.nowMs !== undefined && changes.isPlaying !== false;
    this.view = { ...this.view, ...changes };
    // A tick moves time in several slices, and is drawn once at its end.
    if (!isAnimating) for (const listener of this.#listeners) listener();
  }
}
