/** Searches for a run of the model in which the protocol goes wrong, either at random or exhaustively in a small scenario. */
import { at } from '../../../src/lib/assert.ts';
import { hash } from './format.ts';
import { type Action, type Transition, ProtocolViolation, Model, type ModelOptions } from './model.ts';

/** Returns a number from 0 to `bound - 1`. */
type Choose = (bound: number) => number;
type Writes = Exclude<Action, 'sweep'>['writes'];

export interface SearchResult {
  readonly runs: number;
  /** The failure, or undefined if there was none. */
  readonly error?: unknown;
  readonly model?: Model;
  readonly seed?: number;
}

export interface Scenario extends Pick<ModelOptions, 'expiriesMax'> {
  readonly clients: readonly (readonly Action[])[];
  readonly setup?: readonly Action[];
}

const createAction = (reads: readonly string[], ...writes: Writes): Action => ({ reads, writes });

/** Writes and deletes a and b in turn, so that at least one of them always exists. */
const ALTERNATING_WRITES: readonly Action[] = (
  [['b', 'v1'], ['a'], ['a', 'v2'], ['b'], ['b', 'v3'], ['a'], ['a', 'v4'], ['b'], ['b', 'v5'], ['a']] as const
).map(([key, value]) => createAction([], [key, value]));

/** Small scenarios that expose the known mistakes of such protocols. */
export const SMALL_SCENARIOS: ReadonlyMap<string, Scenario> = new Map<string, Scenario>([
  [
    'two conflicting transfers',
    {
      clients: [
        [createAction(['a', 'b'], ['a', 'v1'], ['b', 'v2'])],
        [createAction(['a', 'b'], ['a', 'v3'], ['b', 'v4'])],
      ],
    },
  ],
  ['write skew', { clients: [[createAction(['a', 'b'], ['a', 'v1'])], [createAction(['a', 'b'], ['b', 'v2'])]] }],
  ['a reader and a writer', { clients: [[createAction([], ['a', 'v1'], ['b', 'v2'])], [createAction(['a', 'b'])]] }],
  [
    'one key, then the other',
    { clients: [[createAction([], ['a', 'v1'], ['b', 'v2'])], [createAction(['b']), createAction(['a'])]] },
  ],
  [
    'never b without a',
    {
      clients: [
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
      clients: [ALTERNATING_WRITES.slice(1), [createAction(['b', 'a'])]],
    },
  ],
  [
    'two consecutive commits',
    {
      clients: [
        [createAction([], ['a', 'v1'], ['b', 'v2']), createAction([], ['c', 'v3'], ['d', 'v4'])],
        [createAction(['b'])],
      ],
    },
  ],
  [
    'a concurrent sweep',
    {
      clients: [
        [createAction([], ['a', 'v1'], ['b', 'v2']), createAction([], ['a', 'v3'], ['b', 'v4'])],
        ['sweep', 'sweep'],
      ],
    },
  ],
  [
    'a key that expires',
    {
      setup: [createAction([], ['b', 'ttl0'])],
      clients: [[createAction(['b'], ['a', 'v1'])], [createAction(['b']), createAction(['a'])]],
      expiriesMax: 1,
    },
  ],
]);

/**
 * These scenarios have so many runs that only two-phase.long.test.ts searches them. The value says how long a complete search
 * takes. The `endless` ones are searched only with a limit on preemptions.
 */
export const LARGE_SCENARIOS: ReadonlyMap<string, 'seconds' | 'endless'> = new Map([
  ['two conflicting transfers', 'seconds'],
  ['write skew', 'seconds'],
  ['a reader and a writer', 'seconds'],
  ['a or b always exists', 'endless'],
  ['a concurrent sweep', 'endless'],
]);

export async function runSeed(seed: number, options: ModelOptions = {}): Promise<SearchResult> {
  const choose = createChooser(seed);
  const model = new Model(createBiasedScheduler(choose), {
    shardCount: 2 + choose(2),
    faultsMax: choose(4),
    expiriesMax: choose(3),
    ...options,
  });
  try {
    const isFixedScenario = choose(16) === 0;
    const clients = isFixedScenario
      ? [ALTERNATING_WRITES, [createAction(['a', 'b']), createAction(['b', 'a'])]]
      : generatePrograms(choose);
    const setup = [createAction([], ['a', 'ttl0']), createAction([], ['b', 'ttl00'])];
    await model.run(clients, isFixedScenario ? setup.slice(0, 1) : choose(2) === 0 ? setup : []);
    if (choose(4) === 0) await model.checkGarbage();
    return { runs: 1 };
  } catch (error) {
    return { runs: 1, error, model, seed };
  }
}

/** Runs consecutive seeds until one fails, `count` seeds have run, or the time is up. */
export async function searchRandomly(
  {
    firstSeed = 1,
    count = Infinity,
    deadlineMs = Infinity,
  }: { firstSeed?: number; count?: number; deadlineMs?: number },
  options?: ModelOptions,
): Promise<SearchResult> {
  let runs = 0;
  while (runs < count && performance.now() < deadlineMs) {
    const result = await runSeed(firstSeed + runs, options);
    runs += 1;
    if (result.error !== undefined) return { ...result, runs };
  }
  return { runs };
}

/** Describes a failure step by step. The text is empty if there was no failure. */
export function explainFailure({ error, model, seed }: SearchResult): string {
  if (error === undefined) return '';
  if (!(error instanceof Error)) throw error;
  const description = error instanceof ProtocolViolation ? error.message : (error.stack ?? '');
  const steps = model?.trace.map((line) => `  ${line()}`) ?? [];
  return [`${seed === undefined ? '' : `Seed ${seed}: `}${description}`, ...steps].join('\n');
}

const ALREADY_VISITED = new Error('Seen before');

/**
 * Explores every run of a small scenario by backtracking, and skips states that it has seen before.
 *
 * @param preemptionsMax how often a client that could continue may be preempted. Most bugs need few preemptions (Musuvathi and
 * Qadeer, 2007)
 * @returns a result in which `isExhaustive` is false if the search ended early
 */
export async function searchExhaustively(
  { clients, setup, ...scenarioOptions }: Scenario,
  options: ModelOptions,
  { preemptionsMax = Infinity, deadlineMs = Infinity }: { preemptionsMax?: number; deadlineMs?: number } = {},
): Promise<SearchResult & { readonly stateCount: number; readonly isExhaustive: boolean }> {
  const visited = new Set<number>();
  const choices: { index: number; readonly count: number }[] = [];
  for (let runs = 1; ; runs++) {
    if (performance.now() > deadlineMs) return { runs, stateCount: visited.size, isExhaustive: false };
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
      await model.run(clients, setup);
    } catch (error) {
      if (error !== ALREADY_VISITED) return { runs, stateCount: visited.size, isExhaustive: false, error, model };
    }
    while (choices.length > 0 && at(choices, choices.length - 1).index + 1 === at(choices, choices.length - 1).count)
      choices.pop();
    if (choices.length === 0) return { runs, stateCount: visited.size, isExhaustive: true };
    at(choices, choices.length - 1).index += 1;
  }
}

/**
 * Explores the runs in which client c1 takes some steps, then client c2 takes some, and then c1 continues until it dies. After
 * that, c2 continues alone.
 */
export async function searchClientDeaths({ clients }: Scenario, options: ModelOptions = {}): Promise<SearchResult> {
  let runs = 0;
  for (let c2StartStep = 0; c2StartStep < 12; c2StartStep++)
    for (let c1ResumeStep = c2StartStep; c1ResumeStep < c2StartStep + 12; c1ResumeStep++)
      for (let deathStep = c1ResumeStep; deathStep < c1ResumeStep + 4; deathStep++) {
        let step = 0;
        const pick = (transitions: readonly Transition[]): Transition => {
          const name = step < c2StartStep || (step >= c1ResumeStep && step <= deathStep) ? 'c1' : 'c2';
          const kind = step === deathStep ? 'dies' : 'proceeds';
          step += 1;
          return (
            transitions.find((each) => each.kind === kind && each.pending.client.name === name) ?? at(transitions, 0)
          );
        };
        const model = new Model(pick, { ...options, faultsMax: 1 });
        runs += 1;
        try {
          await model.run(clients);
        } catch (error) {
          return { runs, error, model };
        }
      }
  return { runs };
}

function createChooser(seed: number): Choose {
  let state = (seed * 0x9e3779b1) >>> 0;
  return (bound) => {
    state = (state + 0x6d2b79f5) >>> 0;
    let t = Math.imul(state ^ (state >>> 15), state | 1);
    t ^= t + Math.imul(t ^ (t >>> 7), t | 61);
    return ((t ^ (t >>> 14)) >>> 0) % bound;
  };
}

/** Creates a scheduler that mostly lets one client run for a long time while the others wait, and only occasionally switches. */
function createBiasedScheduler(choose: Choose): (transitions: readonly Transition[]) => Transition {
  const ranks = new Map<unknown, number>();
  const getRank = (client: unknown): number => {
    const rank = ranks.get(client) ?? choose(100);
    ranks.set(client, rank);
    return rank;
  };
  return (transitions) => {
    const faults = transitions.filter(({ kind }) => kind !== 'proceeds');
    if (faults.length > 0 && choose(16) === 0) return at(faults, choose(faults.length));
    const steps = transitions.flatMap((each) => (each.kind === 'proceeds' ? [each] : []));
    if (choose(8) === 0) return at(steps, choose(steps.length));
    const activeClient = steps.reduce((a, b) => (getRank(b.pending.client) > getRank(a.pending.client) ? b : a)).pending
      .client;
    if (choose(8) === 0) ranks.delete(activeClient);
    const activeSteps = steps.filter(({ pending }) => pending.client === activeClient);
    return at(activeSteps, choose(activeSteps.length));
  };
}

/**
 * Generates two or three clients with one or two transactions each, over two or three keys, and sometimes a client that sweeps.
 */
function generatePrograms(choose: Choose): readonly (readonly Action[])[] {
  const keys = ['a', 'b', 'c'].slice(0, 2 + choose(2));
  const pickKeys = (): readonly string[] => keys.filter(() => choose(3) > 0);
  let valueCount = 0;
  const generateValue = (): string | undefined =>
    choose(4) === 0 ? undefined : `${choose(3) === 0 ? 'ttl' : 'v'}${++valueCount}`;
  const generateAction = (): Action => {
    const reads = pickKeys();
    return createAction(reads, ...(choose(4) === 0 ? [] : pickKeys().map((key) => [key, generateValue()] as const)));
  };
  const clients = Array.from({ length: 2 + choose(2) }, () => Array.from({ length: 1 + choose(2) }, generateAction));
  return choose(3) === 0 ? [...clients, ['sweep', 'sweep', 'sweep']] : clients;
}
