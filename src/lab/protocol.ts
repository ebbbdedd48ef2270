/**
 * The plain data that the parts of the lab exchange. A student's node is a function from events to effects. Events,
 * effects and results can all be encoded as JSON, so they can be sent through a pipe or stored in a page. Any string in
 * them may come from the student's code, and is never treated as markup.
 */

import type { Language } from './languages.ts';

/** A log entry. A `null` command is a no-op entry. */
export interface Entry {
  readonly term: number;
  readonly command: string | null;
}

/** What the lab reads from a node after every step (Figure 2, "State"). */
export interface NodeState {
  readonly role: 'follower' | 'candidate' | 'leader';
  readonly currentTerm: number;
  readonly votedFor: number | null;
  /** The entries, starting with index 1. If the student's log has a placeholder at index 0, it is left out. */
  readonly log: readonly Entry[];
  /** The number of committed entries, regardless of whether the student's code counts indexes from 0 or from 1. */
  readonly commitIndex: number;
  /**
   * Maps each peer's id to the number of entries that the leader believes the peer to have. It is absent if the
   * student's class has no `matchIndex` field.
   */
  readonly matchIndex?: Readonly<Record<number, number>>;
  /**
   * The last entry that the node's snapshot covers, if it has a snapshot. `term` is absent if the node does not show
   * it. A program returns in `log` only the entries after this one, and `SafetyChecker.expand` puts the others back.
   */
  readonly snapshot?: { readonly index: number; readonly term?: number };
}

/**
 * An input to a node. `start` replaces the node's object with a new instance. Messages and persisted states are JSON
 * strings.
 */
export type NodeEvent =
  | { readonly kind: 'start'; readonly peers: readonly number[]; readonly savedState: string | undefined }
  | { readonly kind: 'timer'; readonly name: string }
  | { readonly kind: 'message'; readonly from: number; readonly json: string }
  | { readonly kind: 'command'; readonly command: string }
  /** The state machine offers its state up to `index`, which counts from 1. */
  | { readonly kind: 'snapshot'; readonly index: number; readonly data: string }
  | { readonly kind: 'read'; readonly id: number };

/** A call that concerns the node's state machine. `data` is empty if the node has passed nothing to `io.restore`. */
export type StateMachineCall =
  | { readonly kind: 'apply'; readonly command: string | null }
  | { readonly kind: 'restore'; readonly data: string }
  | { readonly kind: 'answer'; readonly id: number };

/** A call that a node made while it handled an event. */
export type Effect =
  | { readonly kind: 'send'; readonly to: number; readonly type: string; readonly json: string }
  | { readonly kind: 'setTimer'; readonly name: string; readonly delayMs: number }
  | { readonly kind: 'clearTimer'; readonly name: string }
  | { readonly kind: 'persist'; readonly json: string }
  | StateMachineCall
  | { readonly kind: 'print'; readonly text: string };

export function isStateMachineCall(effect: Effect): effect is StateMachineCall {
  return effect.kind === 'apply' || effect.kind === 'restore' || effect.kind === 'answer';
}

/**
 * A programming error, as opposed to a violation of Raft's rules. For example, the code does not load, throws, never
 * returns, or breaks a convention of the lab. The kind `lab` is for failures that nothing traces to the code, such as a
 * full disk.
 */
export interface CodeError {
  readonly kind: 'syntax' | 'exception' | 'convention' | 'limit' | 'lab';
  readonly message: string;
  readonly remedy?: string;
  /** Whether the error takes long to repeat, because a watchdog had to end the node's process. */
  readonly isSlow?: boolean;
  /** Whether a timer has ended an event. A machine that stalls can cause that too. */
  readonly isTimeout?: boolean;
  /** Whether a file cannot be parsed, compiled or imported. */
  readonly isLoadFailure?: boolean;
  /** The file that an import has asked for, if the lab has refused it because of where it lies. */
  readonly refusedPath?: string;
  readonly location?: { readonly file: string; readonly line: number; readonly source: string };
  /** The fields of the node's object at the time of the error, with each value formatted as a short string. */
  readonly fields?: Readonly<Record<string, string>>;
  /** Further errors that the same check of the source has found. */
  readonly others?: readonly CodeError[];
}

/** The result of handling an event: the node's effects, and either its new state or an error. */
export type EventResult =
  | {
      readonly kind: 'ok';
      readonly effects: readonly Effect[];
      readonly state: NodeState;
      /** The optional stages whose methods the node has. Only the result of `start` needs to list them. */
      readonly optionalStages?: readonly Stage[];
    }
  | { readonly kind: 'error'; readonly effects: readonly Effect[]; readonly error: CodeError };

/** The student's code. It keeps one instance of the student's class for each instance id. */
export interface StudentProgram {
  /**
   * @param node the node's id, starting at 1
   * @param randomValue a number in [0, 1) that determines all random numbers of this call
   * @param instanceId selects the instance that handles the event. It defaults to the node's id. Nodes outside the
   *   simulated cluster use other ids.
   */
  handle(node: number, event: NodeEvent, randomValue: number, instanceId?: number): EventResult;
  /**
   * Lets the program leave out `print` effects while nobody reads them, because formatting them can take most of the
   * running time.
   */
  setMuted?(isMuted: boolean): void;
}

/**
 * A stage of the exercise: 1 is election, 2 is replication, 3 is commit and apply, and 4 is crash and restart. The
 * optional stages are 5, snapshots, and 6, reads.
 */
export type Stage = (typeof STAGES)[number];
export const REQUIRED_STAGES = [1, 2, 3, 4] as const;
export const STAGES = [1, 2, 3, 4, 5, 6] as const;
export const SEED_MAX = 999_999_999;

/** A message of a failing run. Its id is unique in the run. */
export interface SentMessage {
  readonly id: number;
  readonly from: number;
  readonly to: number;
  readonly type: string;
  readonly json: string;
}

/** One step of a failing run. */
export interface FailureStep {
  readonly node: number;
  readonly input:
    /**
     * A step may cover several timers. `name` is the last one, and `earlierName` is another one that changed the state.
     */
    | { readonly kind: 'timer'; readonly name: string; readonly earlierName?: string }
    | { readonly kind: 'message'; readonly id: number; readonly isRepeated: boolean }
    | { readonly kind: 'command'; readonly command: string; readonly isRepeated?: boolean }
    | Extract<NodeEvent, { kind: 'snapshot' | 'read' }>
    /**
     * `isTorn` is true if the crash came before a `persist()` of the node's last step, which was therefore lost. The
     * crash came after the last `send()` of that step, unless `cutAfter` names another call, such as
     * `persist() number 1`.
     */
    | { readonly kind: 'restart'; readonly isTorn: boolean; readonly cutAfter?: string };
  /** The node's state after the step. It is unchanged if the step ended with an error. */
  readonly state: NodeState;
  readonly sent: readonly SentMessage[];
  readonly applied: readonly string[];
  /** All calls to the state machine in their order. They are listed only if the step does more than apply commands. */
  readonly stateMachineCalls?: readonly StateMachineCall[];
  readonly printed: readonly string[];
  /**
   * The virtual time of a step in the fault-free phase of a run, in which liveness is checked. Other steps have no
   * time.
   */
  readonly atMs?: number;
}

/** The shortest run that was found to violate a property. */
export interface Failure {
  readonly stage: Stage;
  /** The language whose spelling the report uses. The default is TypeScript. */
  readonly language?: Language;
  /** The name of the violated property, such as `Election Safety`. */
  readonly property: string;
  /** What the property requires. */
  readonly definition: string;
  /** What went wrong, in a sentence. */
  readonly text: string;
  /** The ids of the nodes that are involved in the violation. */
  readonly nodes: readonly number[];
  /** The index of the affected log entry, if there is one. */
  readonly index?: number;
  /** The command that did not reach a node, was not applied, or was lost in a restore, if that is the failure. */
  readonly command?: string;
  /** The id of the read that was answered wrongly or not at all, if that is the failure. */
  readonly read?: number;
  /** The state of each node after its constructor, with what the constructor sent and printed. */
  readonly start: readonly Pick<FailureStep, 'node' | 'state' | 'sent' | 'printed'>[];
  readonly steps: readonly FailureStep[];
  /** The state of each node at the end of the run. */
  readonly end: readonly {
    readonly node: number;
    readonly state: NodeState;
    readonly isDown: boolean;
    readonly timers: readonly { readonly name: string; readonly remainingMs: number }[];
  }[];
  /**
   * Where the mistake was made: the node, the step (an index into `steps`), and a text that says what was observed
   * there. The text never reveals the fix.
   */
  readonly cause?: { readonly text: string; readonly node?: number; readonly step?: number };
  /** The rules of the paper that the student should read again. The name `reread` is part of `--json`. */
  readonly reread: readonly string[];
  readonly error?: CodeError;
}

/** A failure as it is stored in a failure page. `stepCount` includes the steps that were cut off the end of `steps`. */
export interface EmbeddedFailure extends Failure {
  readonly stepCount: number;
}

/** Describes behaviour that deviates from Figure 2, but did no harm in any run. */
export interface Note {
  readonly text: string;
  /** The rule of Figure 2 that the student should read again. */
  readonly reread: string;
}

/** What happened in the adversary's runs of a stage, not counting their fault-free phases. */
export interface Situations {
  readonly electionsWon: number;
  /** The number of terms that had more than one candidate. */
  readonly contestedTerms: number;
  /** The number of entries in the longest log. */
  readonly longestLog: number;
  /** How often a running node deleted or replaced entries. */
  readonly logsRepaired: number;
  /** How often a leader committed an entry of an earlier term. */
  readonly commitsAcrossTerms: number;
  /** How often a node that had a vote or a log was restarted, and sent a message afterwards. */
  readonly restartsWithState: number;
  /** How often a node discarded entries for a snapshot of its own state machine. */
  readonly snapshotsTaken: number;
  /** How often a running node replaced its state machine with a snapshot. */
  readonly snapshotsInstalled: number;
  readonly readsAnswered: number;
  /** How often a read reached a leader after a leader of a later term had been elected. */
  readonly readsAtDeposedLeaders: number;
}

/** A stage in which no violation was found, with its number of runs and the faults that were injected in those runs. */
export interface StageResult {
  readonly stage: Stage;
  readonly runs: number;
  readonly faults: readonly string[];
  readonly situations: Situations;
}

export interface LabResult {
  readonly seed: number;
  /** The demanded stages. By default, these are the required ones, and the optional ones whose methods the node has. */
  readonly attempted: readonly Stage[];
  readonly passed: readonly StageResult[];
  /** The stages whose runs reached too few situations for a pass. */
  readonly untested: readonly (StageResult & { readonly reason: string })[];
  readonly notes: readonly Note[];
  readonly outcome:
    | { readonly kind: 'passed' }
    /** No stage has failed, but at least one is in `untested`. */
    | { readonly kind: 'untested' }
    | { readonly kind: 'failed'; readonly failure: Failure }
    /** The code failed before the first step of a run. */
    | { readonly kind: 'error'; readonly error: CodeError };
}
