/**
 * Draws the steps of a failing run as a space-time diagram in text, with a lane for each node and a row for each step.
 * In this file, the position of a step is its index in `Failure.steps`.
 */

import { unreachable } from '../../lib/assert.ts';
import { formatCount } from '../../lib/units.ts';
import { type Language, spell } from '../languages.ts';
import type { Failure, NodeState, SentMessage, FailureStep } from '../protocol.ts';
import { LIVENESS_DEFINITIONS } from '../search/safety.ts';
import {
  describeCrash,
  describeStateMachineCalls,
  formatLog,
  formatMessage,
  type Line,
  wrapLine,
} from './report-text.ts';

/** A run of at most this many steps is shown in full. */
const FULL_RUN_STEPS_MAX = 12;
/** In a run of more steps than this, routine replication is summarized. */
const DETAILED_RUN_STEPS_MAX = 50;
/**
 * Limits an excerpt of a long run. Until the excerpt has this many steps, it includes every step that is not idle.
 * After that it includes only steps that change a node's state. It ends after this many state changes.
 */
const EXCERPT_STEPS = 5;
/** A gap of at most this many steps between excerpts is shown in full, because omitting it would save no lines. */
const SHOWN_GAP_STEPS_MAX = 2;
const PRINTED_LINES_MAX = 8;
const LANE_WIDTH = 4;
const LABEL_WIDTH = 7;

/** Returns the diagram in lines of at most `width` columns. */
export function drawDiagram(failure: Failure, width: number): readonly Line[] {
  return new Diagram(failure, width).draw();
}

class Diagram {
  readonly #failure: Failure;
  readonly #width: number;
  readonly #lines: Line[] = [];
  /**
   * All messages by id, each with the position of the step that sent it. A message that a constructor sent has the
   * position -1.
   */
  readonly #messages = new Map<number, SentMessage & { readonly position: number }>();

  constructor(failure: Failure, width: number) {
    this.#failure = failure;
    this.#width = width;
    for (const [i, { sent }] of [...failure.start, ...failure.steps].entries()) {
      const position = Math.max(-1, i - failure.start.length);
      for (const message of sent) this.#messages.set(message.id, { ...message, position });
    }
  }

  draw(): readonly Line[] {
    const { start, steps, end } = this.#failure;
    const names = end.map(({ node }) => `n${node}`.padEnd(LANE_WIDTH)).join('');
    const startsWithOutput = start.filter(({ printed }) => printed.length > 0);
    if (steps.length + startsWithOutput.length > 0) {
      this.#lines.push({ text: `${'step'.padStart(LABEL_WIDTH)}  ${names}`, style: 'heading' });
    }
    for (const { node, printed } of startsWithOutput) {
      this.#addRow('', this.#drawLanes(node), 'starts');
      this.#addConsoleOutput(printed);
    }

    const faultFreeStartPosition = steps.findIndex(({ atMs }) => atMs !== undefined);
    const adversaryStepCount = faultFreeStartPosition === -1 ? steps.length : faultFreeStartPosition;
    for (let position = 0; position < adversaryStepCount;) {
      const electionEnd = adversaryStepCount > FULL_RUN_STEPS_MAX ? this.#findElectionEnd(position) : undefined;
      const seriesEnd = this.#findSeriesEnd(position, adversaryStepCount);
      if (electionEnd !== undefined) this.#addElection(position, electionEnd);
      else if (seriesEnd === undefined) this.#addStep(position);
      else this.#addSeries(position, seriesEnd);
      position = (electionEnd ?? seriesEnd ?? position) + 1;
    }

    if (faultFreeStartPosition !== -1) this.#addFaultFreePhase(faultFreeStartPosition);
    else if (steps.length === 0) this.#addRemark('The nodes start, and nothing else happens.');
    else this.#addRemark('Messages that are not shown have not arrived.');
    return this.#lines;
  }

  /**
   * Returns the position of the last step of the election that begins at `first`, so that the election can be collapsed
   * into one row. Returns undefined if no election begins there, or if its individual steps matter.
   */
  #findElectionEnd(first: number): number | undefined {
    const { steps, cause } = this.#failure;
    if (steps[first]?.input.kind !== 'timer') return undefined;
    // The last step shows the violation, and is never collapsed.
    for (const [offset, { node, input, state, printed, atMs }] of steps.slice(first, -1).entries()) {
      const position = first + offset;
      const previousState = this.#findStateBefore(node, position);
      const isOrdinary = input.kind === 'timer' || (input.kind === 'message' && !input.isRepeated);
      if (!isOrdinary || printed.length > 0 || atMs !== undefined || position === cause?.step) break;
      if (state.role === 'leader' && previousState?.role !== 'leader') return offset > 1 ? position : undefined;
      if (previousState?.role === 'leader' && state.role === 'leader') break;
      if (listChanges(previousState, state).some((change) => /^(?:log|commitIndex)/.test(change))) break;
    }
    return undefined;
  }

  #addElection(first: number, last: number): void {
    const { steps, end } = this.#failure;
    const step = steps[last];
    if (step === undefined) return;

    const { node, state } = step;
    const voters = end.flatMap((other) => {
      const { votedFor, currentTerm } = this.#findStateBefore(other.node, last) ?? {};
      return other.node !== node && votedFor === node && currentTerm === state.currentTerm ? other.node : [];
    });
    const votersText = voters.length > 0 ? ` by ${new Intl.ListFormat('en').format(voters.map((id) => `n${id}`))}` : '';
    this.#addRow(
      `${first + 1}–${last + 1}`,
      this.#drawLanes(node),
      `is elected in term ${state.currentTerm}${votersText}`,
    );

    for (const { node: id } of end.filter((other) => !voters.includes(other.node))) {
      const allChanges = listChanges(
        this.#findStateBefore(id, first),
        this.#findStateBefore(id, last + 1),
        this.#failure.language,
      );
      const changes = id === node ? allChanges.filter((change) => change.startsWith('log')) : allChanges;
      if (changes.length > 0) this.#addDetail(`→ n${id}: ${changes.join(', ')}`, 'change');
    }
  }

  /**
   * Returns the position of the last step in a series that begins at `first` and can share a row. A series consists of
   * commands, or, in a very long run, of steps in which no role or term changes. It ends before the cause and before
   * the final steps.
   */
  #findSeriesEnd(first: number, stepCount: number): number | undefined {
    const { steps, cause } = this.#failure;
    const isRoutine = ({ node, input, state }: FailureStep, position: number): boolean => {
      if (position === cause?.step || position >= stepCount - 1 || input.kind === 'restart') return false;
      if (input.kind === 'snapshot' || input.kind === 'read') return false;
      if (steps[first]?.input.kind === 'command') return input.kind === 'command' && node === steps[first].node;
      if (stepCount <= DETAILED_RUN_STEPS_MAX || position >= stepCount - EXCERPT_STEPS) return false;
      const previousState = this.#findStateBefore(node, position);
      return (
        input.kind !== 'command' &&
        state.role === previousState?.role &&
        state.currentTerm === previousState.currentTerm
      );
    };
    const end = steps.findIndex((step, position) => position >= first && !isRoutine(step, position));
    return end - first >= EXCERPT_STEPS ? end - 1 : undefined;
  }

  #addSeries(first: number, last: number): void {
    const steps = this.#failure.steps.slice(first, last + 1);
    this.#addRow(`${first + 1}–${last + 1}`, this.#drawLanes(), this.#countInputs(steps));
    for (const { node } of this.#failure.end) {
      const changes = listChanges(
        this.#findStateBefore(node, first),
        this.#findStateBefore(node, last + 1),
        this.#failure.language,
      );
      if (changes.length > 0) this.#addDetail(`→ n${node}: ${changes.join(', ')}`, 'change');
    }
    this.#addConsoleOutput(steps.flatMap(({ printed }) => printed));
  }

  /**
   * The fault-free phase at the end of a run may have thousands of steps, of which only an excerpt and a summary are
   * shown.
   */
  #addFaultFreePhase(first: number): void {
    const { steps, end, cause, property } = this.#failure;
    const downNodesText = end.flatMap(({ node, isDown }) => (isDown ? ` n${node} is down.` : [])).join('');
    const introText = first > 0 ? 'Messages that have not arrived are lost. From here on' : 'In this run';
    this.#addRemark(`${introText}, the network is reliable and all nodes share one clock.${downNodesText}`);

    const commandPosition = steps.findIndex(({ input }, position) => position >= first && input.kind === 'command');
    const shownPositions = new Set([
      first,
      ...this.#selectExcerpt(first),
      ...this.#selectExcerpt(Math.max(first, commandPosition)),
    ]);
    if (cause?.step !== undefined && cause.step >= first) shownPositions.add(cause.step);
    const isViolatedByLastStep = !Object.hasOwn(LIVENESS_DEFINITIONS, property);
    if (isViolatedByLastStep) shownPositions.add(steps.length - 1);

    let nextPosition = first;
    let isComplete = true;
    for (const position of [...[...shownPositions].toSorted((a, b) => a - b), steps.length]) {
      const gap = position - nextPosition;
      if (gap > SHOWN_GAP_STEPS_MAX) {
        this.#addRow('⋮', this.#drawLanes(), formatCount(gap, 'more step'), 'faint');
        nextPosition = position;
        isComplete = false;
      }
      while (nextPosition <= position) this.#addStep(nextPosition++);
    }

    const seconds = ((steps.at(-1)?.atMs ?? 0) / 1000).toFixed(1);
    if (!isComplete) this.#addRemark(`In ${seconds} s of virtual time: ${this.#countInputs(steps.slice(first))}.`);
  }

  /**
   * Returns the positions of the steps in an excerpt that begins at `first`. The excerpt omits idle steps, which are
   * timer events that send nothing and change no state.
   */
  #selectExcerpt(first: number): readonly number[] {
    const selected: number[] = [];
    const states = new Map(this.#failure.end.map(({ node }) => [node, this.#findStateBefore(node, first)]));
    let changeCount = 0;
    for (const [offset, { node, input, state, sent }] of this.#failure.steps.slice(first).entries()) {
      const isChange = listChanges(states.get(node), state).length > 0;
      const isIdle = input.kind === 'timer' && sent.length === 0;
      states.set(node, state);
      if (isChange || (!isIdle && selected.length < EXCERPT_STEPS)) selected.push(first + offset);
      if (isChange && ++changeCount === EXCERPT_STEPS) break;
    }
    return selected;
  }

  #countInputs(steps: readonly FailureStep[]): string {
    const counts = new Map<string, number>();
    for (const { input } of steps) {
      const type = input.kind === 'message' ? this.#messages.get(input.id)?.type : undefined;
      const name = input.kind === 'timer' ? `timer "${input.name}"` : (type ?? input.kind);
      counts.set(name, (counts.get(name) ?? 0) + 1);
    }
    const mostFrequentInputs = [...counts].toSorted((a, b) => b[1] - a[1]).slice(0, 6);
    return mostFrequentInputs.map(([name, count]) => `${count.toLocaleString('en')}\u00a0×\u00a0${name}`).join(', ');
  }

  #addStep(position: number): void {
    const { steps, cause, error } = this.#failure;
    const step = steps[position];
    if (step === undefined) return;

    const { node, input, state, sent, printed, atMs } = step;
    const isCause = position === cause?.step;
    const from = input.kind === 'message' ? this.#messages.get(input.id)?.from : undefined;
    const time = atMs === undefined ? '' : `${Math.round(atMs)} ms: `;
    const label = `${isCause ? '» ' : ''}${position + 1}`;
    const text = time + this.#describeInput(step, position);
    this.#addRow(label, this.#drawLanes(node, from), text, isCause ? 'cause' : undefined);
    this.#addConsoleOutput(printed);

    const changes = listChanges(this.#findStateBefore(node, position), state, this.#failure.language);
    changes.push(...describeStateMachineCalls(step));
    const nextInput = steps[position + 1]?.input;
    if (nextInput?.kind === 'restart' && nextInput.cutAfter !== undefined) changes.push('does not finish this step');
    if (error !== undefined && position === steps.length - 1) changes.push('stops with the error below');
    if (changes.length === 0 && sent.length === 0 && (isCause || input.kind === 'timer')) {
      changes.push('no change, and nothing is sent');
    }
    if (changes.length > 0) this.#addDetail(`→ ${changes.join(', ')}`, 'change');

    // A message that never arrives has no row of its own. If this step is the cause of the failure, that message may be
    // the mistake, so it is shown here.
    const receivers = from === undefined ? this.#failure.nodes : [from];
    const message = isCause ? sent.find(({ to }) => receivers.includes(to)) : undefined;
    const receiver = from === undefined ? `n${message?.to} ` : '';
    if (message !== undefined) this.#addDetail(`→ sends ${receiver}${formatMessage(message)}`, 'change');
  }

  #describeInput({ input, atMs }: FailureStep, position: number): string {
    switch (input.kind) {
      case 'timer':
        return input.earlierName === undefined
          ? `timer "${input.name}" fires`
          : `timer "${input.earlierName}" fires, and then "${input.name}"`;
      case 'command':
        return `a client sends the command ${input.command}${input.isRepeated ? ' again' : ''}`;
      case 'snapshot':
        return `the state machine offers "${input.data}", a snapshot up to index ${input.index}`;
      case 'read':
        return `a client sends read ${input.id}`;
      case 'restart':
        return spell(describeCrash(input), this.#failure.language);
      case 'message': {
        const message = this.#messages.get(input.id);
        if (message === undefined) return 'a message';
        const isLate = atMs === undefined && message.position >= 0 && message.position < position - 2;
        const origin = isLate ? ` (sent\u00a0in\u00a0step\u00a0${message.position + 1})` : '';
        return `${input.isRepeated ? 'again: ' : ''}${formatMessage(message)}${origin}`;
      }
      default:
        return unreachable(input);
    }
  }

  #findStateBefore(node: number, position: number): NodeState | undefined {
    const { start, steps } = this.#failure;
    const previousStep = steps.slice(0, position).findLast((step) => step.node === node);
    return (previousStep ?? start.find((each) => each.node === node))?.state;
  }

  /** Draws the lanes of one row: an arrow between two nodes, a dot on one node, or only the vertical lines. */
  #drawLanes(to = 0, from = to): string {
    const headColumn = (to - 1) * LANE_WIDTH;
    const tailColumn = (from - 1) * LANE_WIDTH;
    const length = (this.#failure.end.length - 1) * LANE_WIDTH + 1;
    return Array.from({ length }, (_, x) => {
      if (x === headColumn && x === tailColumn) return '●';
      if (x === headColumn) return headColumn > tailColumn ? '▶' : '◀';
      if (x === tailColumn) return '○';
      if (x > Math.min(headColumn, tailColumn) && x < Math.max(headColumn, tailColumn)) return '─';
      return x % LANE_WIDTH === 0 ? '│' : ' ';
    }).join('');
  }

  #addRow(label: string, lanes: string, text: string, style?: Line['style'], indent = ''): void {
    const margin = `${label.padStart(LABEL_WIDTH)}  ${lanes}  ${indent}`;
    const hangingMargin = `${' '.repeat(LABEL_WIDTH)}  ${this.#drawLanes()}    ${indent}`;
    this.#lines.push(...wrapLine({ margin, text, style }, this.#width, hangingMargin));
  }

  #addDetail(text: string, style: Line['style']): void {
    this.#addRow('', this.#drawLanes(), text, style, '  ');
  }

  #addConsoleOutput(printed: readonly string[]): void {
    const label = spell('console', this.#failure.language);
    for (const text of printed.slice(0, PRINTED_LINES_MAX)) this.#addDetail(`${label}: ${text}`, 'faint');
    const restCount = printed.length - PRINTED_LINES_MAX;
    if (restCount > 0) this.#addDetail(`${label}: and ${formatCount(restCount, 'more line')}`, 'faint');
  }

  #addRemark(text: string): void {
    this.#lines.push(...wrapLine({ margin: '  ', text }, this.#width));
  }
}

/** Lists the fields that differ, with their new values. */
export function listChanges(
  before: NodeState | undefined,
  after: NodeState | undefined,
  language?: Language,
): string[] {
  if (before === undefined || after === undefined) return [];
  const oldFields = describeFields(before);
  const changes = describeFields(after).filter((text, i) => text !== oldFields[i]);
  const matchIndexChanges = Object.entries(after.role === 'leader' ? (after.matchIndex ?? {}) : {})
    .filter(([peer, index]) => index !== (before.role === 'leader' ? (before.matchIndex?.[Number(peer)] ?? 0) : 0))
    .map(([peer, index]) => `matchIndex[n${peer}] ${index}`);
  return [...changes, ...matchIndexChanges].map((text) => spell(text, language));
}

function describeFields(state: NodeState): readonly string[] {
  const { role, currentTerm, votedFor, commitIndex } = state;
  return [
    role,
    `term ${currentTerm}`,
    `votedFor ${votedFor === null ? 'null' : `n${votedFor}`}`,
    `log ${formatLog(state)}`,
    `commitIndex ${commitIndex}`,
  ];
}
