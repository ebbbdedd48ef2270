/** The replicated commands. A command's bytes are the payload of a log entry; kv/command-codec.ts holds the binary form. */
import type { Budget } from './budget.ts';
import type { Operation, OperationResult } from './operation.ts';

/**
 * Makes a retried write take effect only once (thesis §6.3): the store remembers the answer of every (id, seq) until the client
 * acknowledges it with `ackedBelow`.
 */
export interface CommandSession {
  readonly id: number;
  /** 1 and up, never reused within the session. */
  readonly seq: number;
  /** The client has received the answers of all lower seqs, so the store may drop them. */
  readonly ackedBelow: number;
}

export type Command =
  | {
      readonly kind: 'operation';
      readonly operation: Operation;
      readonly session: CommandSession | undefined;
      /** Written by the leader, never by a client. Without it the operation is applied without a limit. */
      readonly budget?: Budget;
    }
  /**
   * Opens a session. The leader draws a random id, so that no other client can guess it, and no later store uses it again; by
   * default the id is the index of the entry. If the table is full, the least recently used session is evicted.
   */
  | { readonly kind: 'openSession'; readonly id: number | undefined };

/** The answer to a command, the same on every replica. */
export type Result =
  /** The operation was applied. The store may have refused it. */
  | { readonly kind: 'done'; readonly index: number; readonly result: OperationResult }
  | { readonly kind: 'session'; readonly id: number }
  /** The session was evicted, was never opened, or holds too many unacknowledged answers: the command was not applied. */
  | { readonly kind: 'sessionExpired'; readonly id: number }
  /** The answer was already acknowledged: not applied. */
  | { readonly kind: 'sessionRefused'; readonly id: number; readonly why: string };
