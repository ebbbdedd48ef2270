/** The public API: a cluster that runs in this process, and a client for a remote one. */
export { Cluster } from './cluster/cluster.ts';
export type {
  AddNodeOptions,
  MemberChangeOptions,
  ClusterHandle,
  ClusterNode,
  ClusterOptions,
  ClientPortOptions,
  RemoveNodeOptions,
} from './cluster/api.ts';
export type { ClientOptions, LogClient, ReadResult, WriteResult } from './client/api.ts';
export type {
  ClusterEvent,
  ClusterView,
  EventDetail,
  Hardware,
  LinkView,
  NodeMemberRole,
  NodeState,
  NodeStatus,
  NodeView,
  LinkFaults,
  TransportKind,
} from './cluster/view.ts';
export { StartError } from './cluster/start-error.ts';
export * from './client.ts';
