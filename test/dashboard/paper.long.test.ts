/** Tests `oxide-kv demo --paper` by starting the built command. worksheet.long.test.ts plays its experiments. */

import { describe, expect, onTestFinished, test } from 'vitest';
import type { Size } from '../../src/dashboard/terminal/layout.ts';
import { BIN, CliProcess, runCli } from '../cli/processes.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { findFreePorts } from '../support/ports.ts';
import { openPty, pollScreen, PROMPT } from '../support/pty.ts';

/** Starts the demo in a terminal, and makes n1 the leader. */
async function openDemo({ width, height }: Size, options = '') {
  // The directory comes first, so that it is removed only after the terminal has been closed.
  const folder = temporaryDirectory();
  const pty = openPty();
  onTestFinished(() => pty.close());
  const pressAndExpect = async (keys: string, effect: RegExp): Promise<void> => {
    pty.sendKeys(keys);
    await pollScreen(pty, `${effect} after ${keys}`, (screen) => effect.test(screen));
  };

  await pollScreen(pty, 'the shell', (screen) => screen.includes(PROMPT));
  pty.resize(width, height);
  const command = `node ${BIN} demo --paper --client-port ${await findFreePorts(5)} ${options}`;
  await pressAndExpect(`TMPDIR=${folder} ${command}\r`, /HEALTHY/);
  const firstScreen = pty.screen();
  // A transfer to the leader is refused with a notice, which could replace the notice of the next key.
  if (!firstScreen.includes('leader n1')) await pressAndExpect('1mt', /HEALTHY +leader n1/);
  return { pty, firstScreen, pressAndExpect };
}

async function startDemo(...options: readonly string[]) {
  const demo = new CliProcess(['demo', '--paper', '--client-port', `${await findFreePorts(5)}`, ...options]);
  onTestFinished(async () => void (await demo.stop()));
  /** Types a line, and waits until the output after it matches. */
  const enterLine = async (line: string, response: RegExp): Promise<string> => {
    const start = demo.out.length;
    demo.child.stdin.write(`${line}\n`);
    await expect.poll(() => demo.out.slice(start), { timeout: 40_000 }).toMatch(response);
    return demo.out.slice(start);
  };
  return { demo, enterLine };
}

/** Reads the terms in which n5 asks for votes. Its lane is the last, so its dot stands in front of the text. */
function readRequestTerms(screen: string): readonly number[] {
  return Array.from(screen.matchAll(/● +(?:lost: )?RequestVote term=(\d+)/g), ([, term]) => Number(term));
}

describe('the dashboard', () => {
  test('names the algorithm, offers no tour, and says when the leader has no majority', async () => {
    const { pty, firstScreen, pressAndExpect } = await openDemo({ width: 80, height: 24 }, '--transport tcp');
    expect(firstScreen).toMatch(/quorum 3 +real, paper\n/);
    expect(firstScreen).not.toContain('tour');
    await pressAndExpect('t', /The tour explains[^]*run "oxide-kv demo"/);

    await pressAndExpect('2c3c4z', /NO MAJORITY +leader n1 .* usable 2\/5 +quorum 3 +real, paper\n/);
    await pressAndExpect(':get x\r', /get x failed[^]*\(No majority: press r/);
    await pressAndExpect('Space', /NO MAJORITY.*PAUSED/);
    expect(pty.screen()).not.toContain('paper');
    await pressAndExpect('Space', /NO MAJORITY.*paper/);
    await pressAndExpect('z', /DEGRADED +leader n\d .* up 3\/5/);
  });

  test.each(['isolate n5', 'partition n1 n2 n3 | n4 n5'])('keeps a write in sight after "%s"', async (fault) => {
    const { pty, pressAndExpect } = await openDemo({ width: 120, height: 30 });
    await pressAndExpect('i', /─ Messages/);
    await pressAndExpect(`:${fault}\r`, /of the load, \d+ elections/);
    await pressAndExpect(':set y 2\r', /set y 2 →/);
    await pollScreen(pty, 'twenty elections', (screen) => /of the load, [2-9]\d elections/.test(screen));
    // The leader may send the write in one AppendEntries with a write of the load.
    expect(pty.screen(), pty.screen()).toMatch(/entries=\[(?:\d+ y=2|\d+ to \d+, with y=2 at \d+)\]/);

    // The list begins with the cluster's first election, in which n5 may have been a candidate too.
    await pressAndExpect('e', /─ Events/);
    const [, eventsAfterFault = ''] = pty.screen().split(/›n5 is cut off|› +partition/);
    expect(eventsAfterFault.match(/n5 (?:election timeout|no winner)/g), pty.screen()).toHaveLength(1);
  });

  test('does not draw the counted elections when a thaw delivers their requests', async () => {
    const { pty, pressAndExpect } = await openDemo({ width: 120, height: 30 });
    await pressAndExpect('i4z', /n4 .* frozen/);
    await pressAndExpect(':partition n1 n2 n3 | n4 n5\r', /of the load, 1\d elections/);
    const countedTerm = Number(/n5 ◆ candidate +(\d+)/.exec(pty.screen())?.[1]) - 1;

    pty.sendKeys('z');
    await pollScreen(pty, 'a later election', (screen) => Math.max(...readRequestTerms(screen)) > countedTerm);
    expect(readRequestTerms(pty.screen()), pty.screen()).not.toContain(countedTerm);
  });
});

async function startScreenReader(...options: readonly string[]) {
  const { demo, enterLine } = await startDemo('--screen-reader', ...options);
  await demo.waitForOutput(/wins term/);
  await enterLine('set a 0', /set a 0: at index/);
  await enterLine('transfer n1', /n1 leads|already the leader/);

  const readTerm = async (): Promise<number> =>
    Number(/^n5 is \S+ in term (\d+)/m.exec(await enterLine('status', /Acknowledged writes/))?.[1]);
  /** Types a line, waits until the term of n5 has risen by four, and counts the elections of n5 that were spoken. */
  const countElectionsAfter = async (line: string): Promise<number> => {
    const start = demo.out.length;
    await enterLine(line, /: done|: at index/);
    const term = await readTerm();
    await expect.poll(readTerm, { timeout: 40_000, interval: 250 }).toBeGreaterThanOrEqual(term + 4);
    return demo.out.slice(start).match(/^n5 (?:election timeout|no winner)/gm)?.length ?? 0;
  };
  return { demo, enterLine, countElectionsAfter };
}

describe('the screen reader', () => {
  test('names the algorithm, and offers no tour', async () => {
    const { demo, enterLine } = await startScreenReader('--data', temporaryDirectory());
    await enterLine('help', /^resume: /m);
    await enterLine('tur', /There is no command/);
    await enterLine('status', /Acknowledged writes/);
    expect(demo.out).toMatch(/^A real cluster of 5 nodes is ready, and holds elections as in the Raft paper\./);
    expect(demo.out).not.toContain('tour');
    await enterLine('tour', /^The tour explains .* run "oxide-kv demo"\.$/m);
  });

  test('speaks the first hopeless election after each fault, and every step of a pause', async () => {
    const { enterLine, countElectionsAfter } = await startScreenReader();
    expect(await countElectionsAfter('isolate n5')).toBe(1);
    expect(await countElectionsAfter('set x 1')).toBe(0);
    expect(await countElectionsAfter('crash n4')).toBe(1);
    await enterLine('messages', /^Only counted: \d+ heartbeats, \d+ hopeless elections, and 0 messages/m);

    await enterLine('pause', /pause: done/);
    for (let step = 0; step < 2; step++) await enterLine('step', /^n5 no winner in term/m);
  });

  test('says that a read waits for a step if only a deposed leader is left', async () => {
    const { enterLine } = await startScreenReader();
    await enterLine('isolate leader', /took over/);
    await enterLine('pause', /pause: done/);
    await enterLine('crash leader', /crash leader: done/);
    await enterLine('get a', /^get a: The cluster is paused/m);
  });

  test('speaks every election of a node that reaches a majority', async () => {
    const { enterLine, countElectionsAfter } = await startScreenReader();
    await countElectionsAfter('isolate n5');
    await enterLine('set x 1', /at index/);
    // The others cannot elect each other, and n5 has missed a write. So it asks again and again, and could be answered.
    await enterLine('crash n1\ncrash n2\ncut n3>n4', /cut n3>n4: done/);
    await enterLine('rejoin n5', /(?:^n[34] refuses n5 its vote[^]*){5}/m);
  });
});

test('--slow holds no pre-vote either', async () => {
  const { demo } = await startDemo('--json', '--slow', '--nodes', '3');
  await demo.waitForOutput(/"electionWon"/);
  expect(demo.out).not.toMatch(/preCandidate|"isPreVote":true/);
});

test('the story plays to its end, and its leader outlives the majority', async () => {
  const { demo } = await startDemo();
  await demo.waitForOutput(/The cluster keeps running/, 100_000);
  expect(demo.out).toMatch(/leads, but has no working majority[^]*The history is linearizable/);
  expect(demo.out).not.toContain('lost its quorum');
}, 120_000);

test('a script has two leaders only with --paper', async () => {
  const stdin = 'run until leader\nisolate leader\nrun 3s\nexpect two leaders\n';
  expect(await runCli(['demo', '--paper', '--script', '-'], { stdin })).toMatchObject({ exitStatus: 0 });
  expect(await runCli(['demo', '--script', '-'], { stdin })).toMatchObject({ exitStatus: 1 });
});
