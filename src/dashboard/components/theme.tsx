/**
 * Colours, and the small components that all panels share. Every meaning is shown by a symbol or a word, and colour
 * only repeats it, so nothing is lost with `NO_COLOR`. All colours can be read on a light and on a dark background.
 */

import { Box, type BoxProps, Spacer, Text, type TextProps } from 'ink';
import { Children, type ReactNode } from 'react';
import type { NodeSummary, DashboardState } from '../state/dashboard-state.ts';
import type { Tone } from '../state/event-text.ts';
import type { Size } from '../terminal/layout.ts';
import { prepareForInk } from '../terminal/text.ts';

/** The props of a component that is given a width and chooses its own height. */
export type FixedWidthProps = Readonly<{ dashboard: DashboardState; width: number }>;
/** The props of a component that is given both a width and a height. */
export type FixedSizeProps = FixedWidthProps & Size;

const TONE_COLORS: Readonly<Record<Tone, string | undefined>> = {
  plain: undefined,
  muted: 'ansi256(244)',
  good: 'green',
  warning: 'ansi256(172)',
  bad: 'red',
  action: 'cyan',
};

/** The colours of terms repeat in the order blue, ochre, green, violet, teal and pink. */
const TERM_BACKGROUND_COLORS = [25, 94, 29, 97, 24, 125];
const TERM_TEXT_COLORS = [33, 172, 35, 135, 37, 169];

export const ROLE_STYLES: Readonly<Record<NodeSummary['role'], { symbol: string; name: string; tone: Tone }>> = {
  leader: { symbol: '★', name: 'LEADER', tone: 'good' },
  candidate: { symbol: '◆', name: 'candidate', tone: 'warning' },
  preCandidate: { symbol: '◇', name: 'pre-vote', tone: 'warning' },
  follower: { symbol: '○', name: 'follower', tone: 'plain' },
  learner: { symbol: '△', name: 'learner', tone: 'plain' },
  starting: { symbol: '◌', name: 'starting', tone: 'warning' },
  refused: { symbol: '⊘', name: 'refused', tone: 'bad' },
  waiting: { symbol: '◌', name: 'waiting', tone: 'warning' },
  joining: { symbol: '+', name: 'joining', tone: 'warning' },
  gone: { symbol: '-', name: 'gone', tone: 'muted' },
  unknown: { symbol: '?', name: 'unknown', tone: 'bad' },
  down: { symbol: '×', name: 'down', tone: 'bad' },
};

type SpanProps = TextProps & { readonly tone?: Tone };

/** Draws text in the colour of a tone. Unless it is nested in other text, it takes one line and never wraps. */
export function Span({ tone = 'plain', children, ...props }: SpanProps): ReactNode {
  const color = TONE_COLORS[tone];
  const content = Children.map(children, (child) => (typeof child === 'string' ? prepareForInk(child) : child));
  return <Text wrap="truncate" {...(color === undefined ? {} : { color })} {...props} children={content} />;
}

/** Text of minor importance, such as a label. */
export function Muted({ children }: TextProps): ReactNode {
  return <Span tone="muted">{children}</Span>;
}

/**
 * Returns the style of a Raft term. The term's colour is the background colour if `isFilled` is true, and otherwise the
 * text colour.
 */
export function getTermStyle(term: number, isFilled: boolean): TextProps {
  const palette = isFilled ? TERM_BACKGROUND_COLORS : TERM_TEXT_COLORS;
  const color = `ansi256(${palette.at((term - 1) % TERM_BACKGROUND_COLORS.length)})`;
  return isFilled ? { color: 'ansi256(231)', backgroundColor: color } : { color };
}

/** One line with its first child on the left and its second on the right. */
export function SpaceBetween({ children }: { readonly children: readonly [ReactNode, ReactNode] }): ReactNode {
  return (
    <Box flexShrink={0} justifyContent="space-between">
      {children[0]}
      <Box flexShrink={0}>{children[1]}</Box>
    </Box>
  );
}

/** Highlights a key to press, or text that concerns the user's own input. */
export function Accent({ children }: TextProps): ReactNode {
  return (
    <Span tone="action" bold>
      {children}
    </Span>
  );
}

export function Lines({ lines, ...style }: SpanProps & { readonly lines: readonly string[] }): ReactNode {
  return lines.map((line, row) => (
    <Span key={row} {...style}>
      {line}
    </Span>
  ));
}

interface PanelProps extends BoxProps {
  readonly title: string;
  readonly note?: ReactNode;
  readonly tone?: Tone;
  readonly children: ReactNode;
}

/** A box with a border. Its title and its note are drawn in the top border. */
export function Panel({ title, note, tone = 'muted', children, ...box }: PanelProps): ReactNode {
  return (
    <Box
      flexDirection="column"
      flexShrink={0}
      borderStyle="round"
      borderColor={TONE_COLORS[tone]}
      paddingX={1}
      {...box}
    >
      <Box marginTop={-1} flexShrink={0}>
        <Span bold> {title} </Span>
        <Spacer />
        {note !== undefined && <Span> {note} </Span>}
      </Box>
      {children}
    </Box>
  );
}
