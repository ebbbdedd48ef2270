import { MessageChannel } from 'node:worker_threads';
import { describe, expect, test } from 'vitest';
import { ChannelTransport } from '../../../src/net/peers/channel.ts';
import type { FramePort } from '../../../src/net/peers/frame-port.ts';
import { packFrame } from '../../../src/net/peers/msgpack.ts';
import type { Envelope } from '../../../src/net/protocol.ts';
import {
  type TransportFixture,
  describeTransport,
  readEnvelopeNumber,
  createNumberedEnvelope,
} from '../../conformance/transport.ts';

/** A node that records the envelopes it receives. A restart replaces it with a new instance. */
class TestNode {
  readonly received: { readonly from: number; readonly envelope: Envelope }[] = [];
  readonly transport: ChannelTransport;

  constructor() {
    this.transport = new ChannelTransport({
      onReceive: (from, envelopes) => {
        for (const envelope of envelopes) this.received.push({ from, envelope });
      },
    });
  }
}

async function createTransportFixture(): Promise<TransportFixture> {
  const nodes = { 1: new TestNode(), 2: new TestNode() };
  const connect = (): void => {
    const { port1, port2 } = new MessageChannel();
    nodes[1].transport.connect(2, port1);
    nodes[2].transport.connect(1, port2);
  };
  connect();
  return {
    transport: (id) => nodes[id].transport,
    received: (id) => nodes[id].received,
    restart: async (id) => {
      nodes[id].transport.close();
      nodes[id] = new TestNode();
      connect();
    },
    stop: async (id) => nodes[id].transport.close(),
    close: async () => {
      for (const node of [nodes[1], nodes[2]]) node.transport.close();
    },
  };
}

describeTransport('ChannelTransport', createTransportFixture);

/** A port that delivers frames only when the test says so. */
class FakePort implements FramePort {
  readonly postedFrames: Uint8Array[] = [];
  isClosed = false;
  #onMessage: ((frame: unknown) => void) | undefined;
  #onClose: (() => void) | undefined;

  postMessage(frame: Uint8Array): void {
    this.postedFrames.push(frame);
  }

  on(event: 'message' | 'close', listener: (frame?: unknown) => void): void {
    if (event === 'message') this.#onMessage = listener;
    else this.#onClose = () => listener();
  }

  close(): void {
    this.isClosed = true;
  }

  emitMessage(frame: unknown): void {
    this.#onMessage?.(frame);
  }

  /** Simulates that the other end has closed. */
  emitClose(): void {
    this.#onClose?.();
  }
}

/** Creates node 1 with a fake port to node 2. */
function createFakeNode(): {
  readonly port: FakePort;
  readonly transport: ChannelTransport;
  readonly received: number[];
  readonly disconnectedPeers: number[];
} {
  const received: number[] = [];
  const disconnectedPeers: number[] = [];
  const port = new FakePort();
  const transport = new ChannelTransport({
    onReceive: (_from, envelopes) => void received.push(...envelopes.map(readEnvelopeNumber)),
    onDisconnected: (peer) => void disconnectedPeers.push(peer),
  });
  transport.connect(2, port);
  return { port, transport, received, disconnectedPeers };
}

describe('ChannelTransport', () => {
  test('reports once that the current port has closed, and ignores replaced ports', () => {
    const { port, transport, disconnectedPeers } = createFakeNode();
    const secondPort = new FakePort();
    transport.connect(2, secondPort);
    port.emitClose();
    expect(disconnectedPeers).toEqual([]);
    secondPort.emitClose();
    secondPort.emitClose();
    expect(disconnectedPeers).toEqual([2]);
    transport.send(2, [createNumberedEnvelope(1)]);
    expect(secondPort.postedFrames).toEqual([]);
    const thirdPort = new FakePort();
    transport.connect(2, thirdPort);
    transport.close();
    thirdPort.emitClose();
    expect(disconnectedPeers).toEqual([2]);
  });

  test('receives nothing more from a port that was replaced', () => {
    const { port, transport, received } = createFakeNode();
    transport.connect(2, new FakePort());
    port.emitMessage(packFrame([createNumberedEnvelope(1)]));
    expect(received).toEqual([]);
  });
});
