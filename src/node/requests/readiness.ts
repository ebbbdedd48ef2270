/** The readiness check, which tells scripts, health checks and load balancers whether a node can serve clients. */
import type { StateMachine } from '../../kv/state-machine.ts';
import { type ErrorReply, type Reply, createErrorReply } from '../../net/protocol.ts';
import { computeResendMs } from '../../raft/config.ts';
import { listMembers } from '../../raft/membership.ts';
import type { Raft } from '../../raft/raft.ts';
import type { CatchUp } from '../recovery/catch-up.ts';
import type { DiskQuota } from '../space/disk-quota.ts';
import type { NodeOptions } from '../env.ts';
import type { Handshakes } from '../peers/handshakes.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { Peers } from '../peers/peers.ts';
import { READ_NEWEST_REVISION, type RequestTracker } from './requests.ts';

const CATCHING_UP = createErrorReply('unavailable', 'It is catching up after its start');

export interface ExclusionContext {
  readonly options: Pick<NodeOptions, 'id'>;
  readonly handshakes: Pick<Handshakes, 'firstRejectionText' | 'receivedRejectionText'>;
  readonly raft: Pick<Raft, 'log'>;
}

interface ReadinessContext extends ExclusionContext {
  readonly raft: Pick<Raft, 'log' | 'leader' | 'abstainReason'>;
  readonly diskQuota: Pick<DiskQuota, 'isWriteBlocked' | 'problem'>;
  readonly logWriter: Pick<LogWriter, 'slowSyncProblem'>;
  readonly peers: Pick<Peers, 'noKeysError'>;
}

interface ReadyCheckContext extends ReadinessContext {
  readonly options: Pick<NodeOptions, 'id' | 'raft'>;
  readonly machine: Pick<StateMachine, 'appliedIndex'>;
  readonly requests: Pick<RequestTracker, 'submit'>;
}

/**
 * Replies `ok` once this node has applied all entries that were committed at the time of the request. Replies
 * `unavailable` with the reason if that takes too long, if this node is not a member, if a member rejects this node, or
 * if it serves no keys (see `Peers.noKeysError`).
 */
export function checkReady(node: ReadyCheckContext, onReply: (reply: Reply) => void): void {
  const notReadyError = findNotReadyError(node);
  if (notReadyError !== undefined) return onReply(notReadyError);

  // The check is as patient as the longest election timeout, so that a delay which the cluster tolerates does not fail
  // it.
  const timeoutMs = computeResendMs(node.options.raft);
  node.requests.submit(READ_NEWEST_REVISION, { forward: true, timeoutMs }, (reply) => {
    // A node that has just started may have been rejected in the meantime.
    const error = findNotReadyError(node);
    if (error !== undefined) return onReply(error);

    if (reply.kind !== 'error') return onReply({ kind: 'ok', index: node.machine.appliedIndex });
    onReply(createErrorReply('unavailable', `It has not caught up with the leader: ${reply.message}`));
  });
}

/** Returns the error for a node that cannot serve watches, or undefined if it can. */
export function findWatchError(node: ReadinessContext & { readonly catchUp: CatchUp }): ErrorReply | undefined {
  return findNotReadyError(node) ?? (node.catchUp.isDone ? undefined : CATCHING_UP);
}

/** Returns the error for a node that cannot serve clients, or undefined if it can. */
function findNotReadyError(node: ReadinessContext): ErrorReply | undefined {
  const exclusionReason = findExclusionReason(node);
  if (exclusionReason !== undefined) return createErrorReply('unavailable', exclusionReason);
  if (node.peers.noKeysError !== undefined) return node.peers.noKeysError;

  const problem = findMemberProblem(node);
  return problem === undefined ? undefined : createErrorReply('unavailable', problem);
}

/** Returns what keeps an accepted member with undisputed data from serving clients, if anything. */
function findMemberProblem(node: ReadinessContext): string | undefined {
  const { raft, diskQuota, logWriter } = node;
  if (raft.abstainReason !== undefined) return `It does not fully take part in elections: ${raft.abstainReason}`;
  if (diskQuota.isWriteBlocked) return diskQuota.problem;
  if (logWriter.slowSyncProblem !== undefined) return `It knows no leader: ${logWriter.slowSyncProblem}`;
  return raft.leader === 0 ? (node.handshakes.firstRejectionText ?? 'It knows no leader') : undefined;
}

/**
 * Returns the reason why a node is excluded from the cluster: it is not a member, or its peers reject it. Returns
 * undefined for an accepted member.
 */
export function findExclusionReason({ raft, handshakes, options }: ExclusionContext): string | undefined {
  const { config } = raft.log;
  if (config.voters.length === 0) return handshakes.firstRejectionText ?? 'It waits to be added to a cluster';
  if (handshakes.receivedRejectionText !== undefined) return handshakes.receivedRejectionText;
  return listMembers(config).includes(options.id) ? undefined : 'It is no longer a member of the cluster';
}
