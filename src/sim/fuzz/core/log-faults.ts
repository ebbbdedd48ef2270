/**
 * Faults for runs that use `RealLog`: full disks, and conflicting entries that arrive in the same turn as a snapshot.
 */

import { defined } from '../../../lib/assert.ts';
import type { Input, Message } from '../../../raft/messages.ts';
import { formatNodes } from '../elections.ts';
import type { InjectFault, FaultContext } from './fault-context.ts';
import type { OutputObserver } from './observers.ts';
import type { Replica } from './replica.ts';

type Append = Extract<Message, { readonly kind: 'append' }>;

export const LOG_FAULTS: Readonly<Record<'full disk' | 'early snapshot', InjectFault>> = {
  /** The disk may become full anywhere within a write. */
  'full disk': (fault) => {
    const nodes = fault.pickNodes(0.3);
    const durationMs = fault.pickDurationMs(10);
    for (const node of nodes) node.disk.realLog?.setFreeSpace(fault.random.int(0, 300));
    fault.after(durationMs, () => {
      for (const node of nodes) node.disk.realLog?.setFreeSpace(Infinity);
    });
    return `fill the disks of ${formatNodes(nodes)} for ${Math.round(durationMs)} ms`;
  },
  /**
   * In one turn, a node receives new entries that overwrite entries on its disk, and a snapshot that ends at one of the
   * new entries. This happens if a leader commits and compacts the new entries just after sending them.
   */
  'early snapshot': (fault) => {
    const { cluster } = fault;
    const watcher: OutputObserver = {
      onMessageSent: (leader, message) => {
        const node = cluster.node(message.to);
        if (message.kind !== 'append' || !isReplacingEntries(message, node)) return false;
        const inputs = buildAppendAndSnapshot(fault, leader, message);
        if (inputs.length === 0) return false;
        cluster.watchers.delete(watcher);
        fault.after(0, () => {
          if (node.raft !== undefined && !node.isPaused) cluster.runTurn(node, inputs);
        });
        return false;
      },
      onEvent: () => false,
    };
    cluster.watchers.add(watcher);
    return 'deliver a snapshot together with the next append that overwrites entries';
  },
};

/** Whether the append replaces entries on the receiver's disk. */
function isReplacingEntries({ entries }: Append, { disk }: Replica): boolean {
  const [first] = entries;
  const term = first === undefined ? undefined : disk.log.termAt(first.index);
  return term !== undefined && term !== first?.term;
}

/**
 * Returns two inputs for the receiver of `message`, an append and a snapshot. The append is `message`, extended to
 * include all committed entries. Its commit index is lowered so that the receiver does not commit them. The snapshot
 * ends at one of the appended entries other than the last. Returns an empty list if too few entries are committed for
 * such a snapshot.
 */
function buildAppendAndSnapshot({ random, cluster }: FaultContext, leader: Replica, message: Append): readonly Input[] {
  const { prev, from, term } = message;
  const { memoryLog, core, commitIndex } = leader;
  const endIndex = Math.max(commitIndex, prev.index + message.entries.length);
  const snapshotIndexMax = Math.min(commitIndex, endIndex - 1);
  if (snapshotIndexMax <= prev.index || prev.index < memoryLog.baseIndex) return [];

  const index = random.int(prev.index + 1, snapshotIndexMax);
  const position = { index, term: defined(memoryLog.termAt(index), 'a term in the log') };
  const config = core.log.configAt(index);
  const entries = memoryLog.entries.slice(prev.index - memoryLog.baseIndex, endIndex - memoryLog.baseIndex);
  const append = { ...message, entries, commit: Math.min(message.commit, prev.index) };

  cluster.transfers.storeReceived({
    position,
    hash: defined(memoryLog.hashAt(index), 'a hash in the log'),
    config,
  });
  return [
    { kind: 'message', message: append },
    { kind: 'snapshotArrived', snapshot: { from, term, position, config } },
  ];
}
