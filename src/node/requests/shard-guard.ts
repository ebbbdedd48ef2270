/** Keeps a client from taking one shard for the whole store. See `refusesShard` in net/protocol.ts. */

import type { StateMachine } from '../../kv/state-machine.ts';
import { createPrefixRange } from '../../lib/key-range.ts';
import { type ErrorReply, createErrorReply } from '../../net/protocol.ts';
import {
  MARKER_LOCK_PREFIX,
  SHARD_MARKER_PREFIX,
  SHARD_REMEDY,
  type ShardInfo,
  parseShardInfo,
} from '../../net/shard-marker.ts';

export class ShardGuard {
  readonly #machine: Readonly<StateMachine>;
  readonly #getAddress: () => string;
  #shard: ShardInfo | undefined;
  #mustRead = true;

  constructor(machine: Readonly<StateMachine>, getAddress: () => string) {
    this.#machine = machine;
    this.#getAddress = getAddress;
    machine.observePrefix(SHARD_MARKER_PREFIX, () => (this.#mustRead = true));
    machine.observePrefix(MARKER_LOCK_PREFIX, () => (this.#mustRead = true));
  }

  /**
   * Returns an error if the applied state is that of a shard. It may read the engine, so it must be called within a
   * turn, which handles a damaged disk.
   *
   * @param mayLag whether to let an unfinished join pass, because the cluster may have rolled it back since
   */
  findRefusal(mayLag = false): ErrorReply | undefined {
    if (this.#mustRead) {
      const { store } = this.#machine;
      const [marker] = store.scan(createPrefixRange(SHARD_MARKER_PREFIX), store.revision);
      const [lock] = store.scan(createPrefixRange(MARKER_LOCK_PREFIX), store.revision);
      this.#shard = parseShardInfo(this.#getAddress(), marker?.value, lock?.value);
      this.#mustRead = false;
    }
    if (this.#shard === undefined || (mayLag && !this.#shard.isJoined)) return undefined;
    return createErrorReply('bad_request', `${this.#shard.refusal}. ${SHARD_REMEDY}`);
  }
}
