/** Moves through the stills of a recording in real time. */

import { useEffect, useState } from 'react';
import { useMedia } from '../common/glyphs.tsx';
import { type Step, STILL_MS } from './recording.ts';

export interface Playback {
  /** The index of the still to draw. */
  readonly index: number;
  readonly isPlaying: boolean;
  /** The still at which playing stops, or has stopped. */
  readonly endIndex: number;
  /** Stops at a still. */
  readonly show: (index: number) => void;
  /** Plays from one still to a later one, and stops there. */
  readonly play: (fromIndex: number, toIndex: number) => void;
  /**
   * Plays a step up to its rest, for a person who sets the pace. It shows the rest at once if the step is already
   * playing, or if the person prefers reduced motion.
   */
  readonly playStep: (step: Step) => void;
}

interface Position {
  readonly index: number;
  /** While stills are playing, the real time that belongs to still 0, and the still at which they stop. */
  readonly motion?: { readonly startMs: number; readonly endIndex: number };
}

/** A person who asks for a step can go on reading at its rest, so its caption comes only this long before its motion. */
const LEAD_MS = 800;

/**
 * Starts at still 0. The position follows the real clock, so scrolling does not change a run, and a figure that is out
 * of view needs only one timer, for its end.
 */
export function usePlayback(isInView = true): Playback {
  const prefersReducedMotion = useMedia('(prefers-reduced-motion: reduce)');
  const [{ index, motion }, setPosition] = useState<Position>({ index: 0 });

  const show = (newIndex: number): void => setPosition({ index: newIndex });
  const play = (fromIndex: number, endIndex: number): void => {
    setPosition({ index: fromIndex, motion: { startMs: performance.now() - fromIndex * STILL_MS, endIndex } });
  };
  const playStep = ({ firstIndex, motionIndex, restIndex }: Step): void => {
    const leadIndex = Math.max(firstIndex, motionIndex - Math.round(LEAD_MS / STILL_MS));
    const isUnderWay = index > leadIndex && index < restIndex;
    if (prefersReducedMotion || motion?.endIndex === restIndex) show(restIndex);
    else play(isUnderWay ? index : leadIndex, restIndex);
  };

  useEffect(() => {
    if (motion === undefined) return undefined;
    const { startMs, endIndex } = motion;
    // A frame or the timer may fire after a newer position has been set, and before this effect is cleaned up.
    const moveTo = (position: Position): void => setPosition((old) => (old.motion === motion ? position : old));
    const draw = (): void => {
      moveTo({ motion, index: Math.min(endIndex, Math.floor((performance.now() - startMs) / STILL_MS)) });
      frameId = requestAnimationFrame(draw);
    };

    let frameId = isInView ? requestAnimationFrame(draw) : 0;
    const timer = setTimeout(() => moveTo({ index: endIndex }), startMs + endIndex * STILL_MS - performance.now());
    return () => {
      cancelAnimationFrame(frameId);
      clearTimeout(timer);
    };
  }, [motion, isInView]);

  return { index, isPlaying: motion !== undefined, endIndex: motion?.endIndex ?? index, show, play, playStep };
}
