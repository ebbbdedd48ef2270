/** The space-time diagram of a run, with one lane for each server. Time runs to the right, or downwards on a phone. */

import { type ReactNode, useMemo, useState } from 'react';
import { STEP_LETTERS, type DiagramContent } from '../../lessons/diagram-content.ts';
import { Box, type Point, InlineSvg, SvgIcon, UNTRANSLATED, useIsPhone } from '../common/glyphs.tsx';
import { formatText, wrapText } from '../common/prose.tsx';
import { layOutDiagram, measureCommand } from './space-time-layout.ts';
import { Arrows, Callouts, type DiagramGeometry, FinalLogs, Lane, SmallGlyph } from './space-time-parts.tsx';

/** "Show all" draws at most this many of the latest messages. */
const MESSAGES_MAX = 150;
/**
 * The design size of the diagram: `length` is along the time axis, `breadth` is across it, and `laneSpan` is the
 * distance between the outer lanes. A run with many events makes the diagram longer.
 */
const WIDE_SIZE = { length: 928, breadth: 452, laneSpan: 304 };
const PHONE_SIZE = { length: 710, breadth: 390, laneSpan: 270 };

/** Divides the length of the diagram between the time axis and the final logs, and spaces the lanes evenly. */
function computeGeometry(
  content: DiagramContent,
  deliveries: DiagramContent['deliveries'],
  isPhone: boolean,
  hasFinalLogs: boolean,
): DiagramGeometry {
  const size = isPhone ? PHONE_SIZE : WIDE_SIZE;
  const entries = content.history.trace.at(-1)?.servers.flatMap(({ log }) => log) ?? [];

  // The final logs show their last three indexes. If the logs conflict, they show up to five indexes around the
  // conflicts.
  const maxIndex = entries.reduce((max, { index }) => Math.max(max, index), Math.max(0, ...content.conflictIndexes));
  const first = Math.max(1, Math.min(maxIndex - 1, ...content.conflictIndexes) - 1);
  const last = Math.min(maxIndex, Math.max(first + 2, ...content.conflictIndexes), first + 4);
  const logIndexes = Array.from({ length: hasFinalLogs ? last - first + 1 : 0 }, (_, i) => first + i);
  const shownEntries = entries.filter(({ index }) => logIndexes.includes(index));
  const cellLength = isPhone ? 46 : Math.max(52, ...shownEntries.map(({ command }) => measureCommand(command))) + 4;

  const margins = 100 + logIndexes.length * cellLength;
  const layout = layOutDiagram(content, deliveries, size.length - margins, isPhone);
  const gapCount = Math.max(1, layout.serverIds.length - 1);
  const laneSpacing = Math.max(46, Math.min(120, size.laneSpan / gapCount));
  const length = layout.length + margins;
  const breadth = size.breadth + Math.max(0, laneSpacing * gapCount - size.laneSpan);

  const toPoint: DiagramGeometry['toPoint'] = (serverId, time, laneOffset = 0) => {
    const crossPosition =
      (breadth - laneSpacing * gapCount) / 2 + layout.serverIds.indexOf(serverId ?? 0) * laneSpacing + laneOffset;
    return isPhone ? [crossPosition, 48 + time] : [48 + time, crossPosition + 6];
  };
  const bottomRight: Point = isPhone ? [breadth, length] : [length, breadth];
  return { ...layout, content, isPhone, laneSpacing, logIndexes, cellLength, bottomRight, toPoint };
}

/** Draws the space-time diagram and its legend. By default, each lane ends in the final log of its server. */
export function SpaceTimeDiagram(props: { content: DiagramContent; hasFinalLogs?: boolean }): ReactNode {
  const { content, hasFinalLogs = true } = props;
  const isPhone = useIsPhone();
  const [isShowingAll, setShowingAll] = useState(false);
  const allDeliveries = useMemo(
    () => content.history.deliveries.filter(({ sentFrame }) => sentFrame >= content.startFrame),
    [content],
  );
  const geometry = useMemo(() => {
    const deliveries = new Set([...content.deliveries, ...(isShowingAll ? allDeliveries.slice(-MESSAGES_MAX) : [])]);
    return computeGeometry(content, [...deliveries], isPhone, hasFinalLogs);
  }, [content, allDeliveries, isShowingAll, isPhone, hasFinalLogs]);

  // A diagram that is much too long scrolls, instead of shrinking to an unreadable size.
  const stretch = geometry.bottomRight[0] / WIDE_SIZE.length;
  const isScrollable = stretch > 1.25;
  const tabIndex = isScrollable ? 0 : undefined;
  const minWidth = isScrollable ? `${stretch * 90}%` : undefined;

  return (
    <div className="space-time">
      <div className="space-time-scroll" role="group" aria-label="Space-time diagram" tabIndex={tabIndex}>
        <svg
          viewBox={`0 0 ${geometry.bottomRight.join(' ')}`}
          style={{ minWidth }}
          role="img"
          {...UNTRANSLATED}
          aria-label={content.title}
        >
          <desc>{content.steps.map(({ text }) => text.replaceAll(/`|\*\*/g, '')).join(' ')}</desc>
          <Callouts {...geometry} />
          <Arrows {...geometry} />
          {geometry.serverIds.map((id) => (
            <Lane key={id} geometry={geometry} id={id} />
          ))}
          {hasFinalLogs && <FinalLogs {...geometry} />}
        </svg>
      </div>
      <div className="legend">
        <SymbolLegend {...geometry} />
        <span>
          {wrapText(`${geometry.arrows.length} of ${allDeliveries.length} messages`)}
          {allDeliveries.length > content.deliveries.length && (
            <button type="button" onClick={() => setShowingAll(!isShowingAll)}>
              {wrapText(isShowingAll ? 'show fewer' : `show ${allDeliveries.length > MESSAGES_MAX ? 'more' : 'all'}`)}
            </button>
          )}
        </span>
      </div>
    </div>
  );
}

function SymbolLegend({ arrows, laneEvents }: DiagramGeometry): ReactNode {
  const symbols = new Map<string, ReactNode>();
  symbols.set('currentTerm', <text className="in-color">2</text>);
  symbols.set('leader', <SvgIcon name="leader" color="var(--c)" />);
  for (const { message } of arrows) {
    if (message.kind === 'request') symbols.set(message.rpc, <SmallGlyph {...message} at={[0, 0]} />);
  }
  symbols.set('reply', <path d="M-10 0H10" className="line reply" />);
  symbols.set('new entry', <Box width={20} height={14} rx={4} className="chip" />);
  symbols.set('known there as committed', <Box width={20} height={14} rx={4} fill="var(--c)" />);
  if (laneEvents.some(({ cutPeers }) => cutPeers !== undefined)) {
    symbols.set('cut links', <path d="M-10 0H10" className="line cut" />);
  }

  return Array.from(symbols, ([name, symbol]) => (
    <span key={name} translate="no">
      <InlineSvg>{symbol}</InlineSvg>
      {name}
    </span>
  ));
}

/** Lists the steps of a diagram, each with its letter. */
export function DiagramSteps({ content }: { readonly content: DiagramContent }): ReactNode {
  return (
    <ol className={`steps prose ${content.violatedProperty === undefined ? '' : 'is-violated'}`}>
      {content.steps.map(({ text }, i) => (
        <li key={i}>
          <i translate="no">{STEP_LETTERS[i]}</i>
          <div>{formatText(text)}</div>
        </li>
      ))}
    </ol>
  );
}

/** Shows the property that the run violated, and the disabled Raft rule that caused the violation. */
export function ViolationSummary({
  content: { violatedProperty, disabledRule, steps },
}: {
  readonly content: DiagramContent;
}): ReactNode {
  if (violatedProperty === undefined) return undefined;
  const letter = STEP_LETTERS[steps.findIndex(({ breaksRule }) => breaksRule)];
  const source = violatedProperty.name === 'Linearizability' ? violatedProperty.section : 'Figure 3';
  const causeTitle = letter === undefined ? 'The cause' : `The cause, at (${letter})`;
  return (
    <div className="evidence">
      <p>
        <small>{wrapText(`The property (${source})`)}</small>
        {formatText(`**${violatedProperty.name}.** ${violatedProperty.text}`)}
      </p>
      {disabledRule !== undefined && (
        <p>
          <small>{wrapText(`${causeTitle}: this rule is off (${disabledRule.section})`)}</small>
          {formatText(disabledRule.text)}
        </p>
      )}
    </div>
  );
}
