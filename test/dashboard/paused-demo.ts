/** Drives the real cluster of the demo with the commands of its prompt, and reads its diagram of messages. */

import { onTestFinished } from 'vitest';
import type { ClusterOptions } from '../../src/cluster/api.ts';
import { Cluster } from '../../src/cluster/cluster.ts';
import type { Pause } from '../../src/cluster/pause.ts';
import { CommandRunner } from '../../src/dashboard/input/command-runner.ts';
import { MessageLog } from '../../src/dashboard/state/message-log.ts';
import { type MessageRow, formatFields } from '../../src/dashboard/state/message-rows.ts';
import { defined } from '../../src/lib/assert.ts';
import { awaitConvergence } from '../cluster/support.ts';
import { until } from '../support/until.ts';

export class PausedDemo {
  readonly cluster: Cluster;
  readonly pause: Pause;
  readonly runner: CommandRunner;
  readonly #log = new MessageLog();

  private constructor(cluster: Cluster) {
    this.cluster = cluster;
    this.pause = defined(cluster.pause, 'pause of the demo');
    this.runner = new CommandRunner(cluster);
    cluster.onTraffic((item) => this.#log.add(item));
  }

  /** Resolves when the cluster is at rest and paused. It stops when the test ends. */
  static async start(options: ClusterOptions, mode: 'demo' | 'paperDemo' = 'demo'): Promise<PausedDemo> {
    const demo = new PausedDemo(await Cluster.start({ heartbeatMs: 100, electionMs: 500, ...options }, mode));
    onTestFinished(async () => {
      await demo.runner.executor.close();
      await demo.cluster.stop();
    });
    await demo.run('set a 0');
    await until('all nodes have applied the write', () =>
      demo.cluster.view().nodes.every(({ status }) => status?.keys === 1),
    );
    await awaitConvergence(demo.cluster);
    await demo.run('pause');
    return demo;
  }

  /** Resolves with the response, or with the sentence of a failure. */
  async run(command: string): Promise<string> {
    const outcome = await this.runner.run(command, () => undefined);
    return 'failure' in outcome ? outcome.failure : outcome.response;
  }

  /** Lists the rows of the past as texts, such as `n1>n2,n3 PreVote term=2 …`. */
  listRows(): readonly string[] {
    return this.#readRows().flatMap((row) => (row.atMs === Infinity ? [] : formatRow(row)));
  }

  listNextRows(): readonly string[] {
    return this.#readRows().flatMap((row) => (row.atMs === Infinity ? formatRow(row) : []));
  }

  async awaitNext(pattern: RegExp): Promise<void> {
    await until(`${pattern} waits`, () => this.listNextRows().some((row) => pattern.test(row)));
  }

  /** Makes steps until a message that matches waits. */
  async stepUntilNext(pattern: RegExp): Promise<void> {
    await until(`a step leaves ${pattern} waiting`, async () => {
      await this.run('step');
      return this.listNextRows().some((row) => pattern.test(row));
    });
  }

  /** Waits for this many views, each of which takes a tenth of a second of real time. */
  async awaitViews(count: number): Promise<void> {
    let viewCount = 0;
    const stop = this.cluster.onView(() => (viewCount += 1));
    await until(`${count} views were published`, () => viewCount >= count);
    stop();
  }

  #readRows(): readonly MessageRow[] {
    return this.#log.read(this.cluster.view().nodes).rows;
  }
}

export function formatRow(row: MessageRow): string {
  if (row.kind === 'note') return row.node === 0 ? row.text : `n${row.node} ${row.text}`;
  const ids = [...row.countByPeer.keys()].toSorted((a, b) => a - b);
  const peers = ids.map((id) => `${row.lostPeers.includes(id) ? 'lost ' : ''}n${id}`).join();
  return `${row.isReply ? `${peers}>n${row.caller}` : `n${row.caller}>${peers}`} ${row.name} ${formatFields(row)}`;
}
