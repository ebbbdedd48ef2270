/** Turns the learner's class into a {@link Program}: a function from events to effects, which reports every mistake as data. */
import { at, defined, unreachable } from '../../lib/assert.ts';
import { messageOf } from '../../lib/errors.ts';
import { isObject, valueAt } from '../../lib/validate.ts';
import { Mistake, clip, createConventionError, formatValue } from './code-error.ts';
import type { CodeError, NodeEvent, NodeState, Program, Reaction } from './protocol.ts';
import { Sandbox } from './sandbox.ts';
import { type Location, Sources } from './sources.ts';
import { type LearnerObject, StateReader } from './state-reader.ts';

/** The turns that all loops together may make for one event. */
const TURNS_MAX = 100_000;
/** The limit once a loop was found to be endless. Shrinking repeats the failure hundreds of times. */
const REPEATED_TURNS_MAX = 4000;
const FIELDS_MAX = 30;

/** Lets a supervisor follow code that it may have to stop from outside. */
export interface LoadObserver {
  /** Receives the path of each file that the solution consists of, or lacks. */
  onFile(path: string): void;
  /** Is called at every turn of a loop. */
  onTurn(loop: Location): void;
}

interface Instance {
  readonly object: LearnerObject;
  readonly peers: readonly number[];
  state: NodeState | undefined;
}

/**
 * Loads the class that a TypeScript or JavaScript file exports by default. It does not throw: if the file cannot be loaded,
 * every `start` event ends with an error. The code runs in the caller's thread; `runLab` also limits its time and memory.
 */
export function loadProgram(path: string, observer?: LoadObserver): Program {
  return new LoadedProgram(path, observer);
}

class LoadedProgram implements Program {
  readonly #sandbox = new Sandbox();
  readonly #sources: Sources;
  readonly #observer: LoadObserver | undefined;
  readonly #instances: (Instance | undefined)[] = [];
  #reader: StateReader | undefined;
  #turns = 0;
  #turnsMax = TURNS_MAX;
  /** The turns of each loop in the second half of an event's allowance. */
  readonly #lateTurns = new Map<Location, number>();

  constructor(path: string, observer: LoadObserver | undefined) {
    const globals = {
      ...this.#sandbox.createGlobals(),
      __countTurn: (loop: number) => this.#countTurn(loop),
    };
    this.#sources = new Sources(path, globals, (file) => observer?.onFile(file));
    this.#observer = observer;
  }

  handle(node: number, event: NodeEvent, dice: number, slot = node): Reaction {
    const sandbox = this.#sandbox;
    sandbox.beginEvent(dice);
    this.#turns = 0;
    if (this.#lateTurns.size > 0) this.#lateTurns.clear();
    if (event.kind === 'start') this.#instances[slot] = undefined;
    try {
      if (event.kind === 'start') this.#instances[slot] = this.#construct(node, event.peers, event.saved);
      const instance = defined(this.#instances[slot], 'a node that has started');
      this.#dispatch(instance.object, event);
      if (sandbox.mistake !== undefined) throw sandbox.mistake;
      this.#reader ??= new StateReader(instance.object, this.#sources);
      instance.state = this.#reader.read(instance.object, instance.peers, instance.state);
      return { kind: 'ok', effects: sandbox.effects, state: instance.state };
    } catch (thrown) {
      const error = this.#explain(sandbox.mistake ?? thrown, this.#instances[slot]?.object);
      return { kind: 'error', effects: sandbox.effects, error };
    }
  }

  #construct(id: number, peers: readonly number[], saved: string | undefined): Instance {
    const exported = this.#sources.evaluate();
    const NodeClass = typeof exported === 'function' ? exported : valueAt(exported, 'default');
    if (typeof NodeClass !== 'function' || !isObject(NodeClass.prototype))
      throw createConventionError(
        'The file does not export a class by default.',
        'Write: export default class Raft { … }',
        this.#findClass(),
      );
    const io = this.#sandbox.createIo(id, peers);
    // Fields are initialized before parameter properties. This lets `size = this.io.peers.length + 1` work all the same.
    if (!('io' in NodeClass.prototype))
      Object.defineProperty(NodeClass.prototype, 'io', { value: io, writable: true });
    const object: LearnerObject = Reflect.construct(NodeClass, [
      io,
      saved === undefined ? undefined : JSON.parse(saved),
    ]);
    return { object, peers, state: undefined };
  }

  #dispatch(object: LearnerObject, event: NodeEvent): void {
    switch (event.kind) {
      case 'start':
        return;
      case 'timer':
        return this.#call(object, 'onTimer', [event.name]);
      case 'message':
        return this.#call(object, 'onMessage', [event.from, JSON.parse(event.json)]);
      case 'command':
        this.#call(object, 'onCommand', [event.command]);
        return checkCommandField(object['log'], event.command);
      default:
        return unreachable(event);
    }
  }

  #call(object: LearnerObject, name: string, parameters: readonly unknown[]): void {
    const method = object[name];
    if (typeof method !== 'function')
      throw createConventionError(
        `The node has no method ${name}.`,
        'Give the class the methods onTimer(name), onMessage(from, message) and onCommand(command).',
        this.#findClass(),
      );
    Reflect.apply(method, object, parameters);
  }

  #findClass(): Location | undefined {
    return this.#sources.findLines(/\bexport default\b/)[0] ?? this.#sources.findLines(/\bclass \w/)[0];
  }

  #countTurn(index: number): void {
    const loop = at(this.#sources.loops, index);
    this.#observer?.onTurn(loop);
    this.#turns += 1;
    if (this.#turns < this.#turnsMax / 2) return;
    this.#lateTurns.set(loop, (this.#lateTurns.get(loop) ?? 0) + 1);
    if (this.#turns < this.#turnsMax) return;
    this.#turnsMax = REPEATED_TURNS_MAX;
    // The loops around the endless one have stopped turning, and those inside it turn more often than it does.
    const [location] = [...this.#lateTurns].reduce(
      (best, each) => (each[1] < best[1] && each[1] > 1 ? each : best),
      [loop, Infinity],
    );
    const remedy =
      'Check that every turn brings the loop closer to its end. Nothing else happens while it runs, so it cannot wait for a reply.';
    this.#sandbox.fail(new Mistake({ kind: 'limit', message: 'This loop does not end.', remedy, location }));
  }

  #explain(thrown: unknown, object: LearnerObject | undefined): CodeError {
    const stack = this.#sources.readStack(thrown);
    if (thrown instanceof RangeError && thrown.message.includes('call stack')) {
      // The depth at which the stack overflows varies, so the report contains nothing that depends on it.
      const repeated = stack.filter(({ file, line }, i) =>
        stack.slice(0, i).some((other) => other.file === file && other.line === line),
      );
      const [location] = repeated.toSorted((a, b) => a.line - b.line || a.file.localeCompare(b.file));
      const remedy = 'Check the condition that should end the recursion.';
      return {
        kind: 'limit',
        message: 'A function calls itself without end.',
        remedy,
        ...(location && { location }),
      };
    }
    const text =
      thrown instanceof Error
        ? `${thrown.name}: ${messageOf(thrown)}`
        : `The node throws ${formatValue(thrown)}.`;
    const details: CodeError =
      thrown instanceof Mistake ? thrown.details : { kind: 'exception', message: text };
    const location = details.location ?? (details.kind === 'syntax' ? undefined : stack[0]);
    return {
      ...details,
      message: clip(details.message),
      ...(location && { location }),
      ...(object && { fields: formatFields(object) }),
    };
  }
}

/** An entry that keeps its command under another name would pass for a no-op, and the command would seem to be lost. */
function checkCommandField(log: unknown, command: string): void {
  const entry: unknown = Array.isArray(log) ? log.at(-1) : undefined;
  if (
    isObject(entry) &&
    typeof entry['command'] !== 'string' &&
    JSON.stringify(entry).includes(`:${JSON.stringify(command)}`)
  )
    throw createConventionError(
      `The new log entry is ${formatValue(entry)}.`,
      'Store an entry as { term, command }, with the command as onCommand got it.',
    );
}

function formatFields(object: LearnerObject): Record<string, string> {
  const fields = Object.entries(object).filter(
    ([name, value]) => name !== 'io' && typeof value !== 'function',
  );
  return Object.fromEntries(
    fields.slice(0, FIELDS_MAX).map(([name, value]) => [clip(name), formatValue(value)]),
  );
}
