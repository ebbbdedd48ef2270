/** Makes random moves at random moments, running and paused, and compares each reload with the run that it repeats. */

import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { Random } from '../../../src/lib/random.ts';
import { SEED } from '../../support/seed.ts';
import { sampleRows } from '../../support/tags.ts';
import { ADAPTED_LANGUAGES, NEEDS_LANGUAGES, writeNode } from '../adapters/nodes.ts';
import { type Fixture, SOLUTIONS, withFixture } from '../fixtures.ts';
import { COMPLETE_SOLUTION } from '../optional-stages.ts';
import { openLab } from './reloadable-lab.ts';

const ROUND_COUNT = 2;
const MOVES_PER_ROUND = 40;
/** Steps and repairs are listed several times, so that they are chosen more often. */
const COMMANDS = [
  ...'step,step,step,step,pause,resume,resume,resume,resume,heal,heal,heal,restart all,restart all'.split(','),
  ...'set x 1,set y 2,load 20,load 200,load off,crash leader,isolate leader,snapshot $,get x'.split(','),
  ...'crash $,restart $,freeze $,thaw $,thaw $,timeout $,cut n1>$,slow $>n2 40ms,lossy $>n3 50%'.split(','),
  ...'run until leader within 1s,run until equal within 300ms,run until term 99 within 500ms'.split(','),
];
/** These raise alarms, and the moves go on past them. */
const BUGS: readonly Fixture[] = [
  { name: 'forgets its disk', edits: [['Object.assign(this, saved);', '']] },
  { name: 'throws now and then', edits: [['const isFree =', 'if (this.io.random() < 0.2) null.term; const isFree =']] },
  { name: 'commits too early', edits: [['this.isMajority(copies)', 'copies > 1']] },
];

async function search(path: string, name: string): Promise<void> {
  const seed = `${SEED} ${name}`;
  const random = new Random(seed);
  const lab = await openLab(path, random.chance(0.3), seed);
  const readAll = async () => {
    const { cluster } = lab.source.current;
    const fields = [];
    for (let node = 1; node <= 5; node++) {
      await cluster.control({ kind: 'inspect', node });
      fields.push(cluster.view.inspectedNode?.lists);
    }
    const { stepCount, alarmCount } = cluster.view;
    return { ...lab.readScene(), fields, stepCount, alarmCount, diagram: cluster.diagram.read() };
  };

  const commands: string[] = [];
  for (let round = 0; round < ROUND_COUNT; round++) {
    // Commands overlap, as keys do.
    const responses = [];
    for (let i = 0; i < MOVES_PER_ROUND; i++) {
      const command = at(COMMANDS, Math.floor(random.fraction() * COMMANDS.length));
      commands.push(command.replace('$', `n${1 + Math.floor(5 * random.fraction())}`));
      responses.push(lab.type(at(commands, commands.length - 1)));
      if (!random.chance(0.7)) continue;
      await lab.source.current.cluster.settle();
      await sleep(400 * random.fraction() ** 3);
    }
    await Promise.all(responses);
    await lab.type('pause');

    const scene = await readAll();
    const context = `seed ${SEED}: ${commands.join('; ')}`;
    expect(await lab.reload(), context).toMatch(/^Reloaded, and repeated \d+ moves\.$/);
    expect(await readAll(), context).toEqual(scene);
  }
}

test.for(sampleRows([...BUGS, COMPLETE_SOLUTION, ...SOLUTIONS], 10))(
  'each reload of "$name" equals its run',
  (fixture) => withFixture(fixture, (path) => search(path, fixture.name)),
);

test.for(sampleRows(ADAPTED_LANGUAGES, 2))('so does each reload in %s', NEEDS_LANGUAGES, (language) =>
  search(writeNode(language), language),
);
