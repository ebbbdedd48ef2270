/**
 * Runs a node in Python or Go. An adapter in that language only passes events to the node, and the node's calls and
 * fields back. Here they meet the same `Sandbox` and `StateReader` as those of a node in TypeScript.
 *
 * The adapter reads requests from its standard input, and writes replies to its standard output. What the node prints
 * goes to its standard error. Fields are separated by tabs, and each is JSON, apart from the first. A line is not JSON
 * as a whole, so that the lab need not parse messages and saved states, which are most of the bytes.
 *
 * ```text
 * settings  IS_MUTED  CPU_MS_MAX  READS_ALL_FIELDS         holds for the later requests, and gets no reply
 * start     INSTANCE  RANDOM  ID     {"peers", "saved"}    replaces the instance
 * timer     INSTANCE  RANDOM  0      NAME
 * message   INSTANCE  RANDOM  FROM   MESSAGE
 * command   INSTANCE  RANDOM  0      COMMAND
 * snapshot  INSTANCE  RANDOM  INDEX  DATA
 * read      INSTANCE  RANDOM  ID     null
 * ```
 *
 * RANDOM determines the random numbers of the event, as in sandbox.ts. A reply has some of these lines, and ends with
 * an empty one:
 *
 * ```text
 * caller    "FILE:LINE"                      where the next call was made, unless the adapter is muted
 * send      TO  TYPE  MESSAGE                a call of io; the other methods just list their arguments
 * started   {"optionalStages", "cpuMs"}      after start, with the CPU time of the whole process
 * fields    {"role", "currentTerm", …}       if one of the fields that the lab reads has changed
 * log       KEPT_COUNT  [{"term", "command"}, …]     if the log has changed: the entries after the unchanged ones
 * allFields [[NAME, VALUE], …]               if the settings ask for them; see live/field-reader.ts
 * error     {"kind", "trace", …}             see ErrorReport
 * ```
 */

import { defined, unreachable } from '../../lib/assert.ts';
import { parseJson } from '../../lib/validate.ts';
import { spell } from '../languages.ts';
import { CodeErrorException } from '../load/code-error.ts';
import { EncodedValue, type Io, Sandbox } from '../load/sandbox.ts';
import { SourceLines } from '../load/source-lines.ts';
import { StateReader, checkCommandField } from '../load/state-reader.ts';
import type { CodeError, Effect, EventResult, NodeEvent, NodeState, Stage, StudentProgram } from '../protocol.ts';
import { AdapterProcess } from './adapter-process.ts';
import type { Build } from './compile.ts';
import { explainCrash, explainReport, locateTrace } from './errors.ts';

/** The CPU time after which an adapter takes an event for endless. An ordinary event takes far less than 1 ms. */
const EVENT_CPU_MS_MAX = 500;
/** The limit grows with the log up to this. It must end an endless loop before the lab takes the adapter for silent. */
const RAISED_CPU_MS_MAX = 15_000;

interface ChildOptions {
  /** Returns the factor by which the limits on calls, time and sizes are raised for the next event. The default is 1. */
  getLimitFactor?(): number;
  onSpawn?(pid: number): void;
  /** Receives the CPU time that an adapter has used so far, whenever it has started a node. */
  onCpuTime?(cpuMs: number): void;
  /** Receives all fields of the node during each event. Without this option, the adapter does not read them. */
  onAllFields?(json: string): void;
}

interface Instance {
  readonly adapter: AdapterProcess;
  readonly peers: readonly number[];
  readonly io: Io;
  /** The node's fields, with the log to which the reported changes add up. */
  readonly studentNode: { readonly log: unknown[] };
  optionalStages: readonly Stage[];
  state: NodeState | undefined;
}

export class ChildProgram implements StudentProgram {
  readonly #build: Build;
  readonly #options: ChildOptions;
  readonly #lines: SourceLines;
  readonly #sandbox = new Sandbox();
  readonly #instances: (Instance | undefined)[] = [];
  /** An endless event ends its process. Experiments have their own process, so that they cannot end a run's nodes. */
  readonly #adapters: { cluster?: AdapterProcess; experiments?: AdapterProcess } = {};
  #stateReader: StateReader | undefined;

  constructor(build: Build, options: ChildOptions = {}) {
    this.#build = build;
    this.#options = options;
    this.#lines = new SourceLines(build.files[0]?.[0] ?? '', new Map(build.files));
  }

  setMuted(isMuted: boolean): void {
    this.#sandbox.isMuted = isMuted;
  }

  /** @throws if the adapter has ended for a reason that does not lead to the student's code */
  handle(node: number, event: NodeEvent, randomValue: number, instanceId = node): EventResult {
    const limitFactor = this.#options.getLimitFactor?.() ?? 1;
    this.#sandbox.beginEvent(randomValue, limitFactor);
    if (event.kind === 'start') this.#instances[instanceId] = this.#createInstance(node, event.peers, instanceId);
    const instance = defined(this.#instances[instanceId], 'the instance of a started node');
    const { adapter } = instance;
    if (adapter.fatalError !== undefined) return { kind: 'error', effects: [], error: adapter.fatalError };

    const { isMuted } = this.#sandbox;
    const request = `${event.kind}\t${instanceId}\t${randomValue}\t${this.#formatArguments(node, event)}`;
    const cpuMsMax = Math.min(limitFactor * EVENT_CPU_MS_MAX, RAISED_CPU_MS_MAX);
    const readsAllFields = 'onAllFields' in this.#options;
    const reply = adapter.exchange(`settings\t${isMuted}\t${cpuMsMax}\t${readsAllFields}`, request);
    if (reply === undefined) return { kind: 'error', effects: [], error: this.#explainExit(adapter) };

    if (!isMuted) for (const line of adapter.takeOutput().match(/.+/g) ?? []) this.#sandbox.print([line]);
    const error = this.#takeReply(instance, event, reply, limitFactor);
    const effects = this.#lines.language === 'go' ? sortEffects(this.#sandbox.effects) : this.#sandbox.effects;
    if (error !== undefined) return { kind: 'error', effects, error };
    const state = defined(instance.state, 'the state of a started node');
    return { kind: 'ok', effects, state, optionalStages: instance.optionalStages };
  }

  #createInstance(node: number, peers: readonly number[], instanceId: number): Instance {
    const purpose = instanceId === node ? 'cluster' : 'experiments';
    let adapter = this.#adapters[purpose];
    // If no node has ever started, another process would only repeat the error, which takes long.
    if (adapter === undefined || (adapter.fatalError !== undefined && this.#stateReader !== undefined)) {
      adapter = new AdapterProcess(this.#build);
      this.#adapters[purpose] = adapter;
      if (adapter.pid !== undefined) this.#options.onSpawn?.(adapter.pid);
    }
    // A muted adapter cannot hold back all output, such as that of Go's `println`.
    if (adapter.fatalError === undefined) adapter.takeOutput();

    const io = this.#sandbox.createIo(node, peers);
    return { adapter, peers, io, studentNode: { log: [] }, optionalStages: [], state: undefined };
  }

  #formatArguments(node: number, event: NodeEvent): string {
    switch (event.kind) {
      case 'start':
        return `${node}\t{"peers":[${event.peers.join()}],"saved":${event.savedState ?? 'null'}}`;
      case 'timer':
        return `0\t${JSON.stringify(event.name)}`;
      case 'message':
        return `${event.from}\t${event.json}`;
      case 'command':
        return `0\t${JSON.stringify(event.command)}`;
      case 'snapshot':
        return `${event.index - (this.#stateReader?.indexOffset ?? 0)}\t${JSON.stringify(event.data)}`;
      case 'read':
        return `${event.id}\tnull`;
      default:
        return unreachable(event);
    }
  }

  /** Records the calls and the new state of a node. Returns the first error, if there is one. */
  #takeReply(
    instance: Instance,
    event: NodeEvent,
    reply: readonly string[],
    limitFactor: number,
  ): CodeError | undefined {
    const { adapter, studentNode, peers } = instance;
    const lastLine = reply.at(-1) ?? '';
    const reportedError = lastLine.startsWith('error\t')
      ? explainReport(JSON.parse(lastLine.slice('error\t'.length)), this.#build.files)
      : undefined;
    if (reportedError?.isSlow === true) adapter.end(reportedError);

    let caller = '';
    try {
      let hasChanged = false;
      for (const line of reply) {
        const [kind = '', first = '', second = '', third = ''] = line.split('\t');
        if (kind === 'caller') caller = JSON.parse(first);
        else this.#takeLine(instance, kind, first, second, third);
        hasChanged ||= kind === 'fields' || kind === 'log';
      }
      if (!hasChanged || reportedError !== undefined) return reportedError;

      caller = '';
      if (event.kind === 'command') checkCommandField(studentNode.log, event.command);
      this.#stateReader ??= new StateReader(studentNode, this.#lines, instance.optionalStages.includes(5));
      instance.state = this.#stateReader.read(studentNode, peers, instance.state, limitFactor);
      return undefined;
    } catch (thrown) {
      if (!(thrown instanceof CodeErrorException)) throw thrown;
      const [location] = locateTrace(caller, this.#build.files);
      const { language } = this.#lines;
      const { message, remedy = '' } = thrown.details;
      const texts = { message: spell(message, language), remedy: spell(remedy, language) };
      return { ...(location && { location }), ...thrown.details, ...texts };
    }
  }

  #takeLine(instance: Instance, kind: string, first: string, second: string, third: string): void {
    const { io, studentNode } = instance;
    switch (kind) {
      case 'send': {
        const message = third.startsWith('{') ? new EncodedValue(third, parseJson(second)) : parseJson(third);
        return io.send(parseJson(first), message);
      }
      case 'persist':
        return io.persist(new EncodedValue(first));
      case 'setTimer':
        return io.setTimer(parseJson(first), parseJson(second));
      case 'clearTimer':
      case 'apply':
      case 'restore':
      case 'answer':
        return io[kind](parseJson(first));
      case 'started': {
        const { optionalStages, cpuMs } = JSON.parse(first);
        instance.optionalStages = optionalStages;
        return this.#options.onCpuTime?.(cpuMs);
      }
      case 'allFields':
        return this.#options.onAllFields?.(first);
      case 'fields':
        return void Object.assign(studentNode, JSON.parse(first));
      case 'log':
        studentNode.log.length = Number(first);
        for (const entry of JSON.parse(second)) studentNode.log.push(entry);
    }
  }

  #explainExit(adapter: AdapterProcess): CodeError {
    const output = adapter.takeOutput();
    const error = explainCrash(output, this.#build.files);
    if (error === undefined) throw new Error(`Its adapter was ended. ${output.trim().split('\n').at(-1)}`);
    adapter.end(error);
    return error;
  }
}

/**
 * A loop over a Go map visits the peers in a random order, so the same seed would give other runs each time. Therefore
 * consecutive sends are sorted by their receiver, and timers by their name. The order for each of these stays.
 */
function sortEffects(effects: readonly Effect[]): readonly Effect[] {
  let groupCount = 0;
  const keyedEffects = effects.map((effect) => {
    if (effect.kind === 'send') return { effect, group: groupCount, key: `to ${effect.to}` };
    if ('name' in effect) return { effect, group: groupCount, key: `name ${effect.name}` };
    // No other effect changes its place.
    groupCount += 2;
    return { effect, group: groupCount - 1, key: '' };
  });
  return keyedEffects
    .toSorted((a, b) => a.group - b.group || Number(a.key > b.key) - Number(a.key < b.key))
    .map(({ effect }) => effect);
}
