/** The timeline of a run: its terms and events, and the playback controls. */

import { type CSSProperties, type ReactNode, useMemo } from 'react';
import type { Trace, Violation } from '../../../sim/trace/trace.ts';
import { isBeingRemoved } from '../../lessons/run-history.ts';
import { Icon, type IconName, createTermStyle, useIsPhone } from '../common/glyphs.tsx';
import { wrapText } from '../common/prose.tsx';

interface TimelineProps {
  readonly trace: Trace;
  /** The moment that is shown. */
  readonly nowMs: number;
  /** The latest moment that the run has reached. */
  readonly endMs: number;
  readonly violation: Pick<Violation, 'frameIndex'> | undefined;
  readonly isPlaying: boolean;
  /**
   * The ratio of virtual time to real time. It is omitted for a run that advances in discrete steps and has no clock.
   * Such a run passes `formatTime` to label the positions on the timeline.
   */
  readonly speed?: number;
  readonly formatTime?: (ms: number) => string;
  readonly onSeek: (atMs: number) => void;
  readonly onPlayPause: () => void;
  readonly onStep: (direction: -1 | 1) => void;
  readonly onSpeed?: (speed: number) => void;
}

interface EventMarker {
  readonly atMs: number;
  readonly icon: IconName;
  readonly text: string;
}

interface TraceSummary {
  /** The moments at which the highest term increased. */
  readonly terms: { term: number; atMs: number }[];
  readonly markers: EventMarker[];
  /** The stretches whose frames a long run has dropped. */
  readonly gaps: [fromMs: number, toMs: number][];
}

const SPEEDS = [0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.3, 1];

/**
 * The time span of the track grows in steps of this size. If it grew continuously, its contents would keep shifting
 * under the pointer.
 */
const TRACK_GROWTH_STEP_MS = 250;

/** Draws the track and the playback controls around it. */
export function Timeline(props: TimelineProps): ReactNode {
  const { trace, nowMs, isPlaying, speed, onPlayPause, onStep, onSpeed, formatTime = formatSeconds } = props;
  const cutMs = trace.findLast(({ gap }) => gap === 'limit')?.atMs;
  return (
    <footer className="timeline">
      <button className="quiet" aria-label="Step back" title="Step back" onClick={() => onStep(-1)}>
        <Icon name="back" />
      </button>
      <button className="primary" aria-label={isPlaying ? 'Pause' : 'Play'} onClick={onPlayPause}>
        <Icon name={isPlaying ? 'pause' : 'play'} />
      </button>
      <button className="quiet" aria-label="Step forward" title="Step forward" onClick={() => onStep(1)}>
        <Icon name="step" />
      </button>
      <Track {...props} />
      {cutMs !== undefined && <small>{wrapText(`The past before ${formatTime(cutMs)} is cut off.`)}</small>}
      <b className="wide-only" translate="no">
        {formatTime(nowMs)}
      </b>
      {speed !== undefined && (
        <select
          aria-label="Speed"
          title="Speed"
          value={speed}
          onChange={({ target }) => onSpeed?.(Number(target.value))}
        >
          {[...new Set([...SPEEDS, speed])]
            .toSorted((a, b) => a - b)
            .map((each) => (
              <option key={each} value={each} translate="no">{`${each}×`}</option>
            ))}
        </select>
      )}
    </footer>
  );
}

function formatSeconds(ms: number): string {
  return `${(ms / 1000).toFixed(3)} s`;
}

/**
 * Draws the terms and events along the time axis. An invisible range input covers the track, and handles the pointer
 * and the keys.
 */
function Track(props: TimelineProps): ReactNode {
  const { trace, nowMs, endMs, violation, onSeek, formatTime = formatSeconds } = props;
  const { terms, markers, gaps } = useMemo(() => summarizeTrace(trace), [trace, trace.at(-1)]);

  // Nothing happens before the first election, so the track leaves out most of that time.
  const startMs = Math.max(trace[0]?.atMs ?? 0, Math.min(nowMs, (terms[0]?.atMs ?? 0) - 20));
  const spanMs = (Math.floor((endMs - startMs) / TRACK_GROWTH_STEP_MS) + 1) * TRACK_GROWTH_STEP_MS;
  const createPositionStyle = (fromMs: number, toMs?: number): CSSProperties => ({
    left: `${(100 * (fromMs - startMs)) / spanMs}%`,
    width: toMs && `${(100 * (toMs - fromMs)) / spanMs}%`,
  });

  const violationMs = violation && trace[violation.frameIndex]?.atMs;
  const markersInSpan = markers.filter(({ atMs }) => atMs >= startMs);
  const shownMarkers = spreadMarkers(markersInSpan, spanMs / (useIsPhone() ? 14 : 42), startMs + spanMs);

  return (
    <div className="track" translate="no">
      {terms.map(({ term, atMs }, i) => (
        <div
          key={term}
          className="band"
          style={{ ...createTermStyle(term), ...createPositionStyle(atMs, terms[i + 1]?.atMs ?? endMs) }}
        >
          <span>
            <span>term </span>
            {term}
          </span>
        </div>
      ))}
      {gaps.map(([fromMs, toMs]) => (
        <i key={toMs} className="gap" style={createPositionStyle(fromMs, toMs)} />
      ))}
      <input
        type="range"
        aria-label="Time"
        aria-valuetext={`${formatTime(nowMs)}, term ${terms.findLast(({ atMs }) => atMs <= nowMs)?.term ?? 0}`}
        min={startMs}
        max={startMs + spanMs}
        step="any"
        value={nowMs}
        onChange={({ target }) => onSeek(Math.min(endMs, target.valueAsNumber))}
      />
      {shownMarkers.map(({ atMs, icon, text, positionMs }, i) => (
        <span
          key={i}
          className="mark"
          role="img"
          title={text}
          style={createPositionStyle(positionMs)}
          onClick={() => onSeek(atMs)}
        >
          <Icon name={icon} />
        </span>
      ))}
      {violationMs !== undefined && <i className="head violated" style={createPositionStyle(violationMs)} />}
      <i className={nowMs >= (violationMs ?? Infinity) ? 'head violated' : 'head'} style={createPositionStyle(nowMs)} />
    </div>
  );
}

function summarizeTrace(trace: Trace): TraceSummary {
  const { terms, markers, gaps }: TraceSummary = { terms: [], markers: [], gaps: [] };
  for (const [i, { atMs, servers, links, gap }] of trace.entries()) {
    const previousFrame = trace[i - 1];
    if (gap !== undefined && previousFrame !== undefined) gaps.push([previousFrame.atMs, atMs]);
    const faultCountChange = links.length - (previousFrame?.links ?? links).length;
    if (faultCountChange > 0) markers.push({ atMs, icon: 'cut', text: 'Links fail' });
    if (faultCountChange < 0) markers.push({ atMs, icon: 'check', text: 'Links are repaired' });

    if (servers === previousFrame?.servers) continue;
    for (const { id } of previousFrame?.servers ?? []) {
      if (!servers.some((each) => each.id === id)) markers.push({ atMs, icon: 'minus', text: `n${id} is removed` });
    }
    for (const server of servers) {
      const { id, role, status, currentTerm: term } = server;
      const previousState = previousFrame?.servers.find((each) => each.id === id) ?? server;
      if (term > (terms.at(-1)?.term ?? 0)) terms.push({ term, atMs });
      if (role === 'leader' && previousState.role !== 'leader') {
        markers.push({ atMs, icon: 'leader', text: `n${id} becomes the leader of term ${term}` });
      }

      const isWiped = server.isWiped === true && previousState.isWiped !== true;
      if ((status === previousState.status && !isWiped) || isBeingRemoved(trace, i, id)) continue;
      const downText = isWiped ? 'is wiped' : 'crashes';
      if (status === 'crashed') markers.push({ atMs, icon: 'cross', text: `n${id} ${downText}` });
      else if (status === 'frozen') markers.push({ atMs, icon: 'pause', text: `n${id} freezes` });
      else if (previousState.currentTerm > 0) markers.push({ atMs, icon: 'restart', text: `n${id} is running again` });
    }
  }
  return { terms, markers, gaps };
}

/**
 * Moves a marker to the right if it would cover the previous marker. A marker that would move too far, or beyond
 * `maxMs`, is merged into the previous one instead.
 */
function spreadMarkers(
  markers: readonly EventMarker[],
  gapMs: number,
  maxMs: number,
): readonly (EventMarker & { positionMs: number })[] {
  const placedMarkers: (EventMarker & { positionMs: number; text: string })[] = [];
  for (const marker of markers) {
    const last = placedMarkers.at(-1);
    const positionMs = Math.max(marker.atMs, (last?.positionMs ?? -Infinity) + gapMs);
    if (last === undefined || positionMs <= Math.min(maxMs, marker.atMs + gapMs * 1.01)) {
      placedMarkers.push({ ...marker, positionMs });
    } else {
      placedMarkers[placedMarkers.length - 1] = { ...last, text: `${last.text}; ${marker.text}` };
    }
  }
  return placedMarkers;
}
