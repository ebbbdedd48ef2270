/** A TCP transport that records what it receives, and a connected pair of them for the conformance suite. */
import { expect } from 'vitest';
import type { Envelope } from '../../src/net/protocol.ts';
import { type SocketPeer, SocketTransport } from '../../src/net/socket.ts';
import {
  HELLO,
  type TransportFixture,
  eventually,
  readEnvelopeNumber,
  createNumberedEnvelope,
} from '../conformance/transport.ts';
import { findFreePorts } from '../support/ports.ts';

export const HOST = '127.0.0.1';

/** Creates the address of a peer on this machine. */
export function createLocalPeer(id: number, port: number): SocketPeer {
  return { id, address: { host: HOST, port } };
}

let nextRun = 1;
/** The id of a node whose `hello` is never accepted, as if it belonged to another cluster. */
export const UNKNOWN_NODE_ID = 66;

/** One run of a node that has one peer. */
export class TestNode {
  readonly received: { readonly from: number; readonly envelope: Envelope }[] = [];
  readonly connected: number[] = [];
  readonly disconnected: number[];
  /** What each caller without the right secret had instead. */
  readonly strangers: string[];
  readonly transport: SocketTransport;

  private constructor(
    transport: SocketTransport,
    seen: Pick<TestNode, 'received' | 'connected' | 'disconnected' | 'strangers'>,
  ) {
    this.transport = transport;
    this.received = seen.received;
    this.connected = seen.connected;
    this.disconnected = seen.disconnected;
    this.strangers = seen.strangers;
  }

  static async open(
    self: number,
    port: number,
    peer: { readonly id: number; readonly port: number } | undefined,
    {
      handshakeMs: handshakeTimeoutMs = 5000,
      pingMs: pingIntervalMs = 500,
      secret,
      saysHello = false,
    }: {
      readonly handshakeMs?: number;
      readonly pingMs?: number;
      readonly secret?: Uint8Array | undefined;
      /** Whether to send a `hello` on each new connection, as real nodes do. */
      readonly saysHello?: boolean;
    } = {},
  ): Promise<TestNode> {
    const received: { readonly from: number; readonly envelope: Envelope }[] = [];
    const connected: number[] = [];
    const disconnected: number[] = [];
    const strangers: string[] = [];
    const own: { transport?: SocketTransport } = {};
    const transport = await SocketTransport.listen({
      self,
      host: HOST,
      port,
      peers: peer === undefined ? [] : [createLocalPeer(peer.id, peer.port)],
      handshakeTimeoutMs,
      pingIntervalMs,
      secret,
      onUnauthenticated: (_, what) => void strangers.push(what),
      runId: nextRun++,
      isAccepted: (id) => id !== UNKNOWN_NODE_ID,
      createDuplicateRejection: (_, run) => ({ kind: 'refusal', why: 'another is there', index: 0, run }),
      onConnected: (id) => {
        connected.push(id);
        if (saysHello) own.transport?.send(id, [HELLO]);
      },
      onDisconnected: (id) => void disconnected.push(id),
      onReceive: (from, envelopes) => {
        for (const envelope of envelopes) received.push({ from, envelope });
      },
    });
    own.transport = transport;
    return new TestNode(transport, { received, connected, disconnected, strangers });
  }
}

function isProbe({ envelope }: { readonly envelope: Envelope }): boolean {
  return envelope.kind === 'hello';
}

/** Starts two nodes and connects them. */
export async function openRig(secret?: Uint8Array): Promise<TransportFixture> {
  const ports = { 1: await findFreePorts(1), 2: await findFreePorts(1) };
  const open = (id: 1 | 2): Promise<TestNode> => {
    const peer = id === 1 ? 2 : 1;
    return TestNode.open(id, ports[id], { id: peer, port: ports[peer] }, { secret, saysHello: true });
  };
  const nodes = { 1: await open(1), 2: await open(2) };
  /** Waits until a probe gets through in each direction, and then removes the probes from the received messages. */
  const settle = async (): Promise<void> => {
    await eventually(() => {
      nodes[1].transport.send(2, [HELLO]);
      nodes[2].transport.send(1, [HELLO]);
      expect([nodes[1].received.some(isProbe), nodes[2].received.some(isProbe)]).toEqual([true, true]);
    });
    // The final probes arrive after all earlier ones.
    for (const [from, to] of [
      [1, 2],
      [2, 1],
    ] as const)
      nodes[from].transport.send(to, [createNumberedEnvelope(0)]);
    await eventually(() => {
      for (const node of [nodes[1], nodes[2]])
        expect(node.received.some(({ envelope }) => readEnvelopeNumber(envelope) === 0)).toBe(true);
    });
    for (const node of [nodes[1], nodes[2]]) node.received.length = 0;
  };
  await settle();
  return {
    transport: (id) => nodes[id].transport,
    received: (id) => nodes[id].received.filter((each) => !isProbe(each)),
    restart: async (id) => {
      await nodes[id].transport.close();
      nodes[id] = await open(id);
      await settle();
    },
    stop: (id) => nodes[id].transport.close(),
    close: async () => {
      await Promise.all([nodes[1].transport.close(), nodes[2].transport.close()]);
    },
  };
}
