/** Tests the web page that shows a failure, and the trace that the page builds from it. */

import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import type { Failure, NodeState, FailureStep } from '../../../src/lab/protocol.ts';
import { deleteFailurePage, serializeFailure, writeFailurePage } from '../../../src/lab/report/failure-page.ts';
import { createTrace } from '../../../src/lab/report/failure-trace.ts';
import { LONG } from '../../support/tags.ts';
import { writeFiles } from '../student-files.ts';

const STATE: NodeState = { role: 'follower', currentTerm: 0, votedFor: null, log: [], commitIndex: 0 };
const TICK_STEP: FailureStep = {
  node: 1,
  input: { kind: 'timer', name: 'tick' },
  state: STATE,
  sent: [],
  applied: [],
  printed: [],
  atMs: 10,
};
const FAILURE: Failure = {
  stage: 1,
  property: 'A leader is elected',
  definition: 'a majority elects a leader',
  text: 'There is no leader.',
  nodes: [],
  start: [1, 2].map((node) => ({ node, state: STATE, sent: [], printed: [] })),
  steps: [TICK_STEP],
  end: [1, 2].map((node) => ({ node, state: { ...STATE, currentTerm: 7 }, isDown: node === 2, timers: [] })),
  reread: [],
};

test(
  'the page of a long run keeps only the first 1000 steps, but its trace still ends in the final state',
  LONG,
  () => {
    const step = { ...TICK_STEP, printed: ['x'.repeat(2000)] };
    const steps = Array.from({ length: 2000 }, () => step);
    const decodedFailure = JSON.parse(serializeFailure({ ...FAILURE, steps }));
    expect(decodedFailure).toEqual({ ...FAILURE, steps: steps.slice(0, 1000), stepCount: 2000 });
    const frames = createTrace(decodedFailure).map(({ servers }) =>
      servers.map(({ status, currentTerm }) => `${status} ${currentTerm}`).join(', '),
    );
    expect([...new Set(frames)]).toEqual(['running 0, running 0', 'running 0, crashed 7', 'running 7, crashed 7']);
  },
);

test("a text from the student's code cannot leave the attribute that holds the run", async () => {
  const text = `"><script>&quot; $& $' </script>`;
  const url = await writeFailurePage({ ...FAILURE, text: `${text}\u001b` }, writeFiles(''));
  const attribute = /<div id="root" data-failure="([^"<]*)">/.exec(readFileSync(new URL(url), 'utf8'))?.[1] ?? '';
  const failure = JSON.parse(attribute.replaceAll(/&#(\d+);/g, (_, code) => String.fromCharCode(Number(code))));
  expect(failure.text).toContain(text);
  expect(failure.text).not.toContain('\u001b');
});

test('only a page that the lab has written is deleted', async () => {
  const source = writeFiles('');
  const page = fileURLToPath(await writeFailurePage(FAILURE, source));
  await deleteFailurePage(source);
  expect(existsSync(page)).toBe(false);
  await deleteFailurePage(source);
  writeFileSync(page, 'my notes');
  await deleteFailurePage(source);
  expect(readFileSync(page, 'utf8')).toBe('my notes');
});
