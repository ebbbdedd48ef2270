/**
 * The conditions that scripts, the prompt and lessons can expect or wait for. Each is a pure function of its context.
 */

import { isUp } from '../cluster/cluster-view.ts';
import { textToLatin1 } from '../lib/bytes.ts';
import type { KeyspaceQuery } from '../node/requests/keyspace-reader.ts';
import { parseNodeId } from '../sim/engine/selectors.ts';
import type { HistoryStatus } from '../sim/linearizability/client-history.ts';
import { findEntry, isSameEntry } from '../sim/trace/safety.ts';
import type { Message, SafetyProperty } from '../sim/trace/trace.ts';
import type { TimeControl } from '../sim/virtual/api.ts';
import {
  type ObservedNode,
  type ObservedView,
  type TrackedWrite,
  findTermAt,
  listNodesWithWrite,
} from './write-outcome.ts';

/**
 * The status of a client's request, as it is typed in conditions. `refused` means that the request certainly had no
 * effect, and `unknown` that it may or may not have taken effect.
 */
export type RequestStatus = 'waiting' | 'ok' | 'refused' | 'unknown';

export interface Condition {
  /** The condition as it is typed. */
  readonly text: string;
  /** The example in {@link CONDITIONS} that has the same form, apart from `not`. */
  readonly syntax: string;
  /** The condition in plain words, such as `n1 is the leader`. */
  readonly description: string;
  /**
   * Returns undefined if the condition holds. Otherwise returns a few words about the actual state, which complete the
   * message "Expected …, found …".
   */
  readonly findMismatch: (context: ConditionContext) => string | undefined;
  /**
   * Returns a text that shows why the condition holds, or undefined if the condition does not hold. By default the text
   * is the condition as it is typed.
   */
  readonly findEvidence: (context: ConditionContext) => string | undefined;
  /**
   * Says why nobody can tell now whether the condition holds, in the form of a mismatch. A script then accepts neither
   * the condition nor its denial.
   */
  readonly findObstacle: (context: ConditionContext) => string | undefined;
  /** The value that a condition such as `x = 1` expects. */
  readonly value?: string;
  /**
   * The read that the condition makes through {@link ConditionContext.readKeyspace}, if any. The node 0 is the leader.
   */
  readonly read?: { readonly node: number; readonly query: KeyspaceQuery };
  /** The nodes that the condition names. */
  readonly nodeIds: readonly number[];
  /** Set if the condition looks at the trace of past events, which a real cluster does not have. */
  readonly needsTrace?: true | undefined;
  /** Set if the condition looks at responses to clients or at changes of members, which a student's node lacks. */
  readonly needsStore?: true | undefined;
}

/** The state that conditions are checked against. */
export interface ConditionContext {
  readonly view: ObservedView;
  /** Reads the store of a node. Returns undefined if the store cannot be read. */
  readonly readKeyspace: (
    id: number,
    query: KeyspaceQuery,
  ) => { readonly values: readonly ({ readonly text: string } | undefined)[] } | undefined;
  /** The user's latest requests, oldest first. A write has its outcome according to the nodes' logs. */
  readonly requests?: readonly { readonly status: RequestStatus; readonly write: TrackedWrite | undefined }[];
  /** Provides the trace of the run and the safety violations in it. Only lessons record a trace. */
  readonly traceSource?: Pick<TimeControl, 'trace' | 'violation'> | undefined;
  /** Checks all responses so far for linearizability. */
  readonly getHistoryStatus: () => HistoryStatus;
}

/**
 * Describes the mismatch (see {@link Condition.findMismatch}), or returns undefined if the condition holds. `a`, `b`
 * and `c` are the numbers in the condition as the user typed it, in order.
 */
type Check = (context: ConditionContext, a: number, b: number, c: number) => string | undefined;

type RaftState = NonNullable<ObservedNode['status']>['raft'];

const SAFETY_PROPERTIES: readonly SafetyProperty[] = [
  'Election Safety',
  'Leader Append-Only',
  'Log Matching',
  'Leader Completeness',
  'State Machine Safety',
  'Linearizability',
];

interface ConditionDefinition extends Pick<Condition, 'needsTrace' | 'needsStore'> {
  readonly syntax: string;
  readonly description: string;
  readonly check: Check;
  /** See {@link Condition.findEvidence}. By default the evidence is the text of the condition. */
  readonly findEvidence?: (context: ConditionContext) => string | undefined;
  /** See {@link Condition.findObstacle}. The nodes that the condition names are known to exist. */
  readonly findObstacle?: (context: ConditionContext, a: number) => string | undefined;
}

/**
 * Matches the numbers in a condition. The numbers in `syntax` and `description` are placeholders for those that the
 * user types. Within one definition they must all differ, so that each placeholder can be identified in `description`.
 */
const NUMBER_PATTERN = /[1-9]\d{0,14}/g;

const DEFINITIONS: readonly ConditionDefinition[] = [
  {
    syntax: 'leader',
    description: 'a server is the leader',
    check: ({ view }) => (view.leader === 0 ? 'no leader' : undefined),
  },
  {
    syntax: 'leader n1',
    description: 'n1 is the leader',
    check: ({ view: { leader } }, node) => {
      if (leader === node) return undefined;
      return leader === 0 ? 'no leader' : `leader n${leader}`;
    },
  },
  {
    syntax: 'candidate',
    description: 'a server is a candidate',
    check: ({ view }) => (listCandidates(view).length > 0 ? undefined : 'no candidate'),
  },
  {
    syntax: 'no leader',
    description: 'there is no leader',
    check: ({ view: { leader } }) => (leader === 0 ? undefined : `leader n${leader}`),
  },
  {
    syntax: 'two leaders',
    description: 'two servers act as leaders',
    check({ view }) {
      const leaders = listLeaders(view);
      if (leaders.length > 1) return undefined;
      return leaders.length === 0 ? 'no leader' : `only n${leaders.join(' ')}`;
    },
  },
  defineEvidenceCondition(
    'two candidates in one term',
    'two nodes ask for votes in one term',
    'no such term',
    findRivalCandidates,
  ),
  {
    syntax: 'committed 9',
    description: 'the log is committed up to 9',
    check({ view }, expected) {
      const index = Math.max(0, ...view.nodes.map(({ status }) => status?.raft.commit ?? 0));
      return index >= expected ? undefined : `committed ${index}`;
    },
  },
  {
    syntax: 'copies 3',
    description: '3 servers have the last write',
    findObstacle: findMissingWrite,
    check({ view, requests }, expected) {
      const write = requests?.at(-1)?.write;
      const count = write === undefined ? 0 : listNodesWithWrite(write, view.nodes).length;
      return count === expected ? undefined : `copies ${count}`;
    },
  },
  {
    syntax: 'lost',
    description: 'the last write is no longer in any log',
    findObstacle: findMissingWrite,
    check({ requests }) {
      const outcome = requests?.at(-1)?.write?.outcome;
      if (outcome === undefined) return 'no write in any log';
      if (outcome === 'dropped') return undefined;
      return outcome === 'committed' ? 'it is committed' : 'a node still has it';
    },
  },
  {
    syntax: 'equal',
    description: 'all running servers have the same log',
    findObstacle({ view: { nodes } }) {
      if (nodes.some(({ state }) => state === 'starting')) return describeLogDifference(nodes);
      return nodes.some(({ state }) => state === 'running') ? undefined : 'no running node';
    },
    check: ({ view }) => describeLogDifference(view.nodes),
  },
  {
    syntax: 'history',
    description: 'all answers are linearizable',
    needsStore: true,
    findObstacle({ getHistoryStatus }) {
      const { violation, uncheckableKeys } = getHistoryStatus();
      if (violation !== undefined || uncheckableKeys.length === 0) return undefined;
      const causes = '"expire" or an unfinished "reset" may have deleted it, or too many requests overlapped';
      return `answers about ${uncheckableKeys[0]} that cannot be checked: ${causes}`;
    },
    check: ({ getHistoryStatus }) =>
      getHistoryStatus()
        .violation?.lines.map(({ text }) => text)
        .join(', then '),
  },
  defineViolationCondition('violated', 'a safety property is violated', undefined),
  ...SAFETY_PROPERTIES.map((property) =>
    defineViolationCondition(`violated ${property}`, `${property} is violated`, property),
  ),
  {
    ...defineEvidenceCondition(
      'overwritten',
      'an entry in a log was overwritten',
      'no overwritten entry',
      findOverwritten,
    ),
    needsTrace: true,
  },
  defineNodeCondition(
    'leader n1 in term 4',
    'n1 is the leader of term 4',
    (raft, term) => raft.role === 'leader' && raft.term === term,
  ),
  defineNodeCondition('candidate n1', 'n1 is a candidate', ({ role }) => role === 'candidate'),
  defineNodeCondition('follower n1', 'n1 is a follower', ({ role }) => role === 'follower'),
  defineReadingCondition('n1 in term 4', 'n1 has reached term 4', (raft, term) => raft.term >= term),
  defineReadingCondition(
    'n2 voted for n1',
    'n2 has voted for n1 in its current term',
    ({ vote }, candidate) => vote === candidate,
  ),
  defineReadingCondition(
    'n1 committed 2',
    'the commitIndex of n1 has reached 2',
    ({ commit }, index) => commit >= index,
  ),
  defineReadingCondition(
    'n1 applied 2',
    'the lastApplied of n1 has reached 2',
    ({ applied }, index) => applied >= index,
  ),
  defineReadingCondition(
    'snapshot on n3',
    'a snapshot has replaced the start of the log of n3',
    ({ first }) => first > 1,
  ),
  {
    syntax: 'n1 crashed',
    description: 'n1 is down',
    check: ({ view }, id) =>
      view.nodes.some((node) => node.id === id && node.state === 'crashed') ? undefined : `n${id} not crashed`,
  },
  {
    syntax: 'n3 has entry 2 of term 4',
    description: 'the log of n3 has an entry of term 4 at index 2',
    check({ view }, id, index, term) {
      const actualTerm = findTermAt(view.nodes, id, index);
      if (actualTerm === term) return undefined;
      return actualTerm === undefined ? `no entry ${index} on n${id}` : `an entry of term ${actualTerm}`;
    },
  },
  {
    syntax: 'n3 lacks entry 2 of term 4',
    description: 'the log of n3 has no entry of term 4 at index 2',
    check: ({ view }, id, index, term) =>
      findTermAt(view.nodes, id, index) === term ? `that entry on n${id}` : undefined,
  },
  {
    syntax: '3 copies of entry 2 of term 4',
    description: 'at least 3 logs have an entry of term 4 at index 2',
    check({ view }, expected, index, term) {
      const count = view.nodes.filter(({ id }) => findTermAt(view.nodes, id, index) === term).length;
      return count >= expected ? undefined : `copies ${count}`;
    },
  },
  defineMembersCondition(
    '5 voters',
    'the leader has committed a configuration of 5 voters',
    ({ config, configIndex, commit }, count) =>
      config.voters.length === count && config.outgoing.length === 0 && configIndex <= commit,
  ),
  defineMembersCondition(
    'joint consensus',
    'the leader uses the configuration C-old,new',
    ({ config }) => config.outgoing.length > 0,
  ),
  {
    syntax: 'term 4',
    description: 'a server has reached term 4',
    check: ({ view }, term) => (findHighestTerm(view) >= term ? undefined : `term ${findHighestTerm(view)}`),
  },
  defineEvidenceCondition(
    'split vote',
    'all running servers have voted, and nobody has a majority',
    'no split vote',
    findSplitVote,
  ),
  {
    syntax: 'write committed',
    description: 'the last write is committed',
    findObstacle: findMissingWrite,
    check({ requests }) {
      const { write, status } = requests?.at(-1) ?? {};
      return write && (write.outcome === 'committed' || status === 'ok') ? undefined : 'no committed write';
    },
  },
  {
    ...defineEvidenceCondition('any write lost', 'a write has left all logs', 'no such write', (context) =>
      hasLostWrite(context) ? 'a write has left all logs' : undefined,
    ),
    findObstacle: (context) => (hasLostWrite(context) ? undefined : findUntrackedWrite(context)),
  },
  {
    syntax: 'unknown write committed',
    description: 'a write is committed, although its client got no response',
    needsStore: true,
    findObstacle: (context) => (hasCommittedUnknownWrite(context) ? undefined : findUntrackedWrite(context)),
    check: (context) => (hasCommittedUnknownWrite(context) ? undefined : 'none'),
  },
  defineMessageCondition(
    'n1 rejected AppendEntries',
    'n1 has rejected an AppendEntries because of its prevLogIndex',
    (sent, id) => sent.kind === 'rejected' && sent.from === id && sent.fields.some((f) => f.name === 'prevLogIndex'),
  ),
  defineMessageCondition(
    'n1 rejected RequestVote',
    'n1 has refused a vote',
    ({ rpc, kind, from }, id) => rpc === 'RequestVote' && kind === 'rejected' && from === id,
  ),
  defineMessageCondition(
    'n1 received InstallSnapshot',
    'n1 has received InstallSnapshot',
    ({ rpc, kind, to }, id) => rpc === 'InstallSnapshot' && kind === 'request' && to === id,
  ),
  defineRequestStatusCondition('ok', 'the last request succeeded'),
  defineRequestStatusCondition('refused', 'the last request has failed, without any effect'),
  defineRequestStatusCondition('unknown', 'the client does not know the outcome of its request'),
  defineRequestStatusCondition('waiting', 'the last request has no answer yet'),
];

/**
 * Defines a condition that holds whenever `findEvidence` returns a text. Otherwise `mismatchText` describes the actual
 * state.
 */
function defineEvidenceCondition(
  syntax: string,
  description: string,
  mismatchText: string,
  findEvidence: NonNullable<ConditionDefinition['findEvidence']>,
): ConditionDefinition {
  return {
    syntax,
    description,
    findEvidence,
    check: (context) => (findEvidence(context) === undefined ? mismatchText : undefined),
  };
}

/** Defines a condition that holds once the given property, or any property, has been violated. */
function defineViolationCondition(
  syntax: string,
  description: string,
  property: SafetyProperty | undefined,
): ConditionDefinition {
  const findEvidence: ConditionDefinition['findEvidence'] = ({ traceSource, view }) => {
    const violation = traceSource?.violation(property);
    const atMs = violation && traceSource?.trace()[violation.frameIndex]?.atMs;
    return atMs !== undefined && atMs <= view.atMs ? violation?.text : undefined;
  };
  const check: Check = (context) => {
    if ((context.traceSource?.trace().length ?? 0) === 0) return 'no trace: only lessons record one';
    return findEvidence(context) === undefined ? 'no such violation' : undefined;
  };
  return { syntax, description, findEvidence, check, needsTrace: true };
}

/**
 * Defines a condition on the node whose id is the first number in the condition. The condition never holds while that
 * node is down.
 */
function defineNodeCondition(
  syntax: string,
  description: string,
  predicate: (raft: RaftState, argument: number) => boolean,
): ConditionDefinition {
  const check: Check = ({ view }, id, argument) => {
    const { state = 'stopped', status } = view.nodes.find((node) => node.id === id) ?? {};
    if (status === undefined || !isUp({ state })) return `n${id} down`;
    const { role, term, commit, config } = status.raft;
    if (predicate(status.raft, argument)) return undefined;
    return `n${id} ${role} in term ${term}, with commitIndex ${commit} and ${config.voters.length} voters`;
  };
  return { syntax, description, check };
}

/** Defines a condition on what a node has stored. A node that is down has no role, but it may well have that. */
function defineReadingCondition(...args: Parameters<typeof defineNodeCondition>): ConditionDefinition {
  return {
    ...defineNodeCondition(...args),
    findObstacle: ({ view }, id) =>
      view.nodes.some((node) => node.id === id && isUp(node) && node.status !== undefined) ? undefined : `n${id} down`,
  };
}

/** Defines a condition on the leader's configuration. */
function defineMembersCondition(
  syntax: string,
  description: string,
  predicate: (raft: RaftState, argument: number) => boolean,
): ConditionDefinition {
  const { check } = defineNodeCondition(syntax, description, predicate);
  return {
    syntax,
    description,
    needsStore: true,
    findObstacle: ({ view }) => (view.leader === 0 ? 'no leader' : undefined),
    check: (context, argument) =>
      context.view.leader === 0 ? 'no leader' : check(context, context.view.leader, argument, 0),
  };
}

/** Defines a condition that holds once a matching message has arrived. */
function defineMessageCondition(
  syntax: string,
  description: string,
  matches: (message: Message, id: number) => boolean,
): ConditionDefinition {
  const check: Check = ({ traceSource, view }, id) =>
    traceSource
      ?.trace()
      .some(({ atMs, received }) => atMs <= view.atMs && received.some((each) => matches(each, id))) === true
      ? undefined
      : 'no such message';
  return { syntax, description, check, needsTrace: true };
}

function findMissingNode({ view }: ConditionContext, nodeIds: readonly number[]): string | undefined {
  const missingId = nodeIds.find((id) => !view.nodes.some((node) => node.id === id));
  return missingId === undefined ? undefined : `no node n${missingId}`;
}

function findMissingRequest({ requests = [] }: ConditionContext): string | undefined {
  return requests.length === 0 ? 'no request' : undefined;
}

function findMissingWrite(context: ConditionContext): string | undefined {
  if (context.requests?.at(-1)?.write !== undefined) return undefined;
  return findMissingRequest(context) ?? 'that the last request is no write';
}

/** Only the last request looks for its entries, so an earlier write that had none by then may have met any fate. */
function findUntrackedWrite({ requests = [] }: ConditionContext): string | undefined {
  const openRequests = requests.slice(0, -1).filter(({ status }) => status === 'waiting' || status === 'unknown');
  const isUntracked = openRequests.some(({ write }) => write !== undefined && write.outcome === undefined);
  return isUntracked ? 'a write that was not seen in a log before the next request' : undefined;
}

function hasLostWrite({ requests = [] }: ConditionContext): boolean {
  return requests.some(({ write }) => write?.outcome === 'dropped');
}

function hasCommittedUnknownWrite({ requests = [] }: ConditionContext): boolean {
  return requests.some(({ status, write }) => status === 'unknown' && write?.outcome === 'committed');
}

function findHighestTerm({ nodes }: ObservedView): number {
  return Math.max(0, ...nodes.map(({ status }) => status?.raft.term ?? 0));
}

/**
 * Describes the latest election if it is a split vote: all running nodes have voted, and none of the candidates has a
 * majority.
 */
function findSplitVote({ view }: ConditionContext): string | undefined {
  const term = findHighestTerm(view);
  const voteCounts = new Map<number, number>();
  for (const { state, status } of view.nodes) {
    const vote = status?.raft.term === term ? status.raft.vote : 0;
    if (vote !== 0) voteCounts.set(vote, (voteCounts.get(vote) ?? 0) + 1);
    else if (state === 'running') return undefined;
  }
  if (voteCounts.size < 2 || Math.max(...voteCounts.values()) >= view.quorum) return undefined;
  return `the votes of term ${term} are split ${[...voteCounts.values()].join('–')}`;
}

/** Describes the first log entry in the trace that was overwritten by another entry. */
function findOverwritten({ traceSource, view }: ConditionContext): string | undefined {
  const trace = traceSource?.trace() ?? [];
  for (const [i, { atMs, servers }] of trace.entries()) {
    if (atMs > view.atMs) break;
    for (const [k, server] of servers.entries()) {
      const previousServer = trace[i - 1]?.servers[k];
      if (previousServer?.id !== server.id || previousServer.log === server.log) continue;
      const entry = previousServer.log.find(
        (oldEntry) => !isSameEntry(oldEntry, findEntry(server, oldEntry.index) ?? oldEntry),
      );
      if (entry !== undefined) {
        return `n${server.id} overwrote ${entry.command} of term ${entry.term} at index ${entry.index}`;
      }
    }
  }
  return undefined;
}

/** Describes two running nodes that are candidates in the same term. */
function findRivalCandidates({ view }: ConditionContext): string | undefined {
  const firstByTerm = new Map<number, number>();
  for (const { id, term } of listCandidates(view)) {
    const firstCandidate = firstByTerm.get(term);
    if (firstCandidate !== undefined) return `n${firstCandidate} and n${id} both ask for votes in term ${term}`;
    firstByTerm.set(term, id);
  }
  return undefined;
}

function defineRequestStatusCondition(syntax: RequestStatus, description: string): ConditionDefinition {
  return {
    syntax,
    description,
    needsStore: true,
    findObstacle: findMissingRequest,
    check: ({ requests }) =>
      requests?.at(-1)?.status === syntax ? undefined : (requests?.at(-1)?.status ?? 'no request'),
  };
}

/** The syntax and description of every condition. */
export const CONDITIONS: readonly Omit<ConditionDefinition, 'check' | 'findEvidence' | 'findObstacle'>[] = [
  ...DEFINITIONS,
  { syntax: 'x = 1', description: 'the leader has this value; add "on n1" to check n1' },
  { syntax: 'not leader n1', description: 'the condition after "not" does not hold' },
];

/** Parses a condition, and returns undefined if the text is not one. */
export function parseCondition(text: string): Condition | undefined {
  const [, key, value, nodeText = ''] = /^(\S+)\s+=\s+(.+?)(?:\s+on\s+(n?\d+))?$/.exec(text) ?? [];
  if (key !== undefined && value !== undefined) return createValueCondition(key, value, parseNodeId(nodeText) ?? 0);

  const negated = /^not\s+(?!not\s+[^\s=])/.test(text) ? parseCondition(text.slice(3).trim()) : undefined;
  if (negated !== undefined) {
    const texts = { text: `not ${negated.text}`, description: `it is not true that ${negated.description}` };
    return { ...negated, ...createCondition(texts, negated.findEvidence) };
  }

  // A definition's syntax is an example, which matches any text that differs from it only in its numbers.
  const normalizedText = text
    .split(/\s+/)
    .join(' ')
    .replace(/^leader (?=\d)/, 'leader n');
  const definition = DEFINITIONS.find(
    (each) => each.syntax.replaceAll(NUMBER_PATTERN, '1') === normalizedText.replaceAll(NUMBER_PATTERN, '1'),
  );
  if (definition === undefined) return undefined;

  const examples: readonly string[] = definition.syntax.match(NUMBER_PATTERN) ?? [];
  const numbers: readonly string[] = normalizedText.match(NUMBER_PATTERN) ?? [];
  const description = definition.description.replaceAll(
    NUMBER_PATTERN,
    (example) => numbers[examples.indexOf(example)] ?? example,
  );
  const [a = 0, b = 0, c = 0] = numbers.map(Number);
  const condition = createCondition(
    { text: normalizedText, description },
    (context) => definition.check(context, a, b, c),
    definition.findEvidence,
  );
  const nodeIds = Array.from(normalizedText.matchAll(/\bn(\d+)/g), ([, id]) => Number(id));
  const { syntax, needsTrace, needsStore } = definition;
  const findObstacle: Condition['findObstacle'] = (context) =>
    findMissingNode(context, nodeIds) ?? definition.findObstacle?.(context, a);
  return { ...condition, findObstacle, syntax, nodeIds, needsTrace, needsStore };
}

function createCondition(
  texts: Pick<Condition, 'text' | 'description'>,
  findMismatch: Condition['findMismatch'],
  findCustomEvidence?: ConditionDefinition['findEvidence'],
): Omit<Condition, 'syntax' | 'nodeIds' | 'findObstacle'> {
  const findEvidence =
    findCustomEvidence ?? ((context) => (findMismatch(context) === undefined ? texts.text : undefined));
  return { ...texts, findMismatch, findEvidence };
}

/** Lists the nodes that believe they are the leader, including frozen ones. */
function listLeaders({ nodes }: ObservedView): readonly number[] {
  return nodes.filter((node) => isUp(node) && node.status?.raft.role === 'leader').map(({ id }) => id);
}

function listCandidates({ nodes }: ObservedView): readonly { readonly id: number; readonly term: number }[] {
  return nodes.flatMap(({ id, state, status }) =>
    state === 'running' && status?.raft.role === 'candidate' ? [{ id, term: status.raft.term }] : [],
  );
}

/** Why a value cannot be read, or how it differs. Both are missing if the value is the expected one. */
interface ValueComparison {
  readonly obstacle?: string;
  readonly mismatch?: string;
}

/** @param node the node to check, or 0 for the leader */
function createValueCondition(key: string, value: string, node: number): Condition {
  const query = { keys: [textToLatin1(key)], needsWholeValues: true };
  const nodeIds = node === 0 ? [] : [node];
  const compare = ({ view: { nodes, leader }, readKeyspace }: ConditionContext): ValueComparison => {
    const id = node === 0 ? leader : node;
    if (id === 0) return { obstacle: 'no leader' };
    // A real node may have moved on, so the store is read at the revision that the view shows.
    const revision = nodes.find((each) => each.id === id)?.status?.revision;
    const page = revision === undefined ? undefined : readKeyspace(id, { ...query, revision });
    if (page === undefined) return { obstacle: `no readable store on n${id}` };
    const actualValue = page.values[0]?.text;
    if (actualValue === value) return {};
    return { mismatch: actualValue === undefined ? `no ${key} on n${id}` : `${key} = ${actualValue} on n${id}` };
  };
  const findMismatch: Condition['findMismatch'] = (context) => {
    const { obstacle, mismatch } = compare(context);
    return obstacle ?? mismatch;
  };
  const text = `${key} = ${value}${node === 0 ? '' : ` on n${node}`}`;
  const description = `${node === 0 ? 'the leader' : `n${node}`} has ${key} = ${value}`;
  return {
    ...createCondition({ text, description }, findMismatch),
    findObstacle: (context) => findMissingNode(context, nodeIds) ?? compare(context).obstacle,
    syntax: 'x = 1',
    value,
    read: { node, query },
    nodeIds,
  };
}

/**
 * Describes how the logs of the running nodes differ, or returns undefined if they are equal and fully applied. A node
 * that is starting has not reported its log yet. Equal last entries imply equal logs (Log Matching, Raft §5.3).
 */
function describeLogDifference(nodes: readonly ObservedNode[]): string | undefined {
  if (nodes.some(({ state }) => state === 'starting')) return 'a node that is still starting';
  const runningNodes = nodes.filter(({ state }) => state === 'running');
  const logEnds = runningNodes.map(({ id, status }) => {
    const { last = { index: 0, term: 0 }, applied = 0 } = status?.raft ?? {};
    return { id, end: `${last.index}@${last.term}, applied ${applied}`, isFullyApplied: applied === last.index };
  });
  const isEqual = logEnds.every(({ end, isFullyApplied }) => isFullyApplied && end === logEnds[0]?.end);
  return isEqual ? undefined : logEnds.map(({ id, end }) => `n${id} ${end}`).join('; ');
}
