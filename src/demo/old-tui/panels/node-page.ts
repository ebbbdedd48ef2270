/** One node in the terms of Figure 2 of the Raft paper: persistent and volatile state, and the effect of a crash. */
import type { NodeStatus } from '../../../cluster/view.ts';
import type { Line, Part } from '../look.ts';
import { fit, wrap } from '../text.ts';
import { duration, marksOf, nodeIn, nodeName, roleOf, shareBar, type Area, type Panel } from './format.ts';

const SECTION_CELLS = 13;
const NAME_CELLS = 12;
const VALUE_CELLS = 13;
const BAR_CELLS = 6;
const SENTENCE_LINES_MAX = 4;

type Status = Required<NodeStatus>;

/** A line: the name in the paper, the value, and its meaning in plain words. */
type Fact = readonly [name: string, value: Part, meaning: string];

/** The page of the selected node. */
export function nodePage({ state, view, cells }: Area): Panel {
  const node = nodeIn(view, state.selected);
  const status = node?.status;
  if (node === undefined || status === undefined)
    return { title: `n${state.selected}`, note: [], lines: [[' No status yet']] };
  const isUp = node.state === 'running' || node.state === 'frozen';
  const sentences = (texts: readonly string[]): readonly Line[] =>
    texts.flatMap((text) => wrap(text, cells - SECTION_CELLS - 1, SENTENCE_LINES_MAX)).map((text) => [text]);
  const nothing = `nothing: it is ${node.state}${node.reason === '' ? '' : `, ${node.reason}`}`;
  const sections: readonly (readonly [name: string, lines: readonly Line[]])[] = [
    ['wrong', sentences(isUp ? status.problems : [])],
    ['on disk', diskFacts(status, isUp).map(factLine)],
    ['in memory', isUp ? memoryFacts(status).map(factLine) : sentences([nothing])],
    ['leader only', isUp && status.raft.role === 'leader' ? followerFacts(status.raft).map(factLine) : []],
    [isUp ? 'a crash now' : 'a restart', sentences(crashSentences(status, isUp))],
    ['its log', logFacts(status).map(factLine)],
  ];
  // A wide screen has room for blank lines.
  const gap: readonly Line[] = cells >= 98 ? [[]] : [];
  const marks = marksOf(node, nodeIn(view, view.leader));
  return {
    title: `n${node.id} ${roleOf(node)[0]}`,
    note: [...marks.flatMap((mark): Line => [mark, ', ']), ['Figure 2 of the paper', 'dim']],
    lines: sections
      .filter(([, lines]) => lines.length > 0)
      .flatMap(([name, lines], section) => [
        ...(section === 0 ? [] : gap),
        ...lines.map((line, i): Line => [
          [` ${(i === 0 ? name : '').padEnd(SECTION_CELLS - 1)}`, 'bold'],
          ...line,
        ]),
      ]),
  };
}

function factLine([name, value, meaning]: Fact): Line {
  const [text, style] = typeof value === 'string' ? ([value, 'plain'] as const) : value;
  return [name.padEnd(NAME_CELLS), [fit(text, VALUE_CELLS - 1), style], ' ', [meaning, 'dim']];
}

/** The meaning of a value, or a warning that it is not durable. */
function meaningOf(isDurable: boolean, text: string): string {
  return isDurable ? text : 'NOT ON DISK YET';
}

/** The persistent state. Values that a crash would lose are marked. */
function diskFacts({ raft, local }: Status, isUp: boolean): readonly Fact[] {
  const { hardState } = local;
  const { term, vote } = isUp ? raft : hardState;
  const last = isUp ? raft.last.index : raft.durable;
  const isSame = term === hardState.term;
  return [
    ['currentTerm', [String(term), { term }], meaningOf(isSame, 'latest term seen')],
    ['votedFor', nodeName(vote), meaningOf(isSame && vote === hardState.vote, 'its vote in that term')],
    ['log[]', rangeText(raft.first, last), meaningOf(last <= raft.durable, 'its entries, see below')],
  ];
}

function memoryFacts({ raft, local }: Status): readonly Fact[] {
  const { role, leader, commit, applied } = raft;
  const { timerMs, timerTotalMs } = local;
  const bar = shareBar(timerMs / timerTotalMs, BAR_CELLS);
  const leads = role === 'leader';
  return [
    ['commitIndex', String(commit), 'committed up to here'],
    ['lastApplied', String(applied), 'applied up to here'],
    [
      'leader',
      nodeName(leader),
      leads ? 'itself' : leader === 0 ? 'it knows of none' : 'it follows this node',
    ],
    ['timer', `${bar} ${duration(timerMs)}`, leads ? 'then it sends heartbeats' : 'then it asks for votes'],
  ];
}

function followerFacts({ peers, last }: Status['raft']): readonly Fact[] {
  if (peers.length === 0) return [['nextIndex[]', '-', 'it has no followers']];
  return [
    ['follower', ['nextIndex[]', 'dim'], 'matchIndex[]: stored'],
    ...peers.map(({ id, next, match, mode }): Fact => {
      const missing = match >= last.index ? 'everything' : `${last.index - match} missing`;
      return [nodeName(id), String(next), `${match}: ${mode === 'snapshot' ? 'gets a snapshot' : missing}`];
    }),
  ];
}

/** The state that a restart would find, in sentences. */
function crashSentences(status: Status, isUp: boolean): readonly string[] {
  const { role, term, vote, first, last, durable, applied } = status.raft;
  const kept = status.local.hardState;
  const keptVote = kept.vote === 0 ? 'no vote' : `its vote for n${kept.vote}`;
  const isBehind = term !== kept.term || vote !== kept.vote;
  const lost = [
    ...(isBehind ? ['its newest vote'] : []),
    ...(last.index > durable ? [`log ${rangeText(durable + 1, last.index)}`] : []),
    ...(role === 'leader' ? ['its leadership'] : []),
  ];
  const known = Math.min(applied, Math.max(kept.commit, status.snapshotIndex));
  const later = applied > known ? ', and applies the others once it learns the commit index' : '';
  return [
    `${isUp ? 'leaves' : 'finds'} term ${kept.term}, ${keptVote}, log ${rangeText(first, durable)}`,
    ...(isUp ? [`loses ${lost.length === 0 ? 'nothing else' : lost.join(', ')}`] : []),
    `begins with the keys as of entry ${known}${later}`,
  ];
}

/** The newest entries first. */
function logFacts({ raft, local }: Status): readonly Fact[] {
  return local.log.toReversed().map(({ index, term, summary }): Fact => {
    const isCommitted = index <= raft.commit;
    const note = index > raft.durable ? ', NOT ON DISK YET' : isCommitted ? '' : ', not committed';
    return [String(index), [isCommitted ? `[${term}]` : `(${term})`, { term }], summary + note];
  });
}

function rangeText(first: number, last: number): string {
  if (last < first) return 'empty';
  return first === last ? String(first) : `${first}-${last}`;
}
