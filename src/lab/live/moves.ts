/** What the user has done to a cluster, in the form in which `:reload` does the same to a cluster of the new code. */

import type { Action } from '../../script/action.ts';

/** The part of a run between two moves. Many events can have the same time, so a time alone would not end it. */
export interface Span {
  readonly fromMs: number;
  readonly toMs: number;
  /** The number of events in this span whose time was `toMs`. */
  readonly eventCount: number;
}

/** A command that changes the cluster. A hotkey or a step is a command too. A new move has only its command. */
export interface Move {
  readonly command: string;
  kind?: Action['kind'];
  /** If the cluster was running, freely or until a condition, how far it had come since the previous move. */
  delay?: Span | undefined;
  /** The node that the word `leader` has meant. */
  leader?: number;
  /** How often the clock has advanced in a step that Space or a slow machine has cut short, and otherwise Infinity. */
  advancesMax?: number;
  /** Whether a run has reached its limit. It has failed, but the time has passed. */
  hasFailed?: boolean;
  /** Whether the node of a restart was down. Such a restart is a repair, and must never crash its node. */
  wasDown?: boolean;
}

export interface Recording {
  readonly moves: readonly Move[];
  /** If the cluster still runs, how far it has come since the last move. */
  readonly tail: Span | undefined;
}
