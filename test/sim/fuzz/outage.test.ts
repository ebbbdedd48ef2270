/** Checks that the fuzzer accepts an outage only if damage really prevents a recovery. */

import { expect, test } from 'vitest';
import { bootstrapConfig } from '../../../src/raft/membership.ts';
import type { LostLog } from '../../../src/raft/messages.ts';
import { type Outage, findOutage } from '../../../src/sim/fuzz/outage.ts';
import type { RunState } from '../../../src/sim/fuzz/run-state.ts';

/** An intact node has the entries up to 5, of term 2. A node with a lost log has none. A leader has compacted them. */
type NodeState =
  | 'intact'
  | 'damaged'
  | 'damaged and behind'
  | 'diverged'
  | 'intact leader'
  | 'damaged leader'
  | 'down'
  | 'abandoned'
  | LostLog;

function createRun(states: readonly NodeState[], areDisksDamaged = true): RunState {
  const ids = states.map((_, i) => i + 1);
  const config = bootstrapConfig(ids);
  const nodes = states.map((state, i) => {
    if (state === 'down' || state === 'abandoned') return { observation: undefined };
    const lostLog = typeof state === 'string' ? undefined : state;
    const ownLast = state === 'diverged' ? { index: 7, term: 1 } : { index: 5, term: 2 };
    const last = lostLog === undefined ? ownLast : { index: 0, term: 0 };
    const applied = state === 'damaged and behind' ? 4 : last.index;
    const role = state === 'intact leader' || state === 'damaged leader' ? 'leader' : 'follower';
    const hasLastingDamage = typeof state === 'string' && state.startsWith('damaged');
    const raft = { id: i + 1, role, last, config, configIndex: 0, commit: 0, applied };
    return { observation: { raft, base: last, lostLog, isAbstaining: lostLog !== undefined, hasLastingDamage } };
  });
  const run: unknown = {
    scheduler: { nodes, config },
    serviceManager: { abandonedNodes: new Set(ids.filter((id) => states[id - 1] === 'abandoned')) },
    nemesis: { diskFaults: { damagedNodes: new Set(areDisksDamaged ? ids : []) } },
  };
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- findOutage reads only these fields.
  return run as RunState;
}

const KNOWN = { index: 5, term: 2 };
const LONGER = { index: 6, term: 2 };
const UNKNOWN = { index: Infinity, term: 2 };

test.each<[readonly NodeState[], Outage | undefined]>([
  [['intact', KNOWN, KNOWN], undefined],
  [['intact', { index: 5, term: 3, lastTerm: 2 }], undefined],
  [['intact', 'intact', UNKNOWN], undefined],
  [['intact', 'abandoned', KNOWN], undefined],
  [['intact', 'down', LONGER], undefined],
  [['intact', LONGER, LONGER], 'no voter has the lost entries'],
  [[KNOWN, KNOWN], 'no voter has the lost entries'],
  [['intact', UNKNOWN], 'a loss of unknown extent'],
  [['intact', 'abandoned', 'abandoned'], 'too many voters cannot start'],
  [['damaged leader', KNOWN, KNOWN], 'no voter has an intact copy'],
  [['damaged leader', 'damaged', KNOWN], 'no voter has an intact copy'],
  [['damaged leader', 'diverged', KNOWN], 'no voter has an intact copy'],
  [['damaged leader', 'damaged and behind', KNOWN], undefined],
  [['damaged leader', 'intact', KNOWN], undefined],
  [['damaged leader', 'down', KNOWN], undefined],
  [['damaged leader', 'damaged', 'damaged'], undefined],
  [['intact leader', KNOWN, KNOWN], undefined],
])('explains %j as: %s', (states, outage) => {
  expect(findOutage(createRun(states))).toBe(outage);
});

test('does not accept a loss on a disk that was never damaged', () => {
  expect(findOutage(createRun(['intact', LONGER], false))).toBeUndefined();
  expect(findOutage(createRun(['damaged leader', KNOWN, KNOWN], false))).toBeUndefined();
});
