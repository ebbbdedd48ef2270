/**
 * Provides the recordings for a print. No browser lets `beforeprint` wait for the event loop. Most of them run its
 * microtasks, which is enough to simulate. Firefox does not, so it prints only what has been recorded before.
 */

import { useEffect } from 'react';
import { flushSync } from 'react-dom';
import { getErrorMessage } from '../../../lib/errors.ts';
import type { Section } from '../../lessons/section.ts';
import { finishWithoutYielding } from '../node-shims.ts';
import { type Recording, recordSectionForPrint } from './recording.ts';

/** The run of each section, or why it could not be recorded. */
export type PrintResults = ReadonlyMap<Section | undefined, Result>;

interface Result {
  readonly recording?: Recording;
  readonly error?: string;
}

/** By this time the figures on the screen have asked for their recordings, which therefore come first. */
const RECORD_AHEAD_DELAY_MS = 1000;

const results = new Map<Section, Result>();

/** Calls `draw` at once with the recordings that exist, and again from a microtask if some were missing. */
export function drawForPrint(sections: readonly Section[], draw: (results: PrintResults) => void): void {
  const drawNow = (): void => flushSync(() => draw(new Map(results)));
  drawNow();

  const missing = sections.filter((section) => !results.has(section));
  if (missing.length > 0) void finishWithoutYielding(Promise.all(missing.map(record)).then(drawNow));
}

/** Records the sections in the background in Firefox, except on a phone, which rarely prints and has a small battery. */
export function useRecordingAhead(sections: readonly Section[]): void {
  useEffect(() => {
    const isPhone = matchMedia('(pointer: coarse), (max-width: 600px)').matches;
    if (isPhone || !navigator.userAgent.includes('Firefox/')) return undefined;

    let hasLeft = false;
    // They are asked for one at a time, so that a figure to which the reader goes waits for only one of them.
    const recordAll = async (): Promise<void> => {
      for (const section of sections) if (!hasLeft) await record(section);
    };
    setTimeout(() => void recordAll(), RECORD_AHEAD_DELAY_MS);
    return () => {
      hasLeft = true;
    };
  }, [sections]);
}

async function record(section: Section): Promise<void> {
  try {
    results.set(section, { recording: await recordSectionForPrint(section) });
  } catch (cause) {
    results.set(section, { error: getErrorMessage(cause) });
  }
}
