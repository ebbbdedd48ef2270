/**
 * Mixes pauses and steps with requests and faults on the real cluster of the demo. A seed determines the commands, but
 * not the timing of the threads.
 */

import { expect, test } from 'vitest';
import type { RecordedMessage, TrafficItem } from '../../src/cluster/arrivals.ts';
import { summarizeCluster, summarizeNodes } from '../../src/dashboard/state/dashboard-state.ts';
import { Random } from '../../src/lib/random.ts';
import { awaitConvergence } from '../cluster/support.ts';
import { SEED } from '../support/seed.ts';
import { IS_DEEP_RUN, sampleRows } from '../support/tags.ts';
import { until } from '../support/until.ts';
import { PausedDemo } from './paused-demo.ts';

const NODE_IDS = [1, 2, 3, 4, 5];
const ROUND_COUNT = IS_DEEP_RUN ? 24 : 8;

/** Follows each message that was drawn as `next`, and the votes that the nodes really handle. */
class MessageAccount {
  readonly problems: string[] = [];
  deliveredCount = 0;
  readonly #waitingByNode = new Map<number, readonly RecordedMessage[]>();
  /** The crashes of each node whose waiting messages a receiver has yet to drop. */
  readonly #crashedSenders = new Map(NODE_IDS.map((id) => [id, new Set<number>()]));
  /** For each link, the requests for votes that have arrived and that the voter has not handled yet. */
  readonly #unhandledVotes = new Map<string, number>();

  get waitingCount(): number {
    return [...this.#waitingByNode.values()].flat().length;
  }

  add(item: TrafficItem): void {
    if ('stage' in item) return;
    if ('detail' in item) {
      const { node, detail } = item;
      if (detail.kind === 'crash') for (const senders of this.#crashedSenders.values()) senders.add(node);
      if (detail.kind === 'down') this.#waitingByNode.delete(node);
      if (detail.kind === 'vote' && detail.candidate !== node) this.#countVote(detail.candidate, node, -1);
      return;
    }

    for (const { from, to, envelope, isLost } of item.messages) {
      const isVoteRequest = envelope.kind === 'raft' && envelope.message.kind === 'vote';
      if (isVoteRequest && isLost !== true) this.#countVote(from, to, 1);
    }
    if (item.waitingMessages !== undefined) this.#compareWaiting(item.node, item.waitingMessages, item.messages);
  }

  #countVote(from: number, to: number, change: number): void {
    const count = (this.#unhandledVotes.get(`${from}>${to}`) ?? 0) + change;
    this.#unhandledVotes.set(`${from}>${to}`, count);
    if (count < 0) this.problems.push(`n${to} handled more requests of n${from} than were drawn`);
  }

  #compareWaiting(node: number, waiting: readonly RecordedMessage[], released: readonly RecordedMessage[]): void {
    const missing = [...(this.#waitingByNode.get(node) ?? [])];
    const remove = ({ envelope, from }: RecordedMessage): boolean => {
      const text = JSON.stringify(envelope);
      const position = missing.findIndex((each) => each.from === from && JSON.stringify(each.envelope) === text);
      if (position >= 0) missing.splice(position, 1);
      return position >= 0;
    };

    for (const message of released) {
      const hadWaited = remove(message);
      if (!hadWaited) this.problems.push(`released without waiting: ${JSON.stringify(message)}`);
    }
    for (const message of waiting) remove(message);
    const vanished = missing.filter(({ from }) => this.#crashedSenders.get(node)?.has(from) !== true);
    for (const message of vanished) this.problems.push(`vanished: ${JSON.stringify(message)}`);

    for (const { from } of missing) this.#crashedSenders.get(node)?.delete(from);
    this.deliveredCount += released.length;
    this.#waitingByNode.set(node, waiting);
  }
}

/** Returns a fault and its repair. */
function chooseFault(random: Random, leader: number): readonly [fault: string, repair: string] {
  const [id = 1, other = 2] = random.toShuffled(NODE_IDS);
  const target = leader !== 0 && random.chance(0.6) ? leader : id;
  return random.pick([
    [`crash n${target}`, `restart n${target}`],
    [`freeze n${leader || id}`, `thaw n${leader || id}`],
    [`clock n${id} fast`, `clock n${id} normal`],
    [`isolate n${target}`, 'heal'],
    [`cut n${target}>n${target === other ? id : other}`, 'heal'],
    [`slow n${id}>n${other} 200ms`, 'heal'],
  ] as const);
}

function chooseRequest(random: Random): string {
  const key = random.pick(['x', 'y']);
  const via = random.chance(0.4) ? ` via n${random.pick(NODE_IDS)}` : '';
  return random.pick([`set ${key} ${random.uint32()}`, `set ${key} ${random.uint32()}`, `get ${key}`]) + via;
}

const SETTINGS = (['channel', 'tcp'] as const).flatMap((transport) =>
  [false, true].map((leaseReads) => ({ transport, leaseReads })),
);

test.for(sampleRows(SETTINGS, 3))(
  'pauses and steps among faults: $transport, lease reads $leaseReads',
  async (settings) => {
    const random = new Random(`${SEED}/${JSON.stringify(settings)}`);
    const demo = await PausedDemo.start({ ...settings, nodes: 5, seed: SEED, heartbeatMs: 50, electionMs: 250 });
    const { cluster, pause, runner } = demo;
    const account = new MessageAccount();
    cluster.onTraffic((item) => account.add(item));
    const timesMs: number[] = [];
    cluster.onView(({ atMs }) => timesMs.push(atMs));

    const commands: string[] = [`OXIDE_KV_SEED=${SEED}`];
    const requests: Promise<string>[] = [];
    const run = (command: string): Promise<string> => {
      commands.push(command);
      return demo.run(command);
    };
    const makeMoves = async (): Promise<void> => {
      for (let move = random.int(3, 8); move > 0; move--) {
        if (random.chance(0.6)) requests.push(run(chooseRequest(random)));
        if (random.chance(0.8)) {
          await run('step');
        } else {
          await run('resume');
          await demo.awaitViews(random.int(1, 6));
          if (random.chance(0.7)) await run('pause');
        }
      }
    };

    // A lease is safe only while the clocks run at about the same rate, so a fast clock may cause a stale read under it.
    // That needs a leader that is cut off from a majority of fast nodes, which one fault at a time cannot bring about.
    await run('load 20');
    for (let round = 0; round < ROUND_COUNT; round++) {
      const [fault, repair] = chooseFault(random, cluster.view().leader);
      await run(fault);
      await makeMoves();
      await run(repair);
      await makeMoves();
    }

    await run('resume');
    await Promise.all(requests);
    await run('load off');
    const readHealth = (): string =>
      summarizeCluster(cluster.view(), summarizeNodes(cluster.view()), runner.executor).health;
    await until('the cluster is healthy', () => readHealth() === 'HEALTHY');
    await awaitConvergence(cluster);
    for (const key of ['x', 'y', 'load/a']) expect(await run(`get ${key}`)).toContain('confirmed');

    // The diagram lags behind the responses, because each item waits for the reports of all threads.
    const response = await run('get last');
    await until('the diagram has caught up', () => demo.listRows().includes(`get last → ${response}`));

    const story = commands.join('\n');
    expect(runner.executor.history.status.violation, story).toBeUndefined();
    expect(account.problems, story).toEqual([]);
    expect(account.waitingCount, story).toBe(0);
    expect(timesMs).toEqual(timesMs.toSorted((a, b) => a - b));
    expect(pause.state).toBe('running');
    expect(account.deliveredCount).toBeGreaterThan(10 * ROUND_COUNT);
    expect(runner.executor.summary.acknowledgedCount).toBeGreaterThan(ROUND_COUNT);
  },
);
