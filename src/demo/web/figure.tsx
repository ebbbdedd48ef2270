/** The figure of a section of the essay: one picture, a caption, and a slider that moves through the recorded run. */
import { type MouseEvent, type ReactNode, useEffect, useEffectEvent, useLayoutEffect, useRef, useState } from 'react';
import { at } from '../../lib/assert.ts';
import { getErrorMessage } from '../../lib/errors.ts';
import type { Frame } from '../../sim/time-travel/trace.ts';
import type { Section } from '../lessons/essay.ts';
import { Cluster } from './cluster.tsx';
import { ServerSwitches, TakeOverLink, Transport, useCrashRun } from './figure-controls.tsx';
import { useMedia } from './glyphs.tsx';
import { LogFigure } from './log-figure.tsx';
import { formatText } from './prose.tsx';
import { createStillFragment, type Recording, recordSection, type Still, STILL_MS } from './recording.ts';

/** The still at which the reader has left a figure for free play, so that Back returns to it. */
const departureIndexes = new Map<Section, number>();

/**
 * Draws the state before the script until `isOpen` is set, and then plays the run once. The run is recorded when the
 * figure comes near the screen. `onEnd` is called when the reader has seen the end of the run, or has taken the slider.
 * With `startsAtEnd`, it opens at the end of the run and does not play.
 */
export function Figure(props: {
  section: Section;
  isOpen: boolean;
  startsAtEnd?: boolean;
  onEnd?: () => void;
}): ReactNode {
  const { section, isOpen, startsAtEnd = false, onEnd } = props;
  const ref = useRef<HTMLElement>(null);
  const [recording, setRecording] = useState<Recording>();
  const [error, setError] = useState<string>();
  // Figures are recorded in the order of the page, so one above the screen would delay those that the reader is looking
  // at.
  const isWanted = useIsInView(ref, '0px 0px 50%') || (isOpen && !startsAtEnd);
  useEffect(() => {
    if (isWanted) recordSection(section).then(setRecording, (cause: unknown) => setError(getErrorMessage(cause)));
  }, [section, isWanted]);

  const stills = recording?.stills ?? [];
  const lastIndex = isOpen ? Math.max(0, stills.length - 1) : 0;
  const { index, isPlaying, seek } = usePlayback(section, lastIndex, useIsInView(ref, '0px'), startsAtEnd, onEnd);
  const fragment = recording && createStillFragment(recording, at(stills, index));

  // The reader's own run replaces the recording, until the section's button or the transport plays that again.
  const { discard, ...ownRun } = useCrashRun();
  useEffect(() => {
    if (isOpen) discard();
  }, [isOpen, discard]);
  const onSeek = (newIndex: number, shouldPlay: boolean): void => {
    discard();
    seek(newIndex, shouldPlay);
  };
  const toggleServer = (id: number): void => {
    seek(index, false);
    if (fragment !== undefined) ownRun.toggle(id, fragment);
  };
  const toggleClickedServer = ({ target }: MouseEvent): void => {
    const server = target instanceof Element ? target.closest('[data-server]') : null;
    if (server !== null) toggleServer(Number(server.getAttribute('data-server')));
  };
  const leave = (): void => {
    seek(index, false);
    if (isOpen) departureIndexes.set(section, index);
  };

  const shown = recording && chooseShown(recording, index, ownRun.frame);
  const caption = error ?? ownRun.caption ?? shown?.still.caption ?? section.caption;
  const description = shown ? describeStill(section, shown.recording, shown.still) : 'Loading';
  const { hasSwitches } = section;
  return (
    <figure ref={ref} className="figure" data-shows={section.shows.join(' ')} aria-busy={shown === undefined}>
      <div className="picture" role="img" aria-label={description} onClick={hasSwitches && toggleClickedServer}>
        {shown && <Picture shows={section.shows} {...shown} />}
      </div>
      <figcaption aria-live={isOpen || hasSwitches ? 'polite' : 'off'}>{formatText(caption)}</figcaption>
      {hasSwitches && <ServerSwitches frame={shown?.recording.trace[shown.still.frameIndex]} onToggle={toggleServer} />}
      <Transport {...{ stills, index, lastIndex, isPlaying, onSeek }}>
        {!hasSwitches && <TakeOverLink {...{ section, fragment }} onLeave={leave} />}
      </Transport>
    </figure>
  );
}

/** Returns the still at `index`. If the reader has made moves, their result stands in as a recording of one frame. */
function chooseShown(
  recording: Recording,
  index: number,
  ownFrame: Frame | undefined,
): { recording: Recording; still: Still } {
  if (ownFrame === undefined) return { recording, still: at(recording.stills, index) };
  const still = { ...at(recording.stills, 0), frameIndex: 0, nowMs: ownFrame.atMs };
  return { recording: { ...recording, trace: [ownFrame], stills: [still] }, still };
}

/** Whether an element is within `rootMargin` of the screen. */
export function useIsInView(ref: { readonly current: Element | null }, rootMargin: string): boolean {
  const [isInView, setInView] = useState(false);
  useEffect(() => {
    const observer = new IntersectionObserver((all) => setInView(all.at(-1)?.isIntersecting === true), { rootMargin });
    if (ref.current !== null) observer.observe(ref.current);
    return () => observer.disconnect();
  }, [ref, rootMargin]);
  return isInView;
}

/**
 * Counts from 0 to `lastIndex` as soon as that is above 0, or jumps there if the reader prefers reduced motion. The
 * position follows the real clock, so scrolling does not change a run, and a figure that is out of view needs only one
 * timer, for its end.
 */
function usePlayback(
  section: Section,
  lastIndex: number,
  isInView: boolean,
  startsAtEnd: boolean,
  onEnd: (() => void) | undefined,
) {
  const prefersReducedMotion = useMedia('(prefers-reduced-motion: reduce)');
  const [{ index, startMs }, setPosition] = useState<{ index: number; startMs?: number | undefined }>({ index: 0 });
  const seek = (newIndex: number, shouldPlay: boolean): void => {
    setPosition({ index: newIndex, startMs: shouldPlay ? performance.now() - newIndex * STILL_MS : undefined });
    if (!shouldPlay && lastIndex > 0) onEnd?.();
  };

  const begin = useEffectEvent(() => {
    if (lastIndex === 0) return seek(0, false);
    const restingIndex = departureIndexes.get(section) ?? (prefersReducedMotion || startsAtEnd ? lastIndex : undefined);
    departureIndexes.delete(section);
    return seek(restingIndex ?? 0, restingIndex === undefined);
  });
  // This runs before the browser paints, or a figure that opens at a later still would flash its first one.
  useLayoutEffect(() => begin(), [lastIndex]);

  const end = useEffectEvent(() => seek(lastIndex, false));
  useEffect(() => {
    if (startMs === undefined) return undefined;
    const draw = (): void => {
      const position = { startMs, index: Math.floor((performance.now() - startMs) / STILL_MS) };
      setPosition((old) => (old.startMs === startMs ? position : old));
      frameId = requestAnimationFrame(draw);
    };
    let frameId = isInView ? requestAnimationFrame(draw) : 0;
    const timer = setTimeout(end, startMs + lastIndex * STILL_MS - performance.now());
    return () => {
      cancelAnimationFrame(frameId);
      clearTimeout(timer);
    };
  }, [startMs, lastIndex, isInView]);

  return { index: Math.min(index, lastIndex), isPlaying: startMs !== undefined, seek };
}

/** Draws the ring or the logs, with only the parts that the section shows. */
function Picture(props: { shows: Section['shows']; recording: Recording; still: Still }): ReactNode {
  const { shows, recording, still } = props;
  const { trace } = recording;
  const frame = at(trace, still.frameIndex);
  if (shows.includes('ring')) {
    const pending = frame.pending.filter(({ message, status }) => shows.includes(message.rpc) && status !== 'lost');
    // The ring prints `faults` below a role. No server in a ring has any, so that line is free for the votes.
    const servers = frame.servers.map((each) =>
      each.role === 'candidate' && shows.includes('RequestVote')
        ? { ...each, faults: [`votes: ${each.votes.length}`] }
        : each,
    );
    return <Cluster trace={trace} frame={{ ...frame, servers, pending }} nowMs={still.nowMs} />;
  }
  return <LogFigure {...props} />;
}

/** Gives a screen reader the facts that the picture shows. */
function describeStill({ shows }: Section, { trace }: Recording, { frameIndex, nowMs }: Still): string {
  const facts = at(trace, frameIndex).servers.map(({ electionTimer: timer, log, ...server }) => [
    `n${server.id} ${server.status === 'crashed' ? 'crashed' : server.role}`,
    shows.includes('terms') && `term ${server.currentTerm}`,
    shows.includes('timers') && timer !== undefined && `${Math.round(timer.deadlineMs - nowMs)} ms left`,
    shows.includes('logs') && `log: ${log.map((each) => `${each.command} of term ${each.term}`).join(', ') || 'empty'}`,
    shows.includes('commitment') && `knows of ${server.commitIndex} committed`,
  ]);
  return facts.map((each) => each.filter(Boolean).join(', ')).join('. ');
}
