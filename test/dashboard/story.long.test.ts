/** Plays the story of a demo without a terminal, on a simulated cluster. */

import { once } from 'node:events';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Story } from '../../src/dashboard/plain/story.ts';
import { FIRST_CLIENT_EVENT } from '../../src/node/events.ts';
import { VirtualCluster } from '../../src/sim/virtual/virtual-cluster.ts';

const LAST_LINE = /^The cluster keeps running/m;

async function startStory(nodes: number) {
  // A simulated cluster has no real timer, so the story stalls here if any of its steps waits for real time.
  const cluster = await VirtualCluster.start({ nodes, seed: 5, timeoutOrder: [1] });
  const onEvent = vi.spyOn(cluster, 'onEvent');
  const lines: string[] = [];
  const controller = new AbortController();
  const stopped = once(controller.signal, 'abort').then(() => undefined);
  const played = new Story(cluster, (line) => lines.push(line)).play(stopped);
  const stop = async (): Promise<void> => {
    controller.abort();
    await played;
  };
  onTestFinished(() => stop().then(() => cluster.stop()));
  /** Advances virtual time until the output matches, and returns the output. */
  const runUntil = async (pattern: RegExp, ms = 30_000): Promise<string> => {
    await cluster.time.runFor(ms, () => pattern.test(lines.join('\n')));
    expect(lines.join('\n')).toMatch(pattern);
    return lines.join('\n');
  };
  const listCommands = (): string[] => lines.flatMap((line) => / \$ (.*)/.exec(line)?.[1] ?? []);
  /** A simulated node has no port, so this sends the event with which a real node reports its first client. */
  const reportClient = (node: number): void => {
    const event = { ...FIRST_CLIENT_EVENT, node, atMs: cluster.time.nowMs(), detail: { kind: 'notice' } } as const;
    for (const [listener] of onEvent.mock.calls) listener(event);
  };
  return { cluster, lines, runUntil, listCommands, reportClient, stop };
}

test.each([4, 9])('%i nodes go through four faults and their repairs, in order', async (nodes) => {
  const { cluster, lines, runUntil } = await startStory(nodes);
  await runUntil(LAST_LINE);
  const repair = /read back/i;
  expect(lines.filter((line) => / (?:\$|=>) /.test(line))).toEqual(
    [
      [/\$ crash n1$/, /Leader n1 crashed.* took over/, /\$ restart all$/, repair],
      [/\$ partition /, /Leader n\d.* cut off.* took over/, /\$ heal$/, repair],
      [/\$ crash n\d; crash/, /no leader/i, /\$ restart all$/, repair],
      [/\$ crash all$/, /All \d nodes crashed.*no leader/i, /\$ restart all$/, repair],
    ].flatMap((patterns) => patterns.map((pattern): unknown => expect.stringMatching(pattern))),
  );
  expect(lines.at(-2)).toMatch(/^[1-9]\d+ writes were acknowledged\. The history is linearizable\.$/);
  expect(lines.length).toBeLessThanOrEqual(55);
  const times = lines.map((line) => Number.parseFloat(line)).filter((seconds) => !Number.isNaN(seconds));
  expect(times).toEqual(times.toSorted((a, b) => a - b));
  expect(cluster.view()).toMatchObject({ runningCount: nodes, links: [] });
});

test.each([
  ['the partition', /\$ partition/, 'heal', 4],
  ['the loss of the majority', /\$ crash n\d; crash/, 'restart all', 6],
])('a connection during %s ends the story with a repair', async (_, pattern, repair, commandCount) => {
  const { cluster, runUntil, listCommands, reportClient } = await startStory(3);
  await runUntil(pattern);
  const id = cluster.view().nodes.find(({ state }) => state === 'running')?.id ?? 0;
  reportClient(id);
  expect(await runUntil(LAST_LINE)).toContain(`another program has connected to n${id}. Everything is repaired.`);
  expect(listCommands()).toHaveLength(commandCount);
  expect(listCommands().at(-1)).toBe(repair);
  expect(cluster.view()).toMatchObject({ runningCount: 3, links: [] });
});

test('a repair without an effect ends the story, which does not claim that the cluster works', async () => {
  const { cluster, runUntil, listCommands } = await startStory(3);
  vi.spyOn(cluster, 'heal').mockReturnValue(undefined);
  await runUntil(/\$ heal/);
  // Two minutes pass quickly if no node works.
  for (const node of cluster.nodes) node.freeze();
  expect(await runUntil(LAST_LINE, 150_000)).toMatch(/has waited 60 s for .*\. Not all nodes follow a leader\./);
  expect(listCommands().at(-1)).toBe('heal');
});

test('the verdict says so if writes were lost', async () => {
  const { cluster, runUntil } = await startStory(3);
  await runUntil(/\$ crash all/);
  for (const node of cluster.nodes) await node.wipe();
  expect(await runUntil(LAST_LINE, 150_000)).toMatch(/some were LOST/);
});

test('a stopped story prints nothing more, and gives no further command', async () => {
  const { cluster, lines, runUntil, stop } = await startStory(3);
  await runUntil(/\$ crash/);
  await stop();
  const lineCount = lines.length;
  await cluster.time.runFor(5000, () => false);
  expect(lines).toHaveLength(lineCount);
  expect(cluster.view().runningCount).toBe(2);
});
