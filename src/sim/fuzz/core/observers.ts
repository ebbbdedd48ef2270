/**
 * Interfaces for observers of a simulated cluster of Raft cores. A core is the `Raft` state machine, without any I/O.
 */

import type { Entry, NodeId } from '../../../raft/entry.ts';
import type { Event, Message, RequestOutcome, Write } from '../../../raft/messages.ts';
import type { Replica } from './replica.ts';

/** Observes messages and events, and can crash a node at any of them. */
export interface OutputObserver {
  /** Called when a node has sent a message and its other output is still pending. Return true to crash the node now. */
  readonly onMessageSent?: (node: Replica, message: Message) => boolean;
  /** Called when a core has reported an event. Return true to crash the node once its messages are sent. */
  readonly onEvent: (node: Replica, event: Event) => boolean;
}

/**
 * The hooks by which a test script (see test/raft/scripts) observes and controls the cluster. The script delivers all
 * messages, in place of the simulated network.
 */
export interface ScriptHooks {
  /** Called before the first start of a node, to prepare its disk and clock. */
  prepare(node: Replica): void;
  send(message: Message): void;
  sendSnapshot(node: Replica, to: NodeId): void;
  onEvent(node: Replica, event: Event, text: string): void;
  onOutcome(node: Replica, outcome: RequestOutcome): void;
  onApplied(node: Replica, entries: readonly Entry[]): void;
  /** Called when a write is submitted to a stalled disk. */
  onStuckWrite(node: Replica, write: Write): void;
}
