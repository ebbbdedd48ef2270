/** The user's requests and their replies: the verdict over all of them, then each one in full. */
import { behind, lineWidth, type Line } from '../look.ts';
import type { ClientResult, ScreenHistory, ScreenView } from '../model.ts';
import { fitRight, wrap } from '../text.ts';
import { nodeName, seconds, type Area, type Panel } from './format.ts';
import { historyNote, loadLines, VERDICTS } from './lower.ts';
import { copiesText } from './notes.ts';

const TIME_CELLS = 8;
const TEXT_LINES_MAX = 8;

/** The page of all requests, the newest first. */
export function clientsPage({ state, view, cells }: Area): Panel {
  const { results, workload, history } = state;
  const style = history.contradiction === undefined ? 'dim' : 'bad';
  return {
    title: 'Clients',
    note: historyNote(history),
    lines: [
      ...judgementOf(history).flatMap((text) => behind([' '], wrap(text, cells - 2, TEXT_LINES_MAX), style)),
      ...loadLines(workload),
      results.length === 0
        ? [[' No requests yet: w writes, e reads', 'dim']]
        : [[`   ${timesText('sent', 'answered')}by`, 'dim']],
      ...results.flatMap((result) => requestLines(result, view, cells)),
    ],
  };
}

/** The verdict in sentences. */
function judgementOf({ answerCount, contradiction, unsure }: ScreenHistory): readonly string[] {
  if (contradiction !== undefined) {
    const { lines, reason } = contradiction;
    return [
      'No linearizable store answers like this:',
      ...lines.map((line, i) => `#${i + 1} ${line}`),
      reason,
    ];
  }
  if (answerCount === 0) return [];
  const others = 'other programs write there too, or too many requests overlap';
  return [
    'Linearizable: one order of all requests explains every answer',
    ...(unsure.length === 0 ? [] : [`Not checked: ${unsure.join(', ')}; ${others}`]),
  ];
}

function requestLines(result: ClientResult, view: ScreenView, cells: number): readonly Line[] {
  const { verdict, askedAtMs, tookMs, node, fate } = result;
  const [sign, style] = VERDICTS[verdict];
  const hasAnswer = verdict === 'ok' || verdict === 'refused';
  const times = timesText(seconds(askedAtMs), hasAnswer ? seconds(askedAtMs + tookMs) : '-');
  const head: Line = [[` ${sign} `, style], times + nodeName(node).padEnd(4)];
  const wrapped = (text: string): readonly string[] => wrap(text, cells - lineWidth(head), TEXT_LINES_MAX);
  return [
    ...behind(head, wrapped(textOf(result, view))),
    ...(fate === undefined
      ? []
      : behind([' '.repeat(lineWidth(head))], wrapped(`Now: ${fate.text}`), 'bold')),
  ];
}

function timesText(sent: string, answered: string): string {
  return `${fitRight(sent, TIME_CELLS)} ${fitRight(answered, TIME_CELLS)}  `;
}

function textOf({ request, verdict, answer, written }: ClientResult, view: ScreenView): string {
  if (verdict === 'waiting') return `${request}: no answer yet`;
  if (verdict !== 'ok') return `${request}: ${verdict}: ${answer}`;
  if (written === undefined) return `${request}: ${answer}`;
  const copies = copiesText(written.index, view);
  return `${request}: ok${copies === undefined ? '' : `, ${copies}`}`;
}
