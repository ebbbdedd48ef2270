/**
 * Turns the latest steps into the rows of the dashboard's diagram. The steps of one hop share their rows: four nodes
 * that grant a vote take one arrow and one note, in whichever order their threads have reported.
 */

import type { EventText } from '../../dashboard/state/event-text.ts';
import type { MessageDiagram } from '../../dashboard/state/message-log.ts';
import { formatPeers, type MessageRow, MessageRows } from '../../dashboard/state/message-rows.ts';
import { at } from '../../lib/assert.ts';
import { type Arrow, RECORDS_MAX, type StepRecord, type TrafficUpdate } from './protocol.ts';
import { NO_CHANGE } from './step-text.ts';

/** Steps that are further apart than this share no rows. */
const HOP_MS_MAX = 50;

type Hop = StepRecord[];

export class StepDiagram {
  #records: readonly StepRecord[] = [];
  #traffic: TrafficUpdate = {
    newRecords: [],
    epoch: 0,
    waiting: [],
    loadRow: undefined,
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

  read(): MessageDiagram {
    const { epoch, waiting, loadRow, heartbeatCount, loadCount } = this.#traffic;
    this.#drawn ??= drawRecords(this.#records);
    const { rows, stepRowCount } = this.#drawn;

    // Until the user goes on, nothing follows a violation, so that its causes have all the room.
    const isAtViolation = this.#records.some((record) => record.isViolation === true && record.epoch === epoch);
    const nextRows = isAtViolation ? [] : drawArrows(Infinity, waiting, false);
    const loadRows = loadRow === undefined || isAtViolation ? [] : [loadRow];
    const position = rows.findLastIndex(({ atMs }) => atMs < (loadRow?.atMs ?? 0)) + 1;
    const allRows = [...rows.toSpliced(position, 0, ...loadRows), ...nextRows];
    return { rows: allRows, heartbeatCount, loadCount, electionCount: 0, stepRowCount };
  }
}

/** Other threads may have finished their steps after a violation has paused the cluster. It cannot have caused them. */
function compareRecords(a: StepRecord, b: StepRecord): number {
  return a.epoch - b.epoch || Number(a.isViolation === true) - Number(b.isViolation === true) || a.id - b.id;
}

function drawRecords(records: readonly StepRecord[]): { rows: readonly MessageRow[]; stepRowCount: number } {
  const hops: Hop[] = [];
  for (const record of records.toSorted(compareRecords)) {
    const hop = findHop(hops, record);
    if (hop === undefined) hops.push([record]);
    else hop.push(record);
  }

  const lastEpoch = hops.at(-1)?.[0]?.epoch;
  const olderRows = hops.filter((hop) => at(hop, 0).epoch !== lastEpoch).flatMap(drawHop);
  const stepRows = hops.filter((hop) => at(hop, 0).epoch === lastEpoch).flatMap(drawHop);
  return { rows: [...olderRows, ...stepRows], stepRowCount: stepRows.length };
}

/** Joining a hop moves a step up the diagram. It must pass neither its cause, nor an earlier step of its node. */
function findHop(hops: readonly Hop[], record: StepRecord): Hop | undefined {
  if (record.isViolation === true) return undefined;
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
  if (received === undefined) return notes.map(({ text }) => text).join();
  return `${received.name} ${received.isReply ? `to ${received.to}` : `from ${received.from}`}`;
}

/** Returns the node that distinguishes a step from the others of its hop. */
function getPeer({ node, received }: StepRecord): number {
  return received?.isReply === true ? received.from : node;
}

function drawHop(hop: Hop): readonly MessageRow[] {
  const { atMs } = at(hop, 0);
  const received = hop.flatMap((record) => record.received ?? []);
  const lost = hop.flatMap((record) => record.lost);

  // The nodes that have done the same share their notes.
  const outcomes = [...Map.groupBy(hop, ({ node }) => node)].map(([node, steps]) => ({
    node,
    notes: mergeNotes(steps),
  }));
  const noteRows = [...Map.groupBy(outcomes, ({ notes }) => JSON.stringify(notes)).values()].flatMap((alike) => {
    const { node, notes } = at(alike, 0);
    const subject = alike.length === 1 ? '' : `${formatPeers(alike.map((each) => each.node))} `;
    return notes.map(({ text, tone }): MessageRow => ({
      kind: 'note',
      atMs,
      node: subject === '' ? node : 0,
      text: subject + text,
      tone,
    }));
  });
  return [...drawArrows(atMs, received, false), ...noteRows, ...drawArrows(atMs, lost, true)];
}

/** Of the replies to one node, those that change nothing need a note only if all of them do so. */
function mergeNotes(steps: readonly StepRecord[]): readonly EventText[] {
  const notes = steps.flatMap((step) => step.notes);
  const changes = notes.filter(({ text }) => text !== NO_CHANGE);
  if (changes.some(({ text }) => text.startsWith('→'))) return changes;
  return [...changes, ...notes.filter(({ text }) => text === NO_CHANGE).slice(0, 1)];
}

function drawArrows(atMs: number, arrows: readonly Arrow[], isLost: boolean): readonly MessageRow[] {
  const rows = new MessageRows();
  for (const { from, to, ...text } of arrows) rows.addMessage(atMs, { from, to, ...(isLost && { isLost }) }, text);
  return rows.list();
}
