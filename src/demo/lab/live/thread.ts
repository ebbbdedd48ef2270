/** Runs one of the student's nodes in a worker thread, with real timers, MessagePorts to its peers, and a file for `persist`. */
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { getHeapStatistics } from 'node:v8';
import { type MessagePort, receiveMessageOnPort } from 'node:worker_threads';
import { Random } from '../../../lib/random.ts';
import { LinkFaultTable } from '../../../net/faults.ts';
import type { Location } from '../code-error.ts';
import { loadProgram } from '../load-program.ts';
import type { CodeError, Effect, Entry, NodeEvent, NodeState } from '../protocol.ts';
import { HEAP_MIB_MAX, OUT_OF_MEMORY_ERROR } from '../run-lab.ts';
import { countCommonEntries } from '../safety.ts';
import type { SourceSnapshot } from '../sources.ts';
import { NODE_IDS } from './protocol.ts';

/**
 * The cells that a thread shares with the supervisor. `isBusy` is 1 while the student's code runs. `entryCount` bounds the length of a
 * correct log. Cell `queued + id` has the size of the messages that are on their way from node `id`, where 0 is the supervisor.
 */
export const CELL = { isFrozen: 0, isBusy: 1, checkedStep: 2, entryCount: 3, queued: 4 } as const;
/** A link loses messages while this many KiB are on their way. Each message counts as at least 1 KiB. */
export const QUEUED_KIB_MAX = 256;
/** A thread waits while this many of its steps are unchecked. */
const UNCHECKED_STEPS_MAX = 100;
/** The limits on one event are meant for short logs. They grow by their original size with every so many entries. */
const ENTRIES_PER_LIMIT = 25;
/** A node may send at this rate for ever, and exceed the rate by a burst. */
const SENDS_MAX = { perMs: 2, burst: 10_000 };
const SLOW_STEP_MS = 20;
const TIMER_DELAY_MS_MAX = 2 ** 31 - 1;

const STORM_ERROR: CodeError = {
  kind: 'limit',
  message: `The node floods the network with more than ${1000 * SENDS_MAX.perMs} messages per second.`,
  remedy: 'Look for a message that is always answered with another, or for a timer that is too short.',
};

const TIMERS_ERROR: CodeError = {
  kind: 'limit',
  message: 'The node starts more and more timers.',
  remedy: 'Use the same name again, so that the new timer replaces the old one.',
};

export interface ThreadConfig {
  readonly path: string;
  /** Without a snapshot, the thread only loads the code, and reports the snapshot for all later threads. */
  readonly snapshot: SourceSnapshot | undefined;
  readonly id: number;
  readonly stateFile: string;
  readonly links: SharedArrayBuffer;
  readonly cells: Int32Array;
  /** The number of steps that the node's earlier threads have reported. */
  readonly stepCount: number;
}

export type ThreadInput =
  | { readonly command: string }
  | { readonly peer: number; readonly port: MessagePort; readonly peerCells: Int32Array };

export interface StepReport {
  /** The step that sent the message which this step received. */
  readonly cause: { readonly node: number; readonly step: number } | undefined;
  readonly isStart: boolean;
  readonly fields: Omit<NodeState, 'log'>;
  /** The log consists of the first `keptCount` entries of the log that this thread last reported, and `newEntries`. */
  readonly keptCount: number;
  readonly newEntries: readonly Entry[];
  readonly effects: readonly Extract<Effect, { kind: 'apply' | 'print' }>[];
}

export type ThreadOutput =
  | StepReport
  | { readonly snapshot: SourceSnapshot }
  | { readonly slowLoop: Location }
  | { readonly error: CodeError };

export function runThread(config: ThreadConfig, supervisor: MessagePort): void {
  const { id, cells, stateFile, snapshot = { textByPath: new Map(), resolvedPaths: new Map() } } = config;
  const report = (output: ThreadOutput): void => supervisor.postMessage(output);
  const links = new LinkFaultTable(config.links);
  const random = new Random(String(Math.random()));
  const channels = new Map<number, Extract<ThreadInput, { peer: number }>>();
  const timers = new Map<string, NodeJS.Timeout>();
  const inbox: (() => void)[] = [];
  let state: NodeState | undefined;
  let step = config.stepCount;
  let slowAtMs = 0;
  /** The time at which all messages so far would have left, at the allowed rate. */
  let sentUntilMs = 0;
  const program = loadProgram(config.path, {
    snapshot,
    getLimitFactor: () => 1 + Math.floor(Atomics.load(cells, CELL.entryCount) / ENTRIES_PER_LIMIT),
    onIteration(slowLoop) {
      if (performance.now() < slowAtMs) return;
      slowAtMs = performance.now() + SLOW_STEP_MS;
      report({ slowLoop });
    },
  });

  // While a follower catches up entry by entry, each heartbeat may start another series of requests, each with its own timer.
  const getBurstMax = (): number => SENDS_MAX.burst + Atomics.load(cells, CELL.entryCount) ** 2;

  function fail(error: CodeError): never {
    report({ error });
    return process.exit();
  }

  function execute(event: NodeEvent): { readonly effects: readonly Effect[]; readonly state: NodeState } {
    slowAtMs = performance.now() + SLOW_STEP_MS;
    Atomics.store(cells, CELL.isBusy, 1);
    const result = program.handle(id, event, random.fraction());
    Atomics.store(cells, CELL.isBusy, 0);
    // Buffers do not count against the limit on the heap.
    if (getHeapStatistics().external_memory > HEAP_MIB_MAX << 20) fail(OUT_OF_MEMORY_ERROR);
    return result.kind === 'error' ? fail(result.error) : result;
  }

  /** Persists, then reports, then sends. Wherever a crash falls, no peer sees a step that the supervisor will not hear of. */
  function handle(event: NodeEvent, cause?: StepReport['cause']): void {
    Atomics.wait(cells, CELL.isFrozen, 1);
    Atomics.wait(cells, CELL.checkedStep, step - UNCHECKED_STEPS_MAX);
    if (event.kind === 'timer') timers.delete(event.name);
    const { effects, state: newState } = execute(event);
    const saved = effects.findLast((effect) => effect.kind === 'persist');
    if (saved !== undefined) {
      // If a crash falls before the report, the next start reveals this step, and so it must wait for the same cause.
      writeFileSync(`${stateFile}.new`, `${JSON.stringify({ cause })}\n${saved.json}`);
      renameSync(`${stateFile}.new`, stateFile);
    }
    // The supervisor gets no `matchIndex`, because only an experiment can tell what its numbers mean (see match-index.ts).
    const { log, matchIndex: _, ...fields } = newState;
    const keptCount = countCommonEntries(state?.log ?? [], log);
    const shownEffects = effects.filter((effect) => effect.kind === 'apply' || effect.kind === 'print');
    const isStart = event.kind === 'start';
    report({ cause, isStart, fields, keptCount, newEntries: log.slice(keptCount), effects: shownEffects });
    state = newState;
    step += 1;
    for (const effect of effects) {
      if (effect.kind === 'send') send(effect.to, effect.json);
      if (effect.kind !== 'setTimer' && effect.kind !== 'clearTimer') continue;
      const { name } = effect;
      clearTimeout(timers.get(name));
      if (effect.kind === 'clearTimer') timers.delete(name);
      else timers.set(name, setTimeout(handle, Math.min(effect.delayMs, TIMER_DELAY_MS_MAX), { kind: 'timer', name }));
    }
    if (timers.size > getBurstMax()) fail(TIMERS_ERROR);
  }

  function send(to: number, json: string): void {
    const nowMs = performance.now();
    sentUntilMs = Math.max(sentUntilMs, nowMs) + 1 / SENDS_MAX.perMs;
    if ((sentUntilMs - nowMs) * SENDS_MAX.perMs > getBurstMax()) fail(STORM_ERROR);
    const delayMs = links.sampleDelayMs(id, to, random);
    const channel = channels.get(to);
    if (channel === undefined || delayMs === Infinity) return;
    if (Atomics.load(channel.peerCells, CELL.queued + id) >= QUEUED_KIB_MAX) return;
    Atomics.add(channel.peerCells, CELL.queued + id, Math.ceil(json.length / 1024));
    setTimeout((frame) => channel.port.postMessage(frame), delayMs, { json, step });
  }

  /** Takes one input per turn of the event loop. A port delivers all its messages in one turn, which would delay heartbeats. */
  function enqueue(from: number, sizeKib: number, take: () => void): void {
    const takeNext = (): void => {
      inbox.shift()?.();
      if (inbox.length > 0) setImmediate(takeNext);
    };
    if (inbox.length === 0) setImmediate(takeNext);
    inbox.push(() => {
      Atomics.sub(cells, CELL.queued + from, sizeKib);
      take();
    });
  }

  function receive(input: ThreadInput): void {
    if ('command' in input)
      return enqueue(0, 1, () => state?.role === 'leader' && handle({ kind: 'command', ...input }));
    const { peer: from, port } = input;
    // The peer's previous thread may have counted messages that it did not live to send.
    channels.get(from)?.port.removeAllListeners('message').close();
    Atomics.store(cells, CELL.queued + from, 0);
    channels.set(from, input);
    port.on('message', ({ json, step: sendingStep }: { json: string; step: number }) => {
      enqueue(from, Math.ceil(json.length / 1024), () => {
        if (!links.isBlocked(from, id)) handle({ kind: 'message', from, json }, { node: from, step: sendingStep });
      });
    });
  }

  const peers = NODE_IDS.filter((peer) => peer !== id);
  // The loader infers from the first object how the log is indexed, and that object must have no saved state.
  execute({ kind: 'start', peers, savedState: undefined });
  if (config.snapshot === undefined) return report({ snapshot });
  const [header = '{}', savedState] = existsSync(stateFile) ? readFileSync(stateFile, 'utf8').split('\n') : [];
  for (let queued; (queued = receiveMessageOnPort(supervisor));) receive(queued.message);
  handle({ kind: 'start', peers, savedState }, JSON.parse(header).cause);
  supervisor.on('message', receive);
}
