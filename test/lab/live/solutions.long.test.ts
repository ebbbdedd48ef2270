/** Steps through correct nodes of every design in `lab run`. */

import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { LiveView } from '../../../src/lab/live/protocol.ts';
import { at } from '../../../src/lib/assert.ts';
import { Random } from '../../../src/lib/random.ts';
import { SEED } from '../../support/seed.ts';
import { sampleRows } from '../../support/tags.ts';
import { ADAPTED_LANGUAGES, NEEDS_LANGUAGES, writeNode } from '../adapters/nodes.ts';
import { SOLUTIONS, withFixture } from '../fixtures.ts';
import { COMPLETE_SOLUTION } from '../optional-stages.ts';
import { SHAPES } from '../shapes.ts';
import { SteppedLab } from './stepped-lab.ts';

const FIXTURES_BY_NAME = new Map([...SOLUTIONS, ...SHAPES, COMPLETE_SOLUTION].map((each) => [each.name, each]));
const STEPS_MAX = 6;
const RANDOM_COMMAND_COUNT = 60;
/** Steps and repairs are listed several times, so that they are chosen more often. */
const COMMANDS = [
  ...'step,step,step,step,step,pause,resume,resume,heal,heal,set x 1,set y 2,load 20,load off,restart all'.split(','),
  ...'crash $,restart $,freeze $,thaw $,isolate $,timeout $,timeout $,snapshot $,get x'.split(','),
  ...'cut n1>$,slow $>n2 40ms,lossy $>n3 50%,run until leader within 1s,run until equal within 300ms'.split(','),
];

/** A step that a busy machine has cut short is not counted. */
async function countSteps(lab: SteppedLab, isDone: (view: LiveView) => boolean): Promise<number> {
  let count = 0;
  for (let tries = 0; !isDone(lab.view) && tries < 50; tries++) if ((await lab.run('step')) === '') count += 1;
  expect(isDone(lab.view), lab.listRows().join('\n')).toBe(true);
  return count;
}

async function play(path: string): Promise<void> {
  const lab = await SteppedLab.start(path);
  const electionSteps = await countSteps(lab, ({ leader }) => leader !== 0);
  // The nodes draw their own timeouts, so a vote may split, and each further term may take as long as the first.
  const term = at(lab.view.nodes, lab.view.leader - 1).currentTerm;
  expect(electionSteps, lab.listRows().join('\n')).toBeLessThanOrEqual(STEPS_MAX * term);
  await lab.run('set x 0');
  const commitSteps = await countSteps(lab, ({ committedCount }) => committedCount > 0);
  expect(commitSteps, lab.listRows().join('\n')).toBeLessThanOrEqual(STEPS_MAX);
  await expect.poll(() => lab.run('step'), { interval: 1 }).toMatch(/^nothing happened/);
  const rows = lab.listRows();
  await lab.run('run until term 999 within 1s');
  expect(lab.listRows()).toEqual(rows);
  expect(lab.source.read().summary.health).toBe('HEALTHY');

  // Commands overlap, as keys do.
  const random = new Random(SEED);
  const responses = [];
  for (let i = 0; i < RANDOM_COMMAND_COUNT; i++) {
    const command = at(COMMANDS, Math.floor(random.fraction() * COMMANDS.length));
    responses.push(lab.run(command.replace('$', `n${1 + Math.floor(5 * random.fraction())}`)));
    if (random.chance(0.7)) await sleep(30 * random.fraction());
  }
  await Promise.all(responses);
  await lab.run('load off', 'heal', 'restart n1', 'restart n2', 'restart n3', 'restart n4', 'restart n5');
  expect(await lab.run('run until leader'), `seed ${SEED}`).toMatch(/a server is the leader$/);
  expect(lab.view.violation, `seed ${SEED}`).toBeUndefined();
}

test.for(sampleRows([...FIXTURES_BY_NAME], 3))(
  'the solution "%s" elects and commits in a few steps, and random commands raise no alarm',
  ([, fixture]) => withFixture(fixture, play),
);

test.for(ADAPTED_LANGUAGES)('so does the solution in %s', NEEDS_LANGUAGES, (language) => play(writeNode(language)));
