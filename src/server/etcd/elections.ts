/**
 * Implements etcd's Lock and Election services. Some clients use these instead of implementing locks and elections with
 * keys and leases themselves.
 */

import { createDelete, createLockTokenCompare, createPut, createTxn } from '../../kv/operation.ts';
import type { DeepPartial, TypeOf } from '../../lib/codec/schema.ts';
import { EtcdError } from '../../net/grpc/etcd-errors.ts';
import * as m from '../../net/grpc/etcd-messages.ts';
import { type Codec, type Context, type Method, type Output, respond, unary } from './context.ts';
import { NO_KEY, toLockServiceError } from './errors.ts';
import { Observer, createLeaderQuery } from './observer.ts';
import { toEtcdKeyValue } from './operations.ts';
import { type QueueEntry, QueueWaiter, wrapLockCaller } from './queue.ts';

const NO_LEADER_KEY = new EtcdError('unknown', '"leader" field must be provided');
const NOT_LEADER = new EtcdError('unknown', 'election: not leader');
const NO_ELECTED_LEADER = new EtcdError('unknown', 'election: no leader');

/**
 * Defines a method that waits in the queue of a lock or an election, and responds when its client is first in that
 * queue.
 */
function defineQueuedMethod<Req extends Parameters<QueueWaiter['receive']>[0], Res>(
  request: Codec<Req>,
  response: Codec<Res>,
  buildResponse: (context: Context, entry: QueueEntry, revision: number) => DeepPartial<Res>,
): Method<Req, Res> {
  return {
    request,
    response,
    isStream: false,
    mayBlockIndefinitely: true,
    open: (context, output) =>
      new QueueWaiter(context, output, (entry, revision) => respond(output, buildResponse(context, entry, revision))),
  };
}

/** Implements the service `v3lockpb.Lock`. */
export const Lock = {
  Lock: defineQueuedMethod(m.LockRequest, m.LockResponse, (context, { key }, revision) => ({
    header: context.createHeader(revision),
    key,
  })),
  Unlock: unary(m.UnlockRequest, m.HeaderOnly, (context, { key }, output) =>
    context.write(createDelete(requireKey(key)), wrapLockCaller(output), ({ revision }) =>
      respond(output, { header: context.createHeader(revision) }),
    ),
  ),
};

/** Implements the service `v3electionpb.Election`. */
export const Election = {
  Campaign: defineQueuedMethod(m.CampaignRequest, m.CampaignResponse, (context, entry) => {
    const { name, key, lease, createRevision: rev, enqueueRevision } = entry;
    return { header: context.createHeader(enqueueRevision), leader: { name, key, rev, lease } };
  }),
  Proclaim: unary(m.ProclaimRequest, m.HeaderOnly, (context, { leader, value }, output) => {
    const { key, rev, lease } = requireLeader(leader);
    const put = { ...createPut(key, value, lease), ignoreLease: lease === 0n };
    context.write(
      createTxn([createLockTokenCompare(key, rev)], [put]),
      wrapLockCaller(output),
      ({ revision, succeeded }) => {
        if (succeeded) respond(output, { header: context.createHeader(revision) });
        else output.fail(NOT_LEADER);
      },
    );
  }),
  Leader: unary(m.LeaderRequest, m.LeaderResponse, (context, { name }, output) =>
    context.read(
      createLeaderQuery(name),
      false,
      { ...wrapLockCaller(output), admission: output.admission },
      ({ revision, keyValues: [leader] }) => {
        if (leader === undefined) output.fail(NO_ELECTED_LEADER);
        else respond(output, { header: context.createHeader(revision), kv: toEtcdKeyValue(leader) });
      },
    ),
  ),
  Observe: {
    request: m.LeaderRequest,
    response: m.LeaderResponse,
    isStream: true,
    open: (context: Context, output: Output<TypeOf<typeof m.LeaderResponse>>): Observer =>
      new Observer(context, output),
  },
  Resign: unary(m.ResignRequest, m.HeaderOnly, (context, { leader }, output) => {
    const { key, rev } = requireLeader(leader);
    context.write(
      createTxn([createLockTokenCompare(key, rev)], [createDelete(key)]),
      wrapLockCaller(output),
      ({ revision }) => respond(output, { header: context.createHeader(revision) }),
    );
  }),
};

type LeaderKey = NonNullable<TypeOf<typeof m.ResignRequest>['leader']>;

function requireLeader(leader: LeaderKey | undefined): LeaderKey {
  if (leader === undefined) throw NO_LEADER_KEY;
  requireKey(leader.key);
  return leader;
}

function requireKey(key: string): string {
  if (key === '') throw toLockServiceError(NO_KEY);
  return key;
}
