/** The readiness check, which tells scripts, health checks and load balancers whether a node can serve clients. */
import type { StateMachine } from '../kv/state-machine.ts';
import { type ErrorReply, type Reply, createErrorReply } from '../net/protocol.ts';
import { listMembers } from '../raft/membership.ts';
import type { Raft } from '../raft/raft.ts';
import type { DiskQuota } from './disk-quota.ts';
import type { NodeOptions } from './env.ts';
import type { Handshakes } from './handshakes.ts';
import { READ_NEWEST_REVISION, type RequestTracker } from './requests.ts';

/** The leader must respond, and this node catch up, within this time, so that a 600 ms health check still gets the reason. */
const READY_MS_MAX = 500;

export interface ExclusionContext {
  readonly options: Pick<NodeOptions, 'id'>;
  readonly handshakes: Pick<Handshakes, 'peerRejection' | 'rejection'>;
  readonly raft: Pick<Raft, 'log'>;
}

export interface ReadinessContext extends ExclusionContext {
  readonly raft: Pick<Raft, 'log' | 'leader' | 'abstainReason'>;
  readonly quota: Pick<DiskQuota, 'isWaiting' | 'problem'>;
}

export interface ReadyCheckContext extends ReadinessContext {
  readonly machine: Pick<StateMachine, 'applied'>;
  readonly requests: Pick<RequestTracker, 'submit'>;
}

/**
 * Replies `ok` once this node has applied all entries that were committed at the time of the request. Replies `unavailable` with
 * the reason if that takes too long, or if the node is not a member or is rejected by one.
 */
export function checkReady(node: ReadyCheckContext, done: (reply: Reply) => void): void {
  const obstacle = findObstacle(node);
  if (obstacle !== undefined) return done(createErrorReply('unavailable', obstacle));
  node.requests.submit(READ_NEWEST_REVISION, { forward: true, timeoutMs: READY_MS_MAX }, (reply) => {
    const lagMessage =
      reply.kind === 'error' ? `It has not caught up with the leader: ${reply.message}` : undefined;
    // A node that has just started may have been rejected in the meantime.
    const why = findObstacle(node) ?? lagMessage;
    done(
      why === undefined ? { kind: 'ok', index: node.machine.applied } : createErrorReply('unavailable', why),
    );
  });
}

/** Returns the error for a node that cannot serve watches, or undefined if it can. */
export function findWatchObstacle(node: ReadinessContext): ErrorReply | undefined {
  const why = findObstacle(node);
  return why === undefined ? undefined : createErrorReply('unavailable', why);
}

/** Returns the reason why a node cannot serve clients, or undefined if it can. */
function findObstacle(node: ReadinessContext): string | undefined {
  const { raft, quota } = node;
  const exclusion = findExclusionReason(node);
  if (exclusion !== undefined) return exclusion;
  if (raft.abstainReason !== undefined) return `It does not take part in elections: ${raft.abstainReason}`;
  if (quota.isWaiting) return quota.problem;
  return raft.leader === 0 ? (node.handshakes.peerRejection ?? 'It knows no leader') : undefined;
}

/**
 * Returns the reason why a node is not a member of the cluster or is rejected as one, or undefined if it is an accepted member.
 */
export function findExclusionReason({ raft, handshakes, options }: ExclusionContext): string | undefined {
  const { config } = raft.log;
  if (config.voters.length === 0) return handshakes.peerRejection ?? 'It waits to be added to a cluster';
  if (handshakes.rejection !== undefined) return handshakes.rejection;
  return listMembers(config).includes(options.id) ? undefined : 'It is no longer a member of the cluster';
}
