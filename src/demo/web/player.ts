/**
 * The state of the page and all that a student can do with it, without any DOM. The player owns no clock: its owner calls
 * `tick` for every animation frame while it plays, so a paused page does no work at all.
 */
import { at } from '../../lib/assert.ts';
import { getErrorMessage, OxideError } from '../../lib/errors.ts';
import { type Action, formatAction } from '../../sim/script/action.ts';
import { describeOutcome } from '../../sim/script/script.ts';
import type { Trace, Violation } from '../../sim/time-travel/trace.ts';
import { parseAction, parseGoals } from '../lessons/lesson.ts';
import { isLevel } from '../lessons/level.ts';
import { findRuleEffect } from '../lessons/rule-effect.ts';
import { commentOnPause, QUIET_REASON, watchForPause } from '../lessons/pauses.ts';
import { chooseSpeed, DEFAULT_SPEED, findFrameIndex, isNotable } from './pace.ts';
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
   * The scene is undefined until the first one is open. It is also undefined if a link cannot be opened, and `notice` then says
   * why.
   */
  readonly scene: Scene | undefined;
  readonly trace: Trace;
  readonly violation: Violation | undefined;
  /** The moment that is shown, and the latest one that the run has reached. */
  readonly nowMs: number;
  readonly endMs: number;
  readonly speed: number;
  readonly isPlaying: boolean;
  readonly isBusy: boolean;
  readonly isSolved: boolean;
  /** Whether the student made the moves, instead of opening a link with them. */
  readonly isOwnRun: boolean;
  readonly moveCount: number;
  /** The number of hints shown. Beyond the hints of the level, it counts the steps of the solution that were shown. */
  readonly hintCount: number;
  /** The key of the student's prediction. */
  readonly answer: string | undefined;
  /** Says why time has stopped or why a move was rejected, or gives the level's feedback on the moves so far. */
  readonly notice: string;
  /** How the latest request or change of the student ended. */
  readonly response: string;
}

/** The page pauses after this much real time without input. */
export const IDLE_MS = 60_000;
/**
 * This notice follows a move while time is paused, because a request, a restart or a delivery has no visible effect until time
 * runs.
 */
export const PAUSED_NOTICE = 'Time is paused. Let it run to see what follows.';
/** A replay that takes more real time than this is aborted. */
const LOAD_MS_MAX = 30_000;
/** A slow animation frame counts as no more real time than this. */
const TICK_MS_MAX = 100;
/** The speed is chosen again after this much virtual time, which is less than any message takes. */
const SLICE_MS = 1.5;
const SPEED_MIN = DEFAULT_SPEED / 8;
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
  /** The steps of a tour page that are still to be played, and when the first of them began. */
  #script: { readonly actions: readonly Action[]; readonly sinceMs: number } | undefined;
  #idleMs = 0;

  /** Calls the listener after each change of {@link view}. Returns a function that stops that. */
  readonly subscribe = (listener: () => void): (() => void) => {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  };

  /** Opens what the fragment of an address names. Like all methods, it reports a failure in the view and does not reject. */
  open(fragment: string, mayAutoplay = true): Promise<void> {
    this.#loadController.abort(new OxideError('closed', 'Another page was opened'));
    return this.#enqueue(async () => {
      try {
        const { scene, shared } = await parseAddress(fragment);
        const isPlaying = mayAutoplay && shared === undefined && scene.lesson.isRunning === true;
        const isOwnRun = shared === undefined;
        await this.#load(scene, shared ?? EMPTY_PLAYTHROUGH, {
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

  /** Restarts the scene, with the level's rule switched off again. The hints and the prediction are kept. */
  reset(): Promise<void> {
    return this.#withRun(async (_, { address }) => {
      const { scene, shared } = await parseAddress(address);
      await this.#load(
        scene,
        shared ?? EMPTY_PLAYTHROUGH,
        scene.kind === 'tour' ? { answer: undefined } : {},
      );
    });
  }

  /** Carries out a command at the moment that is shown. In the past, this discards what followed. */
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
      this.#showPresent(run, { isPlaying, notice: isPlaying ? '' : PAUSED_NOTICE });
    });
  }

  undo(): Promise<void> {
    return this.#withRun(async ({ moves }, scene) => {
      const last = moves.at(-1);
      if (last === undefined) throw new OxideError('bad_request', 'There is no move to undo');
      const playthrough = { moves: moves.slice(0, -1), endMs: last.atMs };
      await this.#load(scene, playthrough, { notice: `Undone: \`${last.text}\`` });
    });
  }

  /** Records a prediction. A page of the tour then plays its solution, which shows the answer. */
  predict(answer: string | undefined): Promise<void> {
    return this.#withRun((run, { kind, lesson }) => {
      if (this.view.answer !== undefined || this.view.isSolved || this.#script !== undefined) return;
      if (kind !== 'tour') return this.#update({ answer });
      this.#script = { actions: lesson.solution.map(parseAction), sinceMs: run.nowMs };
      this.#showPresent(run, { answer, isPlaying: true });
    });
  }

  /** Shows the next hint. After the last one it starts again and plays the solution, one more move each time. */
  hint(): Promise<void> {
    return this.#withRun(async (_, scene) => {
      const { hints, solution } = scene.lesson;
      const hintCount = this.view.hintCount + 1;
      if (hintCount <= hints.length || solution.length === 0) return this.#update({ hintCount, notice: '' });
      const run = await this.#load((await parseAddress(scene.address)).scene, EMPTY_PLAYTHROUGH, {
        hintCount,
      });
      const isOver = (): boolean => this.#meetsGoals(run, scene);
      for (const action of [...solution, 'run 3s'].map(parseAction)) {
        if (isOver() || (action.kind !== 'runFor' && run.moves.length >= hintCount - hints.length)) break;
        if (action.kind !== 'runFor') await this.#perform(run, action);
        else
          await run.advance(
            action.ms,
            () => isOver() || (action.until !== undefined && run.executor.holds(action.until)),
          );
      }
      const moves = run.moves.map(({ text }) => `\`${text}\``).join(', ');
      this.#showPresent(run, { notice: `The solution begins: ${moves}.` });
    });
  }

  /** Repeats the moves with the level's rule on, and shows the first moment at which that makes a difference. */
  replayWithRuleOn(): Promise<void> {
    return this.#withRun(async ({ moves, nowMs, executor }, scene) => {
      if (!isLevel(scene.lesson)) return;
      const ruleEffect = await findRuleEffect(scene.lesson, moves, executor);
      const endMs = Math.max(nowMs, ruleEffect?.atMs ?? 0) + EVENT_MARGIN_MS;
      const notice = `**With the rule on:** ${ruleEffect?.text ?? 'no single step explains the difference. Step through the run to compare it.'}`;
      await this.#load(switchRuleOn(scene), { moves, endMs }, { notice, isOwnRun: false });
      // A move made at a pause comes `EVENT_MARGIN_MS` after its event. The view stops before that move, which would hide what the
      // notice describes.
      if (ruleEffect !== undefined)
        this.#update({ nowMs: Math.min(this.view.endMs, ruleEffect.atMs + EVENT_MARGIN_MS / 2) });
    });
  }

  /** Returns the fragment of a link that opens this scene with this run, or undefined if there is none. */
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
    this.noteInput();
    this.#update(isPlaying ? { isPlaying, notice: '' } : { isPlaying });
  }

  readonly setSpeed = (speed: number): void => {
    this.#update({ speed: Math.max(SPEED_MIN, Math.min(1, speed)) });
  };

  /** Tells the player that the user is active, which postpones the pause after `IDLE_MS`. */
  noteInput(): void {
    this.#idleMs = 0;
  }

  /** Pauses, and shows an earlier moment. That is only a lookup in the trace. */
  seek(atMs: number): void {
    const { trace, endMs } = this.view;
    this.#update({ isPlaying: false, nowMs: Math.max(trace[0]?.atMs ?? 0, Math.min(endMs, atMs)) });
  }

  /** Goes to the next or the previous frame in which more happens than heartbeats. */
  step(direction: -1 | 1): Promise<void> {
    return this.#withRun(async (run, scene) => {
      const { nowMs, endMs } = this.view;
      const findStopMs = (): number | undefined => {
        const trace = run.executor.time.trace();
        for (let i = findFrameIndex(trace, nowMs); i >= 0 && i < trace.length; i += direction) {
          const frame = at(trace, i);
          const isBeyond = direction === 1 ? frame.atMs > nowMs : frame.atMs < nowMs - 2 * EVENT_MARGIN_MS;
          if (isBeyond && isNotable(frame, trace[i - 1])) return frame.atMs + EVENT_MARGIN_MS;
        }
        return undefined;
      };
      const stopMs = findStopMs();
      if (direction === -1 || stopMs !== undefined) return this.seek(stopMs ?? 0);
      this.#update({ nowMs: endMs, notice: '' });
      if (scene.kind === 'tour' && !this.view.isSolved) return this.#advance(run, scene, SLICE_MS);
      const isFound = await run.advance(STEP_MS_MAX, () => findStopMs() !== undefined);
      this.#showPresent(run, {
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
      for (let leftMs = Math.min(elapsedMs, TICK_MS_MAX); leftMs > 0.01 && this.view.isPlaying;) {
        const speed = chooseSpeed(this.view.trace, this.view.nowMs, this.view.speed);
        const ms = Math.min(leftMs * speed, Math.max(SLICE_MS, speed * 10));
        leftMs = performance.now() > deadlineMs ? 0 : leftMs - ms / speed;
        await this.#advance(run, scene, ms);
      }
    }, false);
  }

  async close(): Promise<void> {
    this.#loadController.abort(new OxideError('closed', 'The page was closed'));
    await this.#enqueue(() => this.#closeRun());
  }

  /** Moves on through the recorded past, or simulates a little more of the present. */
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
    this.#showPresent(
      run,
      reason === undefined ? {} : { isPlaying: false, notice: this.#describePause(run, scene, reason) },
    );
  }

  async #advanceScript(run: Run, { lesson }: Scene, ms: number): Promise<void> {
    if (this.#script === undefined && lesson.question !== undefined)
      return this.#update({ isPlaying: false, notice: 'Choose an answer first.' });
    this.#script ??= { actions: lesson.solution.map(parseAction), sinceMs: run.nowMs };
    const [action, ...actions] = this.#script.actions;
    if (action?.kind === 'runFor') {
      const leftMs = this.#script.sinceMs + action.ms - run.nowMs;
      const isDone = await run.advance(
        Math.min(ms, leftMs),
        () => action.until !== undefined && run.executor.holds(action.until),
      );
      if (!isDone && leftMs > ms) return this.#showPresent(run);
    } else if (action !== undefined) await this.#perform(run, action);
    this.#script = { actions, sinceMs: run.nowMs };
    this.#showPresent(run);
  }

  async #perform(run: Run, action: Action): Promise<void> {
    const { result } = await run.move(action);
    this.#findPauseReason = undefined;
    if (action.kind !== 'request' && action.kind !== 'change') return;
    const report = (outcome: string): void => {
      if (this.#run === run) this.#update({ response: `\`${formatAction(action)}\` → ${outcome}` });
    };
    report(action.kind === 'request' ? 'sent, no response yet' : 'waiting');
    void describeOutcome(result).then((end) =>
      report(end.startsWith('unknown') ? 'no response, so it may or may not take effect' : end),
    );
  }

  /** Returns the level's feedback on the moves if there is any, and otherwise the generic reason for the pause. */
  #describePause({ executor, moves }: Run, { lesson }: Scene, reason: string): string {
    if (!isLevel(lesson) || this.view.isSolved || moves.length === 0) return reason;
    return commentOnPause(lesson, executor, moves, reason);
  }

  #meetsGoals({ executor }: Run, { lesson }: Scene): boolean {
    return lesson.goals.length > 0 && parseGoals(lesson).every((goal) => executor.holds(goal));
  }

  /** Publishes the newest state of the run. Time stops when the scene is solved or a safety property is violated. */
  #showPresent(run: Run, changes: Partial<PlayerView> = {}): void {
    const view = { ...this.view, ...changes };
    const { scene } = view;
    if (scene === undefined) return;
    const { solution, question } = scene.lesson;
    const isTourDone =
      this.#script?.actions.length === 0 || (solution.length === 0 && question === undefined);
    const isSolved = view.isSolved || (scene.kind === 'tour' ? isTourDone : this.#meetsGoals(run, scene));
    const violation = run.executor.time.violation();
    const hasEnded = isSolved !== view.isSolved || (violation !== undefined && view.violation === undefined);
    const isPlaying = view.isPlaying && !hasEnded;
    if (!isPlaying) this.#findPauseReason = undefined;
    const times = { nowMs: run.nowMs, endMs: run.nowMs, trace: run.executor.time.trace() };
    const notice = hasEnded && changes.scene === undefined ? '' : view.notice;
    this.#update({ ...view, ...times, violation, isSolved, isPlaying, notice, moveCount: run.moves.length });
  }

  /** Replaces the run. The old run stays if the new one cannot be played. */
  async #load(scene: Scene, playthrough: Playthrough, changes: Partial<PlayerView> = {}): Promise<Run> {
    const loadController = new AbortController();
    this.#loadController = loadController;
    const timeoutError = new OxideError('too_large', 'This run takes too long to play in a browser');
    const watchdog = setTimeout(() => loadController.abort(timeoutError), LOAD_MS_MAX);
    // The first prelude is slow, since its code is not compiled yet. A visitor sees the new servers in the meantime.
    const preview = (trace: Trace): void => {
      if (scene.kind === 'opening' && this.view.scene === undefined)
        this.#update({ ...INITIAL_RUN_STATE, scene, trace });
    };
    const run = await Run.start(scene, playthrough, loadController.signal, preview).finally(() =>
      clearTimeout(watchdog),
    );
    await this.#closeRun();
    this.#run = run;
    this.noteInput();
    // In the tour, only the script of the page makes moves, so a run that has advanced has already finished that script.
    this.#script =
      scene.kind === 'tour' && playthrough.endMs > run.startMs ? { actions: [], sinceMs: 0 } : undefined;
    this.#showPresent(run, { ...INITIAL_RUN_STATE, scene, violation: undefined, ...changes });
    return run;
  }

  async #closeRun(): Promise<void> {
    const run = this.#run;
    this.#run = undefined;
    this.#findPauseReason = undefined;
    await run?.close();
  }

  #withRun(work: (run: Run, scene: Scene) => Promise<void> | void, showsBusy = true): Promise<void> {
    return this.#enqueue(async () => {
      if (this.#run !== undefined && this.view.scene !== undefined) await work(this.#run, this.view.scene);
    }, showsBusy);
  }

  /** Runs one piece of work at a time, since each of them moves the clock of the run. */
  #enqueue(work: () => Promise<void>, showsBusy = true): Promise<void> {
    const done = this.#queue.then(async () => {
      if (showsBusy) this.#update({ isBusy: true });
      await work().catch((error: unknown) =>
        this.#update({ isPlaying: false, notice: `${getErrorMessage(error)}.` }),
      );
      if (showsBusy) this.#update({ isBusy: false });
      for (const listener of this.#listeners) listener();
      return undefined;
    });
    this.#queue = done;
    return done;
  }

  #update(changes: Partial<PlayerView>): void {
    const isAnimating = this.view.isPlaying && changes.nowMs !== undefined && changes.isPlaying !== false;
    this.view = { ...this.view, ...changes };
    // A tick moves time in several slices, and is drawn once at its end.
    if (!isAnimating) for (const listener of this.#listeners) listener();
  }
}
