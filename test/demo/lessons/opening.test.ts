/** The first ten seconds: what the learner is offered breaks a promise only where the rule is off, whenever it is done. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { defined } from '../../../src/lib/assert.ts';
import { PLACES } from '../../../src/demo/lessons/address.ts';
import { parseCommand } from '../../../src/sim/script/commands.ts';
import { goalsOf, type Position, takePosition } from '../../../src/demo/lessons/lesson.ts';
import { OPENING } from '../../../src/demo/lessons/opening.ts';
import { Stage } from '../../../src/sim/script/executor.ts';
import { breaker } from '../../../src/sim/mutants/index.ts';
import { VirtualCluster } from '../../../src/sim/time-travel/virtual-cluster.ts';

let cluster: VirtualCluster;
let stage: Stage;

beforeAll(async () => {
  cluster = await VirtualCluster.start({ nodes: 5, seed: 1, breaker });
  stage = new Stage(cluster);
});

afterAll(async () => {
  await stage.close();
  await cluster.stop();
});

function named(name: string): Position {
  return defined(
    OPENING.find((position) => position.name === name),
    name,
  );
}

/** Plays a position with these commands, one after the other, each after as much time. @returns what proves a broken promise */
async function play(
  position: Position,
  waitMs: number,
  commands: readonly string[],
): Promise<readonly string[] | undefined> {
  await takePosition(position, stage);
  const goals = goalsOf(position);
  for (const command of commands) {
    await stage.time.runFor(waitMs, () => false);
    const parsed = parseCommand(command);
    if (parsed.kind === 'error') throw new Error(parsed.why);
    await stage.perform(parsed.act);
  }
  let evidence: readonly string[] | undefined;
  await stage.time.runFor(1000, () => (evidence = stage.evidence(goals)) !== undefined);
  return evidence;
}

/** All logs after half a second of a position. */
async function written(name: string): Promise<string> {
  await takePosition(named(name), stage);
  await stage.time.runFor(500, () => false);
  return JSON.stringify(cluster.view().nodes.map(({ status }) => status?.local.log));
}

const CUT = 'partition n3 n1 | n2 n4 n5';
/** People take their time. */
const WAITS = [0, 13, 270, 1004, 3333];

describe('n3 and n1 cut off together', () => {
  test.each(WAITS)('break a promise within a second where two are enough, after %i ms', async (waitMs) => {
    const evidence = await play(named('two-are-enough'), waitMs, [CUT]);
    expect(evidence?.join()).toMatch(
      /^a client was told that k\d = \d+ is safe, and n\d, leader of term 2, lacks it$/,
    );
    expect(stage.promiseCount.brokenCount).toBeGreaterThan(0);
  });

  test.each(WAITS)('break none where it takes three, after %i ms', async (waitMs) => {
    expect(await play(named('three-of-five'), waitMs, [CUT])).toBeUndefined();
    const { keptCount, brokenCount } = stage.promiseCount;
    expect(brokenCount).toBe(0);
    expect(keptCount).toBeGreaterThan(0);
    expect(cluster.view().leader).not.toBe(3);
  });
});

test('whatever is done to the leader breaks no promise', async () => {
  const does = (named('lose-a-promise').offers ?? []).map((offer) => offer.does);
  const commands = [...new Set(does.flatMap((each) => ('command' in each ? [each.command] : [])))];
  expect(commands).toHaveLength(3);
  for (const first of commands)
    for (const second of commands) {
      expect(await play(named('lose-a-promise'), 700, [first, second])).toBeUndefined();
      expect(stage.promiseCount.brokenCount).toBe(0);
    }
});

test('the same run again has the same writes', async () => {
  const first = await written('lose-a-promise');
  expect(first).toContain('k2=1');
  expect(await written('three-of-five')).toBe(first);
});

test('every offer leads somewhere', () => {
  for (const { does } of OPENING.flatMap(({ offers = [] }) => offers))
    expect('place' in does ? PLACES.has(does.place) : parseCommand(does.command).kind === 'ok').toBe(true);
});
