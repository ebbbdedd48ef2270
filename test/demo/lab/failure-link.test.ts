/** Tests the URL fragment that encodes a failure for the web page, and the trace that the page builds from it. */
import { expect, test } from 'vitest';
import { createFailureFragment, parseFailureFragment } from '../../../src/demo/lab/failure-link.ts';
import { createTrace } from '../../../src/demo/lab/failure-trace.ts';
import type { Failure, NodeState, FailureStep } from '../../../src/demo/lab/protocol.ts';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { packBytes } from '../../../src/sim/time-travel/run-text.ts';
import { LONG } from '../../support/long.ts';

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
  'the URL fragment of a long run keeps only the first 1000 steps, but its trace still ends in the final state',
  LONG,
  async () => {
    const step = { ...TICK_STEP, printed: ['x'.repeat(2000)] };
    const steps = Array.from({ length: 2000 }, () => step);
    const decodedFailure = await parseFailureFragment(await createFailureFragment({ ...FAILURE, steps }));
    expect(decodedFailure).toEqual({ ...FAILURE, steps: steps.slice(0, 1000), stepCount: 2000 });
    const frames = createTrace(decodedFailure).map(({ servers }) =>
      servers.map(({ status, currentTerm }) => `${status} ${currentTerm}`).join(', '),
    );
    expect([...new Set(frames)]).toEqual(['running 0, running 0', 'running 0, crashed 7', 'running 7, crashed 7']);
  },
);

const serializeFailure = (overrides: object): string => JSON.stringify({ ...FAILURE, stepCount: 1, ...overrides });

test.each([
  ['decompresses to too many bytes', serializeFailure({}) + ' '.repeat(4_000_000), 'too long'],
  ['is not JSON', '{', 'invalid'],
  ['has too many steps', serializeFailure({ steps: Array.from({ length: 4001 }, () => TICK_STEP) }), 'steps is a list'],
  ['has a node id that is out of range', serializeFailure({ nodes: [1000] }), 'nodes[0] is 1000'],
  ['has an unknown input', serializeFailure({ steps: [{ ...TICK_STEP, input: { kind: 'constructor' } }] }), 'input is'],
  ['has an object in place of a string', serializeFailure({ text: {} }), 'text is an object'],
])('rejects a URL fragment that %s', async (_, json, reason) => {
  await expect(parseFailureFragment(`lab=${await packBytes(encodeUtf8(json))}`)).rejects.toThrow(reason);
});
