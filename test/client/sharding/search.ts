/** Searches for a run of the model in which the protocol goes wrong, either at random or exhaustively in a small scenario. */
import { at } from '../../../src/lib/assert.ts';
import { hash } from './format.ts';
import { type Action, type Move, ProtocolViolation, Model, type ModelOptions } from './model.ts';

/** Returns a number from 0 to `below - 1`. */
type Choose = (below: number) => number;
type Writes = Exclude<Action, 'sweep'>['writes'];

export interface SearchResult {
  readonly runs: number;
  /** The failure, or undefined if there was none. */
  readonly error?: unknown;
  readonly world?: Model;
  readonly seed?: number;
}

export interface Scenario extends Pick<ModelOptions, 'expiries'> {
  readonly clients: readonly (readonly Action[])[];
  readonly before?: readonly Action[];
}

const createAction = (reads: readonly string[], ...writes: Writes): Action => ({ reads, writes });

const ONE_OF_TWO: readonly Action[] = (
  [
    ['b', 'v1'],
    ['a'],
    ['a', 'v2'],
    ['b'],
    ['b', 'v3'],
    ['a'],
    ['a', 'v4'],
    ['b'],
    ['b', 'v5'],
    ['a'],
  ] as const
).map(([key, value]) => createAction([], [key, value]));

/** Small scenarios that expose the known mistakes of such protocols. */
export const SMALL_SCENARIOS: ReadonlyMap<string, Scenario> = new Map<string, Scenario>([
  [
    'both move money',
    {
      clients: [
        [createAction(['a', 'b'], ['a', 'v1'], ['b', 'v2'])],
        [createAction(['a', 'b'], ['a', 'v3'], ['b', 'v4'])],
      ],
    },
  ],
  [
    'write skew',
    { clients: [[createAction(['a', 'b'], ['a', 'v1'])], [createAction(['a', 'b'], ['b', 'v2'])]] },
  ],
  [
    'a reader beside a writer',
    { clients: [[createAction([], ['a', 'v1'], ['b', 'v2'])], [createAction(['a', 'b'])]] },
  ],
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
    'always one of the two',
    { before: ONE_OF_TWO.slice(0, 1), clients: [ONE_OF_TWO.slice(1), [createAction(['b', 'a'])]] },
  ],
  [
    'two in a row',
    {
      clients: [
        [createAction([], ['a', 'v1'], ['b', 'v2']), createAction([], ['c', 'v3'], ['d', 'v4'])],
        [createAction(['b'])],
      ],
    },
  ],
  [
    'swept meanwhile',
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
      before: [createAction([], ['b', 'ttl0'])],
      clients: [[createAction(['b'], ['a', 'v1'])], [createAction(['b']), createAction(['a'])]],
      expiries: 1,
    },
  ],
]);

/**
 * These scenarios have so many runs that only two-phase.long.test.ts searches them. For the `endless` ones, it limits how often
 * clients are interrupted.
 */
export const LARGE_SCENARIOS: ReadonlyMap<string, 'seconds' | 'endless'> = new Map([
  ['both move money', 'seconds'],
  ['write skew', 'seconds'],
  ['a reader beside a writer', 'seconds'],
  ['always one of the two', 'endless'],
  ['swept meanwhile', 'endless'],
]);

export async function runSeed(seed: number, options: ModelOptions = {}): Promise<SearchResult> {
  const choose = createChooser(seed);
  const world = new Model(createBiasedScheduler(choose), {
    shards: 2 + choose(2),
    faults: choose(4),
    expiries: choose(3),
    ...options,
  });
  try {
    const isKnown = choose(16) === 0;
    const clients = isKnown
      ? [ONE_OF_TWO, [createAction(['a', 'b']), createAction(['b', 'a'])]]
      : generatePrograms(choose);
    const before = [createAction([], ['a', 'ttl0']), createAction([], ['b', 'ttl00'])];
    await world.run(clients, isKnown ? before.slice(0, 1) : choose(2) === 0 ? before : []);
    if (choose(4) === 0) await world.checkGarbage();
    return { runs: 1 };
  } catch (error) {
    return { runs: 1, error, world, seed };
  }
}

/** Runs consecutive seeds until one fails, `count` seeds have run, or the time is up. */
export async function searchRandomly(
  { first = 1, count = Infinity, untilMs = Infinity }: { first?: number; count?: number; untilMs?: number },
  options?: ModelOptions,
): Promise<SearchResult> {
  let runs = 0;
  while (runs < count && performance.now() < untilMs) {
    const found = await runSeed(first + runs, options);
    runs += 1;
    if (found.error !== undefined) return { ...found, runs };
  }
  return { runs };
}

/** Describes a failure step by step. The text is empty if there was no failure. */
export function explainFailure({ error, world, seed }: SearchResult): string {
  if (error === undefined) return '';
  if (!(error instanceof Error)) throw error;
  const what = error instanceof ProtocolViolation ? error.message : (error.stack ?? '');
  const steps = world?.trace.map((line) => `  ${line()}`) ?? [];
  return [`${seed === undefined ? '' : `Seed ${seed}: `}${what}`, ...steps].join('\n');
}

const SEEN_BEFORE = new Error('Seen before');

/**
 * Explores every run of a small scenario by backtracking, and skips states that it has seen before.
 *
 * @param switchesMax how often a client that could continue may be preempted. Most bugs need few preemptions (Musuvathi and
 * Qadeer, 2007)
 * @returns a result in which `isWhole` is false if the search ended early
 */
export async function searchAll(
  { clients, before, ...more }: Scenario,
  options: ModelOptions,
  { switchesMax = Infinity, untilMs = Infinity }: { switchesMax?: number; untilMs?: number } = {},
): Promise<SearchResult & { readonly states: number; readonly isWhole: boolean }> {
  const seen = new Set<number>();
  const script: { taken: number; readonly of: number }[] = [];
  for (let runs = 1; ; runs++) {
    if (performance.now() > untilMs) return { runs, states: seen.size, isWhole: false };
    let [place, switches, last] = [0, switchesMax, ''];
    const pick = (moves: readonly Move[]): Move => {
      const isOther = (move: Move): boolean => 'of' in move && move.of.client.name !== last;
      const canGoOn = moves.some((move) => 'of' in move && move.of.kind !== 'timer' && !isOther(move));
      const possible = canGoOn && switches === 0 ? moves.filter((move) => !isOther(move)) : moves;
      if (place === script.length) script.push({ taken: 0, of: possible.length });
      const move = at(possible, at(script, place++).taken);
      if (canGoOn && isOther(move)) switches -= 1;
      if ('of' in move) last = move.of.client.name;
      return move;
    };
    const visit = (state: () => number): void => {
      if (place < script.length) return;
      const name = switchesMax === Infinity ? state() : hash(state(), `${last} ${switches}`);
      if (seen.has(name)) throw SEEN_BEFORE;
      seen.add(name);
    };
    const world = new Model(pick, { ...more, ...options, visit });
    try {
      await world.run(clients, before);
    } catch (error) {
      if (error !== SEEN_BEFORE) return { runs, states: seen.size, isWhole: false, error, world };
    }
    while (script.length > 0 && at(script, script.length - 1).taken + 1 === at(script, script.length - 1).of)
      script.pop();
    if (script.length === 0) return { runs, states: seen.size, isWhole: true };
    at(script, script.length - 1).taken += 1;
  }
}

/** Explores the runs in which c1 takes some steps, then c2, and then c1 again until it dies. After that, c2 continues alone. */
export async function searchDeaths({ clients }: Scenario, options: ModelOptions = {}): Promise<SearchResult> {
  let runs = 0;
  for (let first = 0; first < 12; first++)
    for (let second = first; second < first + 12; second++)
      for (let death = second; death < second + 4; death++) {
        let step = 0;
        const pick = (moves: readonly Move[]): Move => {
          const name = step < first || (step >= second && step <= death) ? 'c1' : 'c2';
          const kind = step === death ? 'dies' : 'goes on';
          step += 1;
          return moves.find((move) => move.kind === kind && move.of.client.name === name) ?? at(moves, 0);
        };
        const world = new Model(pick, { ...options, faults: 1 });
        runs += 1;
        try {
          await world.run(clients);
        } catch (error) {
          return { runs, error, world };
        }
      }
  return { runs };
}

function createChooser(seed: number): Choose {
  let state = (seed * 0x9e3779b1) >>> 0;
  return (below) => {
    state = (state + 0x6d2b79f5) >>> 0;
    let t = Math.imul(state ^ (state >>> 15), state | 1);
    t ^= t + Math.imul(t ^ (t >>> 7), t | 61);
    return ((t ^ (t >>> 14)) >>> 0) % below;
  };
}

/** Creates a scheduler that mostly lets one client run for a long time while the others wait, and only occasionally switches. */
function createBiasedScheduler(choose: Choose): (moves: readonly Move[]) => Move {
  const ranks = new Map<unknown, number>();
  const getRank = (client: unknown): number => {
    const rank = ranks.get(client) ?? choose(100);
    ranks.set(client, rank);
    return rank;
  };
  return (moves) => {
    const troubles = moves.filter(({ kind }) => kind !== 'goes on');
    if (troubles.length > 0 && choose(16) === 0) return at(troubles, choose(troubles.length));
    const steps = moves.flatMap((move) => (move.kind === 'goes on' ? [move] : []));
    if (choose(8) === 0) return at(steps, choose(steps.length));
    const awake = steps.reduce((a, b) => (getRank(b.of.client) > getRank(a.of.client) ? b : a)).of.client;
    if (choose(8) === 0) ranks.delete(awake);
    const own = steps.filter(({ of }) => of.client === awake);
    return at(own, choose(own.length));
  };
}

/**
 * Generates two or three clients with one or two transactions each, over two or three keys, and sometimes a client that sweeps.
 */
function generatePrograms(choose: Choose): readonly (readonly Action[])[] {
  const keys = ['a', 'b', 'c'].slice(0, 2 + choose(2));
  const some = (): readonly string[] => keys.filter(() => choose(3) > 0);
  let count = 0;
  const generateValue = (): string | undefined =>
    choose(4) === 0 ? undefined : `${choose(3) === 0 ? 'ttl' : 'v'}${++count}`;
  const generateAction = (): Action => {
    const reads = some();
    return createAction(
      reads,
      ...(choose(4) === 0 ? [] : some().map((key) => [key, generateValue()] as const)),
    );
  };
  const clients = Array.from({ length: 2 + choose(2) }, () =>
    Array.from({ length: 1 + choose(2) }, generateAction),
  );
  return choose(3) === 0 ? [...clients, ['sweep', 'sweep', 'sweep']] : clients;
}
