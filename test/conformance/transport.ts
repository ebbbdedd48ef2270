/**
 * The conformance suite for {@link Transport}. Each implementation's test file runs this suite, and provides two
 * connected nodes with the ids 1 and 2.
 */

import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { createPut } from '../../src/kv/operation.ts';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import type { Envelope, Transport } from '../../src/net/protocol.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';

/** Two connected nodes. */
export interface TransportFixture {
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
  initialMembers: [1, 2],
  dataDirectoryId: 'i',
  bootIds: [{ bootCount: 1, progressCounter: 0, runId: 7 }],
  addedAtIndex: 0,
  clientAddress: '',
  peerAddress: '',
  engine: 'memory',
  acceptedRunId: 0,
  isConfirmed: false,
  receiverMembershipIndex: 0,
  restoreId: '',
  isLogEmpty: false,
  isReceiverAdded: false,
};

/** Creates an envelope that carries the number `id` and a payload of the given size. */
export function createNumberedEnvelope(id: number, payloadBytes = 1): Envelope {
  return {
    kind: 'forward',
    id,
    request: createWriteRequest(createPut('k', String.fromCharCode(id % 256).repeat(payloadBytes))),
  };
}

/** Returns the number in an envelope from {@link createNumberedEnvelope}. */
export function readEnvelopeNumber(envelope: Envelope): number {
  return envelope.kind === 'forward' ? envelope.id : -1;
}

export function describeTransport(name: string, createFixture: () => Promise<TransportFixture>): void {
  describe(`Transport conformance: ${name}`, () => {
    let fixture: TransportFixture;
    const receivedNumbers = (id: 1 | 2): readonly number[] =>
      fixture.received(id).map(({ envelope }) => readEnvelopeNumber(envelope));

    beforeEach(async () => {
      fixture = await createFixture();
    });

    afterEach(() => fixture.close());

    test('delivers everything once and in order on a healthy link, both ways', async () => {
      for (let i = 0; i < 500; i++) {
        fixture.transport(1).send(2, [createNumberedEnvelope(i)]);
        fixture.transport(2).send(1, [createNumberedEnvelope(1000 + i)]);
      }
      await expect.poll(() => [receivedNumbers(1).length, receivedNumbers(2).length]).toEqual([500, 500]);
      expect(receivedNumbers(2)).toEqual(Array.from({ length: 500 }, (_, i) => i));
      expect(receivedNumbers(1)).toEqual(Array.from({ length: 500 }, (_, i) => 1000 + i));
      expect(new Set(fixture.received(2).map(({ from }) => from))).toEqual(new Set([1]));
    });

    test('delivers the envelopes of consecutive send() calls in order', async () => {
      fixture.transport(1).send(2, [createNumberedEnvelope(1), createNumberedEnvelope(2), createNumberedEnvelope(3)]);
      fixture.transport(1).send(2, [createNumberedEnvelope(4)]);
      await expect.poll(() => receivedNumbers(2)).toEqual([1, 2, 3, 4]);
    });

    test('carries frames of many megabytes unchanged', async () => {
      const sizes = [1_048_576, 3, 1_000_000, 1_048_575];
      for (const [i, size] of sizes.entries()) fixture.transport(1).send(2, [createNumberedEnvelope(i, size)]);
      const largeEnvelopes = Array.from({ length: 9 }, (_, i) => createNumberedEnvelope(10 + i, 1_048_576));
      fixture.transport(1).send(2, largeEnvelopes);
      await expect.poll(() => receivedNumbers(2)).toHaveLength(sizes.length + largeEnvelopes.length);
      const sentEnvelopes = [...sizes.entries()]
        .map(([i, size]) => createNumberedEnvelope(i, size))
        .concat(largeEnvelopes);
      for (const [i, { envelope }] of fixture.received(2).entries()) {
        const expected = sentEnvelopes[i];
        if (envelope.kind !== 'forward' || envelope.request.kind !== 'write') {
          throw new Error('Received no forwarded write');
        }
        if (expected?.kind !== 'forward' || expected.request.kind !== 'write') {
          throw new Error('Sent no forwarded write');
        }
        expect(envelope.id).toBe(expected.id);
        expect(Buffer.compare(envelope.request.command, expected.request.command)).toBe(0);
      }
    });

    test('counts the bytes exchanged with a peer, and the sends that fail', async () => {
      const bytes = 100_000;
      const failedCount = (): number => fixture.transport(1).traffic?.get(2)?.failedSendCount ?? 0;
      const failedCountBefore = failedCount();
      for (let i = 0; i < 3; i++) fixture.transport(1).send(2, [createNumberedEnvelope(i, bytes)]);
      await expect.poll(() => receivedNumbers(2)).toHaveLength(3);
      const senderTraffic = fixture.transport(1).traffic?.get(2);
      const receiverTraffic = fixture.transport(2).traffic?.get(1);
      for (const count of [senderTraffic?.sentBytes, receiverTraffic?.receivedBytes]) {
        expect(count).toBeGreaterThan(3 * bytes);
        expect(count).toBeLessThan(4 * bytes);
      }
      expect(failedCount()).toBe(failedCountBefore);
      await fixture.stop(2);
      await expect
        .poll(() => {
          fixture.transport(1).send(2, [createNumberedEnvelope(4)]);
          return failedCount();
        })
        .toBeGreaterThan(failedCountBefore);
    });

    test('is not affected by changes to its arguments after send() returns', async () => {
      const command = encodeUtf8('before');
      const envelopes: Envelope[] = [{ kind: 'forward', id: 1, request: { kind: 'write', command } }];
      fixture.transport(1).send(2, envelopes);
      command.set(encodeUtf8('after!'));
      envelopes.push(createNumberedEnvelope(2));
      await expect.poll(() => receivedNumbers(2)).toHaveLength(1);
      expect(fixture.received(2)[0]?.envelope).toMatchObject({ request: { command: encodeUtf8('before') } });
    });

    test('silently drops envelopes that it cannot deliver', async () => {
      fixture.transport(1).send(9, [createNumberedEnvelope(1)]);
      fixture.transport(1).send(1, [createNumberedEnvelope(2)]);
      fixture.transport(1).send(2, []);
      await fixture.stop(2);
      for (let i = 0; i < 100; i++) fixture.transport(1).send(2, [createNumberedEnvelope(i)]);
      expect(receivedNumbers(1)).toEqual([]);
    });

    test('reconnects to a restarted peer, and delivers nothing from before the restart', async () => {
      fixture.transport(1).send(2, [createNumberedEnvelope(1)]);
      await expect.poll(() => receivedNumbers(2)).toEqual([1]);
      for (const startNumber of [2, 3]) {
        await fixture.restart(2);
        fixture.transport(1).send(2, [createNumberedEnvelope(startNumber)]);
        fixture.transport(2).send(1, [createNumberedEnvelope(startNumber)]);
        await expect.poll(() => [receivedNumbers(1).at(-1), receivedNumbers(2)]).toEqual([startNumber, [startNumber]]);
      }
    });

    test('neither sends nor receives after it was closed', async () => {
      await fixture.stop(1);
      const receivedCountBefore = fixture.received(2).length;
      fixture.transport(1).send(2, [createNumberedEnvelope(7)]);
      fixture.transport(2).send(1, [createNumberedEnvelope(8)]);
      await new Promise((resolve) => setImmediate(resolve));
      expect([fixture.received(1), fixture.received(2).length]).toEqual([[], receivedCountBefore]);
    });
  });
}
