/** Validates the status document of a node. Fields that the dashboard does not show are ignored. */

import {
  STATUS_MEMBERS_MAX,
  STATUS_PROBLEMS_MAX,
  isLocalOnly,
  limitText,
  type StatusDocument,
} from '../../client/status-document.ts';
import {
  expectBoolean,
  expectEnum,
  expectList,
  expectNatural,
  expectObject,
  expectText,
  mapValidator,
  type Validator,
} from '../../lib/validate.ts';
import type { MemberStatus, NodeStatus } from '../../net/protocol.ts';
import type { LogPosition } from '../../raft/messages.ts';
import type { InspectedStatus } from '../state/dashboard-state.ts';

/** No list in a status may have more items than this, which bounds the work for each frame. */
const ITEMS_MAX = 256;

export interface ReportedMember extends MemberStatus {
  /** Whether the member runs on another machine than the reporting node, and accepts only local clients. */
  readonly isLocalOnly: boolean;
}

/** What a node has said about itself. Its texts are not yet safe to print. */
export interface RemoteStatus
  extends
    InspectedStatus,
    Pick<NodeStatus, 'cluster' | 'quotaUsedBytes' | 'quotaBytes' | 'isDisputed' | 'termStarts' | 'silentPeers'> {
  readonly members: readonly ReportedMember[];
  /** The index of the entry that lists `members`, or 0 for the first configuration. */
  readonly configIndex: number;
}

/** Validates the field with the given name. */
type FieldReader = <T>(name: string, validator: Validator<T>) => T;

const natural = expectNatural();
const nodeId = expectNatural(1);
const text = mapValidator(expectText(), limitText);

function expectRecord<T>(build: (field: FieldReader) => T): Validator<T> {
  return (value, recordName) => {
    const record = expectObject(value, recordName);
    return build((name, validator) => validator(record[name], `${recordName}.${name}`));
  };
}

function allowNull<T>(validator: Validator<T>): Validator<T | undefined> {
  return (value, name) => (value === null ? undefined : validator(value, name));
}

const position = expectRecord((field): LogPosition => ({
  index: field('index', natural),
  term: field('term', natural),
}));

const role = mapValidator(expectEnum('follower', 'pre_candidate', 'candidate', 'leader'), (name) =>
  name === 'pre_candidate' ? 'preCandidate' : name,
);

const peer = expectRecord((field) => ({
  id: field('id', nodeId),
  mode: field('mode', expectEnum('probe', 'replicate', 'snapshot')),
  match: field('match', natural),
  next: field('next', natural),
}));

const raft = expectRecord((field): RemoteStatus['raft'] => ({
  id: field('id', nodeId),
  role: field('role', role),
  term: field('term', natural),
  vote: field('vote', natural),
  leader: field('leader', natural),
  commit: field('commit', natural),
  applied: field('applied', natural),
  first: field('first', natural),
  last: field('last', position),
  peers: field('peers', expectList(peer, ITEMS_MAX)),
}));

const member = expectRecord((field): MemberStatus => ({
  id: field('id', nodeId),
  role: field('role', expectEnum('voter', 'learner', 'promoting', 'joining', 'leaving')),
  address: field('address', text),
  client: field('client', text),
}));

const members = mapValidator(expectList(member, STATUS_MEMBERS_MAX), (list) =>
  new Set(list.map(({ id }) => id)).size === list.length ? list : undefined,
);

const level = expectRecord((field) => ({ tables: field('tables', natural), bytes: field('bytes', natural) }));

const engine = expectRecord((field): NodeStatus['engine'] => {
  if (field('kind', expectEnum('memory', 'lsm')) === 'memory') {
    return { kind: 'memory', versions: field('versions', natural), bytes: field('bytes', natural) };
  }
  return {
    kind: 'lsm',
    memtableBytes: field('memtable_bytes', natural),
    memtableBytesMax: field('memtable_bytes_max', expectNatural(1)),
    flushingBytes: field('flushing_bytes', natural),
    levels: field('levels', expectList(level, ITEMS_MAX)),
    compacting: field('compacting', allowNull(text)),
    compactionsDone: field('compactions_done', natural),
    flushesDone: field('flushes_done', natural),
    pressurePercent: field('pressure_percent', natural),
  };
});

/** @throws CorruptionError if a field is missing or invalid */
export function parseStatus(document: StatusDocument): RemoteStatus {
  const status = expectRecord((field): RemoteStatus => ({
    cluster: field('cluster', text),
    raft: field('raft', raft),
    members: field('members', members).map((each) => ({ ...each, isLocalOnly: isLocalOnly(each, document) })),
    configIndex: field(
      'raft',
      expectRecord((raftField) => raftField('config_index', natural)),
    ),
    termStarts: field('term_starts', expectList(position, ITEMS_MAX)),
    silentPeers: field('silent_peers', expectList(nodeId, ITEMS_MAX)),
    keys: field('keys', natural),
    revision: field('revision', natural),
    walBytes: field('wal_bytes', natural),
    snapshotIndex: field('snapshot_index', natural),
    quotaUsedBytes: field('quota_used_bytes', natural),
    quotaBytes: field('quota_bytes', allowNull(natural)),
    storage: field('storage', expectEnum('ok', 'full', 'exhausted', 'failed', 'conflict')),
    isDisputed: field('is_disputed', expectBoolean),
    problems: field('problems', expectList(text, ITEMS_MAX)).slice(0, STATUS_PROBLEMS_MAX),
    engine: field('engine', engine),
  }));
  return status(document, 'status');
}
