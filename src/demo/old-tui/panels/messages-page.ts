/** The messages between nodes, one line each, the next to arrive first; and the details of one message. */
import type { MessageView } from '../../../sim/time-travel/view.ts';
import { behind, type Line, type Part } from '../look.ts';
import type { ScreenView } from '../model.ts';
import { NO_MESSAGES } from '../real-time.ts';
import { fit, wrap } from '../text.ts';
import type { State } from '../state.ts';
import type { Area, Panel } from './format.ts';

const NODE_CELLS = 6;
const WHAT_CELLS = 20;
const NAME_CELLS = 14;
const VALUE_CELLS = 9;
const SENTENCE_LINES_MAX = 6;
const NONE = 'No message is in flight. Press . to step one turn of a node, or > for the next event.';

/** The message that is selected or open; undefined if it is no longer in flight. */
export function selectedMessage(
  { openMessage: read, messageIndex }: Pick<State, 'messageIndex' | 'openMessage'>,
  view: ScreenView,
): MessageView | undefined {
  const messages = view.time?.messages ?? [];
  if (read === undefined) return messages[Math.min(messageIndex, messages.length - 1)];
  const isRead = ({ from, to, what, atMs }: MessageView): boolean =>
    from === read.from && to === read.to && what === read.what && (atMs ?? read.atMs) === (read.atMs ?? atMs);
  return messages.find(isRead);
}

/** The page: all messages in flight, or the open one. */
export function messagesPage({ state, view, cells }: Area): Panel {
  const selected = selectedMessage(state, view);
  if (state.openMessage !== undefined) return readingPage(state.openMessage, selected, view, cells);
  const title = 'Messages';
  if (selected === undefined)
    return { title, note: [], lines: sentence(view.time === undefined ? NO_MESSAGES : NONE, cells) };
  const head = ` ${'from'.padEnd(NODE_CELLS)}${'to'.padEnd(NODE_CELLS)}${'says'.padEnd(WHAT_CELLS)}arrives`;
  const lines = (view.time?.messages ?? []).map((message): Line => {
    const isSelected = message === selected;
    const link = `n${message.from}`.padEnd(NODE_CELLS) + `n${message.to}`.padEnd(NODE_CELLS);
    return [
      [`${isSelected ? '›' : ' '}${link}`, isSelected ? 'accent' : 'plain'],
      `${fit(message.what, WHAT_CELLS - 1)} `,
      arrivalPart(message, view),
    ];
  });
  return { title, note: [['Enter reads one', 'dim']], lines: [[[head, 'dim']], ...lines] };
}

/** @param now the same message in the present view; undefined if it is no longer in flight */
function readingPage(
  message: MessageView,
  now: MessageView | undefined,
  view: ScreenView,
  cells: number,
): Panel {
  const fields = message.fields.flatMap(([name, value, meaning]): readonly Line[] =>
    value.length < VALUE_CELLS
      ? [[label(name), [value.padEnd(VALUE_CELLS), 'bold'], [meaning, 'dim']]]
      : behind([label(name)], wrap(value, cells - NAME_CELLS - 1, SENTENCE_LINES_MAX), 'bold'),
  );
  const gone = 'it has arrived, or was lost';
  return {
    title: `n${message.from} → n${message.to}: ${message.what}`,
    note: [['Esc all messages', 'dim']],
    lines: [
      ...sentence(message.name, cells),
      ...fields,
      [label('arrives'), now === undefined ? gone : arrivalPart(now, view)],
    ],
  };
}

function label(name: string): Part {
  return [` ${name.padEnd(NAME_CELLS - 1)}`, 'dim'];
}

function arrivalPart({ atMs }: MessageView, view: ScreenView): Part {
  if (atMs === undefined) return ['HELD BACK', 'warn'];
  return `in ${Math.max(0, atMs - view.atMs).toFixed(1)} ms`;
}

function sentence(text: string, cells: number): readonly Line[] {
  return behind([' '], wrap(text, cells - 2, SENTENCE_LINES_MAX));
}
