/** Runs a pasted text on servers, as in production: each runs it a few times, and once more during a pause of the other. */
import { OxideError, messageOf } from '../lib/errors.ts';
import type { ProcessContext, Simulation } from '../sim/harness/api.ts';
import { type SideEffect, type Pause, textOfEffect } from './film.ts';
import { CALLER } from '../sim/harness/globals.ts';
import { hasWritten, mostWritten } from './lost-write.ts';
import type { NotSimulated } from './not-simulated.ts';
import { compiled, mainOf, sleep } from './pasted.ts';
import { SimProcess } from '../sim/harness/process.ts';
import type { EventLog } from '../sim/harness/event-log.ts';

const SERVERS = ['a', 'b'] as const;
const TURNS = 2;
const REST_MS = 30;
/** How often a server is waited for until its work counts as endless, such as an interval. */
const RESTS_MAX = 400;
/** How long a side effect takes. */
const OUTSIDE_MS = 20;
/** How long the servers may take, without the pause. */
const LIMIT_MS = 60_000;
/** A run of endless servers is over so long after the fault, when one key was written so often. */
const ROUNDS_MS = 10_000;
const ROUNDS = 8;

/** The input of a run, and its logs. */
export interface Staging {
  readonly text: string;
  readonly log: EventLog;
  /** Collects the arguments of `once()`. */
  readonly effects: SideEffect[];
  readonly fault: Pause | undefined;
}

/** The longest run, in virtual time. */
export function limitMsFor(fault: Pause | undefined): number {
  return LIMIT_MS + 2 * (fault?.ms ?? 0);
}

/** Runs the text some times on each server. Rejects when it cannot run. */
export function serve(staging: Staging, simulation: Simulation): Promise<void> {
  return new Servers(staging, simulation).run();
}

class Servers {
  readonly #staging: Staging;
  readonly #simulation: Simulation;
  readonly #errors: unknown[] = [];
  /** Servers whose text has not returned, and servers that have not finished. */
  readonly #inText: Set<string> = new Set();
  readonly #busy: Set<string> = new Set(SERVERS);
  #turns = 0;

  constructor(staging: Staging, simulation: Simulation) {
    this.#staging = staging;
    this.#simulation = simulation;
  }

  async run(): Promise<void> {
    const { client, spawn } = this.#simulation;
    await client.set('n', '0');
    await new Promise<void>((resolve, reject) => {
      const serveOne = (context: ProcessContext): Promise<void> => this.#serveOne(context, reject);
      const all = SERVERS.map((name) => spawn(name, serveOne).done);
      Promise.all(all).then(() => resolve(), reject);
      this.#limit().then(resolve, reject);
      this.#repetition().then(resolve, reject);
    });
    if (this.#errors.length > 0 && this.#errors.length === this.#turns) throw this.#errors[0];
  }

  /** Ends endless servers. @throws when one of them hangs */
  async #limit(): Promise<void> {
    const limitMs = limitMsFor(this.#staging.fault);
    await sleep(limitMs / 2);
    const place = this.#staging.log.entries.length;
    await sleep(limitMs / 2);
    const late = this.#staging.log.entries.slice(place);
    if ([...this.#inText].every((name) => hasWritten(late, name))) return;
    throw new Error(
      `the servers have not finished after ${limitMs / 1000} s of virtual time: does one of them hang?`,
    );
  }

  /** Resolves when endless servers only repeat themselves. */
  async #repetition(): Promise<void> {
    const { fault, log } = this.#staging;
    if (fault === undefined) return new Promise(() => undefined);
    const isSame = (): boolean => {
      const begin = log.entries.find(({ who }) => who === 'fault');
      const endMs = (begin?.atMs ?? Infinity) + fault.ms;
      if (nowMs() < endMs + ROUNDS_MS) return false;
      return mostWritten(log.entries.filter(({ atMs }) => atMs > endMs)) >= ROUNDS;
    };
    while (!isSame()) await sleep(ROUNDS_MS / 2);
    return undefined;
  }

  async #serveOne({ name, client }: ProcessContext, refuse: (error: NotSimulated) => void): Promise<void> {
    // The client serves all turns, so the text cannot close it.
    const shared = Object.assign(client, { close: async () => undefined });
    const run = compiled(this.#staging.text, { name, client: shared, once: this.#onceOf(name), refuse });
    let isLibrary = false;
    const turn = async (): Promise<void> => {
      const exported = await this.#inTurn(name, run);
      isLibrary ||= !this.#hasActed(name);
      const main = isLibrary ? mainOf(exported) : undefined;
      if (main !== undefined) await this.#inTurn(name, main);
    };
    for (let i = 0; i < TURNS; i++) await turn();
    if (await this.#mustRetry(name)) await turn();
    this.#busy.delete(name);
  }

  #onceOf(name: string): (what: string) => Promise<void> {
    return async (what) => {
      this.#staging.effects.push({ who: name, what });
      CALLER.getStore()?.print(textOfEffect(what));
      await sleep(OUTSIDE_MS);
    };
  }

  #hasActed(name: string): boolean {
    const { log, effects } = this.#staging;
    const hasAsked = log.entries.some(
      ({ who, what }) => who === name && what.kind === 'step' && what.request !== undefined,
    );
    return hasAsked || effects.some(({ who }) => who === name);
  }

  async #inTurn(name: string, run: () => unknown): Promise<unknown> {
    this.#turns += 1;
    this.#inText.add(name);
    let result: unknown;
    try {
      result = await run();
    } catch (error) {
      // A server may give up, for example on a lock. A mistake in the text ends the run.
      if (isMistake(error)) throw error;
      this.#errors.push(error);
      CALLER.getStore()?.print(`throws: ${messageOf(error)}`);
    }
    this.#inText.delete(name);
    await rest();
    return result;
  }

  /** Whether to run a job again that has not waited for the lock: once the lock has expired, during the pause of its holder. */
  async #mustRetry(name: string): Promise<boolean> {
    const { fault, log } = this.#staging;
    this.#busy.delete(name);
    if (fault === undefined || fault.process === name) return false;
    const begin = (): number => log.entries.findIndex(({ who }) => who === 'fault');
    while (begin() < 0 && this.#busy.size > 0) await sleep(10 * REST_MS);
    const since = begin() < 0 ? [] : log.entries.slice(begin());
    const waitMs = (since[0]?.atMs ?? -Infinity) + fault.againMs - nowMs();
    if (waitMs <= 0 || hasWritten(since, name)) return false;
    await sleep(waitMs);
    return true;
  }
}

function nowMs(): number {
  return CALLER.getStore()?.nowMs() ?? 0;
}

/** Waits until all work is done that the text has started without awaiting it. Never resolves for an endless loop. */
async function rest(): Promise<void> {
  const process = CALLER.getStore();
  if (!(process instanceof SimProcess)) return;
  for (let i = 0; i < RESTS_MAX; i++) {
    const { steps } = process;
    const fromMs = process.nowMs();
    await sleep(REST_MS);
    // The timer of this loop is one step. After a pause, more answers may come.
    const isIdle = process.steps <= steps + 1 && process.timerCount === 0;
    if (isIdle && process.nowMs() < fromMs + 2 * REST_MS) return;
  }
  await new Promise<never>(() => undefined);
}

function isMistake(error: unknown): boolean {
  if (error instanceof OxideError) return error.code === 'bad_request';
  return [TypeError, ReferenceError, SyntaxError, RangeError].some((kind) => error instanceof kind);
}
