/**
 * Finds out what a student's nodes change even while their cluster is idle, such as a count of ticks, a random deadline
 * or the serial number of a request. Steps leave out its values. It must be known before the first step is drawn, so a
 * small cluster first runs unseen, in virtual time.
 */

import { at } from '../../lib/assert.ts';
import type { NodeEvent } from '../protocol.ts';
import { classifyIndex, listFieldChanges, removeKeys, stripKeys } from './field-text.ts';
import { LiveNode } from './live-node.ts';
import { compareTasks, type Task } from './mailbox.ts';
import type { StepReport } from './node-runner.ts';
import { Router } from './router.ts';

const NODE_IDS = [1, 2, 3];
/** The cluster is watched within this time after the last change of a checked field, if it has a leader. */
const IDLE_MS = { from: 500, until: 2000 };
/** A cluster that never comes to rest is given up after this many steps, or after this much real time. */
const STEPS_MAX = 3000;
const REAL_MS_MAX = 2000;
const NUMBER_MEMBER_PATTERN = /"(\w{1,40})":(-?[\d.]+)/g;

export interface Routine {
  /** The fields, as `stripKeys` names them. */
  readonly fields: ReadonlySet<string>;
  /** The members of messages that hold a number, and differ from one heartbeat to the next. */
  readonly counters: ReadonlySet<string>;
}

/** An error only ends the rehearsal. The student meets it in the real run, where its cause is on the screen. */
export function findRoutine(run: (id: number, event: NodeEvent) => StepReport): Routine {
  const routine = { fields: new Set<string>(), counters: new Set<string>() };
  const nodes = NODE_IDS.map((id) => new LiveNode(id, NODE_IDS));
  const router = new Router(nodes.map(({ mailbox }) => mailbox));
  for (const { id, peers, mailbox } of nodes) {
    mailbox.status = 'running';
    mailbox.add({ node: id, event: { kind: 'start', peers, savedState: undefined }, createdAtMs: 0, dueMs: 0 });
  }

  const lastMessages = new Map<string, string>();
  const realDeadlineMs = performance.now() + REAL_MS_MAX;
  let changedAtMs = 0;
  for (let i = 0; i < STEPS_MAX && performance.now() < realDeadlineMs; i++) {
    const [task] = nodes.flatMap(({ mailbox }) => mailbox.findNext(0) ?? []).toSorted(compareTasks);
    const hasLeader = nodes.some(({ state }) => state.role === 'leader');
    if (task === undefined || (hasLeader && task.dueMs > changedAtMs + IDLE_MS.until)) break;
    const node = at(nodes, task.node - 1);
    node.mailbox.remove(task);
    const { fields, newEntries, effects, fieldsJson = node.memory.fieldsJson, error } = run(node.id, task.event);
    if (error !== undefined) break;
    const routed = router.route({ task, atMs: task.dueMs, effects }, 0);
    if ('error' in routed || routed.flood !== undefined) break;

    const state = { ...fields, log: [] };
    if (newEntries.length > 0 || JSON.stringify(state) !== JSON.stringify(node.state)) changedAtMs = task.dueMs;
    if (hasLeader && task.dueMs >= changedAtMs + IDLE_MS.from) {
      for (const { path } of listFieldChanges(node.memory.fieldsJson, fieldsJson, node)) {
        if (!isResting(path)) routine.fields.add(stripKeys(path));
      }
      for (const name of listChangedNumbers(task, lastMessages)) if (!isResting(name)) routine.counters.add(name);
    }
    node.state = state;
    node.memory = { fieldsJson, savedJson: undefined };
  }
  return routine;
}

/** The indexes of Figure 2 rest in an idle cluster, so a node that keeps changing one has a bug. */
function isResting(name: string): boolean {
  return classifyIndex(name) !== undefined;
}

/** Compares a message with the previous one of its link and type, and takes its place in `lastMessages`. */
function listChangedNumbers({ node, event, type }: Task, lastMessages: Map<string, string>): readonly string[] {
  if (event.kind !== 'message') return [];
  const key = `${event.from} ${node} ${type}`;
  const oldMembers = new Set((lastMessages.get(key) ?? event.json).match(NUMBER_MEMBER_PATTERN));
  lastMessages.set(key, event.json);
  const members = [...event.json.matchAll(NUMBER_MEMBER_PATTERN)];
  return members.flatMap(([member, name = '']) => (oldMembers.has(member) ? [] : name));
}

/** Finds the outermost field that changes by routine, and contains a path such as `inbox[0].term`. */
export function findRoutineField({ fields }: Routine, path: string): string | undefined {
  const names = removeKeys(path).split('.');
  return names.map((_, i) => names.slice(0, i + 1).join('.')).find((name) => fields.has(stripKeys(name)));
}

/** Whether two messages differ at most in their counters. */
export function areAlike({ counters }: Routine, a: string, b: string): boolean {
  const strip = (json: string): string =>
    json.replaceAll(NUMBER_MEMBER_PATTERN, (member, name: string) => (counters.has(name) ? '' : member));
  return a === b || (counters.size > 0 && strip(a) === strip(b));
}
