/**
 * Provides `io` to the student's code, and replaces the globals that would make a run nondeterministic. This protects
 * against mistakes but not against malice, because the code runs with the rights of the user.
 */

import { formatWithOptions } from 'node:util';
import { isNatural, isObject } from '../../lib/validate.ts';
import type { CodeError, Effect, StateMachineCall } from '../protocol.ts';
import { INSPECT_OPTIONS, CodeErrorException, truncateAndSanitize, formatValue } from './code-error.ts';
import { TIMER_REMEDY, createGuardedGlobals } from './globals.ts';
import { readCommand } from './state-reader.ts';

const CALLS_PER_EVENT_MAX = 2000;
const UNMERGED_CALLS_MAX = 100;
const PRINTS_PER_EVENT_MAX = 20;
const TIMER_NAME_CHARACTERS_MAX = 200;
const JSON_CHARACTERS_MAX = 1 << 18;
/**
 * The number of random numbers at the start of an event that all fall into the same tenth of [0, 1). See
 * `#generateRandom`.
 */
const SIMILAR_NUMBERS_COUNT = 8;

/** The first argument of a node's constructor. Its methods check their arguments. */
export interface Io extends StateMachineIo {
  readonly id: number;
  readonly peers: readonly number[];
  random(): number;
  send(to: unknown, message: unknown): void;
  setTimer(name: unknown, delayMs: unknown): void;
  clearTimer(name: unknown): void;
  persist(state: unknown): void;
}

type StateMachineIo = Readonly<Record<StateMachineCall['kind'], (argument: unknown) => void>>;

/** A message or a saved state that an adapter has already encoded. `type` is the field of that name in a message. */
export class EncodedValue {
  readonly json: string;
  readonly type: unknown;

  constructor(json: string, type?: unknown) {
    this.json = json;
    this.type = type;
  }
}

/** Records what a node does while it handles one event. */
export class Sandbox {
  effects: Effect[] = [];
  /**
   * The first error of the current event. It is stored in addition to being thrown, because the student's code may
   * catch the exception.
   */
  firstError: CodeErrorException | undefined;
  isMuted = false;
  #randomValue = 0;
  #randomCallCount = 0;
  #printCount = 0;
  #callCount = 0;
  #limitFactor = 1;

  beginEvent(randomValue: number, limitFactor: number): void {
    this.#limitFactor = limitFactor;
    this.effects = [];
    this.firstError = undefined;
    this.#randomValue = randomValue;
    this.#randomCallCount = 0;
    this.#printCount = 0;
    this.#callCount = 0;
  }

  /** Ends the current event with an error. */
  fail(error: CodeErrorException): never {
    this.firstError ??= error;
    throw error;
  }

  /** Creates the values that replace global variables. */
  createGlobals(): Record<string, unknown> {
    const print = (...values: unknown[]): void => this.print(values);
    const printUnless = (isTrue: unknown, ...values: unknown[]): unknown =>
      isTrue || print('Assertion failed:', ...values);
    return {
      ...createGuardedGlobals((message, remedy) => this.#reject(message, remedy)),
      Math: Object.create(Math, { random: { value: () => this.#generateRandom() } }),
      console: new Proxy({}, { get: (_, method) => (method === 'assert' ? printUnless : print) }),
    };
  }

  createIo(id: number, peers: readonly number[]): Io {
    return {
      id,
      peers: [...peers],
      random: () => this.#generateRandom(),
      send: (to: unknown, message: unknown) => {
        if (to === id) {
          this.#reject(
            `n${id} sends a message to itself.`,
            'Send only to io.peers. A node counts its own vote and its own log without a message.',
          );
        }
        if (typeof to !== 'number' || !peers.includes(to)) {
          this.#reject(
            `n${id} sends to ${formatValue(to)}, which is not the id of a node.`,
            `Call io.send(to, message) with one of the numbers in io.peers: ${peers.join(', ')}.`,
          );
        }
        if (!isObject(message)) {
          this.#reject(
            `The message is ${formatValue(message)}.`,
            "Send an object such as { type: 'RequestVote', term }.",
          );
        }

        const type = message['type'] ?? message['kind'];
        const label =
          typeof type === 'string' && /^\w{1,40}$/.test(type)
            ? type
            : formatValue(type ?? 'message')
                .replaceAll("'", '')
                .slice(0, 40);
        this.#record({ kind: 'send', to, type: label, json: this.#serialize(message, 'The message') });
      },
      setTimer: (name: unknown, delayMs: unknown) => {
        if (typeof name !== 'string' || typeof delayMs !== 'number' || !Number.isFinite(delayMs)) {
          this.#reject(
            `io.setTimer needs a string and a number, but got ${formatValue(name)} and ${formatValue(delayMs)}.`,
            TIMER_REMEDY,
          );
        }
        if (name.length > TIMER_NAME_CHARACTERS_MAX) {
          this.#reject(
            `A timer has the name ${formatValue(name)}.`,
            `Use at most ${TIMER_NAME_CHARACTERS_MAX} characters.`,
          );
        }
        this.#record({ kind: 'setTimer', name, delayMs });
      },
      clearTimer: (name: unknown) => this.#record({ kind: 'clearTimer', name: String(name) }),
      persist: (state: unknown) =>
        this.#record({ kind: 'persist', json: this.#serialize(state, 'The persisted state') }),
      ...this.#createStateMachineIo(),
    };
  }

  #createStateMachineIo(): StateMachineIo {
    return {
      apply: (command: unknown) => {
        if (typeof command === 'number' || (isObject(command) && 'term' in command)) {
          this.#reject(`io.apply got ${formatValue(command)}.`, 'Pass only the command of the entry.');
        }
        this.#record({ kind: 'apply', command: readCommand(command) });
      },
      restore: (data: unknown) => {
        const text = data ?? '';
        if (typeof text !== 'string') {
          this.#reject(`io.restore got ${formatValue(data)}.`, 'Pass only the data, as onSnapshot got it.');
        }
        this.#record({ kind: 'restore', data: truncateAndSanitize(text) });
      },
      answer: (readId: unknown) => {
        if (!isNatural(readId)) {
          this.#reject(`io.answer got ${formatValue(readId)}.`, 'Pass only the id, as onRead got it.');
        }
        this.#record({ kind: 'answer', id: readId });
      },
    };
  }

  #reject(message: string, remedy: string, kind: CodeError['kind'] = 'convention'): never {
    this.fail(new CodeErrorException({ kind, message, remedy }));
  }

  #record(effect: Effect): void {
    const callsMax = CALLS_PER_EVENT_MAX * this.#limitFactor;
    // A node may persist its whole log once for each entry of a long message. To bound the memory, later copies are
    // merged.
    const isMerged = effect.kind === 'persist' && this.effects.length > UNMERGED_CALLS_MAX;
    if (isMerged && this.effects.at(-1)?.kind === 'persist') this.effects.pop();
    this.effects.push(effect);
    if (++this.#callCount <= callsMax) return;
    const message = `The node calls io more than ${callsMax} times for one event.`;
    this.#reject(message, 'Look for a loop or a recursion around this call that does not end.', 'limit');
  }

  print(values: readonly unknown[]): void {
    this.#printCount += 1;
    if (this.isMuted || this.#printCount > PRINTS_PER_EVENT_MAX + 1) return;
    const text =
      this.#printCount > PRINTS_PER_EVENT_MAX
        ? '(further lines are left out)'
        : formatWithOptions(INSPECT_OPTIONS, ...values);
    this.effects.push({ kind: 'print', text: truncateAndSanitize(text.replaceAll('\n', ' ')) });
  }

  /**
   * Returns the next random number of the current event. The first number is `randomValue`, which decides whether the
   * node gets a short or a long timeout. The next few numbers stay close to that value, because a node may restart its
   * timer twice in one event. Later numbers cover the whole range, for code that retries until it gets a suitable
   * number.
   */
  #generateRandom(): number {
    const callIndex = this.#randomCallCount++;
    if (callIndex === 0) return this.#randomValue;
    const scatteredValue = (this.#randomValue * 9973 + callIndex * Math.SQRT2) % 1;
    return callIndex < SIMILAR_NUMBERS_COUNT
      ? (Math.floor(this.#randomValue * 10) + scatteredValue) / 10
      : scatteredValue;
  }

  #serialize(value: unknown, subject: string): string {
    const json = value instanceof EncodedValue ? value.json : this.#encode(value, subject);
    if (json.length <= JSON_CHARACTERS_MAX * this.#limitFactor) return json;
    const message = `${subject} is larger than ${(JSON_CHARACTERS_MAX >> 10) * this.#limitFactor} KiB.`;
    return this.#reject(message, 'Look for data that grows without end.', 'limit');
  }

  /** Encodes a value as JSON, and rejects values that JSON would silently lose. */
  #encode(value: unknown, subject: string): string {
    const reject = (problem: string): never =>
      this.#reject(
        `${subject} is not plain data: ${problem}.`,
        'Use only numbers, strings, booleans, null, arrays and objects, without cycles.',
      );
    const checkMember = (key: string, member: unknown): unknown =>
      member instanceof Map || member instanceof Set || typeof member === 'function'
        ? reject(`${key || 'it'} is ${formatValue(member)}`)
        : member;

    let json: string | undefined;
    try {
      json = JSON.stringify(value);
    } catch (error) {
      if (!(error instanceof TypeError)) throw error;
      reject('it contains itself or a bigint');
    }
    if (json === undefined) return reject(`it is ${formatValue(value)}`);

    // JSON encodes a Map or a Set as {}. Visiting every member is slow, so that is done only if the JSON text looks
    // suspicious.
    const isSuspicious =
      json.includes('{}') || (isObject(value) && Object.values(value).some((member) => typeof member === 'function'));
    if (isSuspicious) JSON.stringify(value, checkMember);
    return json;
  }
}
