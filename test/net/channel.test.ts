import { MessageChannel } from 'node:worker_threads';
import { describe, expect, test } from 'vitest';
import { ChannelTransport } from '../../src/net/channel.ts';
import type { FramePort } from '../../src/net/frame-port.ts';
import { packFrame } from '../../src/net/msgpack.ts';
import type { Envelope } from '../../src/net/protocol.ts';
import {
  type TransportFixture,
  describeTransport,
  readEnvelopeNumber,
  createNumberedEnvelope,
} from '../conformance/transport.ts';

/** One run of a node. */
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

async function openRig(): Promise<TransportFixture> {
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

describeTransport('ChannelTransport', openRig);

/** A port that delivers frames only when the test says so. */
class FakePort implements FramePort {
  readonly posted: Uint8Array[] = [];
  isClosed = false;
  #listener: ((frame: unknown) => void) | undefined;
  #onClose: (() => void) | undefined;

  postMessage(frame: Uint8Array): void {
    this.posted.push(frame);
  }

  on(event: 'message' | 'close', listener: (frame?: unknown) => void): void {
    if (event === 'message') this.#listener = listener;
    else this.#onClose = () => listener();
  }

  close(): void {
    this.isClosed = true;
  }

  hear(frame: unknown): void {
    this.#listener?.(frame);
  }

  /** Simulates that the other end has closed. */
  end(): void {
    this.#onClose?.();
  }
}

/** Creates node 1 with a fake port to node 2. */
function createFakeNode(): {
  readonly port: FakePort;
  readonly transport: ChannelTransport;
  readonly received: number[];
  /** The peers that were reported as disconnected. */
  readonly lost: number[];
} {
  const received: number[] = [];
  const lost: number[] = [];
  const port = new FakePort();
  const transport = new ChannelTransport({
    onReceive: (_from, envelopes) => void received.push(...envelopes.map(readEnvelopeNumber)),
    onDisconnected: (peer) => void lost.push(peer),
  });
  transport.connect(2, port);
  return { port, transport, received, lost };
}

describe('ChannelTransport', () => {
  test('reports once that the current port has closed, and ignores replaced ports', () => {
    const { port, transport, lost } = createFakeNode();
    const next = new FakePort();
    transport.connect(2, next);
    port.end();
    expect(lost).toEqual([]);
    next.end();
    next.end();
    expect(lost).toEqual([2]);
    transport.send(2, [createNumberedEnvelope(1)]);
    expect(next.posted).toEqual([]);
    const last = new FakePort();
    transport.connect(2, last);
    transport.close();
    last.end();
    expect(lost).toEqual([2]);
  });
});

describe('ChannelTransport with malformed frames', () => {
  test.each<readonly [string, unknown]>([
    ['text', 'hello'],
    ['nothing', undefined],
    ['an array', [1, 2, 3]],
    ['an empty frame', new Uint8Array(0)],
    ['zeros', new Uint8Array(100)],
  ])('ignores %s', (_name, frame) => {
    const { port, received } = createFakeNode();
    port.hear(frame);
    port.hear(packFrame([createNumberedEnvelope(5)]));
    expect(received).toEqual([5]);
  });

  test('ignores the whole of a frame that is truncated at any offset', () => {
    const { port, received } = createFakeNode();
    const frame = packFrame([createNumberedEnvelope(1), createNumberedEnvelope(2)]);
    for (let end = 0; end < frame.length; end++) port.hear(frame.subarray(0, end));
    expect(received).toEqual([]);
  });

  test('receives nothing more from a port that was replaced', () => {
    const { port, transport, received } = createFakeNode();
    transport.connect(2, new FakePort());
    port.hear(packFrame([createNumberedEnvelope(1)]));
    expect(received).toEqual([]);
  });
});
