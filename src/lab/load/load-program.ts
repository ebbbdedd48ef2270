/**
 * Wraps the student's class in a {@link StudentProgram}, which maps events to effects and returns errors instead of
 * throwing them.
 */

import { defined, unreachable } from '../../lib/assert.ts';
import { getErrorMessage } from '../../lib/errors.ts';
import { isObject, getValueAtPath } from '../../lib/validate.ts';
import type { CodeError, NodeEvent, NodeState, Stage, StudentProgram, EventResult } from '../protocol.ts';
import {
  type Location,
  CodeErrorException,
  truncateAndSanitize,
  createConventionError,
  explainRecursion,
  formatValue,
} from './code-error.ts';
import { explainRedefinition } from './globals.ts';
import { LoopCounter } from './loops.ts';
import { Sandbox } from './sandbox.ts';
import { Sources, type SourceSnapshot } from './sources.ts';
import { type StudentNode, StateReader, checkCommandField } from './state-reader.ts';

const FIELDS_MAX = 30;

/** Lets a supervisor track the progress of code that it may have to terminate. */
interface LoadOptions {
  /** The files to use instead of those on the disk. Files that it lacks are added to it. */
  readonly snapshot?: SourceSnapshot;
  /**
   * Returns the factor by which the limits on calls, iterations and sizes are raised for the next event. The default
   * is 1.
   */
  getLimitFactor?(): number;
  /** Receives the path of each file of the solution, including imported files that are missing. */
  onFile?(path: string): void;
  /** Receives the student's object for a node, once its constructor has returned. */
  onConstruct?(node: number, studentNode: object): void;
  /** Called at every loop iteration, except for the first few iterations of each event. */
  onIteration(loop: Location): void;
}

interface Instance {
  readonly studentNode: StudentNode;
  readonly peers: readonly number[];
  readonly optionalStages: readonly Stage[];
  state: NodeState | undefined;
}

/**
 * Loads the class that a TypeScript or JavaScript file exports by default. It does not throw: if the file cannot be
 * loaded, every `start` event ends with an error. The code runs in the caller's thread; `runLab` also limits its time
 * and memory.
 */
export function loadProgram(path: string, options?: LoadOptions): StudentProgram {
  return new LoadedProgram(path, options);
}

class LoadedProgram implements StudentProgram {
  readonly #sandbox = new Sandbox();
  readonly #globals = this.#sandbox.createGlobals();
  readonly #sources: Sources;
  readonly #loopCounter: LoopCounter;
  readonly #instances: (Instance | undefined)[] = [];
  #stateReader: StateReader | undefined;
  readonly #options: LoadOptions | undefined;

  constructor(path: string, options: LoadOptions | undefined) {
    this.#options = options;
    this.#loopCounter = new LoopCounter((loop) => options?.onIteration(loop));
    const globals = {
      ...this.#globals,
      __countIteration: (loop: number) => this.#countIteration(loop),
    };
    this.#sources = new Sources(path, globals, this.#loopCounter, (file) => options?.onFile?.(file), options?.snapshot);
  }

  handle(node: number, event: NodeEvent, randomValue: number, instanceId = node): EventResult {
    const sandbox = this.#sandbox;
    const limitFactor = this.#options?.getLimitFactor?.() ?? 1;
    sandbox.beginEvent(randomValue, limitFactor);
    this.#loopCounter.beginEvent(limitFactor);
    if (event.kind === 'start') this.#instances[instanceId] = undefined;
    try {
      if (event.kind === 'start') this.#instances[instanceId] = this.#construct(node, event.peers, event.savedState);
      const instance = defined(this.#instances[instanceId], 'the instance of a started node');
      this.#dispatch(instance.studentNode, event);
      if (sandbox.firstError !== undefined) throw sandbox.firstError;
      this.#stateReader ??= new StateReader(
        instance.studentNode,
        this.#sources.lines,
        instance.optionalStages.includes(5),
      );
      instance.state = this.#stateReader.read(instance.studentNode, instance.peers, instance.state, limitFactor);
      return { kind: 'ok', effects: sandbox.effects, state: instance.state, optionalStages: instance.optionalStages };
    } catch (thrown) {
      const error = this.#toCodeError(sandbox.firstError ?? thrown, this.#instances[instanceId]?.studentNode);
      return { kind: 'error', effects: sandbox.effects, error };
    }
  }

  setMuted(isMuted: boolean): void {
    this.#sandbox.isMuted = isMuted;
  }

  #construct(id: number, peers: readonly number[], savedState: string | undefined): Instance {
    const exported = this.#sources.evaluate();
    const NodeClass = typeof exported === 'function' ? exported : getValueAtPath(exported, 'default');
    if (typeof NodeClass !== 'function' || !isObject(NodeClass.prototype)) {
      throw createConventionError(
        'The file does not export a class by default.',
        'Write: export default class Raft { … }',
        this.#sources.lines.findClass(),
      );
    }

    const io = this.#sandbox.createIo(id, peers);
    // JavaScript initializes fields before TypeScript assigns parameter properties. With `io` on the prototype, a field
    // initializer that reads `this.io` works anyway.
    const prototype: object = NodeClass.prototype;
    // If the student's class defines `io` as a getter, it must be left unchanged. A getter is recognized by not being
    // enumerable.
    const canInjectIo = !('io' in prototype) || Object.keys(prototype).includes('io');
    if (canInjectIo) Reflect.set(prototype, 'io', io);

    const studentNode: StudentNode = Reflect.construct(NodeClass, [
      io,
      savedState === undefined ? undefined : JSON.parse(savedState),
    ]);
    // Nodes may share the prototype, so each keeps its own `io`.
    if (canInjectIo && !Object.hasOwn(studentNode, 'io')) Reflect.set(studentNode, 'io', io);
    this.#options?.onConstruct?.(id, studentNode);
    return { studentNode, peers, optionalStages: listOptionalStages(studentNode), state: undefined };
  }

  #dispatch(studentNode: StudentNode, event: NodeEvent): void {
    switch (event.kind) {
      case 'start':
        return;
      case 'timer':
        return this.#callMethod(studentNode, 'onTimer', [event.name]);
      case 'message':
        return this.#callMethod(studentNode, 'onMessage', [event.from, JSON.parse(event.json)]);
      case 'command':
        this.#callMethod(studentNode, 'onCommand', [event.command]);
        return checkCommandField(studentNode['log'], event.command);
      case 'snapshot': {
        const { indexOffset } = defined(this.#stateReader, 'the state reader of a started node');
        return this.#callMethod(studentNode, 'onSnapshot', [event.index - indexOffset, event.data]);
      }
      case 'read':
        return this.#callMethod(studentNode, 'onRead', [event.id]);
      default:
        return unreachable(event);
    }
  }

  #callMethod(studentNode: StudentNode, name: string, parameters: readonly unknown[]): void {
    const method = studentNode[name];
    if (typeof method !== 'function') {
      throw createConventionError(
        `The node has no method ${name}.`,
        'Give the class the methods onTimer(name), onMessage(from, message) and onCommand(command).',
        this.#sources.lines.findClass(),
      );
    }
    Reflect.apply(method, studentNode, parameters);
  }

  #countIteration(loop: number): void {
    const error = this.#loopCounter.countIteration(loop);
    if (error !== undefined) this.#sandbox.fail(error);
  }

  #toCodeError(thrown: unknown, studentNode: StudentNode | undefined): CodeError {
    const stack = this.#sources.getStackLocations(thrown);
    if (thrown instanceof RangeError && thrown.message.includes('call stack')) return explainRecursion(stack);

    const text =
      thrown instanceof Error
        ? `${thrown.name}: ${getErrorMessage(thrown)}`
        : `The node throws ${formatValue(thrown)}.`;
    const details: CodeError =
      thrown instanceof CodeErrorException
        ? thrown.details
        : (explainRedefinition(thrown, this.#globals) ?? { kind: 'exception', message: text });
    const location = details.location ?? (details.kind === 'syntax' ? undefined : stack[0]);
    return {
      ...details,
      message: truncateAndSanitize(details.message),
      ...(location && { location }),
      ...(studentNode && { fields: formatFields(studentNode) }),
    };
  }
}

function listOptionalStages({ onSnapshot, onRead }: StudentNode): readonly Stage[] {
  const stages: Stage[] = [];
  if (typeof onSnapshot === 'function') stages.push(5);
  if (typeof onRead === 'function') stages.push(6);
  return stages;
}

function formatFields(studentNode: StudentNode): Record<string, string> {
  const fields = Object.entries(studentNode).filter(([name, value]) => name !== 'io' && typeof value !== 'function');
  return Object.fromEntries(
    fields.slice(0, FIELDS_MAX).map(([name, value]) => [truncateAndSanitize(name), formatValue(value)]),
  );
}
