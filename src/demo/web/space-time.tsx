/** The space-time diagram of a story: one lane for each server. Time runs to the right, and on a phone downwards. */
import { type ReactNode, useMemo, useState } from 'react';
import { STEP_LETTERS, type Story } from '../lessons/story.ts';
import { Box, Glyph, Sample, Sign, useIsPhone } from './glyphs.tsx';
import { Prose } from './prose.tsx';
import { type Layout, layOut, measureCommand } from './space-time-layout.ts';
import { Arrows, Callouts, type Canvas, FinalLogs, Lane } from './space-time-parts.tsx';

/** "Show all" draws at most this many of the latest messages. */
const MESSAGES_MAX = 150;
/** The size for which the diagram is made, along the time axis and across it. A crowded run makes it longer. */
const WIDE = { length: 928, breadth: 452, lanes: 304 };
const PHONE = { length: 710, breadth: 390, lanes: 270 };

/** Returns the log indexes that are shown: the last three, or up to five around the conflicts. */
function listIndexes({ history, conflicts }: Story): readonly number[] {
  const servers = history.trace.at(-1)?.servers ?? [];
  const end = Math.max(0, ...servers.map(({ log }) => log.at(-1)?.index ?? 0), ...conflicts);
  const first = Math.max(1, Math.min(end - 1, ...conflicts) - 1);
  const last = Math.min(end, Math.max(first + 2, ...conflicts), first + 4);
  return Array.from({ length: last - first + 1 }, (_, i) => first + i);
}

/** Draws a story, with the property that was violated and the rule that was off. */
export function SpaceTime({ story }: { readonly story: Story }): ReactNode {
  const isPhone = useIsPhone();
  const [showsAll, setShowsAll] = useState(false);
  const size = isPhone ? PHONE : WIDE;
  const indexes = listIndexes(story);
  const entries =
    story.history.trace
      .at(-1)
      ?.servers.flatMap(({ log }) => log.filter(({ index }) => indexes.includes(index))) ?? [];
  const cellLength = isPhone
    ? 46
    : Math.max(52, ...entries.map(({ command }) => measureCommand(command))) + 4;
  // The names of the servers stand before the time axis, and the logs after it.
  const margins = 100 + indexes.length * cellLength;
  const all = useMemo(
    () => story.history.deliveries.filter(({ sentAt }) => sentAt >= story.startAt),
    [story],
  );
  const layout = useMemo(() => {
    const deliveries = new Set([...story.deliveries, ...(showsAll ? all.slice(-MESSAGES_MAX) : [])]);
    return layOut(story, [...deliveries], size.length - margins, isPhone);
  }, [story, all, showsAll, size, margins, isPhone]);

  const gaps = Math.max(1, layout.ids.length - 1);
  const pitch = Math.max(46, Math.min(120, size.lanes / gaps));
  const length = layout.length + margins;
  const breadth = size.breadth + Math.max(0, pitch * gaps - size.lanes);
  const place: Canvas['place'] = (serverId, time, aside = 0) => {
    const across = (breadth - pitch * gaps) / 2 + layout.ids.indexOf(serverId ?? 0) * pitch + aside;
    return isPhone ? [across, 48 + time] : [48 + time, across + 6];
  };
  const canvas = { ...layout, story, isPhone, pitch, place };
  // A diagram that is much too long scrolls instead of shrinking until nobody can read it.
  const scrolls = !isPhone && length > WIDE.length * 1.25;
  return (
    <div className="space-time">
      <div
        className="space-time-scroll"
        role="group"
        aria-label="Space-time diagram"
        tabIndex={scrolls ? 0 : undefined}
      >
        <svg
          viewBox={isPhone ? `0 0 ${breadth} ${length}` : `0 0 ${length} ${breadth}`}
          style={scrolls ? { minWidth: `${(length / WIDE.length) * 90}%` } : undefined}
          role="img"
          aria-label={story.title}
        >
          <desc>{story.steps.map(({ text }) => text.replaceAll(/`|\*\*/g, '')).join(' ')}</desc>
          <Callouts {...canvas} />
          <Arrows {...canvas} />
          {layout.ids.map((id) => (
            <Lane key={id} canvas={canvas} id={id} />
          ))}
          <FinalLogs {...canvas} indexes={indexes} cellLength={cellLength} />
        </svg>
      </div>
      <div className="legend">
        <Symbols {...layout} />
        <span>
          {layout.arrows.length} of {all.length} messages
          {all.length > story.deliveries.length && (
            <button type="button" onClick={() => setShowsAll(!showsAll)}>
              {showsAll ? 'show fewer' : `show ${all.length > MESSAGES_MAX ? 'more' : 'all'}`}
            </button>
          )}
        </span>
      </div>
      <Evidence story={story} />
    </div>
  );
}

/** Explains the symbols that a diagram uses. */
function Symbols({ arrows, marks }: Layout): ReactNode {
  const symbols = new Map<string, ReactNode>([
    [
      'currentTerm',
      <text key="term" className="in-color">
        2
      </text>,
    ],
    ['leader', <Sign key="leader" name="leader" paint="var(--c)" />],
  ]);
  for (const {
    message: { rpc, kind },
  } of arrows)
    if (kind === 'request')
      symbols.set(
        rpc,
        <g transform="scale(.7)">
          <Glyph rpc={rpc} kind={kind} />
        </g>,
      );
  symbols.set('reply', <path d="M-10 0H10" className="line reply" />);
  symbols.set('new entry', <Box width={20} height={14} rx={4} className="chip" />);
  if (marks.some(({ cutFrom }) => cutFrom !== undefined))
    symbols.set('cut links', <path d="M-10 0H10" className="line cut" />);
  return Array.from(symbols, ([name, symbol]) => (
    <span key={name}>
      <Sample>{symbol}</Sample>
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

function Evidence({ story: { property, cause, steps } }: { readonly story: Story }): ReactNode {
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
