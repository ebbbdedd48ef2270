/** The messages that a node has yet to send to its peers. */

import type { Envelope, Transport } from '../../net/protocol.ts';
import type { NodeId } from '../../raft/entry.ts';

/** Collects envelopes, and sends them in one frame per peer. */
export class Outbox {
  readonly #envelopesByPeer: Map<NodeId, Envelope[]> = new Map();
  readonly #transport: Transport;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  add(to: NodeId, envelope: Envelope): void {
    const envelopes = this.#envelopesByPeer.get(to);
    if (envelopes === undefined) this.#envelopesByPeer.set(to, [envelope]);
    else envelopes.push(envelope);
  }

  /** Drops all envelopes for a peer. */
  drop(to: NodeId): void {
    this.#envelopesByPeer.delete(to);
  }

  flush(): void {
    for (const [to, envelopes] of this.#envelopesByPeer) {
      if (envelopes.length === 0) continue;
      this.#envelopesByPeer.set(to, []);
      this.#transport.send(to, envelopes);
    }
  }
}
