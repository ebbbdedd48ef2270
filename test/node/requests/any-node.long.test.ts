/** Tests clients that write at followers while the leader crashes. */
import { expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { at } from '../../../src/lib/assert.ts';
import { toLatin1 } from '../../../src/lib/bytes.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import type { Reply } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { NodeNetwork, type Submission } from '../../support/node-network.ts';

/** A client that sends one write after another to a fixed node. It knows nothing about leaders or sessions. */
class Writer {
  readonly key: string;
  readonly responses: Reply[] = [];
  readonly #network: NodeNetwork;
  readonly #node: number;
  #pendingWrite: Submission;
  #submittedAtMs = 0;
  #longestWaitMs = 0;

  constructor(network: NodeNetwork, node: number, key: string) {
    this.#network = network;
    this.#node = node;
    this.key = key;
    this.#pendingWrite = this.#write();
  }

  /** The write in flight, as `key=value`. */
  get pendingKeyValue(): string {
    return `${this.key}=${this.responses.length}`;
  }

  /** The longest time that the client has waited for a response. */
  get longestWaitMs(): number {
    return Math.max(this.#longestWaitMs, this.#network.nowMs - this.#submittedAtMs);
  }

  #write(): Submission {
    this.#submittedAtMs = this.#network.nowMs;
    const write = createWriteRequest(createPut(this.key, `${this.responses.length}`));
    return this.#network.submit(this.#node, write, { forward: true, retryInNodeSession: true });
  }

  /**
   * If the pending write has a response, records it and starts the next write. Call this after each event loop turn of
   * a node.
   */
  poll(): void {
    const { outcome } = this.#pendingWrite;
    if (outcome === undefined) return;
    if (outcome === 'lost') throw new Error('The node of the writer is gone');
    if (!` ${this.#network.host(this.#node).keyValueText} `.includes(` ${this.pendingKeyValue} `)) {
      throw new Error(`n${this.#node} responds ${outcome.kind} to ${this.pendingKeyValue} before applying it`);
    }
    this.responses.push(outcome);
    this.#longestWaitMs = this.longestWaitMs;
    this.#pendingWrite = this.#write();
  }
}

test.each(Array.from({ length: 4 }, (_, i) => i + 1))(
  'no write fails or waits long when the leader crashes while 16 clients write at the followers: seed %i',
  (seed) => {
    const network = new NodeNetwork({ nodes: 3, seed });
    const leader = network.runUntilElected().id;
    const followers = [1, 2, 3].filter((id) => id !== leader);
    const changesByFollower = followers.map((node) => {
      const changes: string[] = [];
      const watch = network
        .host(node)
        .runningNode.watch({ range: createPrefixRange('w'), after: 0, prevKv: false }, { forward: true }, (event) => {
          if (event.kind !== 'changes') return;
          changes.push(...event.changes.map(({ key, value }) => `${key}=${toLatin1(value)}`));
          pendingAcks.push(() => watch.requestMore());
        });
      return changes;
    });
    const pendingAcks: (() => void)[] = [];
    const writers = Array.from({ length: 16 }, (_, i) => new Writer(network, at(followers, i % 2), `w${i}`));
    network.afterTurn = () => {
      for (const acknowledge of pendingAcks.splice(0)) acknowledge();
      for (const writer of writers) writer.poll();
    };
    network.run(network.nowMs + 100);
    network.crash(leader);
    network.run(network.nowMs + 700);
    expect(Math.max(...writers.map(({ longestWaitMs }) => longestWaitMs))).toBeLessThan(600);
    network.afterTurn = () => pendingAcks.splice(0).forEach((acknowledge) => acknowledge());
    network.run(network.nowMs + 200);
    const allResponses = writers.flatMap((writer) => writer.responses);
    expect(allResponses.filter(({ kind }) => kind !== 'done')).toEqual([]);
    // The watches on both followers have seen every write exactly once, in the same order.
    const [first = []] = changesByFollower;
    expect(changesByFollower).toEqual([first, first]);
    for (const { key, responses } of writers) {
      const values = first.filter((change) => change.startsWith(`${key}=`));
      expect(values.slice(0, responses.length)).toEqual(responses.map((_, i) => `${key}=${i}`));
    }
  },
);
