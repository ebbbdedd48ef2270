/** The replicated commands. An encoded command is the payload of a log entry (see command-codec.ts). */

import type { Budget } from './budget.ts';
import type { Operation, OperationResult } from './operation.ts';

/**
 * Makes a retried write take effect only once (thesis §6.3). The store remembers the response to every (id, seq) until
 * the client acknowledges it with `ackedBelow`.
 */
export interface CommandSession {
  readonly id: number;
  /** The sequence number starts at 1, and is never reused within the session. */
  readonly seq: number;
  /** The client has received the responses to all lower sequence numbers, so the store may drop them. */
  readonly ackedBelow: number;
}

export type Command =
  | {
      readonly kind: 'operation';
      readonly operation: Operation;
      readonly session: CommandSession | undefined;
      /** Only the leader adds a budget, never a client. Without a budget the operation is applied without a limit. */
      readonly budget?: Budget;
    }
  /**
   * Opens a session. The leader generates a random id, so that no other client can guess the id, and a store that was
   * restored from a backup does not reuse it. If `id` is undefined, the index of the entry is used. If the session
   * table is full, the least recently used session is evicted.
   */
  | { readonly kind: 'openSession'; readonly id: number | undefined };

/** The response to a command, which is the same on every replica. */
export type Result =
  /** The operation was executed. Its result may still be a rejection. */
  | { readonly kind: 'done'; readonly index: number; readonly result: OperationResult }
  | { readonly kind: 'session'; readonly id: number }
  /** The command was not applied, because its session was evicted or never opened, or has too many stored responses. */
  | { readonly kind: 'sessionExpired'; readonly id: number }
  /** The command was not applied, because the client has already acknowledged its response. */
  | { readonly kind: 'sessionRejected'; readonly id: number; readonly reason: string };

/**
 * Why the command of an entry was not executed. A `repeat` got the stored response of an earlier entry. A `stale`
 * command came after its client had stopped waiting for it. With `no session`, the client must open another one (§8).
 */
export type SkipReason = 'repeat' | 'stale' | 'no session';
