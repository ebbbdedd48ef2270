/** A client whose requests pass through admission control, and whose replies a test delivers and reads. */
import { expect } from 'vitest';
import { createPut, createRangeQuery, createTxn } from '../../src/kv/operation.ts';
import type { Reply } from '../../src/net/protocol.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';
import { SERVER_LIMITS } from '../../src/server/connection.ts';
import { ConnectionAdmission } from '../../src/server/admission.ts';
import { StoreService } from './etcd/store-service.ts';

export const VALUE_BYTES = 1_000_000;

/** A fake connection. The test decides when its replies are delivered, and when the client reads them. */
export class Client {
  readonly service = new StoreService();
  readonly pendingReplies: (() => void)[] = [];
  readonly replies: Reply[] = [];
  readonly admission: ConnectionAdmission;
  unreadBytes = 0;

  // `encodedBytesPerByte` is the factor by which a value can grow when it is encoded: 1 for a binary encoding, and 6
  // for JSON, which may write one byte as a six-character escape.
  constructor(encodingExpansionFactor: number) {
    this.admission = new ConnectionAdmission(SERVER_LIMITS, {
      unsentBytes: () => this.unreadBytes,
      destroy: () => expect.fail(),
      encodingExpansionFactor,
    });
    this.service.apply(createPut('large', 'v'.repeat(VALUE_BYTES)));
    this.service.apply(createPut('small', 'v'));
    this.service.deliver = (send) => void this.pendingReplies.push(send);
  }

  /** Submits `count` transactions that each write a key and read `key`, so that their results are large or small. */
  submitTxns(key: 'large' | 'small', count: number): void {
    const request = createWriteRequest(
      createTxn([], [createPut('w', ''), createRangeQuery({ start: key, end: `${key}z` })]),
    );
    for (let i = 0; i < count; i++) {
      this.admission.requests.submit(this.service, request, { forward: true }, (reply) => {
        this.replies.push(reply);
        if (key === 'large' && reply.kind === 'done') this.unreadBytes += VALUE_BYTES;
      });
    }
  }

  deliverReplies(): void {
    while (this.pendingReplies.length > 0) this.pendingReplies.shift()?.();
  }

  readAll(): void {
    do {
      this.deliverReplies();
      this.unreadBytes = 0;
      this.admission.budget.check(0);
    } while (this.pendingReplies.length > 0 || this.unreadBytes > 0);
  }
}
