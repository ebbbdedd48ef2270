/**
 * The shapes that all pictures share. A colour always means a term: `createTermStyle` sets the CSS variable `--c`, and
 * the shapes inside that element paint with it.
 */

import { type CSSProperties, type ReactNode, type SVGProps, useSyncExternalStore } from 'react';
import type { Message } from '../../../sim/trace/trace.ts';

/** Keeps a browser's translator out of an SVG picture. React's types have this attribute only for HTML elements. */
export const UNTRANSLATED = { translate: 'no' } as const;

/** The server or message that the student has selected. The inspector shows its details. */
export type Selection = { readonly kind: 'server' | 'message'; readonly id: number } | undefined;

/** A position in the coordinates of an SVG picture. */
export type Point = readonly [x: number, y: number];

/**
 * Returns the style that gives an element and its children the colour of a term. Six colours repeat, and term 0 is
 * grey.
 */
export function createTermStyle(term: number): CSSProperties & { readonly '--c': string } {
  return { '--c': term > 0 ? `var(--t${((term - 1) % 6) + 1})` : 'var(--muted)' };
}

/**
 * Evaluates a media query, and evaluates it again whenever the window is resized. Outside a browser, no query matches.
 */
export function useMedia(query: string): boolean {
  return useSyncExternalStore(
    subscribeToResize,
    () => matchMedia(query).matches,
    () => false,
  );
}

function subscribeToResize(onChange: () => void): () => void {
  addEventListener('resize', onChange);
  return () => removeEventListener('resize', onChange);
}

/** Whether the window is so narrow that the page uses its single-column layout. */
export function useIsPhone(): boolean {
  return useMedia('(max-width: 900px)');
}

const ICONS = {
  check: 'M3.5 8.5l3 3 6-7',
  cross: 'M4 4l8 8M12 4l-8 8',
  minus: 'M3.5 8h9',
  down: 'M4 6l4 4 4-4',
  play: 'M5 3v10l8-5z',
  pause: 'M5.5 3.5v9M10.5 3.5v9',
  back: 'M4 3.5v9M12 3.5v9L6 8z',
  step: 'M12 3.5v9M4 3.5v9L10 8z',
  theme: 'M8 2a6 6 0 100 12A6 6 0 008 2v12M9.5 3v10M11 3.5v9M12.5 5v6',
  restart: 'M3.5 8a4.5 4.5 0 104.5-4.5H5M7 1.5l-2 2 2 2',
  cut: 'M2 8h3M11 8h3M9.5 3.5l-3 9',
  leader: 'M2.5 12l-.5-7 3.5 2.5L8 3l2.5 4.5L14 5l-.5 7z',
} as const;

export type IconName = keyof typeof ICONS;

/** An icon in HTML, in the colour of the text. */
export function Icon({ name }: { readonly name: IconName }): ReactNode {
  return (
    <svg className="icon" viewBox="0 0 16 16" aria-hidden="true">
      <path d={ICONS[name]} fill={name === 'leader' ? 'currentColor' : undefined} />
    </svg>
  );
}

/** An icon inside an SVG picture, centred on a point. */
export function SvgIcon(props: { name: IconName; at?: Point; color: string; size?: number }): ReactNode {
  const { name, at: [x, y] = [0, 0], color, size = 16 } = props;
  const transform = `translate(${x - size / 2} ${y - size / 2}) scale(${size / 16})`;
  const fill = name === 'leader' ? color : 'none';
  return <Stroke d={ICONS[name]} stroke={color} strokeWidth={1.7} transform={transform} fill={fill} />;
}

/** A line with round ends. */
export function Stroke(props: SVGProps<SVGPathElement>): ReactNode {
  return <path fill="none" strokeLinecap="round" strokeLinejoin="round" {...props} />;
}

/** A rectangle that is centred on the origin. */
export function Box(props: SVGProps<SVGRectElement> & { width: number; height: number }): ReactNode {
  return <rect x={-props.width / 2} y={-props.height / 2} {...props} />;
}

/** Moves its children to a point, and gives them the colour of a term. */
export function PositionedGroup(props: SVGProps<SVGGElement> & { point: Point; term?: number }): ReactNode {
  const { point, term = 0, ...rest } = props;
  return <g transform={`translate(${point[0]} ${point[1]})`} style={createTermStyle(term)} {...rest} />;
}

/** A log entry in an SVG picture: its term and its command. It is filled if its server knows that it is committed. */
export function EntryBox(props: {
  point: Point;
  term: number;
  command: string;
  isCommitted: boolean;
  width: number;
  height: number;
}): ReactNode {
  const { point, term, command, isCommitted, width, height } = props;
  const colorProps = isCommitted ? { fill: 'var(--c)' } : { className: 'uncommitted', strokeWidth: 1.2 };
  return (
    <PositionedGroup point={point} term={term}>
      <Box width={width} height={height} rx={5} {...colorProps} />
      <text y={-7.5} className={isCommitted ? 'name on-fill' : 'name in-color'}>
        {term}
      </text>
      <text y={8.5} style={{ fill: isCommitted ? 'var(--page)' : 'var(--text)' }}>
        {command}
      </text>
    </PositionedGroup>
  );
}

/** Draws the shape that identifies an RPC. A request is filled, and a reply is outlined with ✓ or ✕. */
export function RpcGlyph({ rpc, kind }: Pick<Message, 'rpc' | 'kind'>): ReactNode {
  const isReply = kind !== 'request';
  const colorProps = isReply ? { fill: 'var(--raised)', stroke: 'var(--c)', strokeWidth: 1.7 } : { fill: 'var(--c)' };
  const size = isReply ? 18 : 16;
  const smallSize = isReply ? 13 : 10;
  const shapes: Record<Message['rpc'], ReactNode> = {
    RequestVote: <circle r={size / 2} {...colorProps} />,
    PreVote: <path d="M0-10.5L10.5 0 0 10.5-10.5 0z" strokeLinejoin="round" {...colorProps} />,
    AppendEntries: <Box width={size} height={size} rx={4} {...colorProps} />,
    heartbeat: <Box width={smallSize} height={smallSize} rx={2} {...colorProps} />,
    InstallSnapshot: <path d="M-5.5-9.5h11L11 0 5.5 9.5h-11L-11 0z" strokeLinejoin="round" {...colorProps} />,
    other: <circle r={smallSize / 2} {...colorProps} />,
  };
  const iconSize = rpc === 'RequestVote' || rpc === 'AppendEntries' ? 13 : 10;

  return (
    <>
      {shapes[rpc]}
      {isReply && <SvgIcon name={kind === 'accepted' ? 'check' : 'cross'} color="var(--c)" size={iconSize} />}
    </>
  );
}

/** A small SVG in a line of text. Its children must stay within 11 units of the origin, which is its centre. */
export function InlineSvg({ term = 0, children }: { term?: number; children: ReactNode }): ReactNode {
  return (
    <svg className="inline-svg" viewBox="-11 -11 22 22" aria-hidden="true" style={createTermStyle(term)}>
      {children}
    </svg>
  );
}

/** The words "term N" in the colour of that term. */
export function Term({ term }: { readonly term: number }): ReactNode {
  return <span className="term" style={createTermStyle(term)}>{`term ${term}`}</span>;
}
