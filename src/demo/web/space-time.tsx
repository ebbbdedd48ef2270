/** The space-time diagram of a story: one lane for each server. Time runs to the right, and on a phone downwards. */
import { type ReactNode, useMemo, useState } from 'react';
import { STEP_LETTERS, type Story } from '../lessons/story.ts';
import { Box, type Point, InlineSvg, SvgIcon, useIsPhone } from './glyphs.tsx';
import { Prose } from './prose.tsx';
import { layOut, measureCommand } from './space-time-layout.ts';
import { Arrows, Callouts, type Canvas, FinalLogs, Lane, SmallGlyph } from './space-time-parts.tsx';

/** "Show all" draws at most this many of the latest messages. */
const MESSAGES_MAX = 150;
/** The size for which the diagram is made, along the time axis and across it. A crowded run makes it longer. */
const WIDE_SIZE = { length: 928, breadth: 452, lanes: 304 };
const PHONE_SIZE = { length: 710, breadth: 390, lanes: 270 };

/** Divides the picture between the time axis and the logs, and spreads the lanes. */
function createCanvas(story: Story, deliveries: Story['deliveries'], isPhone: boolean): Canvas {
  const size = isPhone ? PHONE_SIZE : WIDE_SIZE;
  const entries = story.history.trace.at(-1)?.servers.flatMap(({ log }) => log) ?? [];
  // The logs show their last three indexes, or up to five around the conflicts.
  const end = entries.reduce((max, { index }) => Math.max(max, index), Math.max(0, ...story.conflicts));
  const first = Math.max(1, Math.min(end - 1, ...story.conflicts) - 1);
  const last = Math.min(end, Math.max(first + 2, ...story.conflicts), first + 4);
  const indexes = Array.from({ length: last - first + 1 }, (_, i) => first + i);
  const shownEntries = entries.filter(({ index }) => indexes.includes(index));
  const cellLength = isPhone
    ? 46
    : Math.max(52, ...shownEntries.map(({ command }) => measureCommand(command))) + 4;
  const margins = 100 + indexes.length * cellLength;
  const layout = layOut(story, deliveries, size.length - margins, isPhone);
  const gaps = Math.max(1, layout.ids.length - 1);
  const pitch = Math.max(46, Math.min(120, size.lanes / gaps));
  const [length, breadth] = [layout.length + margins, size.breadth + Math.max(0, pitch * gaps - size.lanes)];
  const place: Canvas['place'] = (serverId, time, aside = 0) => {
    const across = (breadth - pitch * gaps) / 2 + layout.ids.indexOf(serverId ?? 0) * pitch + aside;
    return isPhone ? [across, 48 + time] : [48 + time, across + 6];
  };
  const corner: Point = isPhone ? [breadth, length] : [length, breadth];
  return { ...layout, story, isPhone, pitch, indexes, cellLength, corner, place };
}

/** Draws a story, with a legend. */
export function SpaceTime({ story }: { readonly story: Story }): ReactNode {
  const isPhone = useIsPhone();
  const [showsAll, setShowsAll] = useState(false);
  const allDeliveries = useMemo(
    () => story.history.deliveries.filter(({ sentAt }) => sentAt >= story.startAt),
    [story],
  );
  const canvas = useMemo(() => {
    const deliveries = new Set([
      ...story.deliveries,
      ...(showsAll ? allDeliveries.slice(-MESSAGES_MAX) : []),
    ]);
    return createCanvas(story, [...deliveries], isPhone);
  }, [story, allDeliveries, showsAll, isPhone]);
  // A diagram that is much too long scrolls instead of shrinking until nobody can read it.
  const stretch = canvas.corner[0] / WIDE_SIZE.length;
  const [tabIndex, minWidth] = stretch > 1.25 ? [0, `${stretch * 90}%`] : [];
  return (
    <div className="space-time">
      <div className="space-time-scroll" role="group" aria-label="Space-time diagram" tabIndex={tabIndex}>
        <svg
          viewBox={`0 0 ${canvas.corner.join(' ')}`}
          style={{ minWidth }}
          role="img"
          aria-label={story.title}
        >
          <desc>{story.steps.map(({ text }) => text.replaceAll(/`|\*\*/g, '')).join(' ')}</desc>
          <Callouts {...canvas} />
          <Arrows {...canvas} />
          {canvas.ids.map((id) => (
            <Lane key={id} canvas={canvas} id={id} />
          ))}
          <FinalLogs {...canvas} />
        </svg>
      </div>
      <div className="legend">
        <Symbols {...canvas} />
        <span>
          {canvas.arrows.length} of {allDeliveries.length} messages
          {allDeliveries.length > story.deliveries.length && (
            <button type="button" onClick={() => setShowsAll(!showsAll)}>
              {showsAll ? 'show fewer' : `show ${allDeliveries.length > MESSAGES_MAX ? 'more' : 'all'}`}
            </button>
          )}
        </span>
      </div>
    </div>
  );
}

/** Explains the symbols that a diagram uses. */
function Symbols({ arrows, marks }: Canvas): ReactNode {
  const symbols = new Map<string, ReactNode>();
  symbols.set('currentTerm', <text className="in-color">2</text>);
  symbols.set('leader', <SvgIcon name="leader" paint="var(--c)" />);
  for (const { message } of arrows)
    if (message.kind === 'request') symbols.set(message.rpc, <SmallGlyph {...message} at={[0, 0]} />);
  symbols.set('reply', <path d="M-10 0H10" className="line reply" />);
  symbols.set('new entry', <Box width={20} height={14} rx={4} className="chip" />);
  if (marks.some(({ cutFrom }) => cutFrom !== undefined))
    symbols.set('cut links', <path d="M-10 0H10" className="line cut" />);
  return Array.from(symbols, ([name, symbol]) => (
    <span key={name}>
      <InlineSvg>{symbol}</InlineSvg>
      {name}
    </span>
  ));
}

/** The lettered steps of a story, as a list. */
export function StorySteps({ story }: { readonly story: Story }): ReactNode {
  return (
    <ol className={`steps prose ${story.property === undefined ? '' : 'is-violated'}`}>
      {story.steps.map(({ text }, i) => (
        <li key={i}>
          <i>{STEP_LETTERS[i]}</i>
          <div>
            <Prose text={text} />
          </div>
        </li>
      ))}
    </ol>
  );
}

/** The property that a story violates, and the rule that was off. */
export function Evidence({ story: { property, cause, steps } }: { readonly story: Story }): ReactNode {
  if (property === undefined) return undefined;
  const letter = STEP_LETTERS[steps.findIndex(({ isFaulty }) => isFaulty)];
  return (
    <div className="evidence">
      <p>
        <small>The property ({property.name === 'Linearizability' ? property.section : 'Figure 3'})</small>
        <Prose text={`**${property.name}.** ${property.text}`} />
      </p>
      {cause !== undefined && (
        <p>
          <small>
            The cause{letter === undefined ? '' : `, at (${letter})`}: this rule is off ({cause.section})
          </small>
          <Prose text={cause.text} />
        </p>
      )}
    </div>
  );
}
