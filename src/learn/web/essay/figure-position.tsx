/**
 * Keeps the position of each figure, and the reader's moves in it, with the entry of the history, so that Back, Forward
 * and a reload return to them. A link into the essay takes them along from the entry in which it was last shown.
 */

import { useEffectEvent, useLayoutEffect } from 'react';
import {
  allowMissing,
  expectBoolean,
  expectFields,
  expectNatural,
  getValueAtPath,
  isObject,
  tryValidate,
} from '../../../lib/validate.ts';
import { getEntryKey, readEntryRecord, readTabText, storeTabText, updateEntryRecord } from '../common/history-entry.ts';
import { PLAYTHROUGH_VALIDATOR } from '../play/scene.ts';
import type { Playback } from './playback.tsx';
import type { Step } from './recording.ts';

/** A figure plays from the still `index` to the still `endIndex`, or rests if the two are equal. */
const POSITION_VALIDATOR = expectFields({
  index: expectNatural(),
  endIndex: expectNatural(),
  isBeforeAnswer: expectBoolean,
});
type FigurePosition = ReturnType<typeof POSITION_VALIDATOR>;

/** The reader's crashes and restarts. Without a playthrough, the figure shows its recording. */
const MOVES_VALIDATOR = expectFields({ playthrough: allowMissing(PLAYTHROUGH_VALIDATOR), isSettled: expectBoolean });
export type FigureMoves = ReturnType<typeof MOVES_VALIDATOR>;

/** Call this before the essay is drawn in an entry. A page that is newly loaded inherits nothing. */
export function inheritFigures(): void {
  const lastKey = readTabText('essayEntryKey');
  const isNewEntry = readEntryRecord()['figures'] === undefined && document.readyState !== 'loading';
  if (isNewEntry && lastKey !== undefined) updateEntryRecord({ figures: readEntryRecord(lastKey)['figures'] });
  storeTabText('essayEntryKey', getEntryKey());
}

export function readFigurePosition(key: string): FigurePosition | undefined {
  return tryValidate(POSITION_VALIDATOR, getValueAtPath(readEntryRecord(), 'figures', key));
}

export function storeFigurePosition(key: string, position: FigurePosition | undefined): void {
  storeFigureField(key, position);
}

export function readFigureMoves(key: string): FigureMoves | undefined {
  return tryValidate(MOVES_VALIDATOR, getValueAtPath(readEntryRecord(), 'figures', `${key} moves`));
}

export function storeFigureMoves(key: string, moves: FigureMoves): void {
  storeFigureField(`${key} moves`, moves);
}

function storeFigureField(key: string, value: unknown): void {
  const { figures } = readEntryRecord();
  updateEntryRecord({ figures: { ...(isObject(figures) && figures), [key]: value } });
}

/**
 * Goes to the stored position once a figure has its `steps`, and whenever another entry is shown. In an entry that has
 * none, the figure stays where it is.
 */
export function useStoredPosition(key: string, steps: readonly Step[], answerIndex: number, playback: Playback): void {
  const entryKey = getEntryKey();
  const lastIndex = steps.at(-1)?.restIndex ?? 0;
  const restore = useEffectEvent(() => {
    const stored = readFigurePosition(key);
    if (lastIndex === 0 || stored === undefined || stored.endIndex > lastIndex) return;
    if (stored.index < stored.endIndex) playback.play(stored.index, stored.endIndex);
    else playback.show(stored.endIndex);
  });
  useLayoutEffect(() => restore(), [entryKey, lastIndex]);

  // A step that is playing begins again, so nothing has to be stored for each of its stills.
  const { isPlaying, endIndex } = playback;
  const index = isPlaying
    ? (steps.findLast(({ firstIndex }) => firstIndex <= playback.index)?.firstIndex ?? 0)
    : endIndex;
  useLayoutEffect(() => {
    if (lastIndex > 0) storeFigurePosition(key, { index, endIndex, isBeforeAnswer: index < answerIndex });
  }, [entryKey, key, lastIndex, index, endIndex, answerIndex]);
}
