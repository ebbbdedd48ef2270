/**
 * Searches for a run of the model in which two-phase commit is incorrect. The search is either random, or exhaustive
 * within a small scenario.
 */

import { at } from '../../../src/lib/assert.ts';
import { hash } from './format.ts';
import { type Action, type Transition, ProtocolViolation, Model, type ModelOptions } from './model.ts';

/** Returns a number from 0 to `bound - 1`. */
type RandomBelow = (bound: number) => number;
type Writes = Exclude<Action, 'sweep'>['writes'];

export interface SearchResult {
  readonly runCount: number;
  /** The failure, or undefined if there was none. */
  readonly error?: unknown;
  readonly model?: Model;
  readonly seed?: number;
}

export interface Scenario extends Pick<ModelOptions, 'expiriesMax'> {
  readonly programs: readonly (readonly Action[])[];
  readonly setup?: readonly Action[];
}

const createAction = (reads: readonly string[], ...writes: Writes): Action => ({ reads, writes });

/** Writes and deletes a and b in turn, so that at least one of them always exists. */
const ALTERNATING_WRITES: readonly Action[] = (
  [['b', 'v1'], ['a'], ['a', 'v2'], ['b'], ['b', 'v3'], ['a'], ['a', 'v4'], ['b'], ['b', 'v5'], ['a']] as const
).map(([key, value]) => createAction([], [key, value]));

/** Scenarios that are small enough to search systematically. They expose common bugs of two-phase commit protocols. */
export const SCENARIOS: ReadonlyMap<string, Scenario> = new Map<string, Scenario>([
  [
    'two conflicting transfers',
    {
      programs: [
        [createAction(['a', 'b'], ['a', 'v1'], ['b', 'v2'])],
        [createAction(['a', 'b'], ['a', 'v3'], ['b', 'v4'])],
      ],
    },
  ],
  ['write skew', { programs: [[createAction(['a', 'b'], ['a', 'v1'])], [createAction(['a', 'b'], ['b', 'v2'])]] }],
  ['a reader and a writer', { programs: [[createAction([], ['a', 'v1'], ['b', 'v2'])], [createAction(['a', 'b'])]] }],
  [
    'a writer, and a reader that uses one transaction per key',
    { programs: [[createAction([], ['a', 'v1'], ['b', 'v2'])], [createAction(['b']), createAction(['a'])]] },
  ],
  [
    'b exists only while a exists',
    {
      programs: [
        [
          createAction([], ['a', 'v1']),
          createAction([], ['b', 'v2']),
          createAction([], ['b', undefined]),
          createAction([], ['a', undefined]),
        ],
        [createAction(['a', 'b'])],
      ],
    },
  ],
  [
    'a or b always exists',
    {
      setup: ALTERNATING_WRITES.slice(0, 1),
      programs: [ALTERNATING_WRITES.slice(1), [createAction(['b', 'a'])]],
    },
  ],
  [
    'two consecutive commits',
    {
      programs: [
        [createAction([], ['a', 'v1'], ['b', 'v2']), createAction([], ['c', 'v3'], ['d', 'v4'])],
        [createAction(['b'])],
      ],
    },
  ],
  [
    'a concurrent sweep',
    {
      programs: [
        [createAction([], ['a', 'v1'], ['b', 'v2']), createAction([], ['a', 'v3'], ['b', 'v4'])],
        ['sweep', 'sweep'],
      ],
    },
  ],
  [
    'a key that expires',
    {
      setup: [createAction([], ['b', 'ttl0'])],
      programs: [[createAction(['b'], ['a', 'v1'])], [createAction(['b']), createAction(['a'])]],
      expiriesMax: 1,
    },
  ],
]);

/**
 * How long an exhaustive search takes, for the scenarios in which it is slow. The `infeasible` ones are searched only
 * with a limit on preemptions.
 */
export const SLOW_SCENARIOS: ReadonlyMap<string, 'seconds' | 'infeasible'> = new Map([
  ['two conflicting transfers', 'seconds'],
  ['write skew', 'seconds'],
  ['a reader and a writer', 'seconds'],
  ['a or b always exists', 'infeasible'],
  ['a concurrent sweep', 'infeasible'],
]);

export async function runSeed(seed: number, options: ModelOptions = {}): Promise<SearchResult> {
  const randomBelow = createSeededRandom(seed);
  const model = new Model(createBiasedScheduler(randomBelow), {
    shardCount: 2 + randomBelow(2),
    faultsMax: randomBelow(4),
    expiriesMax: randomBelow(3),
    ...options,
  });
  try {
    const isFixedScenario = randomBelow(16) === 0;
    const clients = isFixedScenario
      ? [ALTERNATING_WRITES, [createAction(['a', 'b']), createAction(['b', 'a'])]]
      : generatePrograms(randomBelow);
    const setup = [createAction([], ['a', 'ttl0']), createAction([], ['b', 'ttl00'])];
    await model.run(clients, isFixedScenario ? setup.slice(0, 1) : randomBelow(2) === 0 ? setup : []);
    if (randomBelow(4) === 0) await model.checkNoGarbageRemains();
    return { runCount: 1 };
  } catch (error) {
    return { runCount: 1, error, model, seed };
  }
}

/** Runs consecutive seeds until one fails, or until `count` seeds have run. */
export async function searchRandomly(
  { firstSeed = 1, count }: { firstSeed?: number; count: number },
  options?: ModelOptions,
): Promise<SearchResult> {
  let runCount = 0;
  while (runCount < count) {
    const result = await runSeed(firstSeed + runCount, options);
    runCount += 1;
    if (result.error !== undefined) return { ...result, runCount };
  }
  return { runCount };
}

/** Describes a failure step by step. The text is empty if there was no failure. */
export function explainFailure({ error, model, seed }: SearchResult): string {
  if (error === undefined) return '';
  if (!(error instanceof Error)) throw error;
  const description = error instanceof ProtocolViolation ? error.message : (error.stack ?? '');
  const steps = model?.trace.map((line) => `  ${line()}`) ?? [];
  return [`${seed === undefined ? '' : `Seed ${seed}: `}${description}`, ...steps].join('\n');
}

const ALREADY_VISITED = new Error('This state was already visited');

/**
 * Explores every run of a small scenario by backtracking, and skips states that it has seen before.
 *
 * @param preemptionsMax how often a client that could continue may be preempted. Most bugs need few preemptions
 *   (Musuvathi and Qadeer, 2007)
 * @returns a result in which `isExhaustive` is false if the search ended early
 */
export async function searchExhaustively(
  { programs, setup, ...scenarioOptions }: Scenario,
  options: ModelOptions,
  { preemptionsMax = Infinity }: { preemptionsMax?: number } = {},
): Promise<SearchResult & { readonly stateCount: number; readonly isExhaustive: boolean }> {
  const visited = new Set<number>();
  const choices: { index: number; readonly count: number }[] = [];
  for (let runCount = 1; ; runCount++) {
    let [depth, preemptionsLeft, lastClient] = [0, preemptionsMax, ''];
    const pick = (transitions: readonly Transition[]): Transition => {
      const isOtherClient = (each: Transition): boolean => 'pending' in each && each.pending.client.name !== lastClient;
      const canContinue = transitions.some(
        (each) => 'pending' in each && each.pending.kind !== 'timer' && !isOtherClient(each),
      );
      const allowedTransitions =
        canContinue && preemptionsLeft === 0 ? transitions.filter((each) => !isOtherClient(each)) : transitions;
      if (depth === choices.length) choices.push({ index: 0, count: allowedTransitions.length });
      const transition = at(allowedTransitions, at(choices, depth++).index);
      if (canContinue && isOtherClient(transition)) preemptionsLeft -= 1;
      if ('pending' in transition) lastClient = transition.pending.client.name;
      return transition;
    };
    const onState = (hashState: () => number): void => {
      if (depth < choices.length) return;
      const stateHash =
        preemptionsMax === Infinity ? hashState() : hash(hashState(), `${lastClient} ${preemptionsLeft}`);
      if (visited.has(stateHash)) throw ALREADY_VISITED;
      visited.add(stateHash);
    };
    const model = new Model(pick, { ...scenarioOptions, ...options, onState });
    try {
      await model.run(programs, setup);
    } catch (error) {
      if (error !== ALREADY_VISITED) return { runCount, stateCount: visited.size, isExhaustive: false, error, model };
    }
    while (choices.length > 0 && at(choices, choices.length - 1).index + 1 === at(choices, choices.length - 1).count) {
      choices.pop();
    }
    if (choices.length === 0) return { runCount, stateCount: visited.size, isExhaustive: true };
    at(choices, choices.length - 1).index += 1;
  }
}

/**
 * Explores the runs that follow this schedule: client c1 takes some steps, client c2 takes some steps, c1 continues and
 * dies, and c2 finishes alone.
 */
export async function searchClientDeaths({ programs }: Scenario, options: ModelOptions = {}): Promise<SearchResult> {
  let runCount = 0;
  for (let c2StartStep = 0; c2StartStep < 12; c2StartStep++) {
    for (let c1ResumeStep = c2StartStep; c1ResumeStep < c2StartStep + 12; c1ResumeStep++) {
      for (let deathStep = c1ResumeStep; deathStep < c1ResumeStep + 4; deathStep++) {
        let step = 0;
        const pick = (transitions: readonly Transition[]): Transition => {
          const name = step < c2StartStep || (step >= c1ResumeStep && step <= deathStep) ? 'c1' : 'c2';
          const kind = step === deathStep ? 'dies' : 'complete';
          step += 1;
          return (
            transitions.find((each) => each.kind === kind && each.pending.client.name === name) ?? at(transitions, 0)
          );
        };
        const model = new Model(pick, { ...options, faultsMax: 1 });
        runCount += 1;
        try {
          await model.run(programs);
        } catch (error) {
          return { runCount, error, model };
        }
      }
    }
  }
  return { runCount };
}

function createSeededRandom(seed: number): RandomBelow {
  let state = (seed * 0x9e3779b1) >>> 0;
  return (bound) => {
    state = (state + 0x6d2b79f5) >>> 0;
    let t = Math.imul(state ^ (state >>> 15), state | 1);
    t ^= t + Math.imul(t ^ (t >>> 7), t | 61);
    return ((t ^ (t >>> 14)) >>> 0) % bound;
  };
}

/**
 * Creates a random scheduler that favors one client for many steps in a row, and only occasionally switches to another.
 */
function createBiasedScheduler(randomBelow: RandomBelow): (transitions: readonly Transition[]) => Transition {
  const priorities = new Map<unknown, number>();
  const getPriority = (client: unknown): number => {
    const priority = priorities.get(client) ?? randomBelow(100);
    priorities.set(client, priority);
    return priority;
  };
  return (transitions) => {
    const faults = transitions.filter(({ kind }) => kind !== 'complete');
    if (faults.length > 0 && randomBelow(16) === 0) return at(faults, randomBelow(faults.length));
    const steps = transitions.flatMap((each) => (each.kind === 'complete' ? [each] : []));
    if (randomBelow(8) === 0) return at(steps, randomBelow(steps.length));
    const activeClient = steps.reduce((a, b) => (getPriority(b.pending.client) > getPriority(a.pending.client) ? b : a))
      .pending.client;
    if (randomBelow(8) === 0) priorities.delete(activeClient);
    const activeSteps = steps.filter(({ pending }) => pending.client === activeClient);
    return at(activeSteps, randomBelow(activeSteps.length));
  };
}

/**
 * Generates the programs of two or three clients. Each has one or two transactions over two or three keys. Sometimes a
 * further client runs sweeps.
 */
function generatePrograms(randomBelow: RandomBelow): readonly (readonly Action[])[] {
  const keys = ['a', 'b', 'c'].slice(0, 2 + randomBelow(2));
  const pickKeys = (): readonly string[] => keys.filter(() => randomBelow(3) > 0);
  let valueCount = 0;
  const generateValue = (): string | undefined =>
    randomBelow(4) === 0 ? undefined : `${randomBelow(3) === 0 ? 'ttl' : 'v'}${++valueCount}`;
  const generateAction = (): Action => {
    const reads = pickKeys();
    return createAction(
      reads,
      ...(randomBelow(4) === 0 ? [] : pickKeys().map((key) => [key, generateValue()] as const)),
    );
  };
  const clients = Array.from({ length: 2 + randomBelow(2) }, () =>
    Array.from({ length: 1 + randomBelow(2) }, generateAction),
  );
  return randomBelow(3) === 0 ? [...clients, ['sweep', 'sweep', 'sweep']] : clients;
}
