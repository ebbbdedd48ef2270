/**
 * Sanitizes and shortens every string of a cluster's views, events and answers. Panels accept only the types made here, so no
 * unsafe text reaches the screen.
 */
import type { ClusterEvent, EngineStats, LogCell, NodeStatus, NodeView } from '../../cluster/view.ts';
import type { FieldView, MessageView, ShownView } from '../../sim/time-travel/view.ts';
import { WRITTEN } from '../lessons/address.ts';
import type { Place } from '../lessons/lesson.ts';
import type { Level } from '../lessons/level.ts';
import type { HistoryVerdict } from '../../sim/script/client-history.ts';
import type { ConditionResult } from '../../sim/script/conditions.ts';
import type { StageAnswer } from '../../sim/script/action.ts';
import { display, displayOwn } from './text.ts';

/** A view whose strings are safe to show. Made by {@link screenView} only. */
export interface ScreenView extends ShownView {
  readonly isSafe: true;
}

/** An event whose text is safe to show. */
export interface ScreenEvent extends ClusterEvent {
  /** Number in the stream of events, from 1 on. It does not change when older events are dropped. */
  readonly seq: number;
  /** How many earlier events of the same kind and node share this line. */
  readonly earlierCount: number;
  /** Time of the first of them. */
  readonly sinceMs: number;
}

/** One request of the user and its answer, safe to show. */
export interface ClientResult {
  readonly id: number;
  /** `write color red`. */
  readonly request: string;
  readonly verdict: ConditionResult;
  /** The reply, or the error. */
  readonly answer: string;
  /** The write, as `color = red`, and its index in the log. */
  readonly written?: StageAnswer['written'];
  readonly fate?: ShownFate;
  /** The node that got the request; 0 for any. */
  readonly node: number;
  /** On the cluster's clock. */
  readonly askedAtMs: number;
  /** Time until the reply; while waiting, until now. */
  readonly tookMs: number;
}

/** What became of an unanswered write, according to the logs. Safe to show. */
export interface ShownFate {
  readonly text: string;
  /** The index of a write that was lost; undefined for all others. */
  readonly lostIndex: number | undefined;
}

/** Whether the replies to all clients are linearizable. Safe to show. */
export interface ScreenHistory {
  readonly answerCount: number;
  /** The smallest set of replies that contradict each other; undefined: there is none. */
  readonly contradiction: { readonly lines: readonly string[]; readonly reason: string } | undefined;
  /** Keys that could not be checked. */
  readonly unsure: readonly string[];
}

/** `verdict` with every string made safe to show. */
export function screenHistory(verdict: HistoryVerdict, ascii: boolean): ScreenHistory {
  const { answerCount, contradiction, unsure } = verdict;
  return {
    answerCount,
    contradiction: contradiction && {
      lines: contradiction.lines.map(({ text }) => display(text, ascii)),
      reason: display(contradiction.reason, ascii),
    },
    unsure: unsure.map((key) => display(key, ascii)),
  };
}

/** `view` with every string made safe to show. */
export function screenView(view: ShownView, ascii: boolean): ScreenView {
  const nodes = view.nodes.map((node) => screenNode(node, ascii));
  if (view.time === undefined) return { ...view, nodes, isSafe: true };
  const messages = view.time.messages.map((message) => screenMessage(message, ascii));
  const lost = view.time.lost.map((message) => screenMessage(message, ascii));
  const messageGroups = view.time.messageGroups.map((each) => ({ ...each, what: display(each.what, ascii) }));
  return { ...view, nodes, time: { ...view.time, messageGroups, messages, lost }, isSafe: true };
}

function screenMessage<T extends Omit<MessageView, 'selector'>>(message: T, ascii: boolean): T {
  const fields = message.fields.map(([name, value, meaning]): FieldView => [
    display(name, ascii),
    display(value, ascii),
    meaning,
  ]);
  return {
    ...message,
    what: display(message.what, ascii),
    fields,
    entries: screenCells(message.entries, ascii),
  };
}

function screenCells(cells: readonly LogCell[], ascii: boolean): readonly LogCell[] {
  return cells.map((cell) => ({ ...cell, summary: display(cell.summary, ascii) }));
}

function screenNode(node: NodeView, ascii: boolean): NodeView {
  return {
    ...node,
    reason: displayOwn(node.reason, ascii),
    client: display(node.client, ascii),
    group: display(node.group, ascii),
    status: node.status && screenStatus(node.status, ascii),
  };
}

/** The status without addresses, which no panel shows. */
function screenStatus(status: Required<NodeStatus>, ascii: boolean): Required<NodeStatus> {
  const safe = (text: string): string => display(text, ascii);
  const { raft, leader, local } = status;
  return {
    ...status,
    raft: { ...raft, config: { ...raft.config, addresses: new Map() } },
    members: status.members.map(({ id, standing }) => ({ id, standing, address: '', client: '' })),
    leader: leader && { ...leader, client: '' },
    client: '',
    problems: status.problems.map((problem) => displayOwn(problem, ascii)),
    engine: screenEngine(status.engine, ascii),
    local: {
      ...local,
      failure: local.failure && displayOwn(local.failure, ascii),
      log: screenCells(local.log, ascii),
      rows: local.rows.map(({ key, value }) => ({ key: safe(key), value: safe(value) })),
    },
  };
}

function screenEngine(engine: EngineStats, ascii: boolean): EngineStats {
  if (engine.kind === 'memory' || engine.compacting === undefined) return engine;
  return { ...engine, compacting: displayOwn(engine.compacting, ascii) };
}

/** `event` with its text made safe to show. */
export function screenEvent(event: ClusterEvent, seq: number, ascii: boolean): ScreenEvent {
  return {
    ...event,
    kind: display(event.kind, ascii),
    text: displayOwn(event.text, ascii),
    seq,
    earlierCount: 0,
    sinceMs: event.atMs,
  };
}

/** A level from a link, as a lesson of its own. Its texts are safe to show. */
export function writtenLevel(level: Level, ascii: boolean): Place {
  // `display` shortens each word, not the whole text.
  const safe = (text: string): string =>
    text
      .split(' ')
      .map((word) => display(word, ascii))
      .join(' ');
  const title = safe(level.title);
  const shown: Level = {
    ...level,
    name: WRITTEN,
    title,
    chapter: safe(level.chapter),
    teaches: safe(level.teaches),
    rule: safe(level.rule),
    text: safe(level.text),
    why: safe(level.why),
    hints: level.hints.map(safe),
    tries: level.tries.map(({ acts, answer }) => ({ acts, answer: safe(answer) })),
  };
  return { lesson: { name: WRITTEN, title, isGuided: false, positions: [shown] }, index: 0 };
}
