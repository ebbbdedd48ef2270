/** The interface through which a scheduler reports everything that happens to nodes and requests. */

import type { Reply, Request } from '../../net/protocol.ts';
import type { NodeId } from '../../raft/entry.ts';
import type { HostResult } from './host.ts';

export interface SchedulerObserver {
  onNodeStarted?(node: NodeId, bootId: number): void;
  /** Called after a turn or a start that left the node running. */
  onTurnFinished(node: NodeId, result: Extract<HostResult, { readonly kind: 'up' }>): void;
  /** `isMidTurn` is true if the node went down in the middle of a turn or a start. */
  onNodeDown(node: NodeId, result: Extract<HostResult, { readonly kind: 'down' }>, isMidTurn: boolean): void;
  onRequestSubmitted?(id: number, node: NodeId, request: Request): void;
  onReply?(id: number, reply: Reply): void;
  /** Called when a node crashed before it responded to the request. */
  onRequestLost?(id: number): void;
  /** Called after each event of the run. */
  onStep?(): void;
}
