/** Tests over many seeds that the nodes in `timeoutOrder` become leaders in the given order. */
import { expect, test } from 'vitest';
import { Random } from '../../../src/lib/random.ts';
import { InProcessHost } from '../../../src/sim/engine/in-process-host.ts';
import { Scheduler } from '../../../src/sim/engine/scheduler.ts';
import { buildSchedulerOptions } from '../../../src/sim/virtual/run-settings.ts';

const ignore = (): void => undefined;

test('the nodes listed in `timeoutOrder` lead terms 1, 2 and 3 in that order, with 200 seeds', () => {
  const nodes = [1, 2, 3, 4, 5];
  const observer = {
    onNodeStarted: ignore,
    onTurnFinished: ignore,
    onNodeDown: ignore,
    onRequestSubmitted: ignore,
    onReply: ignore,
    onRequestLost: ignore,
  };
  for (let seed = 1; seed <= 200; seed++) {
    const random = new Random(seed);
    const timeoutOrder = random.toShuffled(nodes).slice(0, random.int(3, 5));
    const extensions = seed % 2 === 0 ? [] : undefined;
    const settings = {
      seed,
      timeoutOrder,
      extensions,
      nodes,
      initialMembers: nodes,
      mutantName: undefined,
      cluster: 'test',
    };
    const host = new InProcessHost({ seed: `${seed}` });
    const scheduler = new Scheduler({
      ...buildSchedulerOptions({ ...settings, engine: 'memory' }),
      host,
      observer,
    });
    for (const id of nodes) scheduler.start(id);
    for (const [i, id] of timeoutOrder.slice(0, 3).entries()) {
      scheduler.run(scheduler.nowMs + 2000, () => scheduler.leader !== 0);
      expect([scheduler.leader, scheduler.node(id).observation?.raft.term], `seed ${seed}`).toEqual([id, i + 1]);
      scheduler.run(scheduler.nowMs + 30 + 50 * random.fraction());
      scheduler.crash(id);
    }
  }
});
