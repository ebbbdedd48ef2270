/** Checks that replicas compare their states, and that one which differs from the majority detects its corruption. */
import { describe, expect, test } from 'vitest';
import { CorruptionError } from '../../src/lib/errors.ts';
import type { Envelope } from '../../src/net/protocol.ts';
import { CorruptionCheck } from '../../src/node/corruption-check.ts';
import type { NodeId } from '../../src/raft/entry.ts';

type Audit = Extract<Envelope, { readonly kind: 'audit' }>;

/** Fake nodes whose state at each index is a string, which is `right` by default. */
class Replicas {
  readonly told: string[] = [];
  readonly wrong: NodeId[] = [];
  readonly audits: ReadonlyMap<NodeId, CorruptionCheck>;
  readonly #applied: Map<NodeId, number> = new Map();
  #sent: { readonly from: NodeId; readonly to: NodeId; readonly audit: Audit }[] = [];

  constructor(states: readonly string[]) {
    const ids = states.map((_, i) => i + 1);
    this.audits = new Map(
      states.map((state, i) => {
        const id = i + 1;
        const applied = (): number => this.#applied.get(id) ?? 0;
        const machine = {
          get applied() {
            return applied();
          },
          stateHash: () => `${state} at ${applied()}`,
        };
        const send = (to: NodeId, audit: Audit): void => void this.#sent.push({ from: id, to, audit });
        const report = (text: string): void => void this.told.push(`n${id}: ${text}`);
        return [id, new CorruptionCheck({ id, machine, getMembers: () => ids, send, report })];
      }),
    );
  }

  apply(id: NodeId, upTo: number): void {
    for (let index = (this.#applied.get(id) ?? 0) + 1; index <= upTo; index++) {
      this.#applied.set(id, index);
      this.#judged(id, (audit) => audit.onApplied(index));
    }
  }

  lead(nowMs: number, last: number): void {
    this.#judged(1, (audit) => audit.startIfDue(nowMs, last));
  }

  deliver(): void {
    while (this.#sent.length > 0) {
      const sent = this.#sent;
      this.#sent = [];
      for (const { from, to, audit } of sent) this.#judged(to, (each) => each.receive(from, audit));
    }
  }

  #judged(id: NodeId, run: (audit: CorruptionCheck) => void): void {
    const audit = this.audits.get(id);
    try {
      if (audit !== undefined && !this.wrong.includes(id)) run(audit);
    } catch (error) {
      expect(error).toBeInstanceOf(CorruptionError);
      this.wrong.push(id);
    }
  }
}

describe('CorruptionCheck', () => {
  test('reports nothing for equal states, however far behind a replica is', () => {
    const replicas = new Replicas(['right', 'right', 'right']);
    replicas.apply(1, 8);
    replicas.lead(0, 10);
    replicas.deliver();
    for (const id of [3, 1, 2]) {
      replicas.apply(id, 15);
      replicas.deliver();
    }
    expect([replicas.told, replicas.wrong]).toEqual([[], []]);
  });

  test.each([1, 2, 3])(
    'n%i detects its corruption when its state differs from that of the other two',
    (odd) => {
      const replicas = new Replicas(['right', 'right', 'right'].with(odd - 1, 'wrong'));
      for (const id of [1, 2, 3]) replicas.apply(id, 10);
      replicas.lead(0, 10);
      replicas.deliver();
      expect(replicas.wrong).toEqual([odd]);
      const others = [1, 2, 3].filter((id) => id !== odd);
      for (const id of others)
        expect(replicas.told).toContain(
          `n${id}: Its state differs from that of n${odd} at entry 10: one of them is wrong`,
        );
    },
  );

  test('two nodes that differ both report a problem until they agree, since neither has a majority', () => {
    const replicas = new Replicas(['right', 'wrong']);
    for (const id of [1, 2]) replicas.apply(id, 10);
    replicas.lead(0, 10);
    replicas.deliver();
    expect(replicas.wrong).toEqual([]);
    expect(replicas.told).toHaveLength(2);
    expect(replicas.audits.get(2)?.problem).toBe(
      'Its state differs from that of n1 at entry 10: one of them is wrong',
    );
  });

  test('runs every ten seconds, and only after writes', () => {
    const replicas = new Replicas(['right', 'wrong', 'wrong']);
    const [leader] = [...replicas.audits.values()];
    replicas.apply(1, 10);
    replicas.lead(0, 10);
    replicas.apply(1, 12);
    replicas.lead(9000, 12);
    replicas.lead(20_000, 10);
    replicas.deliver();
    expect(leader?.problem).toBeUndefined();
    replicas.lead(20_000, 12);
    for (const id of [2, 3]) replicas.apply(id, 12);
    replicas.deliver();
    expect(replicas.wrong).toEqual([1]);
  });
});
