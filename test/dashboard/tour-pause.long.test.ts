/** Tests the tour on the demo's real cluster, because a simulated one cannot be paused. */

import { expect, onTestFinished, test } from 'vitest';
import { Cluster } from '../../src/cluster/cluster.ts';
import { CommandRunner } from '../../src/dashboard/input/command-runner.ts';
import type { TourPage } from '../../src/dashboard/tour/tour.ts';
import { defined } from '../../src/lib/assert.ts';

const POLL = { timeout: 30_000 };

interface TourFixture {
  readonly readPage: () => TourPage;
  readonly type: (command: string) => Promise<void>;
  /** Waits until the tour asks for a command that matches, and types it. */
  readonly follow: (pattern: RegExp) => Promise<void>;
}

/** Starts a cluster, and skips to the step of the tour whose title contains `title`. */
async function startTourAt(title: string): Promise<TourFixture> {
  const cluster = await Cluster.start({ nodes: 3, electionMs: 500 }, 'demo');
  const runner = new CommandRunner(cluster);
  onTestFinished(async () => {
    await runner.executor.close();
    await cluster.stop();
  });

  const readPage = (): TourPage => defined(runner.tour.observe(), 'a running tour');
  const type = async (command: string): Promise<void> => {
    expect(await runner.run(command, () => {})).not.toHaveProperty('failure');
  };
  const follow = async (pattern: RegExp): Promise<void> => {
    await expect.poll(() => readPage().command, POLL).toMatch(pattern);
    await type(defined(readPage().command, 'a command'));
  };

  runner.tour.open();
  while (!readPage().title.includes(title)) runner.tour.turnPage();
  return { readPage, type, follow };
}

test('steps through the first election, and explains it after the pause', async () => {
  const { readPage, type, follow } = await startTourAt('Crash the leader');
  await follow(/^pause$/);
  await follow(/^crash/);
  await expect.poll(() => readPage().command, POLL).toBe('step');

  const texts: string[] = [];
  for (let page = readPage(); page.command === 'step'; page = readPage()) {
    expect(texts.push(page.text), texts.join('\n')).toBeLessThan(60);
    await type('step');
  }
  expect(texts.join('\n')).toMatch(/election timer.*sent PreVote.*began a new term/s);
  expect(readPage().text).toMatch(/^n\d has won the election\. The cluster is paused/);

  await follow(/^resume$/);
  await expect.poll(() => readPage().text, POLL).toContain('starts an election');
});

test('explains the first election if the user does not pause', async () => {
  const { readPage, type } = await startTourAt('Crash the leader');
  await expect.poll(() => readPage().command, POLL).toBe('pause');
  await type('crash leader');
  await expect.poll(() => readPage().text, POLL).toContain('starts an election');
});

test('asks to resume before a command that needs time, and while it waits for the cluster', async () => {
  const { readPage, type, follow } = await startTourAt('Catch up by a snapshot');
  for (const command of [/^crash/, /^set/]) await follow(command);
  await expect.poll(() => readPage().command, POLL).toMatch(/^snapshot/);
  await type('pause');
  for (const command of [/^resume$/, /^snapshot/]) await follow(command);

  await expect.poll(() => readPage().command, POLL).toMatch(/^restart/);
  const restart = defined(readPage().command, 'a command');
  for (const command of ['pause', restart]) await type(command);
  await expect.poll(() => readPage().text, POLL).toMatch(/^Waiting for n\d to catch up\. The cluster is paused/);
  await follow(/^resume$/);
  await expect.poll(() => readPage().text, POLL).toContain('A log cannot grow forever');
});
