/**
 * The interface between the scheduler and the nodes. Each event is one synchronous call, whose argument and result are
 * plain data.
 */

import type { NodeStatus, Reply, Request, SubmitOptions } from '../../net/protocol.ts';
import type { NodeOptions } from '../../node/env.ts';
import type { NodeEvent } from '../../node/events.ts';
import type { NodeInspector } from '../../node/inspector.ts';
import type { SafetyHooks } from '../../node/safety-hooks.ts';
import type { LogIndex, NodeId, Term } from '../../raft/entry.ts';
import type { Rules } from '../../raft/rules.ts';
import type { StorageChoice } from '../../storage/open-store.ts';
import type { CrashMode, DiskFault } from './disk.ts';

/**
 * Returns the Raft rules and safety hooks, with one of them replaced by the named mutant (a deliberately broken
 * version). If `name` is undefined, nothing is replaced.
 */
export type MutantRegistry = (name: string | undefined) => {
  readonly rules: Rules;
  readonly safetyHooks: SafetyHooks;
};

/** The settings of a simulated node, which are the same at every start. Most are options of the real node. */
export interface SimNodeSettings
  extends
    Required<Pick<NodeOptions, 'raft'>>,
    Pick<NodeOptions, 'trailingEntries' | 'segmentBytesMax' | 'historyRevisions' | 'reserveBytes' | 'skippedWorkMin'>,
    Pick<
      NodeOptions,
      'id' | 'voters' | 'cluster' | 'requestTimeoutMs' | 'snapshotEntries' | 'shouldCampaignOnBootstrap'
    >,
    Pick<NodeOptions, 'soleVoterWaitMs' | 'historyBytesMax' | 'memoryBytesMax' | 'readWorkPerTurn'>,
    Pick<NodeOptions, 'scrubPace' | 'renewalIntervalMs' | 'filesAgeMs' | 'proofDelayMs' | 'isStoreNew'> {
  /** Whether the run plays a supervisor of all nodes (see `NodeOptions.isSupervised`). */
  readonly isSupervised?: boolean;
  /** Seeds the node's random numbers, together with its id and its boot id. */
  readonly seed: string;
  readonly storage: StorageChoice;
  /** The name of the mutant that this run uses, or undefined for a correct node. */
  readonly mutantName: string | undefined;
}

export interface QueuedRequest {
  /** The caller chooses the id, and the reply repeats it. */
  readonly id: number;
  readonly request: Request;
  readonly options: SubmitOptions;
}

/** One event for one node. Times are on the node's own clock. */
export type HostCall =
  /** Starts the node from its disk. `bootId` counts the node's starts. */
  | {
      readonly kind: 'start';
      readonly settings: SimNodeSettings;
      readonly bootId: number;
      readonly nowMs: number;
      readonly clockRate: number;
    }
  /** Runs one turn of the node, with the input that has arrived since the last turn. */
  | {
      readonly kind: 'turn';
      /** The time at the beginning of the turn. */
      readonly nowMs: number;
      /** The rate of the node's clock, which applies to the time that passes within the turn. */
      readonly clockRate: number;
      /**
       * How long the node's thread stalled after reading `nowMs`. `requests` may include requests that arrived during
       * the stall. `frames` (the messages from peers) holds only what arrived before the stall.
       */
      readonly stalledMs: number;
      /** Whether the turn includes all input that has arrived so far. See `Node.turn`. */
      readonly hasAllInput: boolean;
      /** Whether to fire the election timer at the beginning of this turn, regardless of its deadline. */
      readonly firesElectionTimer?: boolean;
      /** If all nodes were wiped, those that have had an entry since. `NodeEnv.isErased` holds for all others. */
      readonly refilledNodes?: readonly NodeId[];
      /** The peers that have connected or reconnected since the last turn. */
      readonly connectedPeers: readonly NodeId[];
      /** The peers that have refused a connection since the last turn. */
      readonly refusingPeers?: readonly NodeId[];
      readonly frames: readonly { readonly from: NodeId; readonly bytes: Uint8Array }[];
      readonly requests: readonly QueuedRequest[];
    }
  /** Ends the process. The disk keeps everything, including unsynced writes. */
  | { readonly kind: 'crash' }
  /** Cuts the power, so that unsynced writes are kept, lost or torn. */
  | { readonly kind: 'cutPower'; readonly mode: CrashMode }
  /** Ends the process and deletes its data directory. */
  | { readonly kind: 'wipe' }
  /** Sets the faults to inject into the disk, replacing the previous ones. */
  | { readonly kind: 'disk'; readonly state: DiskFaultSettings }
  /**
   * Damages the disk of a stopped node. `flip` inverts one bit of durable data that a checksum covers, and `flipRecent`
   * does so in the newest log records. `cut` truncates the log, which no checksum can detect. `remove` deletes or
   * empties the newest segments of the log.
   */
  | { readonly kind: 'damage'; readonly method: 'flip' | 'flipRecent' | 'cut' | 'remove' }
  /** Makes a copy of the disk. */
  | { readonly kind: 'copy' }
  /** Swaps the disk of a stopped node with the copy that the `copy` call made. */
  | { readonly kind: 'swap' }
  /** Reads the status of a running node. */
  | { readonly kind: 'status' };

/** The faults to inject into a disk. */
export interface DiskFaultSettings {
  /** Each of these faults is injected once, into the file system call that it specifies. */
  readonly faults: readonly DiskFault[];
  /** Additional duration of each sync. */
  readonly syncMs: number;
  /** The free space, or Infinity for a disk that is never full. */
  readonly freeBytes: number;
  /** Whether syncs report success without doing anything. */
  readonly ignoresSyncs: boolean;
  /** Whether opening a file fails because the process is out of file descriptors. */
  readonly isOutOfDescriptors: boolean;
}

export const HEALTHY_DISK: DiskFaultSettings = {
  faults: [],
  syncMs: 0,
  freeBytes: Infinity,
  ignoresSyncs: false,
  isOutOfDescriptors: false,
};

/** Why a node is down. `bug` means that the node threw an unexpected error, which fails the simulation. */
export type DownCause = 'requested' | 'powerCut' | 'storage' | 'corruption' | 'bug';

/**
 * The messages and replies that a call produces. Each one is sent only when the syncs that precede it have finished.
 * `afterMs` is that delay, measured from the start of the call.
 */
export interface NodeOutput {
  readonly sentFrames: readonly {
    readonly to: NodeId;
    readonly bytes: Uint8Array;
    readonly afterMs: number;
  }[];
  readonly replies: readonly { readonly id: number; readonly reply: Reply; readonly afterMs: number }[];
  readonly sentVotes: readonly SentVote[];
  /** The number of messages that the Raft core produced. */
  readonly messageCount: number;
}

export type HostResult =
  | (NodeOutput & {
      readonly kind: 'up';
      /** When the node needs its next turn, on its own clock. It is Infinity if the node has no timer. */
      readonly deadlineMs: number;
      /** How long this turn was blocked by slow syncs. */
      readonly diskMs: number;
      readonly events: readonly NodeEvent[];
      readonly observation: Observation;
    })
  /** `sentFrames` and `replies` hold what the node sent before it went down. */
  | (NodeOutput & {
      readonly kind: 'down';
      /** A human-readable reason. */
      readonly reason: string;
      readonly cause: DownCause;
    })
  /** The result of the calls `disk`, `damage`, `copy` and `swap`. */
  | { readonly kind: 'done'; readonly description: string }
  | { readonly kind: 'status'; readonly status: Required<NodeStatus> };

/** The result of a call that runs the node. */
export type RunResult = Extract<HostResult, { readonly kind: 'up' | 'down' }>;

/** A vote (not a pre-vote) that a node has sent. A request for votes counts as the candidate's vote for itself. */
export interface SentVote {
  readonly term: Term;
  readonly candidate: NodeId;
}

/**
 * The state of a node after a turn. Instead of the whole log, it has only the changes to the log since the last turn.
 */
export interface Observation extends ReturnType<NodeInspector['getInvariantState']> {
  /** The index after which the log was truncated, or undefined if it was not truncated. */
  readonly truncatedAfter: LogIndex | undefined;
  /** Entries appended since the last turn, after any truncation, each with its checksum. */
  readonly appendedEntries: readonly { readonly index: LogIndex; readonly term: Term; readonly crc: number }[];
  /** The hash of the state machine at `raft.applied`. */
  readonly stateHash: string;
  /** The number of reads that began to pause since the last observation. */
  readonly pausedReadCount: number;
}

/** Runs the nodes of a simulation. Each node receives its calls in order. */
export interface NodeHost {
  /** The first call for a node creates that node, with an empty disk. */
  call(node: NodeId, call: HostCall): HostResult;
}
