/**
 * The conditions that scripts, the prompt and lessons can expect or wait for. They are pure functions of the view of a cluster.
 */
import type { NodeView } from '../../cluster/view.ts';
import type { TimeControl } from '../time-travel/api.ts';
import { findEntry, isSameEntry } from '../time-travel/safety.ts';
import type { Message, SafetyProperty } from '../time-travel/trace.ts';
import type { ShownView } from '../time-travel/view.ts';
import type { HistoryStatus } from '../linearizability/client-history.ts';
import { parseNodeId } from '../engine/selectors.ts';
import { type FollowedWrite, listHolders } from './write-fate.ts';

/** The state of a client's request. `unknown` means that it may or may not have taken effect. */
export type ConditionResult = 'waiting' | 'ok' | 'refused' | 'unknown';

export interface Condition {
  /** The condition as it is typed. */
  readonly text: string;
  /** The condition in plain words, such as `n1 is the leader`. */
  readonly says: string;
  /** Describes the actual state in a few words, or returns undefined if the condition holds. */
  readonly mismatch: (context: ConditionContext) => string | undefined;
  /** Returns the facts that prove the condition, or else its own text. Returns undefined if the condition does not hold. */
  readonly evidence: (context: ConditionContext) => string | undefined;
}

/** The state that conditions are checked against. */
export interface ConditionContext {
  readonly view: ShownView;
  /** The result of the last request, or undefined before the first one. */
  readonly verdict?: ConditionResult | undefined;
  /** The last write, and what has become of it in the logs. */
  readonly write?: FollowedWrite | undefined;
  /** The trace of the run, which only lessons record. */
  readonly time?: Pick<TimeControl, 'trace' | 'violation'> | undefined;
  /** Checks all replies so far for linearizability. */
  readonly history: () => HistoryStatus;
}

/** Returns the mismatch, if there is one. `a`, `b` and `c` are the numbers in the typed condition, in order. */
type Check = (context: ConditionContext, a: number, b: number, c: number) => string | undefined;

type RaftState = NonNullable<NodeView['status']>['raft'];

const PROPERTIES: readonly SafetyProperty[] = [
  'Election Safety',
  'Leader Append-Only',
  'Log Matching',
  'Leader Completeness',
  'State Machine Safety',
  'Linearizability',
];

interface ConditionDefinition {
  readonly form: string;
  readonly says: string;
  readonly check: Check;
  /** See {@link Condition.evidence}. By default the evidence is the text of the condition. */
  readonly fact?: (context: ConditionContext) => string | undefined;
}

/**
 * Matches the example numbers in the syntax of a condition. The numbers of one condition must differ from each other, so that
 * each can also be replaced in `says`.
 */
const NUMBER_PATTERN = /[1-9]\d{0,14}/g;

const DEFINITIONS: readonly ConditionDefinition[] = [
  {
    form: 'leader',
    says: 'a server is the leader',
    check: ({ view }) => (view.leader === 0 ? 'no leader' : undefined),
  },
  {
    form: 'leader n1',
    says: 'n1 is the leader',
    check: ({ view: { leader } }, node) =>
      leader === node ? undefined : leader === 0 ? 'no leader' : `leader n${leader}`,
  },
  {
    form: 'candidate',
    says: 'a server is a candidate',
    check: ({ view }) => (listCandidates(view).length > 0 ? undefined : 'no candidate'),
  },
  {
    form: 'no leader',
    says: 'there is no leader',
    check: ({ view: { leader } }) => (leader === 0 ? undefined : `leader n${leader}`),
  },
  {
    form: 'two leaders',
    says: 'two servers act as leaders',
    check({ view }) {
      const leaders = listLeaders(view);
      if (leaders.length > 1) return undefined;
      return leaders.length === 0 ? 'no leader' : `only n${leaders.join(' ')}`;
    },
  },
  defineFactCondition(
    'two candidates in one term',
    'two nodes ask for votes in one term',
    'no such term',
    findRivalCandidates,
  ),
  {
    form: 'committed 9',
    says: 'the log is committed up to 9',
    check({ view }, expected) {
      const index = Math.max(0, ...view.nodes.map(({ status }) => status?.raft.commit ?? 0));
      return index >= expected ? undefined : `committed ${index}`;
    },
  },
  {
    form: 'copies 3',
    says: '3 servers have the last write',
    check({ view, write }, expected) {
      const count = write === undefined ? 0 : listHolders(write, view.nodes).length;
      return count === expected ? undefined : `copies ${count}`;
    },
  },
  {
    form: 'lost',
    says: 'the last write is in no log any more',
    check({ write }) {
      if (write?.fate === undefined) return 'no write in any log';
      const { fate } = write;
      if (fate === 'dropped') return undefined;
      return fate === 'committed' ? 'it is committed' : 'a node still has it';
    },
  },
  {
    form: 'equal',
    says: 'all running servers have the same log',
    check: ({ view }) => describeLogDifference(view.nodes.filter(({ state }) => state === 'running')),
  },
  {
    form: 'history',
    says: 'all answers are linearizable',
    check: ({ history }) =>
      history()
        .contradiction?.lines.map(({ text }) => text)
        .join(', then '),
  },
  defineViolationCondition('violated', 'a safety property is violated', undefined),
  ...PROPERTIES.map((property) =>
    defineViolationCondition(`violated ${property}`, `${property} is violated`, property),
  ),
  defineFactCondition(
    'overwritten',
    'an entry in a log was overwritten',
    'no overwritten entry',
    findOverwritten,
  ),
  defineNodeCondition(
    'leader n1 in term 4',
    'n1 is the leader of term 4',
    (raft, term) => raft.role === 'leader' && raft.term === term,
  ),
  defineNodeCondition('candidate n1', 'n1 is a candidate', ({ role }) => role === 'candidate'),
  defineNodeCondition('follower n1', 'n1 is a follower', ({ role }) => role === 'follower'),
  defineNodeCondition('n1 in term 4', 'n1 has reached term 4', (raft, term) => raft.term >= term),
  defineNodeCondition(
    'n2 voted for n1',
    'n2 has voted for n1 in its current term',
    ({ vote }, candidate) => vote === candidate,
  ),
  defineNodeCondition(
    'n1 committed 2',
    'the commitIndex of n1 has reached 2',
    ({ commit }, index) => commit >= index,
  ),
  defineNodeCondition(
    'n1 applied 2',
    'the lastApplied of n1 has reached 2',
    ({ applied }, index) => applied >= index,
  ),
  defineNodeCondition(
    'snapshot on n3',
    'a snapshot has replaced the start of the log of n3',
    ({ first }) => first > 1,
  ),
  {
    form: 'n1 crashed',
    says: 'n1 is down',
    check: ({ view }, id) =>
      view.nodes.some((node) => node.id === id && node.state === 'crashed')
        ? undefined
        : `n${id} not crashed`,
  },
  {
    form: 'n3 has entry 2 of term 4',
    says: 'the log of n3 has an entry of term 4 at index 2',
    check({ view }, id, index, term) {
      const found = findTermAt(view, id, index);
      return found === term
        ? undefined
        : found === undefined
          ? `no entry ${index} on n${id}`
          : `one of term ${found}`;
    },
  },
  {
    form: 'n3 lacks entry 2 of term 4',
    says: 'the log of n3 has no entry of term 4 at index 2',
    check: ({ view }, id, index, term) => (findTermAt(view, id, index) === term ? `it on n${id}` : undefined),
  },
  {
    form: '3 copies of entry 2 of term 4',
    says: 'at least 3 logs have an entry of term 4 at index 2',
    check({ view }, expected, index, term) {
      const count = view.nodes.filter(({ id }) => findTermAt(view, id, index) === term).length;
      return count >= expected ? undefined : `copies ${count}`;
    },
  },
  defineLeaderCondition(
    '5 voters',
    'the leader has committed a configuration of 5 voters',
    ({ config, configIndex, commit }, count) =>
      config.voters.length === count && config.outgoing.length === 0 && configIndex <= commit,
  ),
  defineLeaderCondition(
    'joint consensus',
    'the leader uses the configuration C-old,new',
    ({ config }) => config.outgoing.length > 0,
  ),
  {
    form: 'term 4',
    says: 'a server has reached term 4',
    check: ({ view }, term) => (findHighestTerm(view) >= term ? undefined : `term ${findHighestTerm(view)}`),
  },
  defineFactCondition(
    'split vote',
    'all running servers have voted, and nobody has a majority',
    'no split vote',
    findSplitVote,
  ),
  {
    form: 'write committed',
    says: 'the last write is committed',
    check: ({ write }) => (write?.fate === 'committed' ? undefined : 'no committed write'),
  },
  defineMessageCondition(
    'n1 rejected AppendEntries',
    'n1 has rejected an AppendEntries',
    ({ rpc, kind, from }, id) => rpc === 'AppendEntries' && kind === 'rejected' && from === id,
  ),
  defineMessageCondition(
    'n1 received InstallSnapshot',
    'n1 has received InstallSnapshot',
    ({ rpc, kind, to }, id) => rpc === 'InstallSnapshot' && kind === 'request' && to === id,
  ),
  defineResultCondition('ok', 'the last request was done'),
  defineResultCondition('refused', 'the last request has failed, without any effect'),
  defineResultCondition('unknown', 'the client does not know the outcome of its request'),
  defineResultCondition('waiting', 'the last request has no answer yet'),
];

/** Defines a condition that holds while `fact` returns a text. `mismatchText` is the mismatch when it does not. */
function defineFactCondition(
  form: string,
  says: string,
  mismatchText: string,
  fact: NonNullable<ConditionDefinition['fact']>,
): ConditionDefinition {
  return { form, says, fact, check: (context) => (fact(context) === undefined ? mismatchText : undefined) };
}

/** Defines a condition that holds once the given property, or any property, has been violated. */
function defineViolationCondition(
  form: string,
  says: string,
  property: SafetyProperty | undefined,
): ConditionDefinition {
  const fact: ConditionDefinition['fact'] = ({ time, view }) => {
    const violation = time?.violation(property);
    const atMs = violation && time?.trace()[violation.frameIndex]?.atMs;
    return atMs !== undefined && atMs <= view.atMs ? violation?.text : undefined;
  };
  const check: Check = (context) => {
    if ((context.time?.trace().length ?? 0) === 0) return 'no trace: only lessons record one';
    return fact(context) === undefined ? 'no such violation' : undefined;
  };
  return { form, says, fact, check };
}

/** Defines a condition on the node whose id is the first number. It never holds while that node is down. */
function defineNodeCondition(
  form: string,
  says: string,
  holds: (raft: RaftState, number: number) => boolean,
): ConditionDefinition {
  const check: Check = ({ view }, id, number) => {
    const { state, status } = view.nodes.find((node) => node.id === id) ?? {};
    if (status === undefined || (state !== 'running' && state !== 'frozen')) return `n${id} down`;
    const { role, term, commit, config } = status.raft;
    if (holds(status.raft, number)) return undefined;
    return `n${id} ${role} in term ${term}, with commitIndex ${commit} and ${config.voters.length} voters`;
  };
  return { form, says, check };
}

function defineLeaderCondition(
  form: string,
  says: string,
  holds: (raft: RaftState, number: number) => boolean,
): ConditionDefinition {
  const { check } = defineNodeCondition(form, says, holds);
  return {
    form,
    says,
    check: (context, number) =>
      context.view.leader === 0 ? 'no leader' : check(context, context.view.leader, number, 0),
  };
}

/** Defines a condition that holds once a matching message has arrived. */
function defineMessageCondition(
  form: string,
  says: string,
  matches: (message: Message, id: number) => boolean,
): ConditionDefinition {
  const check: Check = ({ time, view }, id) =>
    time
      ?.trace()
      .some(({ atMs, received }) => atMs <= view.atMs && received.some((each) => matches(each, id))) === true
      ? undefined
      : 'no such message';
  return { form, says, check };
}

function findHighestTerm({ nodes }: ShownView): number {
  return Math.max(0, ...nodes.map(({ status }) => status?.raft.term ?? 0));
}

/** Describes the latest election if all running nodes have voted in it and none of the several candidates has a majority. */
function findSplitVote({ view }: ConditionContext): string | undefined {
  const term = findHighestTerm(view);
  const counts = new Map<number, number>();
  for (const { state, status } of view.nodes) {
    const vote = status?.raft.term === term ? status.raft.vote : 0;
    if (vote !== 0) counts.set(vote, (counts.get(vote) ?? 0) + 1);
    else if (state === 'running') return undefined;
  }
  if (counts.size < 2 || Math.max(...counts.values()) >= view.quorum) return undefined;
  return `the votes of term ${term} are split ${[...counts.values()].join('–')}`;
}

/** Returns the term of an entry in a node's log. For a crashed node, it uses the log from before the crash. */
function findTermAt({ nodes }: ShownView, id: number, index: number): number | undefined {
  const status = nodes.find((node) => node.id === id)?.status;
  if (status === undefined || index > status.raft.last.index) return undefined;
  return status.local.terms.findLast((start) => start.index <= index)?.term;
}

/** Describes the first entry in the trace that another one has replaced. */
function findOverwritten({ time, view }: ConditionContext): string | undefined {
  const trace = time?.trace() ?? [];
  for (const [i, { atMs, servers }] of trace.entries()) {
    if (atMs > view.atMs) break;
    for (const [k, server] of servers.entries()) {
      const before = trace[i - 1]?.servers[k];
      if (before?.id !== server.id || before.log === server.log) continue;
      const entry = before.log.find((old) => !isSameEntry(old, findEntry(server, old.index) ?? old));
      if (entry !== undefined)
        return `n${server.id} overwrote ${entry.command} of term ${entry.term} at index ${entry.index}`;
    }
  }
  return undefined;
}

/** Describes two running nodes that are candidates in the same term. */
function findRivalCandidates({ view }: ConditionContext): string | undefined {
  const firstByTerm = new Map<number, number>();
  for (const { id, term } of listCandidates(view)) {
    const first = firstByTerm.get(term);
    if (first !== undefined) return `n${first} and n${id} both ask for votes in term ${term}`;
    firstByTerm.set(term, id);
  }
  return undefined;
}

function defineResultCondition(form: ConditionResult, says: string): ConditionDefinition {
  return { form, says, check: ({ verdict }) => (verdict === form ? undefined : (verdict ?? 'no request')) };
}

/** The form of every condition, with its meaning. */
export const CONDITIONS: readonly { readonly form: string; readonly says: string }[] = [
  ...DEFINITIONS,
  { form: 'x = 1', says: 'the leader has this value; add "on n1" to check n1' },
];

/** Parses a condition, and returns undefined if the text is not one. */
export function parseCondition(text: string): Condition | undefined {
  const [, key, value, nodeText = ''] = /^(\S+)\s+=\s+(.+?)(?:\s+on\s+(n?\d+))?$/.exec(text) ?? [];
  if (key !== undefined && value !== undefined)
    return createValueCondition(key, value, parseNodeId(nodeText) ?? 0);
  const words = text
    .split(/\s+/)
    .join(' ')
    .replace(/^leader (?=\d)/, 'leader n');
  const found = DEFINITIONS.find(
    ({ form }) => form.replaceAll(NUMBER_PATTERN, '1') === words.replaceAll(NUMBER_PATTERN, '1'),
  );
  if (found === undefined) return undefined;
  const examples: readonly string[] = found.form.match(NUMBER_PATTERN) ?? [];
  const numbers: readonly string[] = words.match(NUMBER_PATTERN) ?? [];
  const says = found.says.replaceAll(
    NUMBER_PATTERN,
    (example) => numbers[examples.indexOf(example)] ?? example,
  );
  const [a = 0, b = 0, c = 0] = numbers.map(Number);
  return createCondition({ text: words, says }, (context) => found.check(context, a, b, c), found.fact);
}

function createCondition(
  words: Pick<Condition, 'text' | 'says'>,
  mismatch: Condition['mismatch'],
  fact?: ConditionDefinition['fact'],
): Condition {
  const evidence = fact ?? ((context) => (mismatch(context) === undefined ? words.text : undefined));
  return { ...words, mismatch, evidence };
}

/** Lists the nodes that believe they are the leader, including frozen ones. */
function listLeaders({ nodes }: ShownView): readonly number[] {
  return nodes
    .filter(({ state, status }) => ['running', 'frozen'].includes(state) && status?.raft.role === 'leader')
    .map(({ id }) => id);
}

function listCandidates({ nodes }: ShownView): readonly { readonly id: number; readonly term: number }[] {
  return nodes.flatMap(({ id, state, status }) =>
    state === 'running' && status?.raft.role === 'candidate' ? [{ id, term: status.raft.term }] : [],
  );
}

/** @param node the node to check, or 0 for the leader */
function createValueCondition(key: string, value: string, node: number): Condition {
  // A node's status includes only the latest keys, and truncates long values.
  const mismatch: Condition['mismatch'] = ({ view: { nodes, leader } }) => {
    const id = node === 0 ? leader : node;
    if (id === 0) return 'no leader';
    const status = nodes.find((each) => each.id === id)?.status;
    if (status === undefined) return `no data of n${id}`;
    const found = status.local.recentKeys.find((keyValue) => keyValue.key === key)?.value;
    if (found === value) return undefined;
    return found === undefined ? `no ${key} on n${id}` : `${key} = ${found} on n${id}`;
  };
  const text = `${key} = ${value}${node === 0 ? '' : ` on n${node}`}`;
  return createCondition(
    { text, says: `${node === 0 ? 'the leader' : `n${node}`} has ${key} = ${value}` },
    mismatch,
  );
}

/**
 * Describes how the logs differ, or returns undefined if they are equal and fully applied. Equal last entries imply equal logs
 * (Log Matching, Raft §5.3).
 */
function describeLogDifference(nodes: readonly NodeView[]): string | undefined {
  const ends = nodes.map(({ id, status }) => {
    const { last = { index: 0, term: 0 }, applied = 0 } = status?.raft ?? {};
    return { id, end: `${last.index}@${last.term}, applied ${applied}`, isDone: applied === last.index };
  });
  const isEqual = ends.every(({ end, isDone }) => isDone && end === ends[0]?.end);
  return isEqual ? undefined : ends.map(({ id, end }) => `n${id} ${end}`).join('; ');
}
