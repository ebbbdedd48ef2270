/** The lower panels: events with their reasons, the key space node by node, and the user's own requests. */
import { eventText, type NodeView } from '../../../cluster/view.ts';
import { behind, type Line, type Styled } from '../look.ts';
import type { Style } from '../theme.ts';
import type { ClientResult, ScreenEvent, ScreenHistory } from '../model.ts';
import type { ConditionResult } from '../../../sim/script/conditions.ts';
import type { WorkloadStats } from '../../../sim/script/workload.ts';
import { clip, fit, fitRight, wrap } from '../text.ts';
import { eventsSoFar, newerCount, shownEvents, type ShownEvent } from '../events.ts';
import { duration, namesOf, nodeIn, seconds, subjectOf, type Area, type Panel } from './format.ts';

const EVENT_STYLES: Readonly<Record<ScreenEvent['level'], Style>> = {
  0: 'accent',
  1: 'bold',
  2: 'plain',
  3: 'dim',
};
/** The first event may take this many lines, so that it can be read to its end. */
const WRAPPED_ROWS = 3;
const TIME_CELLS = 9;
const KEY_CELLS = 9;
const VALUE_CELLS_MIN = 5;
const VERDICT_COLUMNS_MIN = 58;

/** The events of the present level, newest first, from the one scrolled to on. */
export function eventsPanel({ state, cells }: Area, rows: number): Panel {
  const shown = shownEvents(state);
  const above = newerCount(state, shown);
  const hidden = eventsSoFar(state).filter(({ level }) => level > state.level).length;
  const note = [
    `level ${state.level}`,
    ...(hidden > 0 ? [`${hidden} hidden`] : []),
    ...(above > 0 ? [`${above} newer above`] : []),
  ].join(', ');
  const lines = shown
    .slice(above, above + rows)
    .flatMap((event, i) => eventLines(event, cells, i === 0 ? WRAPPED_ROWS : 1));
  return { title: 'Events', note: [[note, 'dim']], lines };
}

function eventLines(event: ShownEvent, cells: number, rows: number): readonly Line[] {
  const head = `${fitRight(seconds(event.atMs), TIME_CELLS)} ${subjectOf(event).padEnd(5)}`;
  const text =
    eventText(event) +
    (event.earlierCount === 0 ? '' : ` (and ${event.earlierCount} before)`) +
    (event.others.length === 0 ? '' : ` (${namesOf(event.others)} too)`);
  return behind([head], wrap(text, cells - head.length, rows), EVENT_STYLES[event.level]);
}

/**
 * The last keys written, with a column for each node. `!` marks a value that differs from the leader's, `·` a key that the node
 * does not have, and `?` a key that it may have but does not list.
 */
export function keysPanel({ state, view, cells }: Area, rows: number): Panel {
  const { nodes } = view;
  const columns = Math.floor((cells - KEY_CELLS - 1) / nodes.length);
  const each = Math.max(VALUE_CELLS_MIN, Math.min(16, columns));
  const [freshest] = nodes.toSorted((a, b) => (b.status?.raft.applied ?? 0) - (a.status?.raft.applied ?? 0));
  const reference = nodeIn(view, view.leader) ?? freshest;
  // First the keys of the reference, then those that only others list.
  const keys = [
    ...new Set([reference, ...nodes].flatMap((node) => node?.status?.local.rows.map(({ key }) => key) ?? [])),
  ];
  const from = Math.max(0, Math.min(state.keysTop, keys.length - 1));
  return {
    title: 'Keys',
    note: lagNote(nodes),
    lines: [
      [[` ${'key'.padEnd(KEY_CELLS)}${nodes.map(({ id }) => fit(`n${id}`, each)).join('')}`, 'dim']],
      ...(keys.length === 0 ? [[[' no keys yet: w writes one', 'dim']] satisfies Line] : []),
      ...keys.slice(from, from + rows - 1).map((key): Line => {
        const expected = valueOf(key, reference);
        return [` ${fit(key, KEY_CELLS - 1)} `, ...nodes.map((node) => valueMark(key, node, expected, each))];
      }),
    ],
  };
}

function valueOf(key: string, node: NodeView | undefined): string | undefined {
  return node?.status?.local.rows.find((row) => row.key === key)?.value;
}

function valueMark(key: string, node: NodeView, expected: string | undefined, cells: number): Styled {
  const value = valueOf(key, node);
  const { status } = node;
  if (value === undefined) {
    const isListed = status !== undefined && status.keys <= status.local.rows.length;
    return [fit(isListed ? '·' : '?', cells), 'dim'];
  }
  const differs = expected !== undefined && value !== expected;
  const text = differs ? `${clip(value, cells - 2)}!` : value;
  return [`${fit(text, cells - 1)} `, differs ? 'bad' : 'plain'];
}

/** How many entries each node is behind the highest commit index; empty if none is. */
function lagNote(nodes: readonly NodeView[]): Line {
  const highest = Math.max(0, ...nodes.map(({ status }) => status?.raft.commit ?? 0));
  const behindIt = nodes.flatMap(({ id, status }) => {
    const lag = highest - (status?.raft.applied ?? 0);
    return lag > 0 ? [`n${id} -${lag}`] : [];
  });
  return behindIt.length === 0 ? [] : [[`behind: ${behindIt.join(' ')}`, 'warn']];
}

/** The verdict over all answers so far, in a few words; empty before the first. */
export function historyNote({ answerCount, contradiction, unsure }: ScreenHistory): Line {
  if (contradiction !== undefined) return [['answers contradict each other', 'bad']];
  if (answerCount === 0) return [];
  const answers = `${answerCount} ${answerCount === 1 ? 'answer' : 'answers'}`;
  const [first, ...others] = unsure;
  if (first === undefined) return [[`${answers}: linearizable`, 'good']];
  const keys = others.length === 0 ? first : `${unsure.length} keys`;
  return [
    [`${answers}: linearizable, `, 'good'],
    [`${keys} not checked`, 'warn'],
  ];
}

/** The user's requests, newest first, below the results of the load. */
export function resultsPanel({ state, cells }: Area, rows: number): Panel {
  const { results, workload, history, resultsTop } = state;
  const lines = [
    ...loadLines(workload),
    ...results.slice(resultsTop, resultsTop + rows).map((result) => resultLine(result, cells)),
  ];
  const none: Line = [[' none yet: w writes, e reads, W runs a load', 'dim']];
  return { title: 'Client results', note: historyNote(history), lines: lines.length === 0 ? [none] : lines };
}

/** The results of the load so far; empty before its first start. */
export function loadLines({
  isOn,
  okCount,
  refusedCount,
  unknownCount,
  tookMsP50,
}: WorkloadStats): readonly Line[] {
  if (!isOn && okCount + refusedCount + unknownCount === 0) return [];
  return [
    [
      [` load ${isOn ? 'on ' : 'off'} `, isOn ? 'bold' : 'dim'],
      [`ok ${okCount} `, 'good'],
      [`refused ${refusedCount} `, refusedCount > 0 ? 'bad' : 'dim'],
      [`unknown ${unknownCount}`, unknownCount > 0 ? 'warn' : 'dim'],
      tookMsP50 === undefined ? '' : ` p50 ${duration(tookMsP50)}`,
    ],
  ];
}

function resultLine(result: ClientResult, cells: number): Line {
  const { request, verdict, tookMs, answer } = result;
  const [sign, style] = VERDICTS[verdict];
  const isWide = cells >= VERDICT_COLUMNS_MIN;
  const asked = fit(request, Math.floor(cells * (isWide ? 0.34 : 0.42)));
  const took = `${duration(tookMs).padStart(6)}  `;
  // On a narrow screen the sign alone says "ok", which leaves room for the request.
  const rest: Line = isWide
    ? [[`${verdict.padEnd(7)} `, style], took, answer]
    : [took, [verdict === 'ok' ? '' : `${verdict} `, style], answer];
  return [[` ${sign} `, style], `${asked} `, ...rest];
}

/** The outcome of a request, as a sign and its style. */
export const VERDICTS: Readonly<Record<ConditionResult, Styled>> = {
  waiting: ['…', 'dim'],
  ok: ['✓', 'good'],
  refused: ['✗', 'bad'],
  unknown: ['?', 'warn'],
};
