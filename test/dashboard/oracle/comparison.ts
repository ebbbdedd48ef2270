/** Compares a frame of the dashboard with what the nodes and their data directories say. */

import { isDeepStrictEqual } from 'node:util';
import type { NodeSummary } from '../../../src/dashboard/state/dashboard-state.ts';
import type { KeyRow, KeyspaceView } from '../../../src/dashboard/state/keyspace.ts';
import type { Frame } from './frame-rules.ts';
import {
  type Configuration,
  type NodeObservation,
  type Observation,
  type PortStatus,
  readNewestConfiguration,
} from './sources.ts';

/**
 * What a comparison is about. The test counts the comparisons of each subject, to show that it has really made them.
 */
export type Subject =
  | 'header'
  | 'header without a leader'
  | 'healthy header'
  | 'joint header'
  | 'side of a joint configuration'
  | 'entry of a configuration'
  | 'outcome'
  | 'outcome after a snapshot'
  | 'election of an outcome'
  | 'cause of a requested election'
  | 'learner of an outcome'
  | 'writes of an outcome'
  | 'members'
  | 'node that is no member'
  | 'refused node'
  | 'node that knows no leader'
  | 'role'
  | 'term'
  | 'index'
  | 'frozen node'
  | 'data directory'
  | 'list of keys'
  | 'value'
  | 'value of a stale replica'
  | 'value of a silent replica';

export interface Comparison {
  readonly subject: Subject;
  /** It is undefined if the screen agrees with the sources. */
  readonly mismatch: string | undefined;
}

/** What earlier observations of the same cluster have shown. */
export interface Past {
  /** The status of each node when the screen last agreed with it. */
  readonly confirmedStatuses: ReadonlyMap<number, PortStatus>;
  /** Whether an observation has found this value, or no value, in a replica. */
  hasHeld(id: number, key: string, value: string | undefined): boolean;
  /** Whether an observation of any replica has found that this value was written at or before a revision. */
  wasWrittenBy(revision: number, key: string, value: string | undefined): boolean;
}

const UNKNOWN = Symbol('unknown');
/** The load writes these keys, often faster than they are observed. */
const LOAD_KEY = /^(?:load\/.|[xyz])$/;

export function* compareFrame(
  frame: Frame,
  observation: Observation,
  past: Past,
  rowCount: number,
): Generator<Comparison> {
  yield* compareHeader(frame, observation);
  const [shownIds, actualIds] = [frame.nodes, observation.nodes].map((nodes) => nodes.map(({ id }) => id));
  yield compare('members', 'the nodes', shownIds, actualIds);
  for (const actual of observation.nodes) {
    const shown = frame.nodes.find(({ id }) => id === actual.id);
    if (shown === undefined) continue;
    if (actual.status === undefined) yield* compareSilentNode(shown, actual, past);
    else yield* compareRespondingNode(shown, actual.status, observation);
    yield* compareValues(frame.keyspace, actual, observation, past);
  }
  yield* compareKeyList(frame, observation, rowCount);
}

/** Returns the status of the responding node that says that it leads the highest term. */
export function findLeader({ nodes }: Observation): (PortStatus & { readonly id: number }) | undefined {
  const leaders = nodes.flatMap(({ id, status }) => (status?.raft.role === 'leader' ? [{ ...status, id }] : []));
  return leaders.toSorted((a, b) => b.raft.term - a.raft.term)[0];
}

/** A log has an entry only if index and term agree, and it then has all earlier entries too (Log Matching). */
function hasCommittedEntries(follower: PortStatus, leader: PortStatus): boolean {
  const { commit, term } = leader.raft;
  if (follower.raft.commit >= commit) return true;
  const findTerm = ({ term_starts }: PortStatus): number | undefined =>
    term_starts.findLast(({ index }) => index <= commit)?.term;
  // An entry that is only in the leader's snapshot has no term start. Only the leader's own term is then a proof.
  return follower.raft.last.index >= commit && findTerm(follower) === (findTerm(leader) ?? term);
}

function compare(subject: Subject, name: string, shown: unknown, actual: unknown): Comparison {
  const mismatch = `${name}: the screen shows ${JSON.stringify(shown)}, the sources say ${JSON.stringify(actual)}`;
  return check(subject, isDeepStrictEqual(shown, actual), mismatch);
}

function check(subject: Subject, isMet: boolean, mismatch: string): Comparison {
  return { subject, mismatch: isMet ? undefined : mismatch };
}

/** A node uses the newest configuration in its log (§6), unless the committed log has left that behind. */
function findOwnConfiguration(status: PortStatus, committed: Configuration, { nodes }: Observation): Configuration {
  const commitIndex = Math.max(committed.index, ...nodes.map((node) => node.status?.raft.commit ?? 0));
  return status.raft.config_index > commitIndex ? readNewestConfiguration(status) : committed;
}

/** The header must count by the configuration of a leader that nobody has outlived, or else by that of any node. */
function findHeaderConfiguration(
  { counts }: Frame['header'],
  committed: Configuration,
  observation: Observation,
): Configuration {
  const statuses = observation.nodes.flatMap(({ status }) => status ?? []);
  const leader = findLeader(observation);
  const isCurrent = leader !== undefined && statuses.every(({ raft }) => raft.term <= leader.raft.term);
  const candidates = (isCurrent ? [leader] : statuses).map((status) =>
    findOwnConfiguration(status, committed, observation),
  );
  const isShown = ({ quorums }: Configuration): boolean =>
    isDeepStrictEqual(
      quorums.map(({ length }) => length),
      counts.map(({ voterCount }) => voterCount),
    );
  return candidates.find(isShown) ?? candidates[0] ?? committed;
}

/** The line below the header names the voters, and a side that is said to lack a majority must be too small for it. */
function* compareJointLine(text: string, quorums: Configuration['quorums']): Generator<Comparison> {
  const [oldNames, newNames] = quorums.map((ids) => ids.map((id) => `n${id}`));
  const names = `C-old is ${oldNames?.join(' ')}, C-new is ${newNames?.join(' ')}.`;
  yield check('joint header', text.includes(names), `"${text}" does not say that ${names}`);
  for (const [sentence, side = '', shown] of text.matchAll(/((?:n\d+ )+)ha\w+ no majority of ([^.]+)/g)) {
    const lacks = (voters: readonly string[] = []): boolean =>
      2 * voters.filter((name) => side.includes(`${name} `)).length <= voters.length;
    const actual = [lacks(oldNames) && 'C-old', lacks(newNames) && 'C-new'].filter(Boolean).join(' or ');
    yield compare('side of a joint configuration', sentence, shown, actual);
  }
}

function* compareHeader(
  { header, summary, nodes: shownNodes }: Frame,
  observation: Observation,
): Generator<Comparison> {
  const { nodes, committed } = observation;
  const leader = findLeader(observation);
  const getStatus = (id: number): PortStatus | undefined => nodes.find((node) => node.id === id)?.status;
  yield compare(
    leader === undefined ? 'header without a leader' : 'header',
    'the leader',
    header.leader,
    leader?.id ?? 0,
  );
  if (leader !== undefined) yield compare('header', 'the term', header.term, leader.raft.term);
  if (summary.clientAddress !== '') {
    const isServed = nodes.some(({ status }) => status?.client === summary.clientAddress);
    yield check('header', isServed, `no node responds at the client port ${summary.clientAddress}`);
  }
  if (committed === undefined) return;
  const { voters, learners, quorums } = findHeaderConfiguration(header, committed, observation);
  const members = [...voters, ...learners];
  const isAble = (id: number): boolean =>
    getStatus(id) !== undefined &&
    getStatus(id)?.storage !== 'failed' &&
    !nodes.some(({ status }) => status?.problems.some((text) => text.startsWith(`It refuses n${id}:`)));
  const voterCounts = header.counts.map(({ voterCount }) => voterCount);
  yield compare(
    'members',
    'the number of voters',
    voterCounts,
    quorums.map(({ length }) => length),
  );
  // The ports do not tell which links are cut, or that a disk is full before it is written. Such faults can only lower
  // the count.
  const hasHiddenFault = shownNodes.some(({ faults }) => /isolated|minority|lacks|link|disk full/.test(faults.join()));
  for (const [i, { upCount }] of header.counts.entries()) {
    const ableCount = quorums[i]?.filter(isAble).length ?? 0;
    const isRight = hasHiddenFault ? upCount <= ableCount : upCount === ableCount;
    yield check('members', isRight, `up ${upCount}, but ${ableCount} can vote`);
  }
  if (quorums.length > 1) yield* compareJointLine(summary.outcome?.text ?? '', quorums);
  else yield compare('members', 'the quorum', header.quorum, Math.floor(voters.length / 2) + 1);
  const isFollowing = (id: number): boolean => {
    const status = getStatus(id);
    if (status?.storage !== 'ok' || status.raft.leader !== leader?.id) return false;
    // A refused node knows the leader and its term, too. Only its log shows that it takes no part in replication.
    return status.raft.term === leader.raft.term && hasCommittedEntries(status, leader);
  };
  // After an election or a forced timeout, a pause keeps a node from learning who leads. That is no fault.
  const awaitsHeartbeat = (id: number): boolean => {
    const status = getStatus(id);
    if (summary.pause === undefined || leader === undefined || status?.storage !== 'ok') return false;
    return status.raft.leader === 0 && status.raft.term >= leader.raft.term && hasCommittedEntries(status, leader);
  };
  const hasFault = shownNodes.some(({ faults }) => faults.some((fault) => fault !== 'no contact'));
  for (const { id, faults } of hasFault ? [] : shownNodes) {
    if (!awaitsHeartbeat(id) || leader?.silent_peers.includes(id) === true) continue;
    yield compare('node that knows no leader', `the faults of n${id}`, faults, []);
  }

  const strayVoters = voters.filter((id) => !isFollowing(id) && !awaitsHeartbeat(id));
  if (header.health === 'HEALTHY') {
    yield check(
      'healthy header',
      strayVoters.length === 0,
      `HEALTHY, but n${strayVoters[0]} does not follow the leader`,
    );
  } else if (nodes.every(({ id }) => isFollowing(id) && members.includes(id))) {
    const hasReason = shownNodes.some(({ faults }) => faults.length > 0);
    yield check('header', hasReason, `${header.health}, but all nodes follow the leader, and none shows a fault`);
  }
}

function* compareRespondingNode(
  shown: NodeSummary,
  ownStatus: PortStatus,
  observation: Observation,
): Generator<Comparison> {
  const { id } = shown;
  const { raft } = ownStatus;
  const { committed, nodes } = observation;
  const leader = findLeader(observation);
  yield compare('role', `the state of n${id}`, shown.state, 'running');
  yield compare('term', `the term and vote of n${id}`, [shown.term, shown.votedFor], [raft.term, raft.vote]);
  yield compare('index', `commitIndex of n${id}`, shown.commitIndex, raft.commit);
  yield compare('index', `lastApplied of n${id}`, shown.lastApplied, raft.applied);
  yield compare('index', `the log of n${id}`, [shown.firstIndex, shown.lastIndex], [raft.first, raft.last.index]);
  if (raft.last.index >= raft.first) {
    yield compare('term', `the term of the last entry of n${id}`, shown.terms.at(-1)?.term, raft.last.term);
  }
  const matchIndex = leader?.id === id ? undefined : leader?.raft.peers.find((peer) => peer.id === id)?.match;
  yield compare('index', `matchIndex of n${id}`, shown.progress?.matchIndex, matchIndex);
  if (committed === undefined) return;
  const labels = [shown.role, ...shown.faults].join(', ');
  const own = findOwnConfiguration(ownStatus, committed, observation);
  if (own !== committed) {
    const name = shown.entryNames?.get(own.index) ?? '';
    const isRight = (own.quorums.length > 1 ? /^C-old,new$/ : /^(?:C-new|add n\d+)$/).test(name);
    // Only the newest entries have names.
    const isOld = name === '' && own.index < Math.max(...nodes.map(({ status }) => status?.raft.last.index ?? 0)) - 8;
    yield check('entry of a configuration', isRight || isOld, `entry ${own.index} of n${id} is named "${name}"`);
  }
  const isMember = [committed, own].some(({ voters, learners }) => voters.includes(id) || learners.includes(id));
  const isMarked = /joining|gone/.test(labels);
  if (!isMember) {
    const isDrawnAsMember = !isMarked || shown.role === 'follower';
    yield check('node that is no member', !isDrawnAsMember, `n${id} is no member, but is drawn as "${labels}"`);
    return;
  }
  yield check('members', !isMarked, `n${id} is a member, but is drawn as "${labels}"`);
  const isRefused = nodes.some(({ status }) => status?.problems.some((text) => text.startsWith(`It refuses n${id}:`)));
  if (isRefused) {
    yield check(
      'refused node',
      labels.includes('refused'),
      `n${id} is refused by its peers, but is drawn as "${labels}"`,
    );
    return;
  }
  const raftRole = raft.role === 'pre_candidate' ? 'preCandidate' : raft.role;
  const isLearner = own.learners.includes(id) && raftRole === 'follower';
  yield compare('role', `the role of n${id}`, shown.role, isLearner ? 'learner' : raftRole);
}

/**
 * A node may have gone on after its last report, and its last report may include what it has not written yet. What the
 * screen shows must therefore lie between the last status that was confirmed and the data directory.
 */
function* compareSilentNode(
  shown: NodeSummary,
  { id, port, readDirectory }: NodeObservation,
  past: Past,
): Generator<Comparison> {
  if (port === 'silent') yield compare('frozen node', `the state of n${id}`, shown.state, 'frozen');
  else yield check('role', shown.role === 'down', `the port of n${id} is closed, but it is drawn as ${shown.role}`);
  const stored = readDirectory();
  yield check('data directory', stored !== undefined, `the directory of n${id} cannot be read`);
  if (stored === undefined) return;
  const confirmed = stored.term === 0 ? undefined : past.confirmedStatuses.get(id)?.raft;
  const bounds = [
    ['term', shown.term, stored.term, confirmed?.term ?? 0],
    ['last index', shown.lastIndex, stored.lastIndex, confirmed?.last.index ?? 0],
  ] as const;
  // With a faulty disk, a node can be any distance ahead of its directory.
  const hasDiskFault = shown.faults.some((fault) => fault.startsWith('disk'));
  for (const [name, value, onDisk, before] of bounds) {
    const isWithin = value >= Math.min(onDisk, before) && (hasDiskFault || value <= Math.max(onDisk, before));
    yield check(
      'data directory',
      isWithin,
      `the ${name} of n${id} is shown as ${value}, was ${before}, and is ${onDisk} on disk`,
    );
  }
}

function listRows({ pinnedRow, rows }: KeyspaceView): readonly KeyRow[] {
  return [pinnedRow ?? [], rows].flat();
}

/** Returns the value that the column of a replica stands for. */
function readCell(row: KeyRow, id: number): string | undefined | typeof UNKNOWN {
  const difference = row.differences.find(({ node }) => node === id);
  if (difference !== undefined) return difference.value;
  return row.unknownNodeIds.includes(id) ? UNKNOWN : row.value;
}

function* compareValues(
  keyspace: KeyspaceView,
  replica: NodeObservation,
  { nodes }: Observation,
  past: Past,
): Generator<Comparison> {
  const { id, keyValues } = replica;
  const stored = keyValues === undefined ? replica.readDirectory() : undefined;
  for (const row of listRows(keyspace)) {
    const { key } = row;
    const shown = readCell(row, id);
    if (keyValues !== undefined) {
      const actual = keyValues.get(key)?.value;
      const subject = actual === row.value ? 'value' : 'value of a stale replica';
      yield compare(subject, `${key} on n${id}`, shown === UNKNOWN ? '?' : shown, actual);
    } else if (shown !== UNKNOWN && stored !== undefined) {
      // The screen may show the last value that it read from this replica, but never one that the replica did not get.
      const isNewer = nodes.some((other) => {
        const version = other.keyValues?.get(key);
        return version !== undefined && version.value === shown && version.revision > stored.revision;
      });
      // A replica that catches up can get a value and overwrite it between two observations.
      const hasPassedThrough = past.wasWrittenBy(stored.revision, key, shown);
      const isOwn = shown === stored.keyValues.get(key)?.value || past.hasHeld(id, key, shown) || hasPassedThrough;
      const mismatch = `${key} on n${id} is shown as ${shown}, which that replica never had`;
      yield check('value of a silent replica', isOwn || (LOAD_KEY.test(key) && !isNewer), mismatch);
    }
  }
}

/**
 * The panel must count all keys of the responding replicas, fill its rows with them, and show the newest value of each.
 */
function* compareKeyList(
  { keyspace, uiState }: Frame,
  { nodes }: Observation,
  rowCount: number,
): Generator<Comparison> {
  if (nodes.every(({ keyValues }) => keyValues === undefined)) return;
  const keys = new Set(nodes.flatMap(({ keyValues }) => [...(keyValues?.keys() ?? [])]));
  const matchingKeys = [...keys].filter((key) => key.includes(uiState.filter));
  const { matchCount, rows } = keyspace;
  // A replica that does not respond may have further keys, which the screen remembers.
  if (nodes.every(({ keyValues }) => keyValues !== undefined)) {
    yield compare('list of keys', 'the number of keys', matchCount, matchingKeys.length);
  } else {
    yield check(
      'list of keys',
      matchCount >= matchingKeys.length,
      `only ${matchCount} of ${matchingKeys.length} keys are counted`,
    );
  }
  const shownKeys = listRows(keyspace).map(({ key }) => key);
  yield check(
    'list of keys',
    shownKeys.length >= Math.min(rowCount, matchCount),
    `only ${shownKeys.length} rows are filled`,
  );
  yield check('list of keys', new Set(shownKeys).size === shownKeys.length, 'a key is shown twice');
  const strayRow = rows.find(({ key }) => !key.includes(uiState.filter));
  yield check('list of keys', strayRow === undefined, `${strayRow?.key} does not match the filter`);
  if (rows.length < matchCount) return;
  const missingKey = matchingKeys.find((key) => !shownKeys.includes(key));
  yield check('list of keys', missingKey === undefined, `${missingKey} is not shown`);
}
