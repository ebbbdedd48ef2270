/** The conformance suite for {@link Transport}. The tests of each implementation call it with nodes 1 and 2 on a healthy link. */
import { createPut } from '../../src/kv/operation.ts';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import type { Envelope, Transport } from '../../src/net/protocol.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';

/** Two connected nodes. */
export interface TransportRig {
  transport(id: 1 | 2): Transport;
  /** Returns what a node has received since it last started, in order. */
  received(id: 1 | 2): readonly { readonly from: number; readonly envelope: Envelope }[];
  /** Kills a node and starts it again. Resolves when both nodes can send again. */
  restart(id: 1 | 2): Promise<void>;
  /** Stops a node permanently. */
  stop(id: 1 | 2): Promise<void>;
  close(): Promise<void>;
}

/** The handshake that a node sends first on each connection. */
export const HELLO: Envelope = {
  kind: 'hello',
  cluster: 'c',
  founders: [1, 2],
  incarnation: 'i',
  lives: [{ generation: 1, age: 0, run: 7 }],
  since: 0,
  client: '',
  address: '',
  engine: 'memory',
  greeted: 0,
  settled: false,
  yours: 0,
};

/** Resolves when `check` does not throw any more. */
export async function eventually(check: () => void): Promise<void> {
  await vi.waitFor(check, { timeout: 20_000, interval: 5 });
}

/** Creates an envelope that carries the number `id` and a payload of the given size. */
export function createNumberedEnvelope(id: number, bytes = 1): Envelope {
  return {
    kind: 'forward',
    id,
    request: createWriteRequest(createPut('k', String.fromCharCode(id % 256).repeat(bytes))),
  };
}

/** Returns the number in an envelope from {@link createNumberedEnvelope}. */
export function readEnvelopeNumber(envelope: Envelope): number {
  return envelope.kind === 'forward' ? envelope.id : -1;
}

export function describeTransport(name: string, open: () => Promise<TransportRig>): void {
  describe(`${name} is a transport`, () => {
    let rig: TransportRig;
    const numbers = (id: 1 | 2): readonly number[] =>
      rig.received(id).map(({ envelope }) => readEnvelopeNumber(envelope));

    beforeEach(async () => {
      rig = await open();
    });

    afterEach(() => rig.close());

    test('delivers everything once and in order on a healthy link, both ways', async () => {
      for (let i = 0; i < 500; i++) {
        rig.transport(1).send(2, [createNumberedEnvelope(i)]);
        rig.transport(2).send(1, [createNumberedEnvelope(1000 + i)]);
      }
      await eventually(() => expect([numbers(1).length, numbers(2).length]).toEqual([500, 500]));
      expect(numbers(2)).toEqual(Array.from({ length: 500 }, (_, i) => i));
      expect(numbers(1)).toEqual(Array.from({ length: 500 }, (_, i) => 1000 + i));
      expect(new Set(rig.received(2).map(({ from }) => from))).toEqual(new Set([1]));
    });

    test('keeps the envelopes of one call together', async () => {
      rig
        .transport(1)
        .send(2, [createNumberedEnvelope(1), createNumberedEnvelope(2), createNumberedEnvelope(3)]);
      rig.transport(1).send(2, [createNumberedEnvelope(4)]);
      await eventually(() => expect(numbers(2)).toEqual([1, 2, 3, 4]));
    });

    test('carries frames of many megabytes unchanged', async () => {
      const sizes = [1_048_576, 3, 1_000_000, 1_048_575];
      for (const [i, size] of sizes.entries()) rig.transport(1).send(2, [createNumberedEnvelope(i, size)]);
      const large = Array.from({ length: 9 }, (_, i) => createNumberedEnvelope(10 + i, 1_048_576));
      rig.transport(1).send(2, large);
      await eventually(() => expect(numbers(2)).toHaveLength(sizes.length + large.length));
      const sent = [...sizes.entries()].map(([i, size]) => createNumberedEnvelope(i, size)).concat(large);
      for (const [i, { envelope }] of rig.received(2).entries()) {
        const expected = sent[i];
        if (envelope.kind !== 'forward' || envelope.request.kind !== 'write')
          throw new Error('Not what was sent');
        if (expected?.kind !== 'forward' || expected.request.kind !== 'write')
          throw new Error('Nothing was sent');
        expect(envelope.id).toBe(expected.id);
        expect(Buffer.compare(envelope.request.command, expected.request.command)).toBe(0);
      }
    });

    test('counts the traffic with a peer, and what it cannot send', async () => {
      const bytes = 100_000;
      const failedCount = (): number => rig.transport(1).traffic?.get(2)?.failedCount ?? 0;
      const before = failedCount();
      for (let i = 0; i < 3; i++) rig.transport(1).send(2, [createNumberedEnvelope(i, bytes)]);
      await eventually(() => expect(numbers(2)).toHaveLength(3));
      const sent = rig.transport(1).traffic?.get(2);
      const received = rig.transport(2).traffic?.get(1);
      for (const count of [sent?.sentBytes, received?.receivedBytes]) {
        expect(count).toBeGreaterThan(3 * bytes);
        expect(count).toBeLessThan(4 * bytes);
      }
      expect(failedCount()).toBe(before);
      await rig.stop(2);
      await eventually(() => {
        rig.transport(1).send(2, [createNumberedEnvelope(4)]);
        expect(failedCount()).toBeGreaterThan(before);
      });
    });

    test('is not affected by changes to its arguments after send() returns', async () => {
      const command = encodeUtf8('before');
      const envelopes: Envelope[] = [{ kind: 'forward', id: 1, request: { kind: 'write', command } }];
      rig.transport(1).send(2, envelopes);
      command.set(encodeUtf8('after!'));
      envelopes.push(createNumberedEnvelope(2));
      await eventually(() => expect(numbers(2)).toHaveLength(1));
      expect(rig.received(2)[0]?.envelope).toMatchObject({ request: { command: encodeUtf8('before') } });
    });

    test('silently drops envelopes that it cannot deliver', async () => {
      rig.transport(1).send(9, [createNumberedEnvelope(1)]);
      rig.transport(1).send(1, [createNumberedEnvelope(2)]);
      rig.transport(1).send(2, []);
      await rig.stop(2);
      for (let i = 0; i < 100; i++) rig.transport(1).send(2, [createNumberedEnvelope(i)]);
      expect(numbers(1)).toEqual([]);
    });

    test('reconnects to a restarted peer, and delivers nothing from before the restart', async () => {
      rig.transport(1).send(2, [createNumberedEnvelope(1)]);
      await eventually(() => expect(numbers(2)).toEqual([1]));
      for (const bootNumber of [2, 3]) {
        await rig.restart(2);
        rig.transport(1).send(2, [createNumberedEnvelope(bootNumber)]);
        rig.transport(2).send(1, [createNumberedEnvelope(bootNumber)]);
        await eventually(() => expect([numbers(1).at(-1), numbers(2)]).toEqual([bootNumber, [bootNumber]]));
      }
    });

    test('neither sends nor receives after it was closed', async () => {
      await rig.stop(1);
      const before = rig.received(2).length;
      rig.transport(1).send(2, [createNumberedEnvelope(7)]);
      rig.transport(2).send(1, [createNumberedEnvelope(8)]);
      await new Promise((resolve) => setImmediate(resolve));
      expect([rig.received(1), rig.received(2).length]).toEqual([[], before]);
    });
  });
}
