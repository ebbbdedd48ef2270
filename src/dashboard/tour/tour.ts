/**
 * The guided tour. It only observes the cluster. It never acts on it, and never learns which keys were pressed.
 */

import type { ClusterView } from '../../cluster/view.ts';
import { at } from '../../lib/assert.ts';
import type { Executor } from '../../script/executor.ts';
import { type Prompt, type Refusal, adaptToPause, findUnhealthyClusterPrompt } from './tour-prompts.ts';
import { type Explanation, type StepProgress, STEPS } from './tour-steps.ts';

const REFUSALS_MAX = 100;

/** One page of the tour. A page without a command is either an explanation, or says what the tour is waiting for. */
export interface TourPage extends Prompt {
  /** For example `Tour 3/10: Crash the leader`. */
  readonly title: string;
  /**
   * What {@link Tour.turnPage} will do on this page. The value is `skip` if the step has not yet reached its
   * explanation.
   */
  readonly nextAction: 'skip' | 'next' | 'finish';
}

/** Each step asks the user for an action, waits until the cluster shows its effect, and then explains what happened. */
export class Tour {
  readonly #executor: Executor;
  /** The index of the current step, or undefined while the tour is closed. */
  #stepIndex: number | undefined;
  /** The last view before the user's action. It is undefined while the preconditions of the step are not met. */
  #viewBeforeAction: ClusterView | undefined;
  /** The pages of the explanation that are still to be read. They do not change when the cluster does. */
  #pages: readonly string[] = [];
  /** The rest of the current step, if it goes on after an explanation. */
  #continueStep: Explanation['continueStep'];
  #refusals: readonly Refusal[] = [];

  /** The tour listens to the events of the cluster for as long as the cluster exists. */
  constructor(executor: Executor) {
    this.#executor = executor;
    executor.cluster.onEvent(({ atMs, node, detail }) => {
      if (detail.kind !== 'vote' || detail.rejection !== 'logBehind') return;
      this.#refusals = [...this.#refusals, { atMs, voter: node, candidate: detail.candidate }].slice(-REFUSALS_MAX);
    });
  }

  /** Starts the tour, whatever the state of the cluster. Returns false if the tour is already running. */
  open(): boolean {
    if (this.#stepIndex !== undefined) return false;
    this.#stepIndex = 0;
    return true;
  }

  leave(): void {
    this.#goToStep(STEPS.length);
  }

  /**
   * Shows the next page of the explanation. If no explanation is shown yet, the current step is skipped, together with
   * its recovery step if it has one.
   */
  turnPage(): void {
    if (this.#stepIndex === undefined) return;
    const nextIndex = this.#stepIndex + 1;
    if (this.#pages.length > 0 && !this.#isLastPageOfStep()) this.#pages = this.#pages.slice(1);
    else this.#goToStep(this.#pages.length === 0 && isRecoveryStep(nextIndex) ? nextIndex + 1 : nextIndex);
  }

  /**
   * Compares the cluster with earlier views, and returns the current page. Call it several times a second, because a
   * view contains only the newest entries.
   */
  observe(): TourPage | undefined {
    if (this.#stepIndex === undefined) return undefined;
    const view = this.#executor.cluster.view();

    const title = `Tour ${this.#stepIndex + 1}/${STEPS.length}: ${at(STEPS, this.#stepIndex).title}`;
    if (this.#pages.length === 0) {
      const progress = this.#advance(this.#stepIndex, view);
      if (!('pages' in progress)) return { ...adaptToPause(progress, this.#executor), title, nextAction: 'skip' };
      this.#pages = progress.pages;
      this.#continueStep = progress.continueStep;
    }

    const isLast = this.#stepIndex === STEPS.length - 1 && this.#isLastPageOfStep();
    return { title, text: at(this.#pages, 0), nextAction: isLast ? 'finish' : 'next' };
  }

  #isLastPageOfStep(): boolean {
    return this.#pages.length === 1 && this.#continueStep === undefined;
  }

  #advance(index: number, view: ClusterView): StepProgress {
    const step = at(STEPS, index);
    const input = { view, refusals: this.#refusals, executor: this.#executor };
    if ('checkRepair' in step) return step.checkRepair(this.#viewBeforeAction ?? view, input);

    if (this.#continueStep !== undefined) {
      const continuation = this.#continueStep(input);
      if (continuation !== undefined) return continuation;
      this.#goToStep(index);
    }

    const progress = this.#viewBeforeAction && step.checkEffect(this.#viewBeforeAction, input);
    if (progress !== undefined) {
      // The recovery step that follows compares the cluster with this view, even if the user repairs the fault while
      // still reading the explanation.
      if ('pages' in progress) this.#viewBeforeAction = view;
      return progress;
    }

    const preconditionPrompt = (step.checkPreconditions ?? findUnhealthyClusterPrompt)(input);
    this.#viewBeforeAction = preconditionPrompt === undefined ? view : undefined;
    return preconditionPrompt ?? step.introduce(input);
  }

  #goToStep(stepIndex: number): void {
    this.#stepIndex = stepIndex < STEPS.length ? stepIndex : undefined;
    this.#pages = [];
    this.#continueStep = undefined;
    if (!isRecoveryStep(stepIndex)) this.#viewBeforeAction = undefined;
  }
}

function isRecoveryStep(stepIndex: number): boolean {
  return 'checkRepair' in (STEPS[stepIndex] ?? {});
}
