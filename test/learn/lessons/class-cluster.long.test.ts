/** Runs the exercise "The class is the cluster" from its text. Each laptop is a loopback address. */

import { randomInt } from 'node:crypto';
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { EXIT } from '../../../src/cli/failure.ts';
import { at } from '../../../src/lib/assert.ts';
import { runInProcess } from '../../cli/fake-context.ts';
import { CliProcess } from '../../cli/processes.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { findCodeBlocks } from '../../support/readme.ts';
import { requireLinux } from '../../support/requirements.ts';

/** A subnet of its own lets the test use the ports of the text. Only Linux answers at every loopback address. */
const SUBNET = `127.${randomInt(1, 255)}.${randomInt(1, 255)}`;
const LAPTOPS = [1, 2, 3, 4, 5];
const POLL = { timeout: 40_000 };

/** Returns the arguments of one line of a block, as the student at `laptop` types it. */
function readCommand(tag: string, lineIndex: number, laptop: number, neighbour = laptop): readonly string[] {
  return at(findCodeBlocks(`class-${tag}`).join('').split('\n'), lineIndex)
    .replace('npx oxide-kv ', '')
    .replace('MY_IP', `IP${laptop}`)
    .replace('NEIGHBOUR_IP', `IP${neighbour}`)
    .replace('NAME', `student${laptop}`)
    .replaceAll(/IP(\d)/g, `${SUBNET}.$1`)
    .split(' ');
}

/** Starts a command in the folder of a laptop, and kills it when the test ends. */
function startOn(folder: string, laptop: number, args: readonly string[]): CliProcess {
  const cwd = join(folder, `laptop-${laptop}`);
  mkdirSync(cwd, { recursive: true });
  const child = new CliProcess(args, { cwd });
  onTestFinished(async () => void (await child.stop('SIGKILL')));
  return child;
}

async function writeKey(laptop: number): Promise<void> {
  await expect.poll(() => runInProcess(readCommand('write', 0, laptop)), POLL).toMatchObject({ code: 0 });
}

async function expectKey(writer: number, reader: number): Promise<void> {
  const readKey = async (): Promise<string> => (await runInProcess(readCommand('write', 1, writer, reader))).out;
  await expect.poll(readKey, POLL).toBe('hello');
}

/** Returns the leader and term that the projector has reported last. */
function readLeader(projector: CliProcess): { readonly id: number; readonly term: number } {
  const [, id = 0, term = 0] = [...projector.out.matchAll(/n(\d) leads in term (\d+)/g)].at(-1) ?? [];
  return { id: Number(id), term: Number(term) };
}

test('a class checks its network, corrects its mistakes, closes lids, and grows', requireLinux(), async () => {
  const folder = temporaryDirectory();
  const startNode = (laptop: number, edit = (line: string): string => line): CliProcess =>
    startOn(folder, laptop, edit(readCommand('board', 0, laptop).join(' ')).split(' '));

  const checkNode = startOn(folder, 1, readCommand('check', 0, 1));
  await checkNode.waitForOutput(/for clients/);
  expect((await runInProcess(readCommand('check', 1, 2, 1))).out).toMatch(new RegExp(`^1 +${SUBNET}.1:9001 `, 'm'));
  await checkNode.stop('SIGINT');

  const projector = startOn(folder, 0, readCommand('projector', 0, 0));
  const nodes = [1, 2, 3].map((laptop) => startNode(laptop));
  await projector.waitForOutput(/waits for n4 at \S+\.4:8001, n5 at/);

  // Two laptops have addresses that are not on the board. Both take the id 6, and keep displacing each other.
  const strayNodes = [6, 7].map((laptop) => startNode(laptop));
  await at(nodes, 0).waitForOutput(/does not list \S+\.6:8001, the --addr of n6\. Has that address changed/);
  await at(nodes, 0).waitForOutput(/does not list \S+\.7:8001, the --addr of n6/);

  // The typo sorts last, so the fourth laptop takes the id of the third, which is running.
  const mistypedNode = startNode(4, (line) => line.replace(`${SUBNET}.1:`, `${SUBNET}.9:`));
  await at(nodes, 1).waitForOutput(/refuses a second n3: n3 at \S+\.4:8001 lists \S+\.9:8001 where n2 lists \S+\.1:/);
  await mistypedNode.waitForOutput(/lists \S+\.[19]:8001 where n\d lists \S+\.[19]:8001\. .* new --data directory/);
  await mistypedNode.stop('SIGINT');
  expect((await startNode(4).finished).err).toMatch(/lists \S+\.1:8001 where the directory lists \S+\.9:8001/);
  nodes.push(
    startNode(4, (line) => line.replace('round1', 'round1b')),
    startNode(5),
  );
  await writeKey(1);
  await expectKey(1, 4);
  await expectKey(1, 5);

  // Each of the two reasons is logged once, or twice if a new minute has begun meanwhile.
  await Promise.all(strayNodes.map((node) => node.stop('SIGINT')));
  expect(at(nodes, 0).out.match(/refuses n6/g)?.length).toBeLessThanOrEqual(4);

  // A suspended process is as silent as a laptop whose lid is closed.
  await projector.waitForOutput(/leads in term/);
  const leader = readLeader(projector);
  const others = LAPTOPS.filter((laptop) => laptop !== leader.id);
  const writer = at(others, 3);
  at(nodes, leader.id - 1).child.kill('SIGSTOP');
  await projector.waitForOutput(new RegExp(`n${leader.id} no answer`));
  await expect.poll(() => readLeader(projector).term, POLL).toBeGreaterThan(leader.term);
  await writeKey(writer);

  for (const laptop of others.slice(0, 2)) at(nodes, laptop - 1).child.kill('SIGSTOP');
  const writeWithoutMajority = await runInProcess([...readCommand('write', 0, at(others, 2)), '--timeout', '1000']);
  expect([EXIT.unavailable, EXIT.unknown]).toContain(writeWithoutMajority.code);

  for (const node of nodes) node.child.kill('SIGCONT');
  await expectKey(writer, leader.id);

  // Once all five have met, the first of three stopped nodes that returns makes a majority.
  await Promise.all(nodes.slice(0, 3).map((node) => node.stop('SIGINT')));
  startNode(1);
  await writeKey(5);

  // A late laptop joins, and reads what was written before. The command that it prints names a node that listens.
  const lateNode = startOn(folder, 8, readCommand('join', 0, 8));
  await lateNode.waitForOutput(new RegExp(`oxide-kv member add 6 ${SUBNET}.8:8001 -e ${SUBNET}.1:9001,`));
  expect(await runInProcess(readCommand('add', 0, 8, 5))).toMatchObject({ code: 0 });
  expect(await runInProcess(readCommand('add', 1, 8))).toMatchObject({ code: 0 });
  await projector.waitForOutput(/members: n1 n2 n3 n4 n5 n6\n/);
  await expectKey(5, 8);

  // Two laptops are still stopped, so the new one is needed for the majority, which is now four of six.
  await writeKey(8);
  await lateNode.stop('SIGINT');
  const writeWithThree = await runInProcess([...readCommand('write', 0, 5), '--timeout', '1000']);
  expect([EXIT.unavailable, EXIT.unknown]).toContain(writeWithThree.code);
});

test('a laptop that has lost its folder returns by the commands that it prints', requireLinux(), async () => {
  const folder = temporaryDirectory();
  const startNode = (laptop: number): CliProcess => startOn(folder, laptop, readCommand('board', 0, laptop));
  const nodes = LAPTOPS.map(startNode);
  await writeKey(3);
  await at(nodes, 2).stop('SIGINT');
  rmSync(join(folder, 'laptop-3', 'round1'), { recursive: true });

  const advice = /"oxide-kv (member remove 3 -e [^"]+)" and "oxide-kv (member add [^"]+)"/;
  const [, ...commands] = await startNode(3).waitForOutput(advice);
  for (const command of commands) {
    await expect.poll(() => runInProcess(command.split(' ')), POLL).toMatchObject({ code: 0 });
  }
  expect(await runInProcess(readCommand('add', 1, 3))).toMatchObject({ code: 0 });
  await expectKey(3, 3);
});

test('the fallback runs five nodes on one machine', async () => {
  const demo = startOn(temporaryDirectory(), 0, [...readCommand('fallback', 0, 0), '--client-port', '0']);
  await demo.waitForOutput(/wins term \d+: votes of n\d n\d n\d/);
});
