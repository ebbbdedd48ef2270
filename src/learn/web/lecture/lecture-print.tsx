/** The lecture on paper, or as a PDF: one slide on each page, with its figure at rest. */
import { type ReactNode, useEffect, useState } from 'react';
import { flushSync } from 'react-dom';
import { getErrorMessage } from '../../../lib/errors.ts';
import type { Section } from '../../lessons/essay.ts';
import { findShownStep, type Slide } from '../../lessons/slides.ts';
import { type Recording, recordSectionForPrint } from '../essay/recording.ts';
import { finishWithoutYielding } from '../node-shims.ts';
import { SlideView } from './lecture-slide.tsx';

/** The run of each section, or why it could not be recorded. */
type Results = ReadonlyMap<Section | undefined, { readonly recording?: Recording; readonly error?: string }>;

/** Draws all slides while the browser prints, and nothing otherwise. Tallies are left out, since paper has no votes. */
export function PrintedSlides({ slides }: { slides: readonly Slide[] }): ReactNode {
  const [results, setResults] = useState<Results>();
  useEffect(() => {
    // The browser prints right after this listener and its microtasks, so neither the runs nor React may wait for the
    // event loop.
    const draw = (newResults: Results): void => flushSync(() => setResults(newResults));
    const prepare = (): void => void finishWithoutYielding(recordSections(slides).then(draw));
    const discard = (): void => setResults(undefined);
    addEventListener('beforeprint', prepare);
    addEventListener('afterprint', discard);
    return () => {
      removeEventListener('beforeprint', prepare);
      removeEventListener('afterprint', discard);
    };
  }, [slides]);
  if (results === undefined) return undefined;

  return slides.map((slide, i) => {
    if (slide.kind === 'tally') return undefined;
    const { recording, error } = results.get(slide.chapter.section) ?? {};
    const still = recording?.stills[findShownStep(slide, recording.steps)?.restIndex ?? 0];
    return (
      <div key={i} className="lecture printed">
        <header>
          <b className="grow">{slide.chapter.title}</b>
          <span className="lecture-counter">{`${i + 1} / ${slides.length}`}</span>
        </header>
        <SlideView slide={slide} figure={{ recording, still, error, isPlaying: false }} />
      </div>
    );
  });
}

async function recordSections(slides: readonly Slide[]): Promise<Results> {
  const sections = new Set(slides.flatMap(({ chapter }) => chapter.section ?? []));
  const results = [...sections].map((section) =>
    recordSectionForPrint(section).then(
      (recording) => [section, { recording }] as const,
      (cause: unknown) => [section, { error: getErrorMessage(cause) }] as const,
    ),
  );
  return new Map<Section, { recording?: Recording; error?: string }>(await Promise.all(results));
}
