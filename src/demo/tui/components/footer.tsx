/** The lines at the bottom: a notice, the hotkeys, and the other keys or the line that is being typed. */
import { Box } from 'ink';
import type { ReactNode } from 'react';
import { type KeyAction, HOTKEYS, TIME_KEYS } from '../actions.ts';
import type { Controls } from '../snapshot.ts';
import { makePrintable, measureWidth, wrap } from '../text.ts';
import { Accent, Lines, Muted, type RowProps, Span, SpaceBetween } from './theme.tsx';

type Hint = Pick<KeyAction, 'key' | 'label'>;

const OTHER_KEYS: readonly Hint[] = [
  { key: '←→', label: 'node' },
  { key: 'Enter', label: 'details' },
  { key: ':', label: 'command' },
  { key: '/', label: 'filter' },
  { key: 'm', label: 'menu' },
  { key: 't', label: 'tour' },
  { key: '?', label: 'help' },
  { key: 'q', label: 'quit' },
];

export function countFooterRows({ snapshot, width }: RowProps): number {
  return wrapNotice(snapshot.controls, width).length + (snapshot.summary.time === undefined ? 2 : 3);
}

/** The footer. The hotkeys stay visible even while a notice or an input line is shown. */
export function Footer({ snapshot: { controls, selectedNodeId, summary }, width }: RowProps): ReactNode {
  const { input, notice } = controls;
  const { time } = summary;
  const gap = width >= 100 ? '    ' : '  ';
  const timeKeys = TIME_KEYS.map((hint) =>
    hint.key === ' ' ? { key: 'Space', label: time?.isRunning === true ? 'pause' : 'run  ' } : hint,
  );
  return (
    <Box flexDirection="column" flexShrink={0} paddingX={1}>
      <Lines lines={wrapNotice(controls, width)} tone={notice?.tone ?? 'plain'} bold />
      <SpaceBetween>
        {drawHints(HOTKEYS, gap)}
        <Span>
          <Muted>{width >= 100 ? 'target ' : 'on '}</Muted>
          <Accent>n{selectedNodeId}</Accent>
        </Span>
      </SpaceBetween>
      {time !== undefined && drawHints(timeKeys, gap)}
      {input === undefined ? drawHints(OTHER_KEYS, gap) : drawPrompt(input, width - 2)}
    </Box>
  );
}

function drawHints(hints: readonly Hint[], gap: string): ReactNode {
  return (
    <Span>
      {hints.map(({ key, label }, position) => (
        <Span key={key}>
          {position > 0 && gap}
          <Accent>{key}</Accent> {label}
        </Span>
      ))}
    </Span>
  );
}

function drawPrompt({ kind, text }: NonNullable<Controls['input']>, width: number): ReactNode {
  const help = `Enter ${kind === 'command' ? 'run' : 'keep'} · Esc cancel`;
  const example = kind === 'command' ? 'set KEY VALUE · get KEY · del KEY · crash n1' : 'a part of a key';
  // A long line scrolls, so that its end stays visible.
  let visibleText = makePrintable(text.slice(-width));
  while (measureWidth(visibleText) > width - help.length - 4) visibleText = visibleText.replace(/^.\p{Mn}*/su, '');
  return (
    <SpaceBetween>
      <Span>
        <Accent>{kind === 'command' ? ': ' : '/ '}</Accent>
        {visibleText}█{text === '' && <Muted> {example}</Muted>}
      </Span>
      <Muted>{help}</Muted>
    </SpaceBetween>
  );
}

function wrapNotice({ notice }: Controls, width: number): readonly string[] {
  return notice === undefined ? [] : wrap(notice.text, width - 2, 3);
}
