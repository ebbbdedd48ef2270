/**
 * Provides `TestNode`, a TCP transport that records what it receives, and a connected pair of such nodes for the
 * conformance suite.
 */

import { Socket } from 'node:net';
import { expect, vi } from 'vitest';
import { type SocketPeer, SocketTransport } from '../../src/net/peers/socket.ts';
import type { Envelope } from '../../src/net/protocol.ts';
import { HELLO, type TransportFixture, readEnvelopeNumber, createNumberedEnvelope } from '../conformance/transport.ts';
import { findFreePorts } from '../support/ports.ts';
import { until } from '../support/until.ts';

export const HOST = '127.0.0.1';

/** Describes a peer that listens on this machine. */
export function createLocalPeer(id: number, port: number): SocketPeer {
  return { id, address: { host: HOST, port } };
}

let nextRunId = 1;
/** The id of a node whose `hello` is never accepted, as if it belonged to another cluster. */
export const UNKNOWN_NODE_ID = 66;

/**
 * A transport that records the messages and events that it reports. It starts with at most one peer. To restart a node,
 * open a new instance.
 */
export class TestNode {
  readonly received: { readonly from: number; readonly envelope: Envelope }[] = [];
  readonly connectedPeers: number[] = [];
  readonly disconnectedPeers: number[];
  readonly refusingPeers: number[];
  readonly gonePeers: number[];
  /** The reason for each connection that was rejected because it lacked the right secret. */
  readonly authFailures: string[];
  readonly transport: SocketTransport;

  private constructor(
    transport: SocketTransport,
    records: Pick<
      TestNode,
      'received' | 'connectedPeers' | 'disconnectedPeers' | 'refusingPeers' | 'gonePeers' | 'authFailures'
    >,
  ) {
    this.transport = transport;
    this.received = records.received;
    this.connectedPeers = records.connectedPeers;
    this.disconnectedPeers = records.disconnectedPeers;
    this.refusingPeers = records.refusingPeers;
    this.gonePeers = records.gonePeers;
    this.authFailures = records.authFailures;
  }

  static async open(
    nodeId: number,
    port: number,
    peer: { readonly id: number; readonly port: number } | undefined,
    {
      handshakeTimeoutMs = 600_000,
      pingIntervalMs = 500,
      secret,
      shouldSendHello = false,
    }: {
      readonly handshakeTimeoutMs?: number;
      readonly pingIntervalMs?: number;
      readonly secret?: Uint8Array | undefined;
      /** Whether to send a `hello` on each new connection, as real nodes do. */
      readonly shouldSendHello?: boolean;
    } = {},
  ): Promise<TestNode> {
    const received: { readonly from: number; readonly envelope: Envelope }[] = [];
    const connectedPeers: number[] = [];
    const disconnectedPeers: number[] = [];
    const refusingPeers: number[] = [];
    const gonePeers: number[] = [];
    const authFailures: string[] = [];
    const transportRef: { transport?: SocketTransport } = {};
    const transport = await SocketTransport.listen({
      self: nodeId,
      host: HOST,
      port,
      peers: peer === undefined ? [] : [createLocalPeer(peer.id, peer.port)],
      handshakeTimeoutMs,
      pingIntervalMs,
      secret,
      onUnauthenticated: (_, reason) => void authFailures.push(reason),
      runId: nextRunId++,
      isHelloAccepted: (id) => id !== UNKNOWN_NODE_ID,
      createDuplicateRejection: (_, runId) => ({
        kind: 'rejection',
        lostVoters: [],
        why: 'duplicate',
        reason: 'another is there',
        configIndex: 0,
        runId,
      }),
      onConnected: (id) => {
        connectedPeers.push(id);
        if (shouldSendHello) transportRef.transport?.send(id, [HELLO]);
      },
      onDisconnected: (id) => void disconnectedPeers.push(id),
      onRefused: (id) => void refusingPeers.push(id),
      onGone: (id) => void gonePeers.push(id),
      onReceive: (from, envelopes) => {
        for (const envelope of envelopes) received.push({ from, envelope });
      },
    });
    transportRef.transport = transport;
    return new TestNode(transport, {
      received,
      connectedPeers,
      disconnectedPeers,
      refusingPeers,
      gonePeers,
      authFailures,
    });
  }
}

/** The fixture sends hellos as probes, to find out whether a connection is up. */
function isProbe({ envelope }: { readonly envelope: Envelope }): boolean {
  return envelope.kind === 'hello';
}

/** Starts two nodes and connects them. */
export async function createTransportFixture(secret?: Uint8Array): Promise<TransportFixture> {
  const ports = { 1: await findFreePorts(1), 2: await findFreePorts(1) };
  const open = (id: 1 | 2): Promise<TestNode> => {
    const peer = id === 1 ? 2 : 1;
    return TestNode.open(id, ports[id], { id: peer, port: ports[peer] }, { secret, shouldSendHello: true });
  };
  const nodes = { 1: await open(1), 2: await open(2) };
  /** Waits until a probe gets through in each direction, and then removes the probes from the received messages. */
  const waitUntilConnected = async (): Promise<void> => {
    await expect
      .poll(() => {
        nodes[1].transport.send(2, [HELLO]);
        nodes[2].transport.send(1, [HELLO]);
        return [nodes[1].received.some(isProbe), nodes[2].received.some(isProbe)];
      })
      .toEqual([true, true]);
    // Envelope 0 marks the end of the probes. Once it has arrived, no probe is still in flight.
    for (const [from, to] of [
      [1, 2],
      [2, 1],
    ] as const) {
      nodes[from].transport.send(to, [createNumberedEnvelope(0)]);
    }
    for (const node of [nodes[1], nodes[2]]) {
      await until(() => node.received.some(({ envelope }) => readEnvelopeNumber(envelope) === 0));
    }
    for (const node of [nodes[1], nodes[2]]) node.received.length = 0;
  };
  await waitUntilConnected();
  return {
    transport: (id) => nodes[id].transport,
    received: (id) => nodes[id].received.filter((each) => !isProbe(each)),
    restart: async (id) => {
      await nodes[id].transport.close();
      nodes[id] = await open(id);
      await waitUntilConnected();
    },
    stop: (id) => nodes[id].transport.close(),
    close: async () => {
      await Promise.all([nodes[1].transport.close(), nodes[2].transport.close()]);
    },
  };
}

/** Waits until this process has dialled `port` once more, and has been refused. */
export async function waitForRefusedDial(port: number): Promise<void> {
  const destroySpy = vi.spyOn(Socket.prototype, 'destroy');
  const refusal = expect.objectContaining({ code: 'ECONNREFUSED', port });
  try {
    await expect.poll(() => destroySpy).toHaveBeenCalledWith(refusal);
  } finally {
    destroySpy.mockRestore();
  }
}
