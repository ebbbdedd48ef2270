/**
 * Implements etcd's `Alarm`. A node raises no alarms: `Status` and `/readyz` report its problems, and it accepts writes again by
 * itself when its disk has free space. The test server (`oxide-etcd`) lets clients raise `NOSPACE`, so that they can test how they handle a full
 * store.
 */
import { EtcdError } from '../../net/etcd-errors.ts';
import * as m from '../../net/etcd-messages.ts';
import { respond, unary } from './context.ts';
import { TOO_MANY_REQUESTS } from './errors.ts';

/** As in etcd, an alarm may name any member id, so the number of alarms needs a limit. */
const ALARMS_MAX = 1024;
const CANNOT_RAISE = new EtcdError(
  'unimplemented',
  'only the alarm NOSPACE can be raised, and only in the test server: start "oxide-etcd"',
);

/** Lists the alarms, or raises or clears one alarm. The response contains the listed, raised or cleared alarms. */
export const Alarm = unary(m.AlarmRequest, m.AlarmResponse, (context, { action, memberID, alarm }, output) => {
  const raisedAlarms = context.service.testControls?.noSpaceAlarms;
  let memberIds: readonly bigint[] = [];
  if (action === 'ACTIVATE') {
    if (raisedAlarms === undefined || alarm !== 'NOSPACE') throw CANNOT_RAISE;
    if (raisedAlarms.size >= ALARMS_MAX) throw TOO_MANY_REQUESTS;
    raisedAlarms.add(memberID);
    memberIds = [memberID];
  } else if (action === 'DEACTIVATE') {
    if (alarm === 'NOSPACE' && raisedAlarms?.delete(memberID) === true) memberIds = [memberID];
  } else if (alarm === 'NONE' || alarm === 'NOSPACE') memberIds = [...(raisedAlarms ?? [])];
  const alarms = memberIds.map((id) => ({ memberID: id, alarm: 'NOSPACE' as const }));
  respond(output, { header: context.createHeader(), alarms });
});
