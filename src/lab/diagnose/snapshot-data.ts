/**
 * Follows the data of a snapshot from a node that loads it wrongly, back through writes and messages, to the step that
 * lost it or parted it from its index. Students design their writes and messages, so these are searched as text. If
 * the text does not decide between two steps, the finding marks neither.
 */

import { at } from '../../lib/assert.ts';
import { truncateAndSanitize } from '../load/code-error.ts';
import { type Property, SNAPSHOT_DATA_PREFIX, type Violation } from '../search/safety.ts';
import {
  type Detector,
  type Finding,
  type Trace,
  type TracedStep,
  createFinding,
  listEarlierSteps,
} from '../search/trace.ts';
import { OPTIONAL_RULES, RULES } from './figure2.ts';
import {
  findLastLoad,
  findRestoredData,
  getSnapshotIndex,
  hasNewSnapshot,
  inferIndexOffset,
  receivesSnapshot,
} from './snapshot-steps.ts';

/** The properties that a wrong state machine can break. */
const STATE_MACHINE_PROPERTIES: ReadonlySet<Property> = new Set([
  'Apply in order',
  'Snapshot is true',
  'Reads are fresh',
  'Commands are applied',
  'No exception',
]);

const DATA_PATTERN = new RegExp(String.raw`${SNAPSHOT_DATA_PREFIX}(?:\d+ commands|[\w+]+)`, 'g');
/** Matches a text or a list of bytes that is long enough to hold the data of a snapshot in some encoding. */
const LONG_VALUE_PATTERN = /[\w+/=% ]{13,}|(?:\d{1,3},){12}/g;
/** Matches a whole number in JSON, with the key before it if there is one. */
const NUMBER_PATTERN = /(?:(\w{1,40})\\*":\s*)?(-?\b\d+\b)/g;

interface Write {
  readonly step: TracedStep;
  readonly json: string;
}

function listCommands({ simulation }: Trace, start: number, end: number): readonly string[] {
  return simulation.safety.committed.slice(start, end).flatMap(({ entry }) => entry.command ?? []);
}

/** Returns how many commands the data holds beyond those up to `index`. Data that nobody has offered holds none. */
function countSurplus(trace: Trace, data: string, index: number): number {
  return (trace.simulation.safety.listSnapshotCommands(data)?.length ?? 0) - listCommands(trace, 0, index).length;
}

function listData(json: string): readonly string[] {
  return json.match(DATA_PATTERN) ?? [];
}

function showsData(trace: Trace, json: string, index: number): boolean {
  return listData(json).some((data) => countSurplus(trace, data, index) >= 0);
}

function mayHaveEncodedData(json: string): boolean {
  const longValues = json.match(LONG_VALUE_PATTERN) ?? [];
  return listData(json).length === 0 && longValues.some((value) => !/^[a-z_]+$/i.test(value));
}

/** Whether a write or a message certainly lacks the data of the snapshot up to `index`. */
function lacksData(trace: Trace, json: string, index: number): boolean {
  return !showsData(trace, json, index) && !mayHaveEncodedData(json);
}

/** Whether a write or a message has a number that may stand for `index`. */
export function mayHaveIndex(trace: Trace, json: string, index: number): boolean {
  const offset = inferIndexOffset(trace.messages.find(({ purpose }) => purpose === 'vote request'));
  const values = offset === undefined ? [index, index - 1] : [index - offset];
  const numbers = [...json.replaceAll(DATA_PATTERN, '').matchAll(NUMBER_PATTERN)];
  return numbers.some(
    ([, key = '', value]) => !/term|vote|command|commit|round/i.test(key) && values.includes(Number(value)),
  );
}

function listOwnSteps(trace: Trace, step: TracedStep): readonly TracedStep[] {
  return [...listEarlierSteps(trace, step).filter(({ node }) => node === step.node), step];
}

/** Returns the writes from the step in which a node got its snapshot to the last that outlasts a crash before `step`. */
export function listWrites(trace: Trace, step: TracedStep): readonly Write[] {
  const ownSteps = listOwnSteps(trace, step).slice(0, -1);
  const origin = ownSteps.findLastIndex(hasNewSnapshot);
  if (origin < 0) return [];
  const writes = ownSteps
    .slice(origin)
    .flatMap((each) =>
      each.effects.flatMap((effect) => (effect.kind === 'persist' ? { step: each, json: effect.json } : [])),
    );
  return writes.slice(0, writes.findLastIndex(({ json }) => json === step.previousSavedState) + 1);
}

/**
 * If the disk lacks the data or the index of a node's snapshot before `step`, finds the write since which it does.
 *
 * @param consequence the sentence that ends the finding
 */
export function findIncompleteWrite(trace: Trace, step: TracedStep, consequence: string): Finding | undefined {
  const index = getSnapshotIndex(step.previousState);
  // A node may persist the first index after its snapshot instead.
  const lacksIndex = (json: string): boolean =>
    !mayHaveIndex(trace, json, index) && !mayHaveIndex(trace, json, index + 1) && !mayHaveEncodedData(json);
  const writes = listWrites(trace, step);
  const completeCount = writes.findLastIndex(({ json }) => !lacksData(trace, json, index) && !lacksIndex(json)) + 1;
  // A step may write for another reason, such as a new term, before it gets the snapshot. So its last write counts.
  const write = writes.findLast((each) => each.step === writes[completeCount]?.step);
  if (index === 0 || write === undefined) return undefined;

  const missingParts = [
    ...(lacksIndex(write.json) ? ['the index'] : []),
    ...(lacksData(trace, write.json, index) ? ['the data'] : []),
  ];
  const verb = hasNewSnapshot(write.step) ? 'gets' : 'has';
  const sentences = [
    `n${step.node} ${verb} a snapshot up to index ${index}, and in ${formatStep(write.step)} it persists ${truncateAndSanitize(write.json)}.`,
    `That lacks ${missingParts.join(' and ')} of this snapshot.`,
  ];
  const completeWrite = writes[completeCount - 1];
  if (completeWrite !== undefined && completeWrite.step !== write.step) {
    sentences.push(`It replaces the write of ${formatStep(completeWrite.step)}.`);
  }

  // A write that only has an empty field may be correct, if the constructor has not filled that field.
  const isUndecided =
    completeWrite !== undefined &&
    !lacksIndex(write.json) &&
    hasRestartBetween(trace, completeWrite.step, write.step) &&
    countFields(write.json) >= countFields(completeWrite.json);
  if (isUndecided) sentences.push('The node has restarted between the two, so its constructor may have lost the data.');
  const text = [...sentences, consequence].join(' ');
  return createFinding(isUndecided ? undefined : write.step, text, OPTIONAL_RULES.persistSnapshot, RULES.persistent);
}

/** Counts the different keys of a write. */
function countFields(json: string): number {
  return new Set(json.match(/\w{1,40}\\*":/g)).size;
}

function formatStep({ position }: TracedStep): string {
  return position === undefined ? 'its start' : `step ${position + 1}`;
}

function hasRestartBetween(trace: Trace, firstStep: TracedStep, lastStep: TracedStep): boolean {
  const ownSteps = listOwnSteps(trace, lastStep);
  return ownSteps.slice(ownSteps.indexOf(firstStep) + 1, -1).some(({ input }) => input.kind === 'restart');
}

/** Whether a node restarts with other data than that of the index with which it restarts. */
export function hasWrongData(trace: Trace, restart: TracedStep): boolean {
  const index = getSnapshotIndex(restart.state);
  const data = findRestoredData(restart);
  if (data !== undefined) return countSurplus(trace, data, index) !== 0;
  return index > 0 && lacksData(trace, restart.previousSavedState ?? '', index);
}

/** Returns the restart or the delivery from which a load has its snapshot. A node may put off the load until later. */
function findSource(trace: Trace, load: TracedStep): TracedStep | undefined {
  const isInstall = hasNewSnapshot(load) || receivesSnapshot(load);
  return listOwnSteps(trace, load).findLast(
    (step) => receivesSnapshot(step) || (!isInstall && step.input.kind === 'restart'),
  );
}

/** Returns the load that explains a violation, because it has no data, or data that does not belong to its index. */
export function findWrongLoad(trace: Trace, { property, nodes }: Violation): TracedStep | undefined {
  if (!STATE_MACHINE_PROPERTIES.has(property)) return undefined;
  const lastStep = at(trace.steps, trace.steps.length - 1);
  // The lab reads no new state after an error, so the index of that step is unknown.
  const isError = property === 'No exception';
  const receivesNoData = receivesSnapshot(lastStep) && lacksData(trace, lastStep.receivedMessage?.json ?? '', 1);
  if (isError && receivesNoData) return lastStep;

  const load = findLastLoad(trace, at(nodes, 0));
  if (load === undefined || (isError && load === lastStep)) return undefined;

  const index = getSnapshotIndex(load.state);
  const data = findRestoredData(load);
  if (data === undefined) {
    // A node may restore only if there is something to restore.
    const source = findSource(trace, load);
    const json = source?.receivedMessage?.json ?? source?.previousSavedState;
    return index > 0 && json !== undefined && lacksData(trace, json, index) ? load : undefined;
  }

  const surplus = countSurplus(trace, data, index);
  if (surplus <= 0) return surplus < 0 ? load : undefined;
  // A node may keep entries that its data covers, if it knows that. Then it does not go on directly after its index.
  const laterSteps = trace.steps.slice(trace.steps.indexOf(load)).filter(({ node }) => node === load.node);
  const [nextCommand] = laterSteps.flatMap(({ applied }) => applied);
  const isMisled =
    nextCommand === undefined
      ? countSurplus(trace, data, load.state.commitIndex) > 0
      : nextCommand === listCommands(trace, index, Infinity)[0];
  return isMisled ? load : undefined;
}

function receivesData(step: TracedStep, data: string): boolean {
  if (step.input.kind === 'snapshot') return step.input.data === data;
  if (!receivesSnapshot(step)) return false;
  return listData(step.receivedMessage?.json ?? '').includes(data) || findRestoredData(step) === data;
}

/** Finds the step in which a node, or one from which it has the data, has put that data under too low an index. */
function findLowIndex(trace: Trace, lastStep: TracedStep, data: string, index: number): Finding | undefined {
  const ownSteps = listOwnSteps(trace, lastStep);
  const firstReceipt = ownSteps.findIndex((step) => receivesData(step, data));
  if (firstReceipt < 0) return undefined;
  const laterSteps = ownSteps.slice(firstReceipt);
  const step = laterSteps.findLast(hasNewSnapshot) ?? at(laterSteps, 0);
  if (getSnapshotIndex(step.state) !== index) return undefined;

  const { node, input, receivedMessage } =
    listOwnSteps(trace, step).findLast((each) => receivesData(each, data)) ?? step;
  const resultText = `After this step, the snapshot of n${node} ends at index ${index}.`;
  if (input.kind === 'snapshot') {
    const text = `n${node} is offered "${data}", which covers the entries up to index ${input.index}. ${resultText}`;
    return createFinding(step, text, OPTIONAL_RULES.takeSnapshot, OPTIONAL_RULES.offer);
  }
  return receivedMessage && findLowIndex(trace, receivedMessage.sendingStep, data, index);
}

/** A sender has its snapshot under the right index, and the receiver installs it under another one. */
export const detectChangedIndex: Detector = (step, trace) => {
  const data = findRestoredData(step);
  if (step.receivedMessage === undefined || data === undefined || !hasNewSnapshot(step)) return undefined;
  const { from, json, senderState, sendingStep } = step.receivedMessage;
  const senderIndex = getSnapshotIndex(senderState);
  const index = getSnapshotIndex(step.state);
  const isChanged = countSurplus(trace, data, senderIndex) === 0 && countSurplus(trace, data, index) !== 0;
  if (!receivesSnapshot(step) || !isChanged) return undefined;

  const senderText = `n${from} has a snapshot up to index ${senderIndex}, and sends ${truncateAndSanitize(json)}.`;
  const text = `${senderText} n${step.node} stores that under index ${index}.`;
  const isRightIndexSent = mayHaveIndex(trace, json, senderIndex);
  const isUndecided = isRightIndexSent === mayHaveIndex(trace, json, index);
  const faultyStep = isRightIndexSent ? step : sendingStep;
  return createFinding(isUndecided ? undefined : faultyStep, text, OPTIONAL_RULES.snapshotArguments);
};

/** Finds the step in which a node has taken older data, after it had got its snapshot and before `lastStep`. */
function findOlderData(trace: Trace, lastStep: TracedStep, data: string): Finding | undefined {
  const ownSteps = listOwnSteps(trace, lastStep).slice(0, -1);
  const step = ownSteps.slice(ownSteps.findLastIndex(hasNewSnapshot) + 1).find((each) => receivesData(each, data));
  if (step === undefined) return undefined;
  const snapshotText = `n${step.node} has a snapshot up to index ${getSnapshotIndex(step.state)}`;
  const text = `${snapshotText}, and gets the older "${data}" in this step. Later, it uses that data for its snapshot.`;
  const rule = step.input.kind === 'snapshot' ? OPTIONAL_RULES.offer : OPTIONAL_RULES.olderSnapshot;
  return createFinding(step, text, rule);
}

/** Explains why a node sends its snapshot without the data that belongs to it. */
function explainIncompleteMessage(trace: Trace, step: TracedStep, data: string): Finding {
  const finding =
    findOlderData(trace, step, data) ??
    findIncompleteWrite(trace, step, 'Later, it sends that snapshot without the data.');
  if (finding !== undefined) return finding;

  const text = `n${step.node} sends its snapshot up to index ${getSnapshotIndex(step.state)} without the data that belongs to it.`;
  const writeStep = listWrites(trace, step).at(-1)?.step;
  if (writeStep === undefined) return createFinding(undefined, text, OPTIONAL_RULES.snapshotArguments);
  const writeText = `It has persisted the snapshot in ${formatStep(writeStep)}`;
  const rule = OPTIONAL_RULES.snapshotArguments;
  if (!hasRestartBetween(trace, writeStep, step)) return createFinding(step, `${text} ${writeText}.`, rule);
  // After a restart, either the constructor or the code that sends may have left the data out.
  const restartText = `${writeText}, and has restarted since.`;
  return createFinding(undefined, `${text} ${restartText}`, rule, OPTIONAL_RULES.persistSnapshot);
}

/** Explains a result of {@link findWrongLoad}. */
export function explainWrongData(trace: Trace, load: TracedStep): Finding {
  const { node, state } = load;
  const data = findRestoredData(load) ?? '';
  const index = getSnapshotIndex(state);
  const dataText = data === '' ? 'no data' : `"${data}"`;
  const loadText = `In ${formatStep(load)}, n${node} has a snapshot up to index ${index}, and restores ${dataText}.`;
  const unmarkedFinding = createFinding(undefined, loadText, OPTIONAL_RULES.takeSnapshot, OPTIONAL_RULES.restore);

  if (countSurplus(trace, data, index) > 0) {
    const finding = findLowIndex(trace, load, data, index);
    const detail = `Later, n${node} restores that data, which holds commands from beyond index ${index}.`;
    return finding === undefined ? unmarkedFinding : { ...finding, text: `${finding.text} ${detail}` };
  }

  const source = findSource(trace, load);
  const message = source?.receivedMessage;
  const json = message?.json ?? source?.previousSavedState;
  if (source === undefined || json === undefined) return unmarkedFinding;
  // A node that has failed before its first snapshot still shows index 0.
  const sourceIndex = Math.max(index, 1);
  if (showsData(trace, json, sourceIndex)) {
    const sourceText =
      message === undefined ? `restarts from ${truncateAndSanitize(json)}` : 'receives the data of a snapshot';
    return createFinding(load, `n${node} ${sourceText}, but passes "${data}" to io.restore.`, OPTIONAL_RULES.restore);
  }
  if (!lacksData(trace, json, sourceIndex)) return unmarkedFinding;
  if (message === undefined) {
    const consequence = 'Later, it restarts without the data.';
    return findOlderData(trace, source, data) ?? findIncompleteWrite(trace, source, consequence) ?? unmarkedFinding;
  }
  const hasSendersData = showsData(trace, json, getSnapshotIndex(message.senderState));
  return hasSendersData ? unmarkedFinding : explainIncompleteMessage(trace, message.sendingStep, data);
}
