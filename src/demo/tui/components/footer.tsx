/** The lines at the bottom: a notice, the hotkeys, and the other keys or the line that is being typed. */
import { Box } from 'ink';
import type { ReactNode } from 'react';
import { HOTKEYS, TIME_KEYS } from '../actions.ts';
import type { Controls, Snapshot } from '../snapshot.ts';
import { makePrintable, measure, wrap } from '../text.ts';
import { Muted, Span, Spread } from './theme.tsx';

interface Hint {
  readonly key: string;
  readonly label: string;
}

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

interface FooterProps {
  readonly snapshot: Snapshot;
  readonly width: number;
}

/** Returns the height of the footer. */
export function countFooterRows({ snapshot, width }: FooterProps): number {
  return wrapNotice(snapshot.controls, width).length + (snapshot.summary.time === undefined ? 2 : 3);
}

/** The footer. The hotkeys stay visible whatever else it shows. */
export function Footer({ snapshot: { controls, selected, summary }, width }: FooterProps): ReactNode {
  const { input, notice } = controls;
  const { time } = summary;
  const style = { gap: width >= 100 ? 4 : 2, isActive: input === undefined };
  const timeKeys = TIME_KEYS.map((hint) =>
    hint.key === ' ' ? { key: 'Space', label: time?.isRunning === true ? 'pause' : 'run  ' } : hint,
  );
  return (
    <Box flexDirection="column" flexShrink={0} paddingX={1}>
      {wrapNotice(controls, width).map((line, row) => (
        <Span key={row} tone={notice?.tone ?? 'plain'} bold>
          {line}
        </Span>
      ))}
      <Spread>
        <Hints hints={HOTKEYS} {...style} />
        <Span>
          <Muted>{width >= 100 ? 'target ' : 'on '}</Muted>
          <Span tone="action" bold>
            n{selected}
          </Span>
        </Span>
      </Spread>
      {time !== undefined && <Hints hints={timeKeys} {...style} />}
      {input === undefined ? (
        <Hints hints={OTHER_KEYS} {...style} />
      ) : (
        <Prompt input={input} width={width - 2} />
      )}
    </Box>
  );
}

function Hints({
  hints,
  gap,
  isActive,
}: {
  readonly hints: readonly Hint[];
  readonly gap: number;
  readonly isActive: boolean;
}): ReactNode {
  return (
    <Span>
      {hints.map(({ key, label }, position) => (
        <Span key={key} tone={isActive ? 'plain' : 'muted'}>
          {position > 0 && ' '.repeat(gap)}
          <Span tone={isActive ? 'action' : 'muted'} bold>
            {key}
          </Span>{' '}
          {label}
        </Span>
      ))}
    </Span>
  );
}

function Prompt({
  input: { kind, text },
  width,
}: {
  readonly input: NonNullable<Controls['input']>;
  readonly width: number;
}): ReactNode {
  const help = `Enter ${kind === 'command' ? 'run' : 'keep'} · Esc cancel`;
  const example = kind === 'command' ? 'set KEY VALUE · get KEY · del KEY · crash n1' : 'a part of a key';
  // A long line scrolls, so that its end stays visible.
  let shown = makePrintable(text.slice(-width));
  while (measure(shown) > width - help.length - 4) shown = shown.replace(/^.\p{Mn}*/su, '');
  return (
    <Spread>
      <Span>
        <Span tone="action" bold>
          {kind === 'command' ? ':' : '/'}
        </Span>{' '}
        {shown}█{text === '' && <Muted> {example}</Muted>}
      </Span>
      <Muted>{help}</Muted>
    </Spread>
  );
}

function wrapNotice({ notice }: Controls, width: number): readonly string[] {
  return notice === undefined ? [] : wrap(notice.text, width - 2, 3);
}
