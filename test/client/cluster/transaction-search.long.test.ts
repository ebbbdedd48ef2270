/**
 * Searches for a transaction whose outcome no serial order explains, on one cluster, on shards and on a real etcd.
 *
 * A seed gives a few steps on four keys. Between the steps, another client commits transactions, or the history is
 * compacted. The same steps then run on a `Map`. A transaction that writes must have had the same outcome as on the
 * last state before its commit. One that writes nothing may have seen any state of its lifetime.
 */

import { isDeepStrictEqual } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { type ClusterClient, type Transaction, connect, sharded } from '../../../src/index.ts';
import { at, unreachable } from '../../../src/lib/assert.ts';
import { Random } from '../../../src/lib/random.ts';
import { startCluster } from '../../cluster/support.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { requirePrograms } from '../../support/requirements.ts';
import { listSeeds } from '../../support/seed.ts';
import { startEtcdForTest } from '../../support/transports.ts';

const SEED_COUNT = scaleIterations(5000);
/** The key `a` is also a prefix, so that a scan begins at a key which may be absent. */
const KEYS = ['a', 'a1', 'a2', 'b'];
const PREFIXES = ['', 'a', 'b'];

type Read =
  | { readonly kind: 'get'; readonly key: string }
  | { readonly kind: 'scan'; readonly prefix: string; readonly limit: number | undefined };
type Write = { readonly kind: 'set' | 'delete'; readonly key: string };
/** The reads of one step are concurrent. */
type Step = { readonly kind: 'read'; readonly reads: readonly Read[] } | Write | { readonly kind: 'throw' };
type Interference = { readonly kind: 'commit'; readonly writes: readonly Write[] } | { readonly kind: 'compact' };

interface Plan {
  /** All keys begin with this. On shards, a `{tag}` keeps them together, which a scan requires. */
  readonly root: string;
  readonly initialKeys: readonly string[];
  readonly steps: readonly Step[];
  /** What the function does with the error of a read: nothing, use a default value, or throw an error of its own. */
  readonly onReadError: 'propagate' | 'default' | 'wrap';
  /** What happens after each step, for each of the first attempts. Later attempts run undisturbed. */
  readonly interferences: readonly (readonly (readonly Interference[])[])[];
}

type State = ReadonlyMap<string, string>;
type Outcome = { readonly returned: string } | { readonly thrown: string };

interface Store {
  readonly client: ClusterClient;
  readonly otherClient: ClusterClient;
  /** Discards all history. `revision` is that of the newest write. */
  readonly compact: (revision: number) => Promise<unknown>;
}

function generateList<T>(length: number, generateItem: () => T): readonly T[] {
  return Array.from({ length }, generateItem);
}

function generatePlan(seed: number): Plan {
  const random = new Random(seed);
  const isTagged = random.chance(0.7);
  const generateWrite = (): Write => ({ kind: random.chance(0.6) ? 'set' : 'delete', key: random.pick(KEYS) });
  const generateRead = (): Read => {
    if (!isTagged || random.chance(0.5)) return { kind: 'get', key: random.pick(KEYS) };
    const limit = random.chance(0.5) ? random.int(1, 2) : undefined;
    return { kind: 'scan', prefix: random.pick(PREFIXES), limit };
  };

  const writeChance = random.pick([0, 0.4]);
  const generateStep = (): Step => {
    if (random.chance(writeChance)) return generateWrite();
    return { kind: 'read', reads: generateList(random.pick([1, 1, 1, 2]), generateRead) };
  };
  const generateInterference = (): Interference => {
    if (random.chance(0.3)) return { kind: 'compact' };
    return { kind: 'commit', writes: generateList(random.int(1, 3), generateWrite) };
  };

  const steps = [...generateList(random.int(2, 5), generateStep)];
  if (random.chance(0.15)) steps.push({ kind: 'throw' });
  // On shards, the fourth attempt of a transaction that only reads takes another path: it locks its keys.
  const disturbedAttemptCount = random.pick([1, 1, 1, 2, 4]);
  return {
    root: isTagged ? `{${seed}}/` : `${seed}/`,
    initialKeys: KEYS.filter(() => random.chance(0.5)),
    steps,
    onReadError: random.pick(['propagate', 'default', 'wrap'] as const),
    interferences: generateList(disturbedAttemptCount, () =>
      steps.map(() => generateList(random.pick([0, 0, 1, 2]), generateInterference)),
    ),
  };
}

/** The methods that the steps use, of a real transaction or of the model. */
type StepTarget = Pick<Transaction, 'getText' | 'scan'> & {
  readonly set: (key: string, value: string) => void;
  readonly delete: (key: string) => void;
};

/** Gives a map the methods of a transaction. */
function createModel(state: Map<string, string>): StepTarget {
  return {
    getText: async (key) => state.get(String(key)),
    scan: async (prefix, { limit } = {}) =>
      [...state]
        .filter(([key]) => key.startsWith(String(prefix)))
        .toSorted(([a], [b]) => (a < b ? -1 : 1))
        .slice(0, limit)
        .map(([key, value]) => ({ key: Buffer.from(key), value: Buffer.from(value) })),
    set: (key, value) => void state.set(key, value),
    delete: (key) => void state.delete(key),
  };
}

function applyWrites(target: StepTarget, root: string, writes: readonly Write[], value: string): void {
  for (const { kind, key } of writes) {
    if (kind === 'set') target.set(root + key, value);
    else target.delete(root + key);
  }
}

async function runRead(target: StepTarget, root: string, read: Read): Promise<string> {
  if (read.kind === 'get') return (await target.getText(root + read.key)) ?? 'absent';
  const keyValues = await target.scan(root + read.prefix, read.limit === undefined ? {} : { limit: read.limit });
  return `[${keyValues.map(({ key, value }) => `${String(key)}=${String(value)}`).join(' ')}]`;
}

interface StepHooks {
  readonly afterStep?: (index: number) => Promise<void>;
  readonly onCaughtError?: () => void;
}

/** The transaction's function. Its result, its error and the values that it sets all contain what it has read. */
async function runSteps(target: StepTarget, plan: Plan, hooks: StepHooks = {}): Promise<string> {
  const seen: string[] = [];
  const handleReadError = (error: unknown): readonly string[] => {
    if (plan.onReadError === 'propagate') throw error;
    hooks.onCaughtError?.();
    if (plan.onReadError === 'wrap') throw new Error('A read has failed');
    return ['default'];
  };

  for (const [index, step] of plan.steps.entries()) {
    switch (step.kind) {
      case 'read': {
        const results = Promise.all(step.reads.map((read) => runRead(target, plan.root, read)));
        seen.push(...(await results.catch(handleReadError)));
        break;
      }
      case 'set':
      case 'delete':
        applyWrites(target, plan.root, [step], `own(${seen.join()})`);
        break;
      case 'throw':
        throw new Error(seen.join());
      default:
        unreachable(step);
    }
    await hooks.afterStep?.(index);
  }
  return seen.join();
}

function settle(result: Promise<string>): Promise<Outcome> {
  return result.then(
    (returned) => ({ returned }),
    (error: unknown) => ({ thrown: String(error) }),
  );
}

/** Returns the outcomes that are correct, and the keys that must be stored afterwards. */
async function predict(plan: Plan, states: readonly State[]): Promise<{ outcomes: Outcome[]; storedKeys: State }> {
  const lastState = new Map(at(states, states.length - 1));
  const hasWrite = plan.steps.some(({ kind }) => kind === 'set' || kind === 'delete');
  const throws = plan.steps.some(({ kind }) => kind === 'throw');
  const statesToRun = hasWrite && !throws ? [lastState] : states.map((state) => new Map(state));
  const outcomes = await Promise.all(statesToRun.map((state) => settle(runSteps(createModel(state), plan))));
  return { outcomes, storedKeys: lastState };
}

interface SeedResult {
  readonly failure: string | undefined;
  readonly attemptCount: number;
  readonly caughtErrorCount: number;
}

async function runSeed({ client, otherClient, compact }: Store, seed: number): Promise<SeedResult> {
  const plan = generatePlan(seed);
  const states: State[] = [];
  const commit = async (writes: readonly Write[]): Promise<void> => {
    const value = `v${states.length}`;
    await otherClient.transaction((tx) => applyWrites(tx, plan.root, writes, value));
    const state = new Map(states.at(-1));
    applyWrites(createModel(state), plan.root, writes, value);
    states.push(state);
  };
  const interfere = async (interference: Interference): Promise<void> => {
    if (interference.kind === 'commit') return await commit(interference.writes);
    // A compaction keeps the newest revision, so it needs a write to make the transaction's revision unreadable.
    await compact(await otherClient.set('unrelated', ''));
  };
  await commit(plan.initialKeys.map((key) => ({ kind: 'set', key })));

  let attemptCount = 0;
  let caughtErrorCount = 0;
  const runAttempt = (tx: Transaction): Promise<string> => {
    const interferencesByStep = plan.interferences[attemptCount];
    attemptCount += 1;
    return runSteps(tx, plan, {
      afterStep: async (index) => {
        for (const interference of interferencesByStep?.[index] ?? []) await interfere(interference);
      },
      onCaughtError: () => (caughtErrorCount += 1),
    });
  };
  const outcome = await settle(client.transaction(runAttempt));
  const keyValues = await otherClient.scan(plan.root);
  const storedKeys = new Map(keyValues.map(({ key, value }) => [String(key), String(value)]));

  const expected = await predict(plan, states);
  const hasCorrectOutcome = expected.outcomes.some((each) => isDeepStrictEqual(each, outcome));
  const isCorrect = hasCorrectOutcome && isDeepStrictEqual(storedKeys, expected.storedKeys);
  const details = { outcome, stored: [...storedKeys], states: states.map((state) => [...state]), plan };
  return {
    failure: isCorrect ? undefined : `seed ${seed}: ${JSON.stringify(details)}`,
    attemptCount,
    caughtErrorCount,
  };
}

async function openCluster(): Promise<Store> {
  const cluster = await startCluster({ nodes: 1 });
  return { client: cluster.client(), otherClient: cluster.client(), compact: () => cluster.compactHistory() };
}

async function openShards(): Promise<Store> {
  const clusters = [await startCluster({ nodes: 1 }), await startCluster({ nodes: 1 })];
  const openClient = (): ClusterClient => sharded(clusters.map((cluster) => cluster.client()));
  const compact = () => Promise.all(clusters.map((cluster) => cluster.compactHistory()));
  return { client: openClient(), otherClient: openClient(), compact };
}

async function openEtcd(): Promise<Store> {
  const address = await startEtcdForTest();
  const compact = async (revision: number): Promise<void> => {
    const body = JSON.stringify({ revision });
    const response = await fetch(`http://${address}/v3/kv/compaction`, { method: 'POST', body });
    expect(response.status, await response.text()).toBe(200);
  };
  return { client: await connect(`etcd://${address}`), otherClient: await connect(`etcd://${address}`), compact };
}

async function search(store: Store): Promise<void> {
  onTestFinished(async () => void (await Promise.all([store.client.close(), store.otherClient.close()])));
  const results: SeedResult[] = [];
  for (const seed of listSeeds(SEED_COUNT)) results.push(await runSeed(store, seed));

  const failures = results.flatMap(({ failure }) => failure ?? []);
  expect(failures.length, `The first of the wrong seeds is ${failures[0]}`).toBe(0);
  // The search proves little unless the interferences have caused conflicts, and functions have caught some of them.
  expect(results.filter(({ attemptCount }) => attemptCount > 1).length).toBeGreaterThan(SEED_COUNT / 10);
  expect(results.filter(({ caughtErrorCount }) => caughtErrorCount > 0).length).toBeGreaterThan(0);
}

test('transactions on one cluster are serializable', async () => search(await openCluster()));

test('transactions on shards are serializable', async () => search(await openShards()));

test('transactions on a real etcd are serializable', requirePrograms('etcd'), async () => search(await openEtcd()));
