/**
 * Implements etcd's `Alarm`. A node lists `NOSPACE` while its disk or its memory quota is full, and clears the alarm by
 * itself. The test server (`oxide-etcd`) also lets clients raise `NOSPACE`, so that they can test how they handle a
 * full store.
 */
import { EtcdError } from '../../net/grpc/etcd-errors.ts';
import * as m from '../../net/grpc/etcd-messages.ts';
import type { NodeService, NodeStatus } from '../../net/protocol.ts';
import { respond, unary } from './context.ts';
import { TOO_MANY_REQUESTS } from './errors.ts';
import { readStatus } from './members.ts';

/** As in etcd, an alarm may name any member id, so the number of alarms needs a limit. */
const ALARMS_MAX = 1024;
const CANNOT_RAISE = new EtcdError(
  'unimplemented',
  'only the alarm NOSPACE can be raised, and only in the test server: start "oxide-etcd"',
);

/** Lists the ids of the members for which this node reports `NOSPACE`. */
export function listNoSpaceAlarms({ testControls }: NodeService, { raft, storage }: NodeStatus): readonly bigint[] {
  const memberIds = new Set(testControls?.noSpaceAlarms);
  if (storage === 'full') memberIds.add(BigInt(raft.id));
  return [...memberIds];
}

/** Lists the alarms, or raises or clears one alarm. The response contains the listed, raised or cleared alarms. */
export const Alarm = unary(m.AlarmRequest, m.AlarmResponse, (context, { action, memberID, alarm }, output) => {
  const raisedAlarms = context.service.testControls?.noSpaceAlarms;
  const respondWith = (ids: readonly bigint[]): void =>
    respond(output, { header: context.createHeader(), alarms: ids.map((id) => ({ memberID: id, alarm: 'NOSPACE' })) });
  let memberIds: readonly bigint[] = [];
  if (action === 'ACTIVATE') {
    if (raisedAlarms === undefined || alarm !== 'NOSPACE') throw CANNOT_RAISE;
    if (raisedAlarms.size >= ALARMS_MAX) throw TOO_MANY_REQUESTS;
    raisedAlarms.add(memberID);
    memberIds = [memberID];
  } else if (action === 'DEACTIVATE') {
    if (alarm === 'NOSPACE' && raisedAlarms?.delete(memberID) === true) memberIds = [memberID];
  } else if (alarm === 'NONE' || alarm === 'NOSPACE') {
    return readStatus(context, output, (status) => respondWith(listNoSpaceAlarms(context.service, status)));
  }
  respondWith(memberIds);
});
