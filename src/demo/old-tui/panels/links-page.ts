/** The network as a matrix: a line for each sender, a column for each receiver. Below it, the selected link in words. */
import type { LinkView } from '../../../cluster/view.ts';
import { behind, type Line, type Styled } from '../look.ts';
import type { ScreenView } from '../model.ts';
import type { State } from '../state.ts';
import { fit, wrap } from '../text.ts';
import { duration, type Area, type Panel } from './format.ts';

const HEAD_CELLS = 10;
const LINK_CELLS_MAX = 10;
const SENTENCE_LINES_MAX = 3;

/** One direction between two nodes. */
export interface ShownLink {
  readonly from: number;
  readonly to: number;
}

/** The selected link: at first, the first one of the selected node. */
export function linkOf(
  { selected, linkTo }: Pick<State, 'selected' | 'linkTo'>,
  view: ScreenView,
): ShownLink {
  const ids = view.nodes.map(({ id }) => id);
  const to = ids.includes(linkTo) ? linkTo : ids.find((id) => id !== selected);
  return { from: selected, to: to ?? selected };
}

/** The page, with the link that is selected. */
export function linksPage({ state, view, cells }: Area): Panel {
  const { nodes } = view;
  const selected = linkOf(state, view);
  const each = Math.min(LINK_CELLS_MAX, Math.floor((cells - HEAD_CELLS) / nodes.length));
  const rows = nodes.map(({ id: from }): Line => {
    const isRow = from === selected.from;
    const links = nodes.flatMap(({ id: to }): Line => {
      const [word, style] = wordOf(view, { from, to });
      const isSelected = isRow && to === selected.to;
      return [
        [isSelected ? '›' : ' ', 'accent'],
        [fit(word, each - 1), isSelected ? 'inverse' : style],
      ];
    });
    return [[` from n${from}`.padEnd(HEAD_CELLS), isRow ? 'accent' : 'plain'], ...links];
  });
  return {
    title: 'Links',
    note: [['each has two directions', 'dim']],
    lines: [
      [[' '.repeat(HEAD_CELLS) + nodes.map(({ id }) => fit(` to n${id}`, each)).join(''), 'dim']],
      ...rows,
      [],
      ...sentencesOf(view, selected).flatMap((text) =>
        behind([' '], wrap(text, cells - 2, SENTENCE_LINES_MAX)),
      ),
    ],
  };
}

function faultsOf({ links }: ScreenView, { from, to }: ShownLink): LinkView | undefined {
  return links.find((link) => link.from === from && link.to === to);
}

/** `up`, `cut`, `+40ms`, `-50%`. */
function wordOf(view: ScreenView, link: ShownLink): Styled {
  if (link.from === link.to) return ['·', 'dim'];
  const faults = faultsOf(view, link);
  if (faults === undefined) return ['up', 'good'];
  if (faults.blocked) return ['cut', 'bad'];
  const parts = [
    ...(faults.delayMs > 0 ? [`+${duration(faults.delayMs)}`] : []),
    ...(faults.loss > 0 ? [`-${Math.round(100 * faults.loss)}%`] : []),
  ];
  return [parts.join(' '), 'warn'];
}

/** The faults of the selected link, and their effect together with those of the way back. */
function sentencesOf(view: ScreenView, { from, to }: ShownLink): readonly string[] {
  if (from === to) return [`n${from} needs no link to itself: arrow keys lead to another one.`];
  const there = faultsOf(view, { from, to });
  const back = faultsOf(view, { from: to, to: from });
  const isCut = there?.blocked === true;
  const isCutBack = back?.blocked === true;
  const first = `n${from} to n${to}: ${stateText(there)}.`;
  if (isCut && isCutBack) return [first, 'So is the way back: neither reaches the other.'];
  if (isCut) return [first, `n${to} still reaches n${from}: a one-way cut is the hardest fault to notice.`];
  return isCutBack
    ? [first, `The way back is cut: n${from} reaches n${to}, but gets nothing from it.`]
    : [first];
}

function stateText(link: LinkView | undefined): string {
  if (link === undefined) return 'every message arrives';
  if (link.blocked) return 'cut, no message arrives';
  const lost = link.loss > 0 ? [`${Math.round(100 * link.loss)} of 100 messages are lost`] : [];
  const late = link.delayMs > 0 ? [`each message takes ${duration(link.delayMs)} more`] : [];
  return [...lost, ...late].join(', ');
}
