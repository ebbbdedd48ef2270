/**
 * The interface between the scheduler and the nodes: one synchronous call for each event, with plain data as its argument and result.
 */
import type { NodeStatus, Reply, Request, SubmitOptions } from '../../net/protocol.ts';
import type { Duties } from '../../node/safety-hooks.ts';
import type { NodeEvent } from '../../node/events.ts';
import type { Node } from '../../node/node.ts';
import type { RaftConfig } from '../../raft/config.ts';
import type { LogIndex, NodeId, Term } from '../../raft/entry.ts';
import type { Rules } from '../../raft/rules.ts';
import type { StorageChoice } from '../../storage/open-store.ts';
import type { CrashMode, DiskFault } from './disk.ts';

/** Returns all rules and duties, with the named one broken. With undefined, none is broken. */
export type Breaker = (name: string | undefined) => { readonly rules: Rules; readonly duties: Duties };

/** The settings of a simulated node, the same at every start. */
export interface NodePlan {
  readonly id: NodeId;
  /** The first voters of the cluster; empty for a node that waits to be added. */
  readonly voters: readonly NodeId[];
  /** Seeds the node's randomness, together with its id and the number of its start. */
  readonly seed: string;
  readonly raft: Partial<RaftConfig>;
  /** Name of the cluster, which nodes compare in their handshake. */
  readonly cluster: string;
  /** See `NodeOptions`. */
  readonly electsAtOnce?: boolean;
  readonly listensAloneMs?: number;
  readonly requestTimeoutMs: number;
  readonly snapshotEntries: number;
  /** Entries below the index of a snapshot that stay in the log, for slow followers. */
  readonly trailingEntries: number;
  readonly segmentBytesMax: number;
  /** Minimum number of revisions that stay readable. */
  readonly historyRevisions: number;
  /** See `NodeOptions`. */
  readonly historyBytesMax?: number;
  /** With less free space than this, a node refuses clients' writes. */
  readonly reserveBytes: number;
  readonly storage: StorageChoice;
  /** Name of the rule or duty that is broken in this run; undefined for a correct node. */
  readonly broken: string | undefined;
}

/** One event for one node. Times are on the node's own clock. */
export type HostCall =
  /** Starts the node from its disk; `life` counts its starts. */
  | {
      readonly kind: 'start';
      readonly plan: NodePlan;
      readonly life: number;
      readonly nowMs: number;
      readonly clockRate: number;
    }
  /** One turn, with all input since the last one. */
  | {
      readonly kind: 'turn';
      /** The time at the beginning of the turn. */
      readonly nowMs: number;
      /** How fast the clock runs, for time that passes within the turn. */
      readonly clockRate: number;
      /**
       * How long the thread was paused after it had read the time. Requests may have arrived during the pause; all frames arrived
       * before it.
       */
      readonly stalledMs: number;
      /** See `Node.turn`. */
      readonly heardEverything: boolean;
      /** The election timer fires at the beginning of this turn, whatever its deadline is. */
      readonly timesOut?: boolean;
      /** Peers that have connected or reconnected. */
      readonly connected: readonly NodeId[];
      readonly frames: readonly { readonly from: NodeId; readonly bytes: Uint8Array }[];
      readonly requests: readonly {
        /** Chosen by the caller; the reply carries it. */
        readonly id: number;
        readonly request: Request;
        readonly options: SubmitOptions;
      }[];
    }
  /** The process ends. Its disk keeps everything. */
  | { readonly kind: 'crash' }
  /** A power cut: unsynced writes are kept, lost or torn. */
  | { readonly kind: 'cutPower'; readonly mode: CrashMode }
  /** The process ends, and its directory is deleted. */
  | { readonly kind: 'wipe' }
  /** Replaces the faults of the disk. */
  | { readonly kind: 'disk'; readonly state: DiskState }
  /**
   * Damages the disk of a stopped node. `flip`: inverts one bit of durable data that a checksum covers; `cut`: truncates the log,
   * which no checksum can detect.
   */
  | { readonly kind: 'damage'; readonly how: 'flip' | 'flipRecent' | 'cut' }
  /** Makes a copy of the disk. */
  | { readonly kind: 'copy' }
  /** Swaps the disk of a stopped node with the copy. */
  | { readonly kind: 'swap' }
  /** Reads the status of a running node. */
  | { readonly kind: 'status' };

/** The faults of a disk. */
export interface DiskState {
  /** Each happens once, at a numbered call of the file system. */
  readonly faults: readonly DiskFault[];
  /** Additional duration of each sync. */
  readonly syncMs: number;
  /** Free space; Infinity for a disk that is never full. */
  readonly freeBytes: number;
  /** Syncs report success and do nothing. */
  readonly lies: boolean;
  /** No file can be opened: the process is out of file descriptors. */
  readonly noDescriptors: boolean;
}

/** A disk without faults. */
export const HEALTHY_DISK: DiskState = {
  faults: [],
  syncMs: 0,
  freeBytes: Infinity,
  lies: false,
  noDescriptors: false,
};

/** Why a node is down. `bug`: it threw an unexpected error, which fails the simulation. */
export type DownCause = 'requested' | 'powerCut' | 'storage' | 'corruption' | 'bug';

/** Messages and replies of a call. Each is sent once the syncs before it are done: `afterMs` after the beginning of the call. */
export interface NodeOutput {
  readonly sent: readonly { readonly to: NodeId; readonly bytes: Uint8Array; readonly afterMs: number }[];
  readonly replies: readonly { readonly id: number; readonly reply: Reply; readonly afterMs: number }[];
}

/** The result of a call. */
export type HostResult =
  | (NodeOutput & {
      readonly kind: 'up';
      /** When the node needs its next turn, on its clock; Infinity for never. */
      readonly deadlineMs: number;
      /** How long the disk has blocked this turn. */
      readonly diskMs: number;
      readonly events: readonly NodeEvent[];
      readonly seen: Observation;
      readonly granted: readonly Grant[];
      /** Number of messages of the Raft core. */
      readonly messages: number;
    })
  /** `sent`, `replies`: output before it went down. */
  | (NodeOutput & {
      readonly kind: 'down';
      /** A human-readable reason. */
      readonly reason: string;
      readonly cause: DownCause;
      readonly granted: readonly Grant[];
      readonly messages: number;
    })
  /** The result of `disk`, `damage`, `copy` and `swap`, with a description. */
  | { readonly kind: 'done'; readonly what: string }
  | { readonly kind: 'status'; readonly status: Required<NodeStatus> };

/** The result of a call that runs the node. */
export type ActResult = Extract<HostResult, { readonly kind: 'up' | 'down' }>;

/** A vote (not a pre-vote) that a node has sent. A request for votes counts as the candidate's vote for itself. */
export interface Grant {
  readonly term: Term;
  readonly candidate: NodeId;
}

/** The state of a node after a turn. It includes only the changes of the log since the last turn. */
export interface Observation extends ReturnType<Node['observe']> {
  /** The log was first truncated after this index; undefined if it was not. */
  readonly cutAfter: LogIndex | undefined;
  /** Entries appended since the last turn, after any truncation, each with its checksum. */
  readonly appended: readonly { readonly index: LogIndex; readonly term: Term; readonly crc: number }[];
  /** The hash of the state machine at `raft.applied`. */
  readonly stateHash: string;
}

/** Runs nodes. A node gets its calls in order. */
export interface NodeHost {
  /** The first call creates the node, with an empty disk. */
  call(node: NodeId, call: HostCall): HostResult;
}
