/** The notes that a screen of every size shows: the newest answer, and the problems that nodes report. */
import { behind, type Line, type Styled } from '../look.ts';
import type { ClientResult, ScreenView } from '../model.ts';
import type { State } from '../state.ts';
import { clip, width, wrap } from '../text.ts';
import { duration, nodeIn } from './format.ts';
import { VERDICTS } from './lower.ts';

/** Cells of a line that are not for text: the mark before it, and one free cell. */
const BESIDE_CELLS = 4;
/** Wrapping may leave this much of a line empty. */
const WORD_CELLS = 12;

/** The newest answer and the first problem, in at most `rows` lines; none without either. */
export function noteLines(
  { results, isAnswerNew, view, history }: Pick<State, 'results' | 'isAnswerNew' | 'view' | 'history'>,
  room: { readonly cells: number; readonly rows: number },
): readonly Line[] {
  const cells = room.cells - BESIDE_CELLS;
  const marked = ([sign, style]: Styled, text: string, rows: number): readonly Line[] =>
    behind([[` ${sign} `, style]], wrap(text, cells, rows));
  const [problem, ...others] = [...contradictionsOf(history), ...problemsOf(view)];
  const lines: Line[] = [];
  const result = isAnswerNew ? results[0] : undefined;
  if (result !== undefined) {
    const rows = Math.max(1, problem === undefined ? room.rows : room.rows - 1);
    const [asked, outcome] = answerText(result, view);
    // A long value must leave space for the outcome.
    const askedCells = Math.max(WORD_CELLS, rows * (cells - WORD_CELLS) - width(outcome));
    lines.push(...marked(VERDICTS[result.verdict], clip(asked, askedCells) + outcome, rows));
  }
  if (problem !== undefined && lines.length < room.rows) {
    const more = others.length === 0 ? '' : ` (and ${others.length} more: Enter lists a node's problems)`;
    lines.push(...marked(['!', 'bad'], problem + more, room.rows - lines.length));
  }
  return lines;
}

/** `color = red` and `: 3 of 5 nodes have it (51ms)`. */
function answerText(
  { request, verdict, answer, fate, written, tookMs }: ClientResult,
  view: ScreenView | undefined,
): readonly [asked: string, outcome: string] {
  const took = duration(tookMs);
  if (verdict === 'waiting')
    return [
      request,
      `: no answer yet${view?.time?.isRunning === false ? ', time is stopped' : ` (${took})`}`,
    ];
  // The fate of a write says more than the error.
  if (verdict !== 'ok')
    return [request, `: ${verdict} (${took})${fate === undefined ? `: ${answer}` : `, now ${fate.text}`}`];
  if (written === undefined) return [request, `: ${answer} (${took})`];
  return [written.what, `: ${copiesText(written.index, view) ?? 'a majority has it'} (${took})`];
}

/**
 * How many nodes have the entry; undefined until the leader reports it as committed. A new leader does not know the progress of the
 * others yet, so their own commit indexes count, too.
 */
export function copiesText(index: number, view: ScreenView | undefined): string | undefined {
  const leader = view && nodeIn(view, view.leader)?.status;
  if (leader === undefined || leader.raft.commit < index) return undefined;
  const known = leader.raft.peers.filter(({ match }) => match >= index).map(({ id }) => id);
  const own = (view?.nodes ?? [])
    .filter(({ status }) => (status?.raft.commit ?? 0) >= index)
    .map(({ id }) => id);
  const holders = new Set([...known, ...own]);
  const count = leader.members.filter(({ id }) => holders.has(id)).length;
  return `${count} of ${leader.members.length} nodes have it`;
}

/** Contradictory answers to clients. They matter more than any problem of a node. */
function contradictionsOf({ contradiction }: State['history']): readonly string[] {
  return contradiction === undefined
    ? []
    : [`A promise to clients was broken: ${contradiction.lines.join(', then ')}`];
}

/** The problems of all running nodes. One that several nodes report, such as a stopped peer, is listed once. */
function problemsOf(view: ScreenView | undefined): readonly string[] {
  const sentences = (view?.nodes ?? []).flatMap(({ id, state, status }) =>
    (state === 'running' ? (status?.problems ?? []) : [])
      .map((problem) => problem.replace(/^It /, `n${id} `))
      .map((problem) => (/^n\d+ /.test(problem) ? problem : `n${id}: ${problem}`)),
  );
  return [...new Set(sentences)];
}
