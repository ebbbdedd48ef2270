/** The space-time diagram of a story, with one lane for each server. Time runs to the right, or downwards on a phone. */
import { type ReactNode, useMemo, useState } from 'react';
import { STEP_LETTERS, type Story } from '../lessons/story.ts';
import { Box, type Point, InlineSvg, SvgIcon, useIsPhone } from './glyphs.tsx';
import { Prose } from './prose.tsx';
import { layOutStory, measureCommand } from './space-time-layout.ts';
import { Arrows, Callouts, type Canvas, FinalLogs, Lane, SmallGlyph } from './space-time-parts.tsx';

/** "Show all" draws at most this many of the latest messages. */
const MESSAGES_MAX = 150;
/**
 * The design size of the diagram: `length` is along the time axis, `breadth` is across it, and `laneSpan` is the distance between
 * the outer lanes. A run with many events makes the diagram longer.
 */
const WIDE_SIZE = { length: 928, breadth: 452, laneSpan: 304 };
const PHONE_SIZE = { length: 710, breadth: 390, laneSpan: 270 };

/** Divides the picture between the time axis and the logs, and spreads the lanes. */
function createCanvas(story: Story, deliveries: Story['deliveries'], isPhone: boolean): Canvas {
  const size = isPhone ? PHONE_SIZE : WIDE_SIZE;
  const entries = story.history.trace.at(-1)?.servers.flatMap(({ log }) => log) ?? [];
  // The logs show their last three indexes, or up to five around the conflicts.
  const maxIndex = entries.reduce((max, { index }) => Math.max(max, index), Math.max(0, ...story.conflictIndexes));
  const first = Math.max(1, Math.min(maxIndex - 1, ...story.conflictIndexes) - 1);
  const last = Math.min(maxIndex, Math.max(first + 2, ...story.conflictIndexes), first + 4);
  const indexes = Array.from({ length: last - first + 1 }, (_, i) => first + i);
  const shownEntries = entries.filter(({ index }) => indexes.includes(index));
  const cellLength = isPhone ? 46 : Math.max(52, ...shownEntries.map(({ command }) => measureCommand(command))) + 4;
  const margins = 100 + indexes.length * cellLength;
  const layout = layOutStory(story, deliveries, size.length - margins, isPhone);
  const gapCount = Math.max(1, layout.ids.length - 1);
  const laneSpacing = Math.max(46, Math.min(120, size.laneSpan / gapCount));
  const [length, breadth] = [
    layout.length + margins,
    size.breadth + Math.max(0, laneSpacing * gapCount - size.laneSpan),
  ];
  const toPoint: Canvas['toPoint'] = (serverId, time, laneOffset = 0) => {
    const crossPosition =
      (breadth - laneSpacing * gapCount) / 2 + layout.ids.indexOf(serverId ?? 0) * laneSpacing + laneOffset;
    return isPhone ? [crossPosition, 48 + time] : [48 + time, crossPosition + 6];
  };
  const bottomRight: Point = isPhone ? [breadth, length] : [length, breadth];
  return { ...layout, story, isPhone, laneSpacing, indexes, cellLength, bottomRight, toPoint };
}

/** Draws a story, with a legend. */
export function SpaceTime({ story }: { readonly story: Story }): ReactNode {
  const isPhone = useIsPhone();
  const [isShowingAll, setShowingAll] = useState(false);
  const allDeliveries = useMemo(
    () => story.history.deliveries.filter(({ sentFrame }) => sentFrame >= story.startFrame),
    [story],
  );
  const canvas = useMemo(() => {
    const deliveries = new Set([...story.deliveries, ...(isShowingAll ? allDeliveries.slice(-MESSAGES_MAX) : [])]);
    return createCanvas(story, [...deliveries], isPhone);
  }, [story, allDeliveries, isShowingAll, isPhone]);
  // A diagram that is much too long scrolls, instead of shrinking to an unreadable size.
  const stretch = canvas.bottomRight[0] / WIDE_SIZE.length;
  const [tabIndex, minWidth] = stretch > 1.25 ? [0, `${stretch * 90}%`] : [];
  return (
    <div className="space-time">
      <div className="space-time-scroll" role="group" aria-label="Space-time diagram" tabIndex={tabIndex}>
        <svg viewBox={`0 0 ${canvas.bottomRight.join(' ')}`} style={{ minWidth }} role="img" aria-label={story.title}>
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
        <SymbolLegend {...canvas} />
        <span>
          {canvas.arrows.length} of {allDeliveries.length} messages
          {allDeliveries.length > story.deliveries.length && (
            <button type="button" onClick={() => setShowingAll(!isShowingAll)}>
              {isShowingAll ? 'show fewer' : `show ${allDeliveries.length > MESSAGES_MAX ? 'more' : 'all'}`}
            </button>
          )}
        </span>
      </div>
    </div>
  );
}

function SymbolLegend({ arrows, marks }: Canvas): ReactNode {
  const symbols = new Map<string, ReactNode>();
  symbols.set('currentTerm', <text className="in-color">2</text>);
  symbols.set('leader', <SvgIcon name="leader" color="var(--c)" />);
  for (const { message } of arrows)
    if (message.kind === 'request') symbols.set(message.rpc, <SmallGlyph {...message} at={[0, 0]} />);
  symbols.set('reply', <path d="M-10 0H10" className="line reply" />);
  symbols.set('new entry', <Box width={20} height={14} rx={4} className="chip" />);
  if (marks.some(({ cutPeers }) => cutPeers !== undefined))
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
export function Evidence({ story: { property, disabledRule, steps } }: { readonly story: Story }): ReactNode {
  if (property === undefined) return undefined;
  const letter = STEP_LETTERS[steps.findIndex(({ isFaulty }) => isFaulty)];
  return (
    <div className="evidence">
      <p>
        <small>The property ({property.name === 'Linearizability' ? property.section : 'Figure 3'})</small>
        <Prose text={`**${property.name}.** ${property.text}`} />
      </p>
      {disabledRule !== undefined && (
        <p>
          <small>
            The cause{letter === undefined ? '' : `, at (${letter})`}: this rule is off ({disabledRule.section})
          </small>
          <Prose text={disabledRule.text} />
        </p>
      )}
    </div>
  );
}
