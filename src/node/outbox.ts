/** The messages that a node has yet to send to its peers. */
import type { Envelope, Transport } from '../net/protocol.ts';
import type { NodeId } from '../raft/entry.ts';

/** Collects envelopes, and sends them in one frame per peer. */
export class Outbox {
  readonly #waiting: Map<NodeId, Envelope[]> = new Map();
  readonly #transport: Transport;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  add(to: NodeId, envelope: Envelope): void {
    const waiting = this.#waiting.get(to);
    if (waiting === undefined) this.#waiting.set(to, [envelope]);
    else waiting.push(envelope);
  }

  /** Drops all envelopes for a peer. */
  drop(to: NodeId): void {
    this.#waiting.delete(to);
  }

  flush(): void {
    for (const [to, envelopes] of this.#waiting) {
      if (envelopes.length === 0) continue;
      this.#waiting.set(to, []);
      this.#transport.send(to, envelopes);
    }
  }
}
