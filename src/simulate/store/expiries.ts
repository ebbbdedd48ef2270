/** Observes which keys expire in a cluster, for the failure report. It only reads, so it cannot change a run. */
import { isReservedKey } from '../../client/sharding/reserved-keys.ts';
import { decodeCommand } from '../../kv/command-codec.ts';
import type { Change } from '../../kv/operation.ts';
import type { NodeInspector } from '../../node/inspector.ts';
import type { Entry } from '../../raft/entry.ts';

export class ExpiryObserver {
  /** The log index up to which some node has applied the entries, and the revision of the store at that index. */
  #appliedIndex = 0;
  #revision = 0;

  /** Must be called after each turn of a node. Returns the deletions by expiry that it is the first node to apply. */
  takeExpiries(node: NodeInspector, appliedIndex: number): readonly Change[] {
    if (appliedIndex <= this.#appliedIndex) return [];
    const entries = node.readLog(this.#appliedIndex).filter(({ index }) => index <= appliedIndex);
    const previousRevision = this.#revision;
    this.#appliedIndex = appliedIndex;
    this.#revision = node.revision;

    const expiredLeases = new Set(entries.flatMap(findExpiredLease));
    if (expiredLeases.size === 0) return [];
    return node
      .readChanges(previousRevision)
      .filter(({ version, previous }) => version === 0 && previous !== undefined && expiredLeases.has(previous.lease))
      .filter(({ key }) => !isReservedKey(key));
  }
}

/** Returns the lease that an entry revokes because it has expired, or an empty list. */
function findExpiredLease(entry: Entry): readonly bigint[] {
  const command = entry.kind === 'command' ? decodeCommand(entry.payload) : undefined;
  const operation = command?.kind === 'operation' ? command.operation : undefined;
  return operation?.kind === 'leaseRevoke' && operation.leaderAppliedIndex !== undefined ? [operation.id] : [];
}
