/**
 * Without the election restriction, a stale node wins, and its follower stops to keep its committed entries. Every
 * place that shows this follower must name the conflict, and none may blame its disk.
 */

import { PassThrough } from 'node:stream';
import { expect, onTestFinished, test } from 'vitest';
import { adviseRepairs, createContext } from '../../src/dashboard/input/actions.ts';
import { runScreenReader } from '../../src/dashboard/plain/screen-reader.ts';
import { previewDelivery } from '../../src/learn/lessons/delivery-preview.ts';
import { defined } from '../../src/lib/assert.ts';
import { mutantRegistry } from '../../src/sim/mutants/index.ts';
import { until } from '../support/until.ts';
import { LARGE_TERMINAL, openSessionWith, SMALL_TERMINAL } from './support.ts';

const BLAME = /disk fail|failed disk|failed write|storage fail|disk conflict/;
const REASON = /entry \d+ of term 2 in the log of n2 conflicts with a committed entry of term 1 on this node/;

/** Lets the stale n2 win with the vote of n3, while n1 is down. */
async function electStaleNode() {
  const options = { nodes: 3, timeoutOrder: [1, 2], mutantName: 'any-log-wins', mutantRegistry, isTraced: true };
  const fixture = await openSessionWith(options);
  await fixture.type(':isolate n2\r');
  await fixture.type(':set x 1\r');
  await fixture.type(':clock n3 slow\r:crash n1\r', 10_000);
  await fixture.type(':heal\r', 400);
  await fixture.type('', 5000);
  return fixture;
}

test('the card, the table, the header, the outcome, the events and the footer name the conflict', async () => {
  const { session, draw } = await electStaleNode();
  const { summary, events } = session.getState();

  expect(await draw(LARGE_TERMINAL)).toMatch(/usable 1\/3.*n3 ─+ conflict, clock slow/s);
  expect(await draw(SMALL_TERMINAL)).toMatch(/n3 ○ follower .* conflict \+1 .*in\s+its\s+place\./s);
  expect(summary.outcome?.text).toContain('n3 stopped because of a conflict');
  expect(summary.alert).toMatch(new RegExp(`^n3 has stopped for good: ${REASON.source}\\. .*"replace n3"`));
  expect(events.map(({ text }) => text).join('\n')).toMatch(new RegExp(`^stops: ${REASON.source}$`, 'm'));
  expect(JSON.stringify(session.getState())).not.toMatch(BLAME);
});

test('the details give the reason, and neither a state of the disk nor a timeout', async () => {
  const { type, draw } = await electStaleNode();
  await type('3\r', 0);

  const details = await draw(LARGE_TERMINAL);
  expect(details).toMatch(new RegExp(`It has stopped: ${REASON.source}`));
  expect(details).not.toMatch(/, disk |Infinity/);
});

test('no key or advice offers a repair of the disk, or a restart, which the node would refuse', async () => {
  const { session, type } = await electStaleNode();
  await type('3md', 0);
  await expect.poll(() => session.getState().uiState.notice?.text).toContain('the disk of n3 is already healthy');
  expect(adviseRepairs(createContext(session.getState()))).toBe(' (No leader: press r to restart n1.)');

  await type(':crash n3\r');
  await type(':crash n2\r');
  await type(':restart n1\r');
  await type('lr');
  expect(session.getState().nodes.map(({ state }) => state)).toEqual(['running', 'running', 'crashed']);
  expect(session.getState().nodes[2]?.faults).toContain('conflict');
});

test('the advice to replace the node works once there is a leader', async () => {
  const { session, type } = await electStaleNode();
  await type(':clock n2 slow\r:restart n1\r', 5000);
  await type(':clock n2 normal\r:replace n3\r', 5000);
  expect(session.getState().summary).toMatchObject({ health: 'HEALTHY', leader: 1, alert: undefined });
});

test('the screen reader names the conflict', async () => {
  const { cluster } = await electStaleNode();
  const input = new PassThrough();
  let output = '';
  const printLine = (text: string): void => void (output += `${text}\n`);
  const completion = runScreenReader({ cluster, input, printLine, stopped: new Promise(() => {}) });
  onTestFinished(() => (input.end(), completion));

  input.write('status\n');
  await until(() => output.includes('Acknowledged writes'));
  expect(output).toMatch(new RegExp(`^n3 is follower .*conflict[^]*^n3 has stopped for good: ${REASON.source}`, 'm'));
  expect(output).not.toMatch(BLAME);
});

test('the pictures of the lessons name the conflict', async () => {
  const { cluster } = await electStaleNode();
  const frames = cluster.time.trace();
  const frame = defined(frames.at(-1), 'a frame');
  const message = frames.flatMap(({ pending }) => pending).find((each) => each.message.to === 3)?.message;

  expect(frame.servers[2]?.faults).toEqual(['conflict', 'slow clock']);
  const preview = previewDelivery(defined(message, 'a message to n3'), frame, {});
  expect(JSON.stringify(preview)).toContain('It has stopped because of a conflict');
});
