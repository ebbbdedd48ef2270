/** Tests that the trace of a simulated cluster matches its run, and that tracing does not change the run. */

import { describe, expect, test } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import type { Frame } from '../../../src/sim/trace/trace.ts';
import { runCommands, withExecutor, readLastFrame } from './traced-executor.ts';

/** Raft as in the paper, without extensions such as pre-vote. n1 times out first, and n2 second. */
const PAPER_SETUP = { timeoutOrder: [1, 2], extensions: [] };
const ELECTION_SCRIPT = 'run until leader n1; run 20ms';

function listLogs({ servers }: Frame): readonly string[] {
  return servers.map(({ log }) => log.map(({ command }) => command).join(' '));
}

describe('a trace', () => {
  test('is empty unless `isTraced` is set, and does not change the hash of the run', async () => {
    const script = `${ELECTION_SCRIPT}; hold append to n3; set x 1 via n2; run 30ms; duplicate next append to n3; crash n2; run 90ms; release;
      power cut; restart all; run 1s`;
    const runs = [false, true].map((isTraced) =>
      withExecutor({ ...PAPER_SETUP, isTraced }, async (executor, cluster) => {
        await runCommands(executor, script);
        return { hash: cluster.hash, hasFrames: executor.time.trace().length > 0 };
      }),
    );
    const [untracedRun, tracedRun] = await Promise.all(runs);
    expect(untracedRun?.hasFrames).toBe(false);
    expect(tracedRun).toEqual({ hash: untracedRun?.hash, hasFrames: true });
  });

  test('contains the full logs except for client session entries, and reuses unchanged objects between frames', () =>
    withExecutor(PAPER_SETUP, async (executor) => {
      await runCommands(executor, ELECTION_SCRIPT);
      const writes = Array.from({ length: 20 }, (_, i) => `x=${i}`);
      for (const write of writes) await runCommands(executor, `set ${write.replace('=', ' ')}; run 20ms`);
      const earlierFrame = readLastFrame(executor);
      expect(new Set(listLogs(earlierFrame))).toEqual(new Set([['no-op', ...writes].join(' ')]));
      await runCommands(executor, 'run 200ms');
      for (const [i, { log }] of readLastFrame(executor).servers.entries()) {
        expect(log).toBe(at(earlierFrame.servers, i).log);
      }
      expect(executor.time.trace()).toBe(executor.time.trace());
    }));

  test('names the entries of a membership change as the paper does', () =>
    withExecutor(PAPER_SETUP, async (executor) => {
      await runCommands(executor, `${ELECTION_SCRIPT}; add; run until joint consensus; run until 4 voters`);
      expect(at(listLogs(readLastFrame(executor)), 0)).toBe('no-op add n4 C-old,new C-new');
    }));

  test.each([
    [{}, 'no-op x=1'],
    [{ mutantName: 'log-without-sync' }, ''],
  ])('shows what the disk of a crashed server really has, with %j', (mutantSetup, log) =>
    withExecutor({ ...PAPER_SETUP, ...mutantSetup }, async (executor) => {
      await runCommands(executor, `${ELECTION_SCRIPT}; set x 1; run 30ms; power cut; wipe n3`);
      expect(listLogs(readLastFrame(executor))).toEqual([log, log, '']);
    }),
  );

  test('keeps track of a message that commands select to hold, duplicate and drop', () =>
    withExecutor(PAPER_SETUP, async (executor) => {
      await runCommands(executor, `${ELECTION_SCRIPT}; slow n1>n2 200ms; run 150ms`);
      const listPendingToN2 = () => readLastFrame(executor).pending.filter(({ message }) => message.to === 2);
      const { message, selector } = at(listPendingToN2(), 1);
      const findMessage = () => listPendingToN2().find((each) => each.message.id === message.id);
      expect(selector).toBe('2nd heartbeat n1>n2');
      await runCommands(executor, `hold ${selector}`);
      expect(listPendingToN2().filter(({ status }) => status === 'held')).toEqual([findMessage()]);
      expect(findMessage()?.message).toEqual({ ...message, dueMs: undefined });
      await runCommands(executor, `duplicate ${findMessage()?.selector}; run 1ms`);
      const duplicate = executor.time
        .trace()
        .flatMap(({ received }) => received)
        .findLast(({ to }) => to === 2);
      expect(duplicate).toMatchObject({ sentMs: message.sentMs, fields: message.fields });
      expect(duplicate?.id).not.toBe(message.id);
      await runCommands(executor, `drop ${findMessage()?.selector}`);
      expect(findMessage()).toMatchObject({ status: 'lost', selector: undefined });
    }));

  test('begins anew after a restart', () =>
    withExecutor(PAPER_SETUP, async (executor) => {
      const { time } = executor;
      await runCommands(executor, `${ELECTION_SCRIPT}; set x 1; run 170ms`);
      await time.restart({ nodes: 5, seed: 2, timeoutOrder: [], isTraced: true });
      expect(time.trace().map(({ servers }) => servers.length)).toEqual([5]);
    }));
});
