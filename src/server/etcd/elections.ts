/** etcd's services for locks and elections, for clients that do not build them from keys themselves. */
import { KEY_LEASES_END, createDelete, compareLockToken, createPut, createTxn } from '../../kv/operation.ts';
import type { Sparse, TypeOf } from '../../lib/codec/schema.ts';
import { type Codec, type Context, type Method, type Output, answer, unary } from './context.ts';
import { EtcdError, REJECTIONS } from '../../net/etcd-errors.ts';
import { NO_KEY, secondHand } from './errors.ts';
import * as m from '../../net/etcd-messages.ts';
import { Observer, leaderOf } from './observer.ts';
import { rowOf } from './operations.ts';
import { type Place, Queueing, callerOf } from './queue.ts';

const NO_LEADER_KEY = new EtcdError('unknown', '"leader" field must be provided');
const NOT_LEADER = new EtcdError('unknown', 'election: not leader');
const NOBODY_LEADS = new EtcdError('unknown', 'election: no leader');

/** Defines a method that responds when its client reaches the front of a queue. */
function queueing<Q extends Parameters<Queueing['take']>[0], A>(
  request: Codec<Q>,
  response: Codec<A>,
  answerOf: (context: Context, place: Place, revision: number) => Sparse<A>,
): Method<Q, A> {
  return {
    request,
    response,
    isStream: false,
    mayWait: true,
    open: (context, output) =>
      new Queueing(context, output, (place, revision) => answer(output, answerOf(context, place, revision))),
  };
}

/** Implements the service `v3lockpb.Lock`. */
export const Lock = {
  Lock: queueing(m.LockRequest, m.LockResponse, (context, { key }, revision) => ({
    header: context.header(revision),
    key,
  })),
  Unlock: unary(m.UnlockRequest, m.HeaderOnly, (context, { key }, output) =>
    context.write(createDelete(checkedKey(key)), callerOf(output), ({ revision }) =>
      answer(output, { header: context.header(revision) }),
    ),
  ),
};

/** Implements the service `v3electionpb.Election`. */
export const Election = {
  Campaign: queueing(m.CampaignRequest, m.CampaignResponse, (context, place) => {
    const { name, key, lease, createRevision: rev, enteredRevision } = place;
    return { header: context.header(enteredRevision), leader: { name, key, rev, lease } };
  }),
  Proclaim: unary(m.ProclaimRequest, m.HeaderOnly, (context, { leader, value }, output) => {
    const { key, rev, lease } = leaderIn(leader);
    if (lease < KEY_LEASES_END) throw secondHand(REJECTIONS.leaseNotFound);
    const put = { ...createPut(key, value, lease), ignoreLease: lease === 0n };
    context.write(
      createTxn([compareLockToken(key, rev)], [put]),
      callerOf(output),
      ({ revision, succeeded }) => {
        if (succeeded) answer(output, { header: context.header(revision) });
        else output.fail(NOT_LEADER);
      },
    );
  }),
  Leader: unary(m.LeaderRequest, m.LeaderResponse, (context, { name }, output) =>
    context.read(
      leaderOf(name),
      false,
      { ...callerOf(output), gate: output.gate },
      ({ revision, rows: [leader] }) => {
        if (leader === undefined) output.fail(NOBODY_LEADS);
        else answer(output, { header: context.header(revision), kv: rowOf(leader) });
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
    const { key, rev } = leaderIn(leader);
    context.write(
      createTxn([compareLockToken(key, rev)], [createDelete(key)]),
      callerOf(output),
      ({ revision }) => answer(output, { header: context.header(revision) }),
    );
  }),
};

type Leader = NonNullable<TypeOf<typeof m.ResignRequest>['leader']>;

function leaderIn(leader: Leader | undefined): Leader {
  if (leader === undefined) throw NO_LEADER_KEY;
  checkedKey(leader.key);
  return leader;
}

function checkedKey(key: string): string {
  if (key === '') throw secondHand(NO_KEY);
  return key;
}
