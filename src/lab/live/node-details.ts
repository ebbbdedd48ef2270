/** Lists what the page of details shows of a student's node: its fields, its timers and its disk. */

import type { DetailRow, InspectedNode } from '../../dashboard/state/dashboard-state.ts';
import { makePrintable } from '../../dashboard/terminal/text.ts';
import { type Language, spell } from '../languages.ts';
import { formatLog } from '../report/report-text.ts';
import { listFields, listSaved } from './field-text.ts';
import type { LiveNode } from './live-node.ts';
import { describeException, formatName } from './step-text.ts';

const TIMERS_MAX = 5;
const ROWS_MAX = 100;

export function inspectNode(node: LiveNode, nowMs: number, language: Language | undefined): InspectedNode {
  const { id, status, threadId, exception, mailbox, memory } = node;
  const crashedHeading = exception === undefined ? 'Fields before the crash' : 'Fields at the exception';
  const fieldRows = [status === 'crashed' ? crashedHeading : 'Fields', ...listAllFields(node, language)];

  const timers = [...mailbox.timers].toSorted(([, a], [, b]) => b.dueMs - a.dueMs);
  const timerRows = timers
    .slice(0, TIMERS_MAX)
    .map(([name, { dueMs }]): DetailRow => [formatName(name), `in ${Math.max(0, Math.round(dueMs - nowMs))} ms`]);
  if (timers.length > TIMERS_MAX) timerRows.push(['…', `${timers.length - TIMERS_MAX} more`]);

  const savedRows = memory.savedJson === undefined ? [] : listSaved(memory.savedJson).slice(0, ROWS_MAX);
  const otherRows = [
    memory.savedJson === undefined ? 'Nothing is persisted' : 'Persisted',
    ...savedRows,
    timers.length === 0 ? 'No timer is running' : 'Timers',
    ...timerRows,
  ];
  const reason = exception === undefined ? '' : describeException(exception).join(' ');
  return { id, state: status, threadId, reason, client: '', status: undefined, lists: [fieldRows, otherRows] };
}

/**
 * The checked fields come first. Each has the node's own value, unless only a getter or a method can tell it. Those and
 * the log are not read after an exception.
 */
function listAllFields(node: LiveNode, language: Language | undefined): readonly DetailRow[] {
  const { role, currentTerm, votedFor, commitIndex } = node.state;
  const checkedFields = {
    role,
    currentTerm,
    votedFor: votedFor ?? spell('null', language),
    log: makePrintable(formatLog(node.state)),
    commitIndex,
  };
  const prefix = node.exception === undefined ? '' : 'before the event: ';
  const rows = new Map(Object.entries(checkedFields).map(([name, value]) => [spell(name, language), prefix + value]));
  for (const [name, value] of listFields(node.memory.fieldsJson, node).slice(0, ROWS_MAX)) {
    if (name !== 'role' || value.startsWith('"')) rows.set(name, value);
  }
  return [...rows];
}
