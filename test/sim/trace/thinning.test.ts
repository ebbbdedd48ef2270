/** Tests which frames a long trace keeps, on handwritten traces with a frame every 10 ms. */

import { expect, test } from 'vitest';
import { thinTrace } from '../../../src/sim/trace/thinning.ts';
import type { Frame, Trace } from '../../../src/sim/trace/trace.ts';

function createTrace(length: number, hasCommand: (index: number) => boolean): Trace {
  const emptyFrame = { servers: [], links: [], pending: [], received: [], sent: [] };
  return Array.from({ length }, (_, i) => ({
    ...emptyFrame,
    atMs: 10 * i,
    events: hasCommand(i) ? [{ kind: 'command', text: 'heal' }] : [],
  }));
}

function thin(trace: Trace, framesMax: number, pinnedIndex = -1): Trace {
  const isPinned = (i: number): boolean => i === pinnedIndex;
  return [...thinTrace(trace, { recentIndex: trace.length - 10, framesMax, isPinned }).values()];
}

const listGaps = (trace: Trace): string[] => trace.flatMap(({ gap, atMs }) => (gap ? `${gap} until ${atMs}` : []));
const hasCommand = ({ events }: Frame): boolean => events.length > 0;

test('an idle stretch is dropped, and a second before and after each change stays', () => {
  const trace = createTrace(1000, (i) => i === 500);
  const thinned = thin(trace, 500);
  expect(listGaps(thinned)).toEqual(['idle until 4000', 'idle until 9900']);
  expect(thinned).toHaveLength(101 + 201 + 10);
  expect(thin(thinned, 500)).toEqual(thinned);
});

test('many changes get narrower margins before any of them is dropped', () => {
  const trace = createTrace(10_000, (i) => i % 100 === 0);
  const thinned = thin(trace, 500);
  expect(thinned.filter(hasCommand)).toHaveLength(100);
  expect(thinned.length).toBeLessThanOrEqual(510);
  expect(listGaps(thinned).join()).not.toContain('limit');
});

test('a run without idle stretches loses its oldest frames, except pinned ones, and keeps saying so', () => {
  const trace = createTrace(1000, () => true);
  const thinned = thin(trace, 100, 5);
  expect(thinned).toHaveLength(1 + 100 + 10);
  expect(listGaps(thinned)).toEqual(['limit until 50', 'limit until 8900']);
  expect(listGaps(thin(thinned, 500))).toEqual(listGaps(thinned));
});
