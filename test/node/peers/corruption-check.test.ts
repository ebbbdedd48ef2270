/**
 * Checks that replicas compare hashes of their states, and that a replica that differs from the majority detects its
 * corruption.
 */

import { describe, expect, test } from 'vitest';
import { CorruptionAlarmError } from '../../../src/lib/errors.ts';
import type { Envelope } from '../../../src/net/protocol.ts';
import { CorruptionCheck } from '../../../src/node/peers/corruption-check.ts';
import type { NodeId } from '../../../src/raft/entry.ts';
import { bootstrapConfig } from '../../../src/raft/membership.ts';

type HashMessage = Extract<Envelope, { readonly kind: 'corruptionCheck' }>;

/** Fake nodes whose state hash is their string in `states`, followed by their applied index. */
class Replicas {
  readonly reports: string[] = [];
  readonly corruptNodes: NodeId[] = [];
  readonly checks: ReadonlyMap<NodeId, CorruptionCheck>;
  readonly #appliedIndexes: Map<NodeId, number> = new Map();
  #nowMs = 0;
  #pendingMessages: { readonly from: NodeId; readonly to: NodeId; readonly message: HashMessage }[] = [];

  constructor(states: readonly string[]) {
    const ids = states.map((_, i) => i + 1);
    this.checks = new Map(
      states.map((state, i) => {
        const id = i + 1;
        const getApplied = (): number => this.#appliedIndexes.get(id) ?? 0;
        const machine = {
          get appliedIndex() {
            return getApplied();
          },
          stateHash: () => `${state} at ${getApplied()}`,
        };
        const send = (to: NodeId, message: HashMessage): void =>
          void this.#pendingMessages.push({ from: id, to, message });
        const report = (text: string): void => void this.reports.push(`n${id}: ${text}`);
        const getNowMs = (): number => this.#nowMs;
        return [
          id,
          new CorruptionCheck({ id, machine, getConfig: () => bootstrapConfig(ids), getNowMs, send, report }),
        ];
      }),
    );
  }

  get hasPendingMessages(): boolean {
    return this.#pendingMessages.length > 0;
  }

  apply(id: NodeId, lastIndex: number): void {
    for (let index = (this.#appliedIndexes.get(id) ?? 0) + 1; index <= lastIndex; index++) {
      this.#appliedIndexes.set(id, index);
      this.#runOnNode(id, (check) => check.onApplied(index));
    }
  }

  /** Lets node 1, which acts as the leader, start a check if one is due. */
  startCheckIfDue(nowMs: number, lastIndex: number): void {
    this.#nowMs = nowMs;
    this.#runOnNode(1, (check) => check.advance(lastIndex));
  }

  deliver(): void {
    while (this.#pendingMessages.length > 0) {
      const messages = this.#pendingMessages;
      this.#pendingMessages = [];
      for (const { from, to, message } of messages) this.#runOnNode(to, (check) => check.receive(from, message));
    }
  }

  /**
   * Calls `action` with the node's `CorruptionCheck`, and records the node as corrupt if that throws. Corrupt nodes are
   * skipped.
   */
  #runOnNode(id: NodeId, action: (check: CorruptionCheck) => void): void {
    const check = this.checks.get(id);
    try {
      if (check !== undefined && !this.corruptNodes.includes(id)) action(check);
    } catch (error) {
      expect(error).toBeInstanceOf(CorruptionAlarmError);
      this.corruptNodes.push(id);
    }
  }
}

describe('CorruptionCheck', () => {
  test('reports nothing for equal states, however far behind a replica is', () => {
    const replicas = new Replicas(['right', 'right', 'right']);
    replicas.apply(1, 8);
    replicas.startCheckIfDue(0, 10);
    replicas.deliver();
    for (const id of [3, 1, 2]) {
      replicas.apply(id, 15);
      replicas.deliver();
    }
    expect([replicas.reports, replicas.corruptNodes]).toEqual([[], []]);
  });

  test.each([1, 2, 3])('n%i detects its corruption when its state differs from that of the other two', (corruptId) => {
    const replicas = new Replicas(['right', 'right', 'right'].with(corruptId - 1, 'wrong'));
    for (const id of [1, 2, 3]) replicas.apply(id, 10);
    replicas.startCheckIfDue(0, 10);
    replicas.deliver();
    expect(replicas.corruptNodes).toEqual([corruptId]);
    const others = [1, 2, 3].filter((id) => id !== corruptId);
    for (const id of others) {
      expect(replicas.reports).toContain(
        `n${id}: Its state differs from that of n${corruptId} at entry 10: one of them is wrong`,
      );
    }
  });

  test('two nodes that differ both report a problem, and neither stops, since neither has a majority', () => {
    const replicas = new Replicas(['right', 'wrong']);
    for (const id of [1, 2]) replicas.apply(id, 10);
    replicas.startCheckIfDue(0, 10);
    replicas.deliver();
    expect(replicas.corruptNodes).toEqual([]);
    expect(replicas.reports).toHaveLength(2);
    expect(replicas.checks.get(2)?.listProblems()).toEqual([
      'Its state differs from that of n1 at entry 10: one of them is wrong',
    ]);
  });

  test('runs every ten seconds, also without writes', () => {
    const replicas = new Replicas(['right', 'right', 'right']);
    const startsCheck = (nowMs: number, lastIndex: number): boolean => {
      replicas.deliver();
      replicas.startCheckIfDue(nowMs, lastIndex);
      return replicas.hasPendingMessages;
    };
    expect(startsCheck(0, 10)).toBe(true);
    expect(startsCheck(9999, 12)).toBe(false);
    expect(startsCheck(10_000, 12)).toBe(true);
    expect(startsCheck(20_000, 12)).toBe(true);
  });

  test('goes back to a lower index if the announced entry was never committed', () => {
    const replicas = new Replicas(['right', 'right', 'wrong']);
    for (const id of [1, 2, 3]) replicas.apply(id, 10);
    replicas.startCheckIfDue(0, 20);
    replicas.deliver();
    replicas.startCheckIfDue(10_000, 10);
    replicas.deliver();
    expect(replicas.corruptNodes).toEqual([3]);
  });
});
