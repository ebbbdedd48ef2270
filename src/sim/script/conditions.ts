/** The conditions that scripts, the prompt and lessons can expect or wait for. Pure functions of the view of a cluster. */
import type { NodeView } from '../../cluster/view.ts';
import type { ShownView } from '../time-travel/view.ts';
import type { HistoryVerdict } from '../linearizability/client-history.ts';
import { nodeOf } from '../engine/selectors.ts';
import type { Promises } from './promises.ts';
import { type FollowedWrite, fateText, holdersOf } from './write-fate.ts';

/** The state of a client's request. `unknown`: it may or may not have taken effect. */
export type ConditionResult = 'waiting' | 'ok' | 'refused' | 'unknown';

/** A condition on a cluster. */
export interface Condition {
  /** The text that can be typed. */
  readonly text: string;
  /** The condition in plain words: `n1 leads`. */
  readonly says: string;
  /** @returns the actual state in a few words; undefined when the condition holds */
  readonly mismatch: (situation: Situation) => string | undefined;
  /** The facts that prove the condition, or else its own text. Undefined while it does not hold. */
  readonly evidence: (situation: Situation) => string | undefined;
}

/** The state that conditions are checked against. */
export interface Situation {
  readonly view: ShownView;
  /** The result of the last request; undefined before the first. */
  readonly verdict?: ConditionResult | undefined;
  /** The last write, with its fate in the logs. */
  readonly write?: FollowedWrite | undefined;
  /** Acknowledged writes and committed entries. */
  readonly promises: Pick<Promises, 'lostWrite' | 'lostEntry'>;
  /** Checks all replies so far. */
  readonly history: () => HistoryVerdict;
}

/** `count`: the number at the end of the typed condition. */
type Check = (situation: Situation, count: number) => string | undefined;

interface Form {
  readonly form: string;
  readonly says: string;
  readonly check: Check;
  /** See {@link Condition.evidence}. Default: the condition itself. */
  readonly fact?: (situation: Situation) => string | undefined;
}

const FORMS: readonly Form[] = [
  {
    form: 'leader',
    says: 'a node leads',
    check: ({ view }) => (view.leader === 0 ? 'no leader' : undefined),
  },
  {
    form: 'leader n1',
    says: 'n1 leads',
    check: ({ view: { leader } }, node) =>
      leader === node ? undefined : leader === 0 ? 'no leader' : `leader n${leader}`,
  },
  {
    form: 'candidate',
    says: 'a node asks for votes',
    check: ({ view }) => (candidatesOf(view).length > 0 ? undefined : 'no candidate'),
  },
  {
    form: 'no leader',
    says: 'no node leads',
    check: ({ view: { leader } }) => (leader === 0 ? undefined : `leader n${leader}`),
  },
  {
    form: 'two leaders',
    says: 'two nodes believe that they lead',
    check({ view }) {
      const leaders = leadersOf(view);
      if (leaders.length > 1) return undefined;
      return leaders.length === 0 ? 'no leader' : `only n${leaders.join(' ')}`;
    },
  },
  proven('two leaders in one term', 'a term has two leaders', 'no such term', ({ view }) => {
    const [term, [a, b]] = sharedTerm(view, leadersOf(view));
    return a === undefined ? undefined : `n${a} and n${b} both lead term ${term}`;
  }),
  proven('two candidates in one term', 'two nodes ask for votes in one term', 'no such term', ({ view }) => {
    const [term, [a, b]] = sharedTerm(view, candidatesOf(view));
    return a === undefined ? undefined : `n${a} and n${b} both ask for votes in term ${term}`;
  }),
  {
    form: 'committed 9',
    says: 'the log is committed up to 9',
    check({ view }, wanted) {
      const index = Math.max(0, ...view.nodes.map(({ status }) => status?.raft.commit ?? 0));
      return index >= wanted ? undefined : `committed ${index}`;
    },
  },
  {
    form: 'copies 3',
    says: '3 nodes have the last write',
    check({ view, write }, wanted) {
      const count = write === undefined ? 0 : holdersOf(write, view.nodes).length;
      return count === wanted ? undefined : `copies ${count}`;
    },
  },
  {
    form: 'lost',
    says: 'the last write is in no log any more',
    check({ write }) {
      if (write?.fate === undefined) return 'no write in any log';
      const { fate } = write;
      if (fate.kind === 'dropped') return undefined;
      return fate.kind === 'overruled' ? 'a node still has it' : `the last write is ${fateText(fate)}`;
    },
  },
  {
    form: 'equal',
    says: 'all running nodes have the same log',
    check: ({ view }) => difference(view.nodes.filter(({ state }) => state === 'running')),
  },
  {
    form: 'divided',
    says: 'all nodes run, and no group has a majority',
    check({ view }) {
      const down = view.nodes.find(({ state }) => state !== 'running');
      if (down !== undefined) return `n${down.id} ${down.state}`;
      const largest = Math.max(...groupSizes(view));
      return largest < view.quorum ? undefined : `${largest} nodes that reach each other`;
    },
  },
  {
    form: 'history',
    says: 'all answers are linearizable',
    check: ({ history }) => contradictionIn(history()),
  },
  proven('broken promise', 'a promise to a client is broken', 'every promise is kept', (situation) => {
    const { view, promises, history } = situation;
    const lost = promises.lostWrite(view);
    if (lost === undefined) return contradictionIn(history());
    return `a client was told that ${lost.what} is safe, and ${leaderText(view)}, lacks it`;
  }),
  proven(
    'confirmed entry lost',
    'a leader lacks a committed entry',
    'no leader lacks one',
    ({ view, promises }) => {
      const lost = promises.lostEntry(view);
      if (lost === undefined) return undefined;
      return `${lost.what} (entry ${lost.index}) was confirmed, and ${leaderText(view)}, lacks it`;
    },
  ),
  answered('ok', 'the last request was done'),
  answered('refused', 'the last request was refused'),
  answered('unknown', 'the last request ended as "unknown"'),
  answered('waiting', 'the last request has no answer yet'),
];

/** A condition that holds while there is such a fact. @param otherwise the mismatch without one */
function proven(form: string, says: string, otherwise: string, fact: NonNullable<Form['fact']>): Form {
  return { form, says, fact, check: (situation) => (fact(situation) === undefined ? otherwise : undefined) };
}

/** `n2, leader of term 3`. */
function leaderText({ leader, term }: ShownView): string {
  return `n${leader}, leader of term ${term}`;
}

/** The first term that two of these nodes share, with both nodes; no nodes if there is none. */
function sharedTerm(
  { nodes }: ShownView,
  ids: readonly number[],
): readonly [term: number, ids: readonly number[]] {
  const terms = new Map<number, number>();
  for (const { id, status } of nodes) {
    if (status === undefined || !ids.includes(id)) continue;
    const { term } = status.raft;
    const other = terms.get(term);
    if (other !== undefined) return [term, [other, id]];
    terms.set(term, id);
  }
  return [0, []];
}

function answered(form: ConditionResult, says: string): Form {
  return { form, says, check: ({ verdict }) => (verdict === form ? undefined : (verdict ?? 'no request')) };
}

/** The form of every condition, with its meaning. */
export const CONDITIONS: readonly { readonly form: string; readonly says: string }[] = [
  ...FORMS,
  { form: 'color = red', says: 'the leader has this value; add "on n1" to check n1' },
];

/** Parses a condition. @returns undefined for anything else */
export function parseCondition(text: string): Condition | undefined {
  const [, key, value, on = ''] = /^(\S+)\s+=\s+(.+?)(?:\s+on\s+(n?\d+))?$/.exec(text) ?? [];
  if (key !== undefined && value !== undefined) return valueAt(key, value, nodeOf(on) ?? 0);
  const words = text
    .split(/\s+/)
    .join(' ')
    .replace(/^leader (?=\d)/, 'leader n');
  const [count = ''] = /[1-9]\d{0,14}$/.exec(words) ?? [];
  const found = FORMS.find(({ form }) => (count === '' ? form : form.replace(/\d+$/, count)) === words);
  if (found === undefined) return undefined;
  const says = count === '' ? found.says : found.says.replace(/\d+/, count);
  return conditionOf({ text: words, says }, (situation) => found.check(situation, Number(count)), found.fact);
}

function conditionOf(
  words: Pick<Condition, 'text' | 'says'>,
  mismatch: Condition['mismatch'],
  fact?: Form['fact'],
): Condition {
  const evidence = fact ?? ((situation) => (mismatch(situation) === undefined ? words.text : undefined));
  return { ...words, mismatch, evidence };
}

/** The size of each group of nodes that can reach each other. */
function groupSizes({ nodes }: ShownView): readonly number[] {
  const sizes = new Map<string, number>();
  for (const { id, cut, group } of nodes) {
    const name = cut ? `n${id}` : group;
    sizes.set(name, (sizes.get(name) ?? 0) + 1);
  }
  return [...sizes.values()];
}

/** The contradiction, if any. Keys that could not be checked do not count. */
function contradictionIn({ contradiction }: HistoryVerdict): string | undefined {
  return contradiction?.lines.map(({ text }) => text).join(', then ');
}

/** The nodes that believe that they lead. A frozen leader still does. */
export function leadersOf({ nodes }: ShownView): readonly number[] {
  return nodes
    .filter(({ state, status }) => ['running', 'frozen'].includes(state) && status?.raft.role === 'leader')
    .map(({ id }) => id);
}

/** The running nodes that ask for votes. */
function candidatesOf({ nodes }: ShownView): readonly number[] {
  return nodes
    .filter(({ state, status }) => state === 'running' && status?.raft.role === 'candidate')
    .map(({ id }) => id);
}

/** @param node 0 for the leader */
function valueAt(key: string, value: string, node: number): Condition {
  // A node's status has only the latest keys, and cuts long values.
  const mismatch: Condition['mismatch'] = ({ view: { nodes, leader } }) => {
    const id = node === 0 ? leader : node;
    if (id === 0) return 'no leader';
    const status = nodes.find((each) => each.id === id)?.status;
    if (status === undefined) return `no data of n${id}`;
    const found = status.local.rows.find((row) => row.key === key)?.value;
    if (found === value) return undefined;
    return found === undefined ? `no ${key} on n${id}` : `${key} = ${found} on n${id}`;
  };
  const text = `${key} = ${value}${node === 0 ? '' : ` on n${node}`}`;
  return conditionOf(
    { text, says: `${node === 0 ? 'the leader' : `n${node}`} has ${key} = ${value}` },
    mismatch,
  );
}

/** How the logs differ; undefined if they are equal. Equal last entries mean equal logs (Log Matching, Raft §5.3). */
function difference(nodes: readonly NodeView[]): string | undefined {
  const ends = nodes.map(({ id, status }) => {
    const { last = { index: 0, term: 0 }, applied = 0 } = status?.raft ?? {};
    return { id, end: `${last.index}@${last.term}, applied ${applied}`, isDone: applied === last.index };
  });
  const isEqual = ends.every(({ end, isDone }) => isDone && end === ends[0]?.end);
  return isEqual ? undefined : ends.map(({ id, end }) => `n${id} ${end}`).join('; ');
}
