/** The address that carries a failure to the page, and the trace that the page makes of it. */
import { expect, test } from 'vitest';
import { createFailureFragment, parseFailureFragment } from '../../../src/demo/lab/failure-link.ts';
import { createTrace } from '../../../src/demo/lab/failure-trace.ts';
import type { Failure, NodeState, FailureStep } from '../../../src/demo/lab/protocol.ts';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { packBytes } from '../../../src/sim/time-travel/run-text.ts';

const STATE: NodeState = { role: 'follower', currentTerm: 0, votedFor: null, log: [], commitIndex: 0 };
const TICK: FailureStep = {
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
  steps: [TICK],
  end: [1, 2].map((node) => ({ node, state: { ...STATE, currentTerm: 7 }, isDown: node === 2, timers: [] })),
  reread: [],
};

test('a run that is too long keeps its first steps, and ends in its final state', async () => {
  const step = { ...TICK, printed: ['x'.repeat(2000)] };
  const steps = Array.from({ length: 2000 }, () => step);
  const linked = await parseFailureFragment(await createFailureFragment({ ...FAILURE, steps }));
  expect(linked).toEqual({ ...FAILURE, steps: steps.slice(0, 1000), stepCount: 2000 });
  const frames = createTrace(linked).map(({ servers }) =>
    servers.map(({ status, currentTerm }) => `${status} ${currentTerm}`).join(', '),
  );
  expect([...new Set(frames)]).toEqual([
    'running 0, running 0',
    'running 0, crashed 7',
    'running 7, crashed 7',
  ]);
});

const write = (changes: object): string => JSON.stringify({ ...FAILURE, stepCount: 1, ...changes });

test.each([
  ['unpacks to too many bytes', write({}) + ' '.repeat(4_000_000), 'too long'],
  ['is no JSON', '{', 'invalid'],
  ['has too many steps', write({ steps: Array.from({ length: 4001 }, () => TICK) }), 'steps is a list'],
  ['names an impossible node', write({ nodes: [1000] }), 'nodes[0] is 1000'],
  ['has an unknown input', write({ steps: [{ ...TICK, input: { kind: 'constructor' } }] }), 'input is'],
  ['has an object for a text', write({ text: {} }), 'text is an object'],
])('rejects a URL fragment that %s', async (_, json, reason) => {
  await expect(parseFailureFragment(`lab=${await packBytes(encodeUtf8(json))}`)).rejects.toThrow(reason);
});
