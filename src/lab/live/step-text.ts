/** Words what the student's code did in a step, as the lab's reports do. The results are safe to print. */

import type { EventText } from '../../dashboard/state/event-text.ts';
import { clip, makePrintable } from '../../dashboard/terminal/text.ts';
import { formatCount } from '../../lib/units.ts';
import { type Language, spell } from '../languages.ts';
import { type Effect, isStateMachineCall } from '../protocol.ts';
import { listChanges } from '../report/diagram.ts';
import { describeStateMachineCalls, formatLog, formatMessage } from '../report/report-text.ts';
import { countCommonEntries } from '../search/safety.ts';
import { getSender, type Step, type Task } from './mailbox.ts';
import type { Arrow } from './protocol.ts';

/** A step names at most this many of its printed lines, of its timers, and of its calls to the state machine. */
const ITEMS_MAX = 3;
const NAME_COLUMNS_MAX = 30;

export const NO_CHANGE = '→ no change';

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
export function describeStep(step: Step, origin: TimerOrigin | undefined, language?: Language): readonly EventText[] {
  const { task, effects } = step;
  const calls = listCalls(effects).join(', ');
  const changes = task.event.kind === 'start' ? describeStart(step, language) : describeChanges(step, language);
  const result = calls === '' ? changes : `${changes} · ${calls}`;

  const event = describeEvent(step, origin);
  const printed = abridge(effects.flatMap((effect) => (effect.kind === 'print' ? effect.text : [])));
  if (printed.length === 0) return [createNote(`${event} ${result}`.trimStart(), 'plain')];
  return [
    ...(event === '' ? [] : [createNote(event, 'plain')]),
    ...printed.map((text) => createNote(`${spell('console', language)}: ${text}`, 'muted')),
    createNote(result, 'plain'),
  ];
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

function listCalls(effects: readonly Effect[]): readonly string[] {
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
    ...(effects.some(({ kind }) => kind === 'persist') ? ['persists'] : []),
    ...abridge([...timerCalls.values()]),
    ...abridge(machineCalls),
  ];
}

function abridge(items: readonly string[]): readonly string[] {
  return items.length <= ITEMS_MAX + 1 ? items : [...items.slice(0, ITEMS_MAX), `… ${items.length - ITEMS_MAX} more`];
}
