/** The environment and the options of a node. */
import type { Delays, Ids } from '../lib/random.ts';
import type { Transport } from '../net/protocol.ts';
import type { RaftConfig } from '../raft/config.ts';
import type { LogIndex, NodeId } from '../raft/entry.ts';
import type { Rules } from '../raft/rules.ts';
import type { CheckpointStore } from '../storage/checkpoint.ts';
import type { FileSystem } from '../storage/fs.ts';
import type { Duties } from './safety-hooks.ts';

/** The interfaces through which a node reaches the outside. The simulator implements them too. */
export interface NodeEnv {
  readonly fs: FileSystem;
  readonly transport: Transport;
  /** Opens the storage of the state machine below the node's directory. Called once; the node closes it. */
  readonly openStore: (fs: FileSystem, directory: string) => CheckpointStore;
  /** Draws election timeouts. */
  readonly random: Delays;
  readonly ids: Ids;
  /** Draws session ids, which clients must not be able to predict. Only a run that is to be replayed may derive them from a seed. */
  readonly secrets: Pick<Ids, 'uint32'>;
  /** The monotonic clock. The node reads it again within a turn, because a slow disk may have blocked the thread. */
  readonly nowMs: () => number;
  /** Requests another turn soon. May be called at any time, also within a turn. */
  readonly wake: () => void;
  /** Sends all replies so far, before the thread blocks in a sync. */
  readonly flushReplies: () => void;
  /** The peers of this node have changed. Called within a turn; must not call the node. */
  readonly contactsChanged?: (contacts: readonly Contact[]) => void;
  /** Current problems of the environment, one sentence each: unreachable peers, an old certificate. Default: none. */
  readonly problems?: () => readonly string[];
}

/** Another member, to which this node connects. */
export interface Contact {
  readonly id: NodeId;
  /** From the configuration in the log; empty if it has none. */
  readonly address: string;
  /** The log index at which it was added; 0 for a founder (a member of the initial cluster). */
  readonly since: LogIndex;
}

/** The identity and settings of a node. Only timing and size settings may change between restarts on one data directory. */
export interface NodeOptions {
  readonly id: NodeId;
  /**
   * The first voters of the cluster; empty for a node that waits to be added. Used only with a new data directory: later the members are
   * those in the log.
   */
  readonly voters: readonly NodeId[];
  /** The addresses of the voters. They are written to the log, where nodes that join later find them. */
  readonly addresses?: ReadonlyMap<NodeId, string>;
  /** Whether nodes must be added with an address or without one. Default: either. */
  readonly memberAddresses?: 'needed' | 'none' | 'any';
  readonly cluster: string;
  /** The id of the data directory; a wiped directory gets a new id. */
  readonly incarnation: string;
  /** An existing data directory, locked by the caller. */
  readonly directory: string;
  readonly raft?: Partial<RaftConfig>;
  /** `rules` and `duties` are for lessons and tests only. */
  readonly rules?: Rules;
  readonly duties?: Duties;
  /**
   * Whether the founder with the lowest id in a new cluster stands for election as soon as a majority is connected, instead of
   * after an election timeout. Default false.
   */
  readonly electsAtOnce?: boolean;
  /**
   * How long a sole voter with an empty log waits before it elects itself. It may be a founder that has lost its data: members
   * that were added later need time to connect and refuse it. It waits again when a peer reconnects after a refusal. Default 0.
   */
  readonly listensAloneMs?: number;
  readonly requestTimeoutMs: number;
  /** Entries applied between two snapshots; more if the store is large, fewer if the engine's memory is full. */
  readonly snapshotEntries: number;
  /** Entries before a snapshot that stay in the log, for followers slightly behind. Default 10,000. */
  readonly trailingEntries?: number;
  /** Old revisions that stay readable; fewer if the history gets too large. The leader compacts older ones. Default 100,000. */
  readonly historyRevisions?: number;
  /** A fixed size limit of the history. By default the limit follows the size of the data and the free space. */
  readonly historyBytesMax?: number;
  readonly segmentBytesMax?: number;
  /**
   * Free space that client writes leave for elections and other needs of the cluster, besides the room for a snapshot. Default 4 MiB; 0
   * disables the check.
   */
  readonly reserveBytes?: number;
}
