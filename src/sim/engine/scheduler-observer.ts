/** The interface through which a scheduler reports everything that happens to nodes and requests. */
import type { Reply, Request } from '../../net/protocol.ts';
import type { NodeId } from '../../raft/entry.ts';
import type { HostResult } from './host.ts';

export interface SchedulerObserver {
  started(node: NodeId, bootId: number): void;
  /** Called after a turn or a start that left the node running. */
  observed(node: NodeId, result: Extract<HostResult, { readonly kind: 'up' }>): void;
  /** `inTurn` is true if the node went down in the middle of a turn or a start. */
  wentDown(node: NodeId, result: Extract<HostResult, { readonly kind: 'down' }>, inTurn: boolean): void;
  submitted(id: number, node: NodeId, request: Request): void;
  replied(id: number, reply: Reply): void;
  /** Called when a node crashed before it responded to the request. */
  lost(id: number): void;
  /** Called after each event of the run. */
  stepped?(): void;
}
