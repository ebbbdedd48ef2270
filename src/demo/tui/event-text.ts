/** Describes the events of a cluster in the words of the Raft paper, briefly enough for a narrow panel. */
import type { ActionDetail, ClusterEvent, EventDetail, Hardware, LinkFaults } from '../../cluster/view.ts';
import { unreachable } from '../../lib/assert.ts';
import type { VoteRefusal } from '../../raft/messages.ts';

/** `action`: something that the user did. */
export type EventTone = 'good' | 'warning' | 'bad' | 'action' | 'plain';

export interface EventLine {
  readonly text: string;
  readonly tone: EventTone;
}

type Detail<Kind extends EventDetail['kind']> = Extract<EventDetail, { readonly kind: Kind }>;

const REFUSALS: Readonly<Record<VoteRefusal, string>> = {
  alreadyVoted: 'already voted',
  logBehind: 'log not up-to-date',
  leaderAlive: 'the leader is alive',
  staleTerm: 'stale term',
  lostEntries: 'lost log entries',
};

const DISKS: Readonly<Record<Hardware['disk'], string>> = {
  healthy: 'is healthy again',
  slow: 'is slow',
  full: 'is full',
  failing: 'fails at the next write',
};

const CLOCKS: Readonly<Record<Hardware['clock'], string>> = {
  right: 'is right again',
  fast: 'runs 10× too fast',
  slow: 'runs 10× too slowly',
  gaining: 'gains 3 minutes an hour',
  losing: 'loses 3 minutes an hour',
};

/**
 * Describes an event in one line. The text of an `action` names its nodes itself. Any other text has `event.node` as its subject,
 * unless that is 0. Texts may quote paths, commands and error messages, so the caller must sanitize them.
 *
 * @returns undefined for an event that is not worth a line, such as a commit or a granted vote
 * @example
 * describeEvent(event); // { text: 'wins term 2: votes of n2 n5 n3', tone: 'good' }
 */
export function describeEvent(event: ClusterEvent): EventLine | undefined {
  const { detail, level, text } = event;
  switch (detail.kind) {
    case 'role':
      return describeRoleChange(detail);
    case 'vote':
      if (detail.isPreVote || detail.refusal === undefined) return undefined;
      return plain(`refuses n${detail.candidate} its vote: ${REFUSALS[detail.refusal]}`);
    case 'noQuorum':
      return describeNoQuorum(detail);
    case 'truncate':
      return warning(`overwrites its log from index ${detail.after + 1}`);
    case 'config':
      // Every node logs each configuration, and only the leader's event has level 1.
      return level === 1 && detail.phase === 'committed' ? describeConfig(detail) : undefined;
    case 'transfer':
      return detail.phase === 'started'
        ? plain(`transfers leadership to n${detail.to}`)
        : warning(`aborts the transfer to n${detail.to}`);
    case 'snapshotSaved':
      return plain(`takes a snapshot at index ${detail.index}`);
    case 'snapshotSent':
      return plain(`sends InstallSnapshot to n${detail.to}`);
    case 'snapshotInstalled':
      return plain(`installs a snapshot up to index ${detail.index}`);
    case 'recover':
      if (detail.hasLostData) return warning(`recovered term ${detail.term}, lost damaged data`);
      if (detail.term === 0 && detail.lastIndex === 0) return undefined;
      return plain(`recovered term ${detail.term}, log up to ${detail.lastIndex}`);
    case 'storageFailed':
      return bad(`storage failed: ${detail.reason}`);
    case 'diskSpace':
      return detail.isShort ? bad('cannot write: disk full') : good('can write again');
    case 'down':
      return detail.isRequested ? undefined : bad(`is down: ${detail.reason}`);
    case 'crash':
    case 'freeze':
    case 'thaw':
    case 'remove':
    case 'restart':
    case 'wipe':
    case 'partition':
    case 'cut':
    case 'rejoin':
    case 'link':
    case 'heal':
    case 'disk':
    case 'clock':
    case 'add':
    case 'replace':
    case 'user':
    case 'undo':
    case 'fork':
    case 'begin':
    case 'removed':
    case 'removeFailed':
      return action(describeAction(detail, event));
    case 'notice':
      return level <= 1 ? plain(text) : undefined;
    case 'term':
    case 'commit':
      return undefined;
    default:
      return unreachable(detail);
  }
}

function describeAction(detail: ActionDetail, event: ClusterEvent): string {
  const node = `n${event.node}`;
  switch (detail.kind) {
    case 'crash':
    case 'freeze':
    case 'thaw':
    case 'remove':
      return `${detail.kind} ${node}`;
    case 'restart':
      return `restart ${node}${detail.threadId === undefined ? '' : ` on thread ${detail.threadId}`}`;
    case 'wipe':
      return `wipe the disk of ${node}`;
    case 'partition':
      return describePartition(detail.groups);
    case 'cut':
      return `isolate ${node}`;
    case 'rejoin':
      return `reconnect ${node}`;
    case 'link':
      return `link ${node} → n${detail.to}: ${describeLink(detail.faults)}`;
    case 'heal':
      return 'heal all links';
    case 'disk':
      return `disk of ${node} ${DISKS[detail.disk]}`;
    case 'clock':
      return `clock of ${node} ${CLOCKS[detail.clock]}`;
    case 'add':
      return `add ${node}`;
    case 'removed':
      return `${node} has left the cluster`;
    case 'removeFailed':
      return `${node} could be neither added nor removed`;
    case 'replace':
      return `replace n${detail.old} by ${node}`;
    case 'user':
    case 'undo':
    case 'fork':
    case 'begin':
      return event.text;
    default:
      return unreachable(detail);
  }
}

function describeRoleChange({ from, term, cause }: Detail<'role'>): EventLine | undefined {
  switch (cause.kind) {
    case 'electionTimeout':
      return plain(`election timeout${cause.silentMs === undefined ? '' : ` after ${cause.silentMs} ms`}`);
    case 'requested':
      return plain('starts the first election');
    case 'preVoteWon':
    case 'transfer':
      return warning(`sends RequestVote for term ${term}`);
    case 'electionWon':
      return good(`wins term ${term}: votes of ${formatNodes(cause.votes)}`);
    case 'splitVote':
      return warning(`no winner in term ${cause.term}, tries again`);
    case 'electionLost':
      return from === 'candidate' ? plain(`loses the election for term ${cause.term}`) : undefined;
    case 'higherTerm':
      // A pre-candidate has changed nothing yet, so it has nothing to step down from.
      return from === 'preCandidate' ? undefined : warning(`steps down: n${cause.from} has term ${term}`);
    case 'leaderFound':
      return plain(`follows n${cause.from} in term ${term}`);
    case 'lostQuorum':
      return warning('steps down: lost its quorum');
    case 'removed':
      return warning('steps down: no longer a member');
    case 'diskFailed':
      return warning('steps down: its disk failed');
    case 'slowDisk':
      return warning('steps down: cannot write in time');
    case 'refused':
      return bad('steps down: its peers refuse it');
    default:
      return unreachable(cause);
  }
}

function describeNoQuorum({ votes, needed }: Detail<'noQuorum'>): EventLine {
  const who = votes.length === 0 ? '' : `${formatNodes(votes)}: `;
  const count =
    needed.length === 1 ? `, ${votes.length} of ${needed[0]} votes` : ' in the joint configuration';
  return bad(`${who}no quorum${count}`);
}

function describeConfig({ voters, outgoing, learners }: Detail<'config'>): EventLine {
  if (outgoing.length > 0) return plain('commits the joint configuration');
  const others = learners.length === 0 ? '' : `, learners ${formatNodes(learners)}`;
  return good(`commits voters ${formatNodes(voters)}${others}`);
}

function describePartition(groups: Detail<'partition'>['groups']): string {
  return `partition ${groups.map(formatNodes).join(' | ')}${groups.length === 1 ? ' from the rest' : ''}`;
}

function describeLink({ blocked = false, loss = 0, delayMs = 0 }: LinkFaults): string {
  if (blocked) return 'blocked';
  const lossy = loss > 0 ? [`${Math.round(100 * loss)} % loss`] : [];
  const slow = delayMs > 0 ? [`${delayMs} ms delay`] : [];
  return [...lossy, ...slow].join(', ') || 'healthy';
}

function formatNodes(ids: readonly number[]): string {
  return ids.map((id) => `n${id}`).join(' ');
}

const good = (text: string): EventLine => ({ text, tone: 'good' });
const warning = (text: string): EventLine => ({ text, tone: 'warning' });
const bad = (text: string): EventLine => ({ text, tone: 'bad' });
const action = (text: string): EventLine => ({ text, tone: 'action' });
const plain = (text: string): EventLine => ({ text, tone: 'plain' });
