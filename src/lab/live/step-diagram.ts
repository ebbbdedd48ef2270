/**
 * Turns the latest steps into the rows of the dashboard's diagram. The steps of one hop share their rows: four nodes
 * that grant a vote take one arrow and one note.
 */

import type { MessageDiagram } from '../../dashboard/state/message-log.ts';
import { formatPeers, type MessageRow, MessageRows } from '../../dashboard/state/message-rows.ts';
import { at } from '../../lib/assert.ts';
import { type FieldChange, formatFieldChanges, listChangedNames } from './field-text.ts';
import { type Arrow, RECORDS_MAX, type StepNote, type StepRecord, type TrafficUpdate } from './protocol.ts';
import { abridge, NO_CHANGE, NO_SAVED_CHANGE } from './step-text.ts';

/** Steps that are further apart than this share no rows. */
const HOP_MS_MAX = 50;
const FIELD_CHANGES_MAX = 10;

type Hop = StepRecord[];

/** What one node has done in a hop. */
interface Outcome {
  readonly node: number;
  readonly notes: readonly StepNote[];
}

export class StepDiagram {
  #records: readonly StepRecord[] = [];
  #traffic: TrafficUpdate = {
    newRecords: [],
    epoch: 0,
    waiting: [],
    summaryRows: [],
    heartbeatCount: 0,
    loadCount: 0,
  };
  /** The rows of `#records`, once somebody has looked at them. */
  #drawn: { readonly rows: readonly MessageRow[]; readonly stepRowCount: number } | undefined;

  update(traffic: TrafficUpdate): void {
    this.#traffic = traffic;
    if (traffic.newRecords.length === 0) return;
    this.#records = [...this.#records, ...traffic.newRecords].slice(-RECORDS_MAX);
    this.#drawn = undefined;
  }

  /** What has stopped the cluster, until the user goes on. */
  get alarm(): MessageDiagram['alarm'] {
    return this.#records.findLast(({ alarm, epoch }) => alarm !== undefined && epoch === this.#traffic.epoch)?.alarm;
  }

  read(): MessageDiagram {
    const { waiting, summaryRows, heartbeatCount, loadCount } = this.#traffic;
    this.#drawn ??= drawRecords(this.#records);
    const { rows, stepRowCount } = this.#drawn;

    // Until the user goes on, nothing follows an alarm, so that its causes have all the room.
    const { alarm } = this;
    const isAtAlarm = alarm !== undefined;
    const nextRows = isAtAlarm ? [] : drawArrows(Infinity, waiting, false);
    const allRows = [...rows];
    for (const row of isAtAlarm ? [] : summaryRows) {
      allRows.splice(allRows.findLastIndex(({ atMs }) => atMs < row.atMs) + 1, 0, row);
    }
    allRows.push(...nextRows);
    return {
      rows: allRows,
      heartbeatCount,
      loadCount,
      electionCount: 0,
      stepRowCount,
      alarm,
    };
  }
}

/** Nodes that start together all finish their starts, even after an alarm. It cannot have caused them. */
function compareRecords(a: StepRecord, b: StepRecord): number {
  return a.epoch - b.epoch || Number(a.alarm !== undefined) - Number(b.alarm !== undefined) || a.id - b.id;
}

function drawRecords(records: readonly StepRecord[]): { rows: readonly MessageRow[]; stepRowCount: number } {
  const hops: Hop[] = [];
  for (const record of records.toSorted(compareRecords)) {
    const hop = findHop(hops, record);
    if (hop === undefined) hops.push([record]);
    else hop.push(record);
  }

  const last = hops.at(-1)?.[0];
  const epochHops = hops.filter((hop) => at(hop, 0).epoch === last?.epoch);
  const isRun = epochHops.flat().some(({ isOfRun }) => isOfRun === true);
  // A run is no step that has to fit, so none of its rows gives way. Only the causes of an alarm are drawn tighter.
  const stepHops = isRun && last?.alarm === undefined ? epochHops.slice(-1) : epochHops;
  const olderRows = hops.slice(0, hops.length - stepHops.length).flatMap(drawHop);
  const stepRows = stepHops.flatMap(drawHop).map((row) => (isRun ? { ...row, isMinor: false } : row));
  return { rows: [...olderRows, ...stepRows], stepRowCount: stepRows.length };
}

/** Joining a hop moves a step up the diagram. It must pass neither its cause, nor an earlier step of its node. */
function findHop(hops: readonly Hop[], record: StepRecord): Hop | undefined {
  if (record.alarm !== undefined) return undefined;
  for (const hop of hops.toReversed()) {
    const first = at(hop, 0);
    if (first.epoch !== record.epoch || record.atMs - first.atMs > HOP_MS_MAX) return undefined;
    if (hop.some(({ id }) => id === record.causeId)) return undefined;
    const isAlike = formatHopKey(first) === formatHopKey(record);
    const isRepeat = hop.some((other) => getPeer(other) === getPeer(record));
    // The messages that were lost on their way have no node.
    if (isAlike && (!isRepeat || record.node === 0)) return hop;
    if (hop.some(({ node }) => node === record.node)) return undefined;
  }
  return undefined;
}

/** The copies of a request have the same key, and so have the replies to one node, and timers with the same result. */
function formatHopKey({ received, notes }: StepRecord): string {
  if (received === undefined) return formatNotesKey(notes);
  return `${received.name} ${received.isReply ? `to ${received.to}` : `from ${received.from}`}`;
}

/** The other fields never set a step apart, so that they cost no row. */
function formatNotesKey(notes: readonly StepNote[]): string {
  return JSON.stringify(notes.map(({ text, calls }) => [text, calls]));
}

/** Returns the node that distinguishes a step from the others of its hop. */
function getPeer({ node, received }: StepRecord): number {
  return received?.isReply === true ? received.from : node;
}

function drawHop(hop: Hop): readonly MessageRow[] {
  const { atMs, floodRows = [] } = at(hop, 0);
  const received = hop.flatMap((record) => record.received ?? []);
  const lost = hop.flatMap((record) => record.lost);

  // The nodes that have done the same share their notes.
  const outcomes = [...Map.groupBy(hop, ({ node }) => node)].map(([node, steps]) => ({
    node,
    notes: mergeNotes(steps.flatMap((step) => step.notes)),
  }));
  const groups = Map.groupBy(outcomes, ({ notes }) => formatNotesKey(notes));
  const noteRows = [...groups.values()].flatMap((alike) => drawNotes(atMs, alike));
  const isMinor = noteRows.every((row) => row.isMinor === true);
  const receivedRows = drawArrows(atMs, received, false).map((row) => ({ ...row, isMinor }));
  return [...floodRows, ...receivedRows, ...noteRows, ...drawArrows(atMs, lost, true)];
}

function drawNotes(atMs: number, alike: readonly Outcome[]): readonly MessageRow[] {
  const { node, notes } = at(alike, 0);
  const subject = alike.length === 1 ? '' : `${formatPeers(alike.map((each) => each.node))} `;
  return notes.map(({ text: checkedText, tone, calls = '' }, position) => {
    const changesText = describeSharedChanges(alike, position, (changes) =>
      formatFieldChanges(changes.filter(({ isRoutine }) => isRoutine !== true)),
    );
    const hasNoNews = checkedText.endsWith(NO_CHANGE) && changesText === '';
    const namesText = hasNoNews ? describeSharedChanges(alike, position, listChangedNames) : '';
    const text = subject + joinResult(checkedText, calls, namesText === '' ? changesText : `changes ${namesText}`);
    const onlySetsTimers = calls.split(', ').every((call) => isEmptyCall(call) || call.startsWith('sets '));
    const isMinor = tone === 'action' || (hasNoNews && onlySetsTimers);
    return { kind: 'note', atMs, node: subject === '' ? node : 0, text, tone, isMinor };
  });
}

/** Lists the changes of the other fields for a shared note. One that only some of the nodes have made names them. */
function describeSharedChanges(
  alike: readonly Outcome[],
  position: number,
  format: (changes: readonly FieldChange[]) => readonly string[],
): string {
  const changes = alike.flatMap(({ node, notes }) =>
    format(notes[position]?.fieldChanges ?? []).map((text) => ({ node, text })),
  );
  const texts = [...Map.groupBy(changes, ({ text }) => text)].map(([text, copies]) =>
    copies.length === alike.length ? text : `${formatPeers(copies.map(({ node }) => node))}: ${text}`,
  );
  return abridge(texts, FIELD_CHANGES_MAX).join(', ');
}

function isEmptyCall(call: string | undefined): boolean {
  return call === '' || call === NO_SAVED_CHANGE;
}

function isEmpty({ text, calls }: StepNote): boolean {
  return text === NO_CHANGE && isEmptyCall(calls);
}

/** The other fields come last, because a small terminal cuts off the end, and only they are also in the details. */
function joinResult(checkedText: string, calls: string, changesText: string): string {
  const rest = [calls, changesText].filter((text) => text !== '').join(' · ');
  if (changesText !== '' && checkedText.endsWith(NO_CHANGE)) {
    return `${checkedText.slice(0, -NO_CHANGE.length)}→ ${rest}`;
  }
  return rest === '' ? checkedText : `${checkedText} · ${rest}`;
}

/**
 * Of the replies to one node, those that change no checked field and call nothing need a note only if all of them do
 * so. Their other changes go into the next result, or else into the last one.
 */
function mergeNotes(notes: readonly StepNote[]): readonly StepNote[] {
  const results = notes.filter(({ fieldChanges }) => fieldChanges !== undefined);
  const lastResult = results.findLast((note) => !isEmpty(note)) ?? results.at(-1);

  const changes: FieldChange[] = [];
  return notes.flatMap((note, i) => {
    if (note.fieldChanges === undefined) return note;
    const coveredNotes = note === lastResult ? notes.slice(i) : [note];
    changes.push(...coveredNotes.flatMap(({ fieldChanges = [] }) => fieldChanges));
    return isEmpty(note) && note !== lastResult ? [] : { ...note, fieldChanges: changes.splice(0) };
  });
}

function drawArrows(atMs: number, arrows: readonly Arrow[], isLost: boolean): readonly MessageRow[] {
  const rows = new MessageRows();
  for (const { from, to, ...text } of arrows) rows.addMessage(atMs, { from, to, ...(isLost && { isLost }) }, text);
  return rows.list();
}
