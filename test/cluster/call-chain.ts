/**
 * Plays a user's test suite whose tests share one cluster. Each test makes a few random calls, of which some overlap or
 * fail, and `reset()` follows it.
 */

import { expect } from 'vitest';
import { StoreClient } from '../../src/client/store-client.ts';
import type { ClusterHandle, ClusterNode } from '../../src/cluster/api.ts';
import { StartError } from '../../src/cluster/start-error.ts';
import { assert } from '../../src/lib/assert.ts';
import { OxideError, getErrorMessage } from '../../src/lib/errors.ts';
import type { Random } from '../../src/lib/random.ts';

/** The short timeouts end a change in the middle, and the long one lets it succeed. */
const CHANGE_TIMEOUTS_MS = [1, 20, 200, 1500, 1500];
const CALLS_PER_TEST_MAX = 4;
const NODES_MAX = 5;

type Calls = Readonly<Record<string, () => unknown>>;
type ChainedCluster = Omit<ClusterHandle, 'dataDir' | 'leader' | typeof Symbol.asyncDispose>;

export class CallChain {
  readonly #cluster: ChainedCluster;
  readonly #random: Random;
  /** Each call so far, with its outcome. */
  readonly #lines: string[] = [];
  readonly #foreignErrors: unknown[] = [];
  readonly #calls: Promise<void>[] = [];
  /** The number of learners that were added on purpose. */
  #learnerCount = 0;
  /** One wipe and one removal in each test leave a majority that has its data. */
  #mayWipe = true;
  #mayRemove = false;

  constructor(cluster: ChainedCluster, random: Random) {
    this.#cluster = cluster;
    this.#random = random;
  }

  /** Lists the calls for the message of a failure. `&` marks a call that the next one has not waited for. */
  describe(): string {
    return this.#lines.join('\n');
  }

  /** Makes the calls of one test, resets the cluster, and checks what `reset()` promises. */
  async runTest(): Promise<void> {
    await this.#write();
    await this.startRandomCalls();
    await this.awaitCalls();

    this.#lines.push('reset');
    await this.#cluster.reset();
    await this.#checkReset();
  }

  /** Some of the calls may still be pending when this resolves. */
  async startRandomCalls(): Promise<void> {
    const hasInitialNodes = this.#cluster.nodes.map(({ id }) => id).join() === '1,2,3';
    if (hasInitialNodes && this.#random.chance(0.1)) {
      return this.startCall('wipe all', () => Promise.all(this.#cluster.nodes.map((node) => node.wipe())));
    }

    this.#mayWipe = true;
    this.#mayRemove = this.#cluster.nodes.length - this.#learnerCount > 3;
    for (let left = this.#random.int(1, CALLS_PER_TEST_MAX); left > 0; left--) {
      const node = this.#random.pick(this.#cluster.nodes);
      const calls = this.#random.chance(0.5) ? this.#listFaults(node) : this.#listRequests(node);
      const [name, run] = this.#random.pick(Object.entries(calls));
      const isAwaited = this.#random.chance(0.6);
      const call = this.startCall(`n${node.id}: ${name}${isAwaited ? '' : ' &'}`, run);
      if (isAwaited) await call;
    }
  }

  startCall(text: string, run: () => unknown): Promise<void> {
    const line = this.#lines.push(`${text} → has not settled`) - 1;
    const record = async (): Promise<void> => {
      try {
        await run();
        this.#lines[line] = text;
      } catch (error) {
        this.#lines[line] = `${text} → ${getErrorMessage(error)}`;
        if (!(error instanceof OxideError || error instanceof StartError)) this.#foreignErrors.push(error);
      }
    };
    const call = record();
    this.#calls.push(call);
    return call;
  }

  async awaitCalls(): Promise<void> {
    await Promise.all(this.#calls);
    expect(this.#foreignErrors).toEqual([]);
  }

  #listFaults(node: ClusterNode): Calls {
    const others = this.#cluster.nodes.filter((other) => other !== node);
    const wipe = (): Promise<void> => {
      this.#mayWipe = false;
      return node.wipe();
    };
    return {
      crash: () => node.crash(),
      'crash the others': () => Promise.all(others.map((other) => other.crash())),
      restart: () => node.restart(),
      freeze: () => node.freeze(),
      'freeze the others': () => others.map((other) => other.freeze()),
      isolate: () => this.#cluster.isolate(node.id),
      partition: () => this.#cluster.partition([[node.id], others.map(({ id }) => id)]),
      'full disk': () => node.setDisk('full'),
      'failing disk': () => node.setDisk('failing'),
      'fast clock': () => node.setClock('fast'),
      ...(this.#mayWipe && { wipe }),
    };
  }

  #listRequests({ id }: ClusterNode): Calls {
    const cluster = this.#cluster;
    const timeoutMs = this.#random.pick(CHANGE_TIMEOUTS_MS);
    const isVoter = cluster.view().nodes.some((node) => node.id === id && node.memberRole === 'voter');
    const hasRoom = cluster.nodes.length < NODES_MAX;
    const addLearner = async (): Promise<void> => {
      await cluster.addNode({ learner: true, timeoutMs });
      this.#learnerCount += 1;
    };
    const remove = (): Promise<void> => {
      this.#mayRemove = false;
      return cluster.removeNode(id, { timeoutMs });
    };
    return {
      [`write in ${timeoutMs} ms`]: () => this.#write({ node: id, timeoutMs }),
      [`transfer in ${timeoutMs} ms`]: () => cluster.transferLeader(id, { timeoutMs }),
      ...(hasRoom && { [`add a voter in ${timeoutMs} ms`]: () => cluster.addNode({ timeoutMs }) }),
      ...(hasRoom && { [`add a learner in ${timeoutMs} ms`]: addLearner }),
      ...(isVoter && { [`replace in ${timeoutMs} ms`]: () => cluster.replaceNode(id, { timeoutMs }) }),
      ...(isVoter && this.#mayRemove && { [`remove in ${timeoutMs} ms`]: remove }),
    };
  }

  async #write(options: { node?: number; timeoutMs?: number } = {}): Promise<void> {
    await using client = this.#cluster.client(options);
    await client.set('key', 'value');
  }

  async #checkReset(): Promise<void> {
    const nodes = this.#cluster.view().nodes.map(({ id, memberRole }) => ({ id, role: memberRole }));
    const voterCount = nodes.filter(({ role }) => role === 'voter').length;
    expect(voterCount, 'the voters').toBeGreaterThanOrEqual(3);
    expect(nodes.length - voterCount, 'the nodes without a vote').toBe(this.#learnerCount);

    for (const { id, state, isWiped } of this.#cluster.nodes) {
      expect({ id, state, isWiped }).toEqual({ id, state: 'running', isWiped: false });
      await using client = this.#cluster.client({ node: id });
      assert(client instanceof StoreClient, 'Expected a client that can fetch the status');
      expect(await client.scan(''), `the keys of n${id}`).toEqual([]);
      expect(await client.fetchStatus(), `the members of n${id}`).toMatchObject({ status: { members: nodes } });
    }
  }
}
