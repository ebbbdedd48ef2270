/** Words what the student's code did in a step, as the lab's reports do. The results are safe to print. */

import type { EventText } from '../../dashboard/state/event-text.ts';
import { type ArrowRow, formatPeers } from '../../dashboard/state/message-rows.ts';
import { clip, makePrintable } from '../../dashboard/terminal/text.ts';
import { formatCount } from '../../lib/units.ts';
import { type Language, spell } from '../languages.ts';
import { type CodeError, isStateMachineCall } from '../protocol.ts';
import { listChanges } from '../report/diagram.ts';
import { describeStateMachineCalls, formatLog, formatMessage } from '../report/report-text.ts';
import { countCommonEntries } from '../search/safety.ts';
import { type FieldChange, listFieldChanges, listSavedChanges, normalizeName, stripKeys } from './field-text.ts';
import { getSender, type Step, type Task } from './mailbox.ts';
import type { Arrow, StepNote } from './protocol.ts';
import { findRoutineField, type Routine } from './routine.ts';

/** A step names at most this many of its printed lines, of its timers, and of its calls to the state machine. */
const ITEMS_MAX = 3;
const SAVED_CHANGES_MAX = 6;
const FIELD_CHANGES_MAX = 40;
const NAME_COLUMNS_MAX = 30;

/** The lab cannot read closures and `#private` fields, so it never claims that nothing has changed. */
export const NO_CHANGE = '→ no visible change';

export const NO_SAVED_CHANGE = 'persists nothing new';

/** It names no rate, because a slow machine keeps a flood below the rate at which it would run. */
export const FLOOD_TEXT = 'floods the network';

export interface StepContext {
  readonly language: Language | undefined;
  readonly routine: Routine;
  /** The peers of the step's node. */
  readonly peers: readonly number[];
  readonly origin: TimerOrigin | undefined;
}

/** Where a timer comes from. It shows why a follower times out although it hears from its leader. */
export interface TimerOrigin {
  /** What the node was handling when it set the timer. */
  readonly cause: string;
  /** The number of messages that the node has handled since. */
  readonly messageCount: number;
}

export function describeMessage(task: Task, isReply: boolean): Arrow {
  const { node: to, event, type = '' } = task;
  const fields = formatMessage({ type, json: event.kind === 'message' ? event.json : '' }).slice(type.length + 1);
  return { from: getSender(task), to, name: formatName(type), isReply, text: makePrintable(fields), tone: 'plain' };
}

/** Names an event as the cause of a timer. */
export function describeCause({ event, type = '' }: Task): string {
  if (event.kind === 'message') return `${type} from n${event.from}`;
  return event.kind === 'timer' ? `timer "${event.name}"` : `the ${event.kind}`;
}

/** Formats a name that the student has chosen. */
export function formatName(name: string): string {
  return clip(makePrintable(name), NAME_COLUMNS_MAX);
}

/** Returns the notes of a step: its event unless that has an arrow, what it printed, and what it changed and called. */
export function describeStep(step: Step, context: StepContext): readonly StepNote[] {
  const { task, effects } = step;
  const { language, origin } = context;
  const isStart = task.event.kind === 'start';
  const describe = isStart ? describeStart : describeChanges;
  const changes = step.hasThrown === true ? '→ stops, log not read' : describe(step, language);
  const details = { calls: listCalls(step).join(', '), fieldChanges: isStart ? [] : listOtherChanges(step, context) };

  const event = describeEvent(step, origin);
  const printed = abridge(effects.flatMap((effect) => (effect.kind === 'print' ? effect.text : [])));
  if (printed.length === 0) return [{ ...createNote(`${event} ${changes}`.trimStart(), 'plain'), ...details }];
  return [
    ...(event === '' ? [] : [createNote(event, 'plain')]),
    ...printed.map((text) => createNote(`${spell('console', language)}: ${text}`, 'muted')),
    { ...createNote(changes, 'plain'), ...details },
  ];
}

/** Returns the message of an exception, and its line if that is known. */
export function describeException({ message, location }: CodeError): readonly string[] {
  const place = location === undefined ? [] : [`at ${location.file}:${location.line}: ${location.source}`];
  return [message, ...place].map(makePrintable);
}

/** @param rows the messages that repeat */
export function explainFlood(node: number, rows: readonly ArrowRow[]): CodeError {
  const texts = rows.map(({ name, text, caller, countByPeer, isReply }) => {
    const peers = formatPeers([...countByPeer.keys()]);
    const route = isReply ? `from ${peers} to n${caller}` : `from n${caller} to ${peers}`;
    return `${`${name} ${text}`.trimEnd()} ${route}`;
  });
  return {
    kind: 'limit',
    message: `n${node} ${FLOOD_TEXT}. These messages repeat: ${texts.join('; ')}.`,
    remedy: 'Look for a message that is always answered with another, or for a timer that is too short.',
  };
}

/** Names the node and the event of a step, for the report of an error. */
export function describePlace(task: Task): string {
  const { name, text, from } = describeMessage(task, false);
  const event = task.event.kind === 'message' ? `${`${name} ${text}`.trimEnd()} from n${from}` : describeCause(task);
  return `It happened on n${task.node}, at ${event}.`;
}

/** Marks as routine what changes in an idle cluster too, and what only repeats the change of a checked field. */
function listOtherChanges(step: Step, context: StepContext): readonly FieldChange[] {
  const { before, after, memoryBefore, memoryAfter } = step;
  const checkedNames = (['role', 'currentTerm', 'votedFor', 'log', 'commitIndex'] as const).filter(
    (name) => before[name] !== after[name],
  );
  const snapshotNames = before.snapshot?.index === after.snapshot?.index ? [] : ['snapshotIndex'];
  const toldNames = new Set([...checkedNames, ...snapshotNames].map(normalizeName));
  const isTold = (path: string): boolean =>
    normalizeName(stripKeys(path))
      .split('.')
      .some((name) => toldNames.has(name));
  return listFieldChanges(memoryBefore.fieldsJson, memoryAfter.fieldsJson, context)
    .map((change) => {
      const field = findRoutineField(context.routine, change.path);
      return { ...change, path: field ?? change.path, isRoutine: field !== undefined || isTold(change.path) };
    })
    .toSorted((a, b) => Number(a.isRoutine) - Number(b.isRoutine))
    .slice(0, FIELD_CHANGES_MAX);
}

export function createNote(text: string, tone: EventText['tone']): EventText {
  return { text: makePrintable(text), tone };
}

function describeEvent({ task, atMs, before, after }: Step, origin: TimerOrigin | undefined): string {
  const { event } = task;
  if (event.kind === 'message') return '';
  if (event.kind === 'command') return `command ${formatName(event.command)}`;
  if (event.kind === 'read') return `read ${event.id}`;
  if (event.kind !== 'timer') return event.kind;

  const timer = `timer "${formatName(event.name)}"`;
  if (task.isForced === true) return `${timer} is forced to fire`;
  if (origin === undefined || after.currentTerm === before.currentTerm) return `${timer} fires`;
  const since =
    origin.messageCount === 0 ? '' : `, and not by the ${formatCount(origin.messageCount, 'message')} since`;
  return `${timer} fires, set ${Math.round(atMs - task.createdAtMs)} ms ago by ${formatName(origin.cause)}${since}`;
}

/** A new thread has no earlier fields to compare with. */
function describeStart({ after: { role, currentTerm, votedFor, log } }: Step, language?: Language): string {
  const vote = votedFor === null ? [] : [`${spell('votedFor', language)} n${votedFor}`];
  const logEnd = log.length === 0 ? [] : [`log up to index ${log.length}`];
  return `→ ${[role, `term ${currentTerm}`, ...vote, ...logEnd].join(', ')}`;
}

/** A report prints the whole log at each change. Here the logs are on the screen, so only the difference is named. */
function describeChanges({ before, after }: Step, language?: Language): string {
  const { snapshot: oldSnapshot, ...oldFields } = before;
  const { snapshot, ...fields } = after;
  const changes = listChanges({ ...oldFields, log: [] }, { ...fields, log: [] }, language);

  const isNewSnapshot = snapshot !== undefined && snapshot.index !== oldSnapshot?.index;
  if (isNewSnapshot) changes.push(`snapshot up to index ${snapshot.index}`);
  const keptCount = Math.max(countCommonEntries(before.log, after.log), isNewSnapshot ? snapshot.index : 0);
  for (const [verb, { log }] of [
    ['deletes', before],
    ['appends', after],
  ] as const) {
    if (log.length > keptCount) changes.push(`${verb} ${formatLog({ log: log.slice(keptCount) })} at ${keptCount + 1}`);
  }
  return changes.length === 0 ? NO_CHANGE : `→ ${changes.join(', ')}`;
}

function listCalls(step: Step): readonly string[] {
  const { effects } = step;
  // Only the last call for a timer counts.
  const timerCalls = new Map<string, string>();
  for (const effect of effects) {
    if (effect.kind !== 'setTimer' && effect.kind !== 'clearTimer') continue;
    timerCalls.set(effect.name, `${effect.kind === 'setTimer' ? 'sets' : 'clears'} "${formatName(effect.name)}"`);
  }
  const machineCalls = describeStateMachineCalls({
    applied: [],
    stateMachineCalls: effects.filter(isStateMachineCall),
  });
  return [
    ...(effects.some(({ kind }) => kind === 'persist') ? [describeSave(step)] : []),
    ...abridge([...timerCalls.values()]),
    ...abridge(machineCalls).map(makePrintable),
  ];
}

function describeSave({ memoryBefore, memoryAfter }: Step): string {
  const changes = listSavedChanges(memoryBefore.savedJson, memoryAfter.savedJson ?? '');
  return changes.length === 0 ? NO_SAVED_CHANGE : `persists ${abridge(changes, SAVED_CHANGES_MAX).join(' ')}`;
}

export function abridge(items: readonly string[], itemsMax: number = ITEMS_MAX): readonly string[] {
  return items.length <= itemsMax + 1 ? items : [...items.slice(0, itemsMax), `… ${items.length - itemsMax} more`];
}
