/**
 * Prepares a failing run for diagnosis. The purpose of a message is inferred from the step that sent it, so the names
 * and fields that a student has chosen do not matter.
 */

import { isObject } from '../../lib/validate.ts';
import type { Entry, NodeState } from '../protocol.ts';
import { SNAPSHOT_DATA_PREFIX, formatEntries } from './safety.ts';
import type { Message, Step, LabSimulation } from './simulation.ts';

/** What a message is for. `other` covers every message that is not in Figure 2, such as a pre-vote. */
type MessagePurpose = 'vote request' | 'vote response' | 'append request' | 'append response' | 'other';

/** A message, with the step that sent it. */
export interface TracedMessage extends Message {
  readonly purpose: MessagePurpose;
  readonly sendingStep: TracedStep;
  /** The state of the sender at the end of that step. */
  readonly senderState: NodeState;
}

/** A step, with the message that it delivered. */
export interface TracedStep extends Step {
  /** The position of the step in `LabSimulation.steps`, or undefined for the first start of a node. */
  readonly position: number | undefined;
  readonly receivedMessage: TracedMessage | undefined;
}

/** The trace of a run. Its steps begin with the first start of each node. */
export interface Trace {
  readonly simulation: LabSimulation;
  readonly steps: readonly TracedStep[];
  readonly messages: readonly TracedMessage[];
}

/**
 * A hint for the student. It describes what happened at the step where a node went wrong, and lists the rules that
 * apply there. It never gives the solution.
 */
export interface Finding {
  readonly text: string;
  readonly step: TracedStep | undefined;
  /** The rules of Figure 2 that the student should read again. */
  readonly rulesToReread: readonly string[];
}

/** Looks at one step for one kind of mistake. */
export type Detector = (step: TracedStep, trace: Trace) => Finding | undefined;

/** Creates a finding. Without a step, it concerns the run as a whole. */
export function createFinding(step: TracedStep | undefined, text: string, ...rulesToReread: string[]): Finding {
  return { step, text, rulesToReread };
}

/** Runs the detectors in order, each on all steps, and returns the first finding. */
export function runDetectors(trace: Trace, detectors: readonly Detector[], steps = trace.steps): Finding | undefined {
  for (const detector of detectors) {
    for (const step of steps) {
      const finding = detector(step, trace);
      if (finding !== undefined) return finding;
    }
  }
  return undefined;
}

export function isElectionStart({ input, previousState, state }: Step): boolean {
  return (
    input.kind !== 'restart' &&
    state.role === 'candidate' &&
    state.currentTerm > previousState.currentTerm &&
    (input.kind === 'timer' || state.votedFor !== null)
  );
}

/** Whether the node became the leader in this step. */
export function isElectionWin({ previousState, state }: Step): boolean {
  return state.role === 'leader' && previousState.role !== 'leader';
}

function inferPurpose(step: TracedStep, { to }: Message): MessagePurpose {
  const { receivedMessage } = step;
  if (receivedMessage?.from === to && receivedMessage.purpose === 'vote request') return 'vote response';
  if (receivedMessage?.from === to && receivedMessage.purpose === 'append request') return 'append response';
  if (isElectionStart(step)) return 'vote request';
  const isResponse = receivedMessage?.purpose === 'other' && !isElectionWin(step);
  return step.state.role === 'leader' && !isResponse ? 'append request' : 'other';
}

/** Links each step of a run to the message that it delivered, and each message to the step that sent it. */
export function createTrace(simulation: LabSimulation): Trace {
  const messages: TracedMessage[] = [];
  const steps = [...simulation.startSteps, ...simulation.steps].map((step, i) => {
    const position = i < simulation.startSteps.length ? undefined : i - simulation.startSteps.length;
    const tracedStep = {
      ...step,
      position,
      receivedMessage: step.input.kind === 'message' ? messages[step.input.id] : undefined,
    };

    for (const message of step.sent) {
      messages[message.id] = {
        ...message,
        purpose: inferPurpose(tracedStep, message),
        sendingStep: tracedStep,
        senderState: step.state,
      };
    }
    return tracedStep;
  });
  return { simulation, steps, messages };
}

/** Returns the steps that came before a step. */
export function listEarlierSteps({ steps }: Trace, step: TracedStep): readonly TracedStep[] {
  return steps.slice(0, steps.indexOf(step));
}

/**
 * Returns a field of a message if the student has named it as Figure 2 does, apart from case and underscores. The value
 * may improve a hint, but must never decide whether a run passes.
 */
export function readMessageField(message: Message | undefined, name: string): number | boolean | undefined {
  const body: unknown = JSON.parse(message?.json ?? 'null');
  const isMatch = ([key]: [string, unknown]): boolean => key.replaceAll('_', '').toLowerCase() === name.toLowerCase();
  const value = isObject(body) ? (body[name] ?? Object.entries(body).find(isMatch)?.[1]) : undefined;
  return typeof value === 'number' || typeof value === 'boolean' ? value : undefined;
}

/**
 * Whether a message seems to carry a log entry. This is a heuristic: it looks for the entry's command among the JSON
 * values.
 */
export function hasEntry(message: Message | undefined, entry: Entry | undefined): boolean {
  if (message === undefined || entry === undefined || entry.command === null) return false;
  return [',', '}', ']'].some((end) => message.json.includes(JSON.stringify(entry.command) + end));
}

/** Whether a message seems to carry a snapshot. Its name tells that if the sender has encoded or lost the data. */
export function seemsSnapshot({ type, json }: Pick<Message, 'type' | 'json'>): boolean {
  return json.includes(SNAPSHOT_DATA_PREFIX) || /snap/i.test(type);
}

/** Whether the first log is at least as up-to-date as the second (§5.4.1). */
export function isUpToDate({ log: first }: NodeState, { log: second }: NodeState): boolean {
  return ((first.at(-1)?.term ?? 0) - (second.at(-1)?.term ?? 0) || first.length - second.length) >= 0;
}

/** Formats a log, or the end of a long one, such as `[a¹ b²]`. */
export function formatLog(state: Pick<NodeState, 'log' | 'snapshot'>): string {
  const items = formatEntries(state);
  return `[${items.length > 8 ? '… ' : ''}${items.slice(-8).join(' ')}]`;
}

/** Formats the ids of nodes, such as `n1 and n3`. */
export function formatNodes(ids: Iterable<number>): string {
  const names = [...ids].toSorted((a, b) => a - b).map((id) => `n${id}`);
  return names.join(', ').replace(/, (?=\w+$)/, ' and ');
}
