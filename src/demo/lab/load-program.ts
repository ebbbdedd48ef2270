/** Wraps the student's class in a {@link Program}, which maps events to effects and returns every mistake as data. */
import { defined, unreachable } from '../../lib/assert.ts';
import { getErrorMessage } from '../../lib/errors.ts';
import { isObject, getValueAtPath } from '../../lib/validate.ts';
import { type Location, Mistake, clip, createConventionError, formatValue } from './code-error.ts';
import { LoopCounter } from './loops.ts';
import type { CodeError, NodeEvent, NodeState, Program, Reaction } from './protocol.ts';
import { Sandbox } from './sandbox.ts';
import { Sources } from './sources.ts';
import { type StudentNode, StateReader } from './state-reader.ts';

const FIELDS_MAX = 30;

/** Lets a supervisor follow code that it may have to stop from outside. */
export interface LoadObserver {
  /** Receives the path of each file of the solution, including imported files that are missing. */
  onFile(path: string): void;
  /** This callback runs at every iteration of a loop, except for the first few iterations of an event. */
  onIteration(loop: Location): void;
}

interface Instance {
  readonly object: StudentNode;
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
  readonly #loops: LoopCounter;
  readonly #instances: (Instance | undefined)[] = [];
  #reader: StateReader | undefined;

  constructor(path: string, observer: LoadObserver | undefined) {
    this.#loops = new LoopCounter((loop) => observer?.onIteration(loop));
    const globals = {
      ...this.#sandbox.createGlobals(),
      __countTurn: (loop: number) => this.#countIteration(loop),
    };
    this.#sources = new Sources(path, globals, this.#loops, (file) => observer?.onFile(file));
  }

  handle(node: number, event: NodeEvent, randomValue: number, slot = node): Reaction {
    const sandbox = this.#sandbox;
    sandbox.beginEvent(randomValue);
    this.#loops.beginEvent();
    if (event.kind === 'start') this.#instances[slot] = undefined;
    try {
      if (event.kind === 'start') this.#instances[slot] = this.#construct(node, event.peers, event.saved);
      const instance = defined(this.#instances[slot], 'the instance of a started node');
      this.#dispatch(instance.object, event);
      if (sandbox.mistake !== undefined) throw sandbox.mistake;
      this.#reader ??= new StateReader(instance.object, this.#sources);
      instance.state = this.#reader.read(instance.object, instance.peers, instance.state);
      return { kind: 'ok', effects: sandbox.effects, state: instance.state };
    } catch (thrown) {
      const error = this.#toCodeError(sandbox.mistake ?? thrown, this.#instances[slot]?.object);
      return { kind: 'error', effects: sandbox.effects, error };
    }
  }

  setMuted(isMuted: boolean): void {
    this.#sandbox.isMuted = isMuted;
  }

  #construct(id: number, peers: readonly number[], saved: string | undefined): Instance {
    const exported = this.#sources.evaluate();
    const NodeClass = typeof exported === 'function' ? exported : getValueAtPath(exported, 'default');
    if (typeof NodeClass !== 'function' || !isObject(NodeClass.prototype))
      throw createConventionError(
        'The file does not export a class by default.',
        'Write: export default class Raft { … }',
        this.#sources.findClass(),
      );
    const io = this.#sandbox.createIo(id, peers);
    // JavaScript initializes fields before parameter properties. Putting `io` on the prototype lets an initializer such as `size
    // = this.io.peers.length + 1` work anyway.
    const prototype: object = NodeClass.prototype;
    // If the student's class defines `io` as a getter, that property is not enumerable and is left unchanged.
    const canInjectIo = !('io' in prototype) || Object.keys(prototype).includes('io');
    if (canInjectIo) Reflect.set(prototype, 'io', io);
    const object: StudentNode = Reflect.construct(NodeClass, [
      io,
      saved === undefined ? undefined : JSON.parse(saved),
    ]);
    // Nodes may share the prototype, so each keeps its own `io`.
    if (canInjectIo && !Object.hasOwn(object, 'io')) Reflect.set(object, 'io', io);
    return { object, peers, state: undefined };
  }

  #dispatch(object: StudentNode, event: NodeEvent): void {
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

  #call(object: StudentNode, name: string, parameters: readonly unknown[]): void {
    const method = object[name];
    if (typeof method !== 'function')
      throw createConventionError(
        `The node has no method ${name}.`,
        'Give the class the methods onTimer(name), onMessage(from, message) and onCommand(command).',
        this.#sources.findClass(),
      );
    Reflect.apply(method, object, parameters);
  }

  #countIteration(loop: number): void {
    const mistake = this.#loops.countIteration(loop);
    if (mistake !== undefined) this.#sandbox.fail(mistake);
  }

  #toCodeError(thrown: unknown, object: StudentNode | undefined): CodeError {
    const stack = this.#sources.readStack(thrown);
    if (thrown instanceof RangeError && thrown.message.includes('call stack')) {
      // The depth at which the stack overflows varies, so the report contains nothing that depends on it.
      const repeatedFrames = stack.filter(({ file, line }, i) =>
        stack.slice(0, i).some((other) => other.file === file && other.line === line),
      );
      const [location] = repeatedFrames.toSorted((a, b) => a.line - b.line || a.file.localeCompare(b.file));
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
        ? `${thrown.name}: ${getErrorMessage(thrown)}`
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

/**
 * Rejects a new entry that stores its command in a field other than `command`. The lab would read such an entry as a no-op, and
 * the command would seem to be lost.
 */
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

function formatFields(object: StudentNode): Record<string, string> {
  const fields = Object.entries(object).filter(
    ([name, value]) => name !== 'io' && typeof value !== 'function',
  );
  return Object.fromEntries(
    fields.slice(0, FIELDS_MAX).map(([name, value]) => [clip(name), formatValue(value)]),
  );
}
