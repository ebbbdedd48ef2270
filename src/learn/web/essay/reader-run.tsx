/** Shows the reader's own crashes and restarts in a figure, and keeps them with the entry of the history. */

import { useCallback, useEffect, useEffectEvent, useLayoutEffect, useRef, useState } from 'react';
import { getErrorMessage } from '../../../lib/errors.ts';
import type { Frame } from '../../../sim/trace/trace.ts';
import { getEntryKey } from '../common/history-entry.ts';
import { CrashRun, type CrashState, describeAvailability } from './crash-run.ts';
import { type FigureMoves, readFigureMoves, storeFigureMoves } from './figure-position.tsx';
import { computeReadingMs } from './recording.ts';

interface ReaderRun {
  /** What the figure shows instead of its recording. Both are undefined until the reader's first move. */
  readonly frame: Frame | undefined;
  readonly caption: string | undefined;
  /** Whether stored moves are being replayed. */
  readonly isRestoring: boolean;
  /** Crashes or restarts a server. */
  readonly toggle: (id: number) => void;
  readonly discard: () => void;
}

const NO_MOVES: FigureMoves = { isSettled: true };

/**
 * Shows each crash or restart at once, and the reaction of the other servers when its caption has been read.
 *
 * @param key names the stored moves. In an entry of the history that has none, the figure keeps those that it shows.
 * @param fragment the shared run that the first move continues, or undefined while the reader cannot move
 */
export function useCrashRun(key: string, fragment: string | undefined): ReaderRun {
  const runRef = useRef<CrashRun>(undefined);
  const timerRef = useRef<ReturnType<typeof setTimeout>>(undefined);
  const [shown, setShown] = useState<{ moves: FigureMoves; frame?: Frame; caption?: string }>({ moves: NO_MOVES });

  const discard = useCallback((): void => {
    clearTimeout(timerRef.current);
    void runRef.current?.close();
    runRef.current = undefined;
    setShown({ moves: NO_MOVES });
  }, []);
  useEffect(() => discard, [discard]);

  const show = async (run: CrashRun, step: Promise<CrashState>, isSettled: boolean): Promise<void> => {
    try {
      const { frame, playthrough } = await step;
      if (runRef.current !== run) return;
      const caption = describeAvailability(frame);
      setShown({ moves: { playthrough, isSettled }, frame, caption });
      if (isSettled) return;
      clearTimeout(timerRef.current);
      timerRef.current = setTimeout(() => void show(run, run.settle(), true), computeReadingMs(caption));
    } catch (error) {
      if (runRef.current !== run) return;
      // The moves are dropped, or they would fail again after each reload.
      discard();
      setShown({ moves: NO_MOVES, caption: getErrorMessage(error) });
    }
  };

  const toggle = (id: number): void => {
    if (fragment === undefined) return;
    runRef.current ??= new CrashRun(fragment);
    void show(runRef.current, runRef.current.toggle(id), false);
  };

  const restore = useEffectEvent(() => {
    const stored = readFigureMoves(key);
    if (fragment === undefined || stored === undefined) return;
    discard();
    if (stored.playthrough === undefined) return;
    setShown({ moves: stored });
    runRef.current = new CrashRun(fragment, stored.playthrough);
    void show(runRef.current, runRef.current.readState(), stored.isSettled);
  });
  const entryKey = getEntryKey();
  const canMove = fragment !== undefined;
  useLayoutEffect(() => restore(), [entryKey, canMove]);

  const { moves, frame, caption } = shown;
  useLayoutEffect(() => {
    if (canMove) storeFigureMoves(key, moves);
  }, [entryKey, key, canMove, moves]);

  return { frame, caption, isRestoring: moves.playthrough !== undefined && frame === undefined, toggle, discard };
}
