/** Tests what `lab run` shows of a student's steps, without its threads. */

import { describe, expect, test } from 'vitest';
import type { Edit } from '../fixtures.ts';
import { createNodeSource, writeFiles } from '../student-files.ts';
import { ThreadlessLab } from './threadless-lab.ts';

const NEVER_LOWERS_NEXT_INDEX: Edit = [
  'this.nextIndex[from] = Math.max(1, this.nextIndex[from] - 1); return this.replicate(from);',
  'return;',
];
const NUMBERS_REQUESTS: Edit = [
  "type: 'AppendEntries',",
  "type: 'AppendEntries', serial: (this.serial = (this.serial ?? 0) + 1),",
];

/** n2 leads term 2, and first believes that n5 has the entry x=1, which it lacks. */
async function leaveN5Behind(edits: readonly Edit[]): Promise<ThreadlessLab> {
  const lab = ThreadlessLab.startEdited([['150 + 150 * this.io.random()', '1e6 * this.io.id'], ...edits]);
  await lab.elect(1);
  await lab.run('cut n1>n5');
  await lab.run('set x 1');
  await lab.runFor(100);
  await lab.timeOut(2);
  await lab.runUntil('leader n2');
  await lab.run('heal');
  return lab;
}

describe('a step', () => {
  test('shows a lowered nextIndex, and the node is behind until it has the entry', async () => {
    const lab = await leaveN5Behind([]);
    expect(lab.view.behindIds).toEqual([5]);
    await lab.step(4);
    expect(lab.text).toMatch(/n2 → .*nextIndex\[n5\] 2 → 1/);
    expect(lab.view.behindIds).toEqual([]);
  });

  test('shows that a vote has not reached the disk, and so do the details', async () => {
    const lab = ThreadlessLab.startEdited(
      [['this.votedFor = from; this.save();', 'this.votedFor = from;']],
      'reference.ts',
      3,
    );
    await lab.timeOut(1);
    await lab.step();
    expect(lab.text).toContain('n2 n3 → term 1, votedFor n1 · persists currentTerm=1 votedFor=null');
    await lab.control({ kind: 'inspect', node: 2 });
    const [fields, rest] = lab.view.inspectedNode?.lists ?? [];
    expect(fields).toContainEqual(['votedFor', '1']);
    expect(rest).toEqual(
      expect.arrayContaining([
        ['votedFor', 'null'],
        ['election', expect.stringMatching(/^in \d+ ms$/)],
      ]),
    );
  });

  test('shows a write to the disk that comes later than its change', async () => {
    const lab = ThreadlessLab.startEdited([
      ['this.votedFor = from; this.save();', "this.votedFor = from; this.io.setTimer('save', 2);"],
      ["if (name === 'heartbeat')", "if (name === 'save') this.save(); else if (name === 'heartbeat')"],
    ]);
    await lab.elect(1);
    expect(lab.text).toContain('n2 n3 n4 n5 timer "save" fires → no visible change · persists votedFor=1');
  });

  test('leaves ticks and random deadlines to the details, even before the first election', async () => {
    const lab = ThreadlessLab.startEdited([], 'ticking.ts');
    await lab.elect(1);
    expect(lab.text).toContain('n2 n3 n4 n5 → term 1, votedFor n1');
    expect(lab.text).toContain('match[n2 n3 n4 n5] 0');
    expect(lab.text).not.toMatch(/idle|patience|heard/);
    await lab.control({ kind: 'inspect', node: 2 });
    expect(lab.view.inspectedNode?.lists?.[0]).toContainEqual(['patience', expect.any(String)]);
  });

  test('names the fields that change by routine only if it has changed nothing else', async () => {
    const lab = ThreadlessLab.startEdited([
      ['onMessage(from: number, m: Message) {', 'seen = { count: 0 }; onMessage(from, m) { this.seen.count += 1;'],
    ]);
    await lab.timeOut(1);
    await lab.step(4);
    expect(lab.text.split('\n').filter((row) => row.includes('seen'))).toEqual([
      'n2 n3 n4 n5 → sets "election" · changes seen.count',
      'n1 → changes seen.count',
    ]);
    expect(lab.diagram.read().rows.at(-1)).toMatchObject({ text: '→ changes seen.count', isMinor: true });
  });

  test('names a list that changes by routine, and not the members of its items', async () => {
    const lab = ThreadlessLab.startEdited([], 'game-loop.ts');
    await lab.timeOut(1);
    await lab.step(3);
    expect(lab.text).toContain('\nn1 → changes inbox\n');
  });

  test('names a field whose changes cancel out in a shared row', async () => {
    const lab = ThreadlessLab.startEdited([
      ['votes = new Set<number>();', 'votes = new Set<number>(); isOdd = false;'],
      ['if (!m.success) {', 'if (++replyCount <= 4) this.isOdd = !this.isOdd; if (!m.success) {'],
      ['export default', 'let replyCount = 0; export default'],
    ]);
    await lab.elect(1);
    expect(lab.text).toMatch(/\nn1 → changes isOdd$/);
  });

  test('keeps nodes in one row although their other fields differ', async () => {
    const lab = ThreadlessLab.startEdited([
      ['this.currentTerm = term;', 'this.currentTerm = term; this.isEven = this.io.id % 2 === 0;'],
    ]);
    await lab.elect(1);
    expect(lab.text).toMatch(/n2 n3 n4 n5 → term 1, votedFor n1 .* · n2 n4: isEven true, n3 n5: isEven false/);
  });

  test('includes what a node sends from its outbox a moment later', async () => {
    const lab = ThreadlessLab.startEdited([], 'outbox.ts');
    await lab.timeOut(1);
    await lab.step(2);
    expect(lab.text).toMatch(/n2 n3 n4 n5 → term 1, votedFor n1[^]*\nnext n2,n3,n4,n5>n1/);
  });
});

describe('a message that repeats without effect', () => {
  test.each([
    ['the same text', []],
    ['a serial number', [NUMBERS_REQUESTS]],
  ])('gets one row with a count, and costs no step, with %s', async (_, edits) => {
    const lab = await leaveN5Behind([NEVER_LOWERS_NEXT_INDEX, ...edits]);
    await lab.runFor(500);
    const rowCount = lab.diagram.read().rows.length;
    expect(await lab.step()).toMatch(/^nothing happened/);
    expect(lab.text).toMatch(/n2>n5 AppendEntries .* ×\d\d\nn5>n2 AppendEntriesReply .*success=false.* ×\d\d$/);
    expect(lab.diagram.read().rows).toHaveLength(rowCount);
  });

  test('gets a row of its own again after a repair, because it may have another fate', async () => {
    const lab = await leaveN5Behind([NEVER_LOWERS_NEXT_INDEX]);
    await lab.runFor(500);
    await lab.run('heal');
    expect(await lab.step(2)).toBe('');
    expect(lab.text).toMatch(/every link is healthy again[^]*\nn5 → no visible change/);
  });

  test('gets no row while leader and follower agree, although the follower never answers', async () => {
    const lab = ThreadlessLab.startEdited([
      ['this.reply(from, true, index);', 'if (m.entries.length > 0) this.reply(from, true, index);'],
    ]);
    await lab.elect(1);
    const { text } = lab;
    await lab.runFor(2000);
    expect(lab.text).toBe(text);
  });
});

test('a flood from a timer stops a run, and its messages are drawn although they are lost', async () => {
  const lab = ThreadlessLab.startEdited([
    ['150 + 150 * this.io.random()', '1e6'],
    ["this.io.setTimer('heartbeat', 50);", "this.io.setTimer('heartbeat', 1);"],
    ['for (const peer of this.io.peers) this.replicate(peer);', 'for (let i = 0; i < 50; i++) this.replicate(2);'],
  ]);
  await lab.run('cut n1>n2');
  await lab.timeOut(1);
  expect(await lab.runUntil('term 9')).toBe('stopped at the flood');
  expect(lab.text).toMatch(/n1>lost n2 AppendEntries .* ×\d+\nn1 timer "heartbeat" fires.*\nn1 floods the network/);
});

test('a leader that retries a refusal at once is stopped within 7,000 events', async () => {
  const lab = ThreadlessLab.startEdited([
    ['150 + 150 * this.io.random()', '1e9'],
    ['this.log[m.prevLogIndex]?.term', 'this.log[m.prevLogIndex + 1]?.term'],
  ]);
  await lab.timeOut(1);
  expect(await lab.runUntil('term 9')).toBe('stopped at the flood');
  expect(lab.view.stepCount).toBeLessThan(7000);
});

describe('a leader that has kept its election timer', () => {
  const KEEPS_TIMER: Edit = ["this.io.clearTimer('election');", ''];

  test('begins elections that are counted until the next fault', async () => {
    const lab = ThreadlessLab.startEdited([KEEPS_TIMER]);
    await lab.runUntil('term 3');
    expect(lab.view.needlessElectionCount).toBe(0);
    await lab.runUntil('term 6');
    expect(lab.view.needlessElectionCount).toBe(6);
    await lab.run('cut n1>n2');
    await lab.runUntil('term 12');
    expect(lab.view.needlessElectionCount).toBe(0);
  });

  test('can be forced to time out', async () => {
    const lab = ThreadlessLab.startEdited([KEEPS_TIMER]);
    await lab.elect(1);
    expect(await lab.timeOut(1)).toBe('forced timer "election": n1 is a candidate in term 2');
  });
});

/** n1 commits a command without n3, and takes a snapshot. */
async function takeSnapshot(...edits: readonly Edit[]): Promise<ThreadlessLab> {
  const lab = ThreadlessLab.startEdited([['150 + 150 * this.io.random()', '1e6'], ...edits], 'snapshots.ts', 3);
  await lab.elect(1);
  await lab.run('cut n1>n3', 'cut n3>n1');
  await lab.run('set x 1');
  await lab.runFor(60);
  await lab.run('snapshot n1');
  return lab;
}

describe('an exception', () => {
  test('stops the steps below its message, and crashes only its node, which can restart', async () => {
    const lab = ThreadlessLab.startEdited([
      ['const isFree =', 'if (this.io.id === 3) this.log[9].term;\nconst isFree ='],
    ]);
    await lab.timeOut(1);
    expect(await lab.runUntil('leader')).toBe('stopped at the exception');
    expect(lab.text).toMatch(
      /n1>n3 RequestVote.*\nn3 → .* · currentTerm 0 → 1\nn3 throws TypeError.*\nn3 at raft.ts:\d+: .*log\[9\].term;$/,
    );
    expect(lab.view.exception?.remedy).toMatch(/^It happened on n3, at RequestVote term=1 .* from n1\.$/);
    expect(lab.view.nodes.map(({ hasThrown }) => hasThrown)).toEqual([false, false, true, false, false]);

    expect(await lab.runUntil('leader')).toBe('now a server is the leader');
    await lab.run('restart n3');
    await lab.step();
    expect(lab.text).toContain('n3 start → follower, term 1');
  });

  test('claims nothing about a log that its step may have changed', async () => {
    const push = 'this.log.push({ term: this.currentTerm, command });';
    const lab = ThreadlessLab.startEdited([[push, `${push} null.term;`]]);
    await lab.elect(1);
    await lab.run('set x 1');
    expect(lab.text).toContain('n1 command x=1 → stops, log not read\n');
    await lab.control({ kind: 'inspect', node: 1 });
    expect(lab.view.inspectedNode?.lists?.[0]).toContainEqual(['log', 'before the event: []']);
    expect(lab.view.inspectedNode?.lists?.[0]).toContainEqual(['currentTerm', '1']);
  });

  test('in the constructor of a restarted node stops there too', async () => {
    const lab = ThreadlessLab.startEdited([['Object.assign(this, saved);', 'if (saved) saved.state.term;']]);
    await lab.elect(1);
    await lab.run('restart n2');
    await lab.step();
    expect(lab.text).toMatch(/n2 start → stops, log not read\nn2 throws TypeError/);
  });

  describe('for a log that lacks its placeholder', () => {
    const SNAPSHOT_REMEDY = 'together with the index and the data of its snapshot';

    test('names the snapshot after a restart from a write without it', async () => {
      const lab = await takeSnapshot(['snapshotIndex: this.snapshotIndex, snapshotData: this.snapshotData,', '']);
      await lab.run('restart n1');
      await lab.step();
      expect(lab.view.exception?.remedy).toContain(SNAPSHOT_REMEDY);
    });

    test('names the snapshot at an InstallSnapshot with encoded data', async () => {
      const lab = await takeSnapshot(
        ['data: this.snapshotData,', 'data: encodeURIComponent(this.snapshotData),'],
        ['io.restore(m.data)', 'io.restore(decodeURIComponent(m.data))'],
        ['this.snapshotIndex = m.lastIndex;', ''],
      );
      await lab.run('heal');
      await lab.runFor(100);
      expect(lab.view.exception?.remedy).toContain(SNAPSHOT_REMEDY);
    });

    test('names the placeholder after a restart from a write before the snapshot', async () => {
      const lab = await takeSnapshot(
        ['this.snapshotData = data; this.save();', 'this.snapshotData = data;'],
        ['log: this.log,', 'log: this.log.slice(1),'],
      );
      await lab.run('restart n1');
      await lab.step();
      expect(lab.view.exception?.remedy).toContain('placeholder');
    });

    test('names the placeholder at a command that reads like the data of a snapshot', async () => {
      const edit: Edit = ['splice(index - this.snapshotIndex,', 'splice(index - this.snapshotIndex - 1,'];
      const lab = ThreadlessLab.startEdited([edit], 'snapshots.ts', 3);
      await lab.elect(1);
      await lab.run('set x state after y');
      await lab.runFor(60);
      expect(lab.view.exception?.remedy).toContain('placeholder');
    });
  });

  test('in a forced timeout is not mistaken for a missing timer', async () => {
    const lab = new ThreadlessLab(writeFiles(createNodeSource('this.onTimer();')));
    expect(await lab.timeOut(1)).toBe('forced timer "election": n1 is down');
  });
});
