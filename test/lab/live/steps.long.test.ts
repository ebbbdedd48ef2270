/** Tests the pause of `lab run`: what a step shows, forced timeouts, breakpoints and violations. */

import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import type { ClusterSummary } from '../../../src/dashboard/state/dashboard-state.ts';
import { isObservable } from '../../../src/lab/live/breakpoints.ts';
import { RECORDS_MAX } from '../../../src/lab/live/protocol.ts';
import { OWN_LIMITS } from '../../../src/lab/run-lab.ts';
import { CONDITIONS } from '../../../src/script/conditions.ts';
import { SMALL_TERMINAL } from '../../dashboard/support.ts';
import { until } from '../../support/until.ts';
import { NEEDS_LANGUAGES, writeNode } from '../adapters/nodes.ts';
import type { Edit } from '../fixtures.ts';
import { createNodeSource, writeFiles } from '../student-files.ts';
import { SteppedLab } from './stepped-lab.ts';

const ELECT_N1 = ['timeout n1', 'run until leader', 'step', 'step'];
const VOTES_TWICE: Edit = ['&& isFree ', ''];
const REFUSES_ALL: Edit = ['this.log[m.prevLogIndex]?.term', 'this.log[m.prevLogIndex + 1]?.term'];
/** No election begins unless it is forced, however busy the machine is. */
const NEVER_TIMES_OUT: Edit = ['150 + 150 * this.io.random()', '1e9'];

describe('a step', () => {
  test('shows the changes and calls of an election and of a write, and passes over heartbeats', async () => {
    const lab = await SteppedLab.startEdited([]);
    expect(lab.view).toMatchObject({ atMs: 0, isPaused: true, stepCount: 5 });
    await lab.run('timeout n1', 'step', 'step', 'step', 'step', 'set x 1', 'step', 'step', 'step', 'step');
    expect(lab.listRows().join('\n')).toMatchInlineSnapshot(`
      "n1 n2 n3 n4 n5 start → follower, term 0 · sets "election"
      n1 is forced to time out
      n1 timer "election" is forced to fire → candidate, term 1, votedFor n1 · persists currentTerm=1 votedFor=1 log=[∅⁰], sets "election" · votes {} → {1}
      n1>n2,n3,n4,n5 RequestVote term=1 lastLogIndex=0 lastLogTerm=0
      n2 n3 n4 n5 → term 1, votedFor n1 · persists currentTerm=1 votedFor=1 log=[∅⁰], sets "election"
      n2,n3,n4,n5>n1 RequestVoteReply term=1 voteGranted=true
      n1 → leader · clears "election", sets "heartbeat" · votes {1} → {1 2 3}, nextIndex[n2 n3 n4 n5] 1, matchIndex[n2 n3 n4 n5] 0
      n1>n2,n3,n4,n5 AppendEntries term=1 prevLogIndex=0 prevLogTerm=0 entries=[] leaderCommit=0
      n2 n3 n4 n5 → no visible change · sets "election"
      n2,n3,n4,n5>n1 AppendEntriesReply term=1 success=true matchIndex=0
      n1 → no visible change
      n1 command x=1 → appends [x=1¹] at 1 · persists log[1…]=[x=1¹], sets "heartbeat"
      n1>n2,n3,n4,n5 AppendEntries term=1 prevLogIndex=0 prevLogTerm=0 entries=[x=1¹] leaderCommit=0
      n2 n3 n4 n5 → appends [x=1¹] at 1 · persists log[1…]=[x=1¹], sets "election"
      n2,n3,n4,n5>n1 AppendEntriesReply term=1 success=true matchIndex=1
      n1 → commitIndex 1 · applies x=1 · nextIndex[n2 n3 n4 n5] 1 → 2, matchIndex[n2 n3 n4 n5] 0 → 1, lastApplied 0 → 1
      n1 timer "heartbeat" fires → no visible change · sets "heartbeat"
      n1>n2,n3,n4,n5 AppendEntries term=1 prevLogIndex=1 prevLogTerm=1 entries=[] leaderCommit=1
      n2 n3 n4 n5 → commitIndex 1 · sets "election", applies x=1 · lastApplied 0 → 1
      next n2,n3,n4,n5>n1 AppendEntriesReply term=1 success=true matchIndex=1"
    `);
    expect(await lab.run('step', 'step')).toMatch(/^nothing happened between the nodes in \d+m?s/);
    expect(lab.source.messageLog.read().heartbeatCount).toBeGreaterThan(0);
  });

  test('says what has not restarted a timer', async () => {
    const lab = await SteppedLab.startEdited([
      ["this.role = 'follower'; this.resetTimer();", "this.role = 'follower';"],
    ]);
    await lab.run(...ELECT_N1, 'run until candidate');
    expect(lab.listRows().join('\n')).toMatch(
      /"election" fires, set \d+ ms ago by RequestVote from n1, and not by the \d+ messages since → candidate/,
    );
  });

  test('shows printed lines, names and messages as text', async () => {
    const lab = await SteppedLab.start(
      writeFiles(
        createNodeSource(`for (let i = 0; i < 9; i++) console.log('\\x1b[2J🙂' + i);
          this.io.setTimer('\\x1b[31m\\n', 1e6);
          for (const peer of this.io.peers) this.io.send(peer, { type: 'A\\x07', '\\x9b': '\\u202e' + 'x'.repeat(999) });`),
      ),
    );
    await lab.run('timeout n1');
    const text = [...lab.listRows(), lab.view.nodes[0]?.namedTimer?.name].join(' | ');
    expect(text).toMatch(/console: ␛\[2J⟨U\+1F642⟩0 .* console: … 6 more .* sets "␛\[31m/);
    expect(text).not.toMatch(/[\p{Cc}\p{Cf}]/u);
  });

  test('works with cuts, freezes, crashes and restarts', async () => {
    const lab = await SteppedLab.startEdited([]);
    await lab.run(...ELECT_N1, 'freeze n3', 'crash n4', 'run until n4 crashed', 'set x 1', 'run until copies 1');
    await lab.run('cut n1>n2', 'step');
    expect(lab.listRows().slice(-4).join('\n')).toMatch(/n1>lost n2 AppendEntries[^]*next n5>n1 AppendEntriesReply/);
    expect(lab.view.nodes.map(({ lastIndex }) => lastIndex)).toEqual([1, 0, 0, 0, 1]);
    expect(await lab.run('heal', 'thaw n3', 'restart n4', 'run until x = 1 on n4')).toBe('now n4 has x = 1');
    expect(lab.listRows()).toContain('n4 start → follower, term 1, votedFor n1 · sets "election"');
  });

  test('stays in sight beside the messages that wait, in the smallest terminal', async () => {
    const lab = await SteppedLab.startEdited([]);
    await lab.run('timeout n1', 'timeout n2', 'timeout n3', 'timeout n4', 'timeout n5');
    expect(await lab.draw(SMALL_TERMINAL)).toMatch(
      /election +0\.\d\ds[^]*n5 timer[^]*candidate, term 1[^]*next ●──►[^]*next │ +(● +){4}from n2 n3 n4 n5: RequestVote/,
    );
  });

  test('shows its timers before a long list of fields, and the first step can be reached', async () => {
    const fill =
      "for (const peer of this.io.peers) this.progress.set(peer, { id: peer, label: 'x'.repeat(20) + peer });";
    const lab = await SteppedLab.startEdited([
      ["this.role = 'leader';", `this.role = 'leader'; this.progress = new Map(); ${fill}`],
    ]);
    await lab.run('timeout n1', 'step', 'step');
    expect(await lab.draw(SMALL_TERMINAL)).toMatch(/n1 → leader[^]*sets "heartbeat"[^]*…/);

    const rowCount = lab.listRows().length;
    for (const keys of [['home'], Array.from({ length: rowCount }, () => 'upArrow')]) {
      expect(await lab.draw(SMALL_TERMINAL, ['i', ...keys])).toMatch(/n5 start → follower[^]*forced to time out/);
    }
  });

  test('keeps the count of a repeated message that is too long for its lines', async () => {
    const lab = await SteppedLab.startEdited([
      NEVER_TIMES_OUT,
      REFUSES_ALL,
      ['return this.replicate(from);', 'return;'],
      ["type: 'AppendEntries',", "type: 'AppendEntries', note: 'word '.repeat(30),"],
    ]);
    await lab.run(...ELECT_N1, 'set x 1', 'run until term 9 within 1s', 'resume');
    expect(await lab.draw(SMALL_TERMINAL)).toMatch(/… ×\d+/);
  });

  test('stops at a timer that only prints, as in a first attempt', async () => {
    const lab = await SteppedLab.startEdited([
      ['else this.startElection();', "else { console.log('my turn'); this.resetTimer(); }"],
    ]);
    expect(await lab.run('step')).toBe('');
    expect(lab.listRows().join('\n')).toMatch(/timer "election" fires[^]*console: my turn/);
  });

  test('says that a crash has lost a command that waited', async () => {
    const lab = await SteppedLab.startEdited([]);
    await lab.run(...ELECT_N1, 'freeze n1', 'run until leader', 'set x 1 via n1', 'crash n1', 'run until n1 crashed');
    expect(lab.listRows().join('\n')).toContain('n1 has crashed, so the command is lost');
  });

  test('reaches a distant timer', async () => {
    const lab = await SteppedLab.startEdited([['150 + 150 * this.io.random()', '15_000 + this.io.id * 100']]);
    expect(await lab.run('step')).toMatch(/^nothing happened between the nodes in 10s/);
    await lab.run('step');
    expect(lab.view.nodes[0]?.role).toBe('candidate');
  });

  test('reports an endless loop with its line', async () => {
    const lab = await SteppedLab.start(writeFiles(createNodeSource('while (true) {}')));
    expect(await lab.run('step')).toBe('step failed: the cluster has ended');
    expect(await lab.source.cluster.ended).toMatchObject({ location: { line: 7 } });
  });
});

test.for([
  ['python', 'self.echo = 0', 'self.echo = 0; self.spy = Spy(self)', 'next_index', 'voted_for=1'],
  ['go', 'reads []read', 'reads []read\nspy Spy', 'nextIndex', 'VotedFor=1'],
] as const)(
  'a node in %s shows its fields in its own names, and runs no code for that',
  NEEDS_LANGUAGES,
  async ([language, from, to, nextIndex, vote]) => {
    const spyEdit: Edit =
      language === 'python'
        ? [
            'class Raft:',
            'class Spy:\n    __slots__ = ("count", "node", "unset")\n    def __init__(self, node): self.count, self.node = 7, node\n    def __repr__(self): raise Exception()\n    def __getattr__(self, name): raise Exception()\nclass Raft:',
          ]
        : [
            'type Raft struct {',
            'type Spy struct{ count int }\nfunc (Spy) String() string { panic("called") }\ntype Raft struct {',
          ];
    const lab = await SteppedLab.start(writeNode(language, [[from, to], spyEdit]));
    await lab.run(...ELECT_N1, 'set x 1', 'run until x = 1 on n5');
    expect(lab.listRows().join('\n')).toContain(`${nextIndex}[n2 n3 n4 n5] 1 → 2`);
    expect(lab.listRows().join('\n')).toContain(vote);
    const screen = await lab.draw(SMALL_TERMINAL, '\r', (text) => text.includes('Fields'));
    expect(screen).toMatch(new RegExp(`Fields +Persisted[^]*${nextIndex} +\\{n2=3`));
    expect(screen).toContain('spy.count');
  },
);

test('the header is DEGRADED while a follower lacks a committed entry, or cannot answer the leader', async () => {
  const lab = await SteppedLab.startEdited([NEVER_TIMES_OUT]);
  const readHealth = async (...commands: readonly string[]): Promise<string> => {
    await lab.run(...commands, 'run until leader');
    return lab.source.read().summary.health;
  };
  expect(await readHealth(...ELECT_N1)).toBe('HEALTHY');
  expect(await readHealth('cut n2>n1')).toBe('DEGRADED');
  expect(await readHealth('heal', 'slow n1>n5 1s', 'set x 1', 'run until write committed')).toBe('DEGRADED');
  expect(await readHealth('run until copies 5')).toBe('HEALTHY');
});

test('the header is DEGRADED once the leader has held an entry for two seconds that the followers refuse', async () => {
  const lab = await SteppedLab.startEdited([NEVER_TIMES_OUT, REFUSES_ALL, ['return this.replicate(from);', 'return;']]);
  const readSummary = async (...commands: readonly string[]): Promise<ClusterSummary> => {
    await lab.run(...commands);
    return lab.source.read().summary;
  };
  await lab.run(...ELECT_N1, 'run until term 9 within 3s', 'set x 1');
  expect(await readSummary('run until term 9 within 1900ms')).toMatchObject({ health: 'HEALTHY', outcome: undefined });

  const text = expect.stringContaining('n2 n3 n4 n5 lack entries that the leader has held for over 2 s.');
  expect(await readSummary('run until term 9 within 200ms')).toMatchObject({ health: 'DEGRADED', outcome: { text } });
  expect(await readSummary('resume')).toMatchObject({ health: 'DEGRADED', outcome: { text } });
  expect(await readSummary('timeout n2', 'run until leader n2', 'run until term 9 within 100ms')).toMatchObject({
    health: 'HEALTHY',
  });
});

test('a violation before the last thread has started still shows the cluster', async () => {
  const members = 'late = this.io.id === 5 && Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000);';
  const path = writeFiles(createNodeSource("this.currentTerm = 1; this.role = 'leader';", { members }));
  const lab = await SteppedLab.start(path, 'atViolation');
  await lab.waitFor('the cluster pauses', ({ isPaused, violation }) => isPaused && violation !== undefined);
  expect(lab.view.nodes.map(({ status }) => status)).not.toContain('crashed');
});

test('a long pause raises no alarm, and two quick presses of Space end it and begin another', async () => {
  const lab = await SteppedLab.startEdited([]);
  await lab.run(...ELECT_N1, 'load 20');
  const { atMs, stepCount } = lab.view;
  await sleep(1000 * OWN_LIMITS.silenceSeconds + 1000);
  expect(lab.view).toMatchObject({ atMs, stepCount, leader: 1 });
  expect(await Promise.all([lab.run('resume'), lab.run('pause')])).toEqual(['', '']);
  expect(await lab.run('pause')).toBe('pause failed: the cluster is already paused');
});

test('slow nodes slow the clock, which the header says, and cause no election', async () => {
  const wait = 'Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);';
  const edit: Edit = ['onMessage(from: number, m: Message) {', `onMessage(from, m) { if (m.entries) ${wait}`];
  const lab = await SteppedLab.startEdited([edit]);
  await lab.run('timeout n1', 'run until leader', 'resume');
  await lab.waitFor('the clock is slow', ({ lowSpeed, atMs }) => lowSpeed !== undefined && atMs > 400);
  expect(await lab.draw(SMALL_TERMINAL, '')).toMatch(/HEALTHY +leader n1 +term 1 .* slow: \d+ %/);
});

test('at full speed, an election folds as in a pause, the load takes one row, and old rows are discarded', async () => {
  const lab = await SteppedLab.startEdited([NEVER_TIMES_OUT], 'reference.ts', 'atViolation');
  await lab.run('timeout n1', 'load 20');
  await lab.waitFor('writes are committed', ({ committedCount }) => committedCount > 20);
  expect(lab.listRows().filter((row) => row.includes('load'))).toEqual([expect.stringContaining('of the load')]);
  expect(lab.source.messageLog.read().loadCount).toBeGreaterThan(50);

  for (let i = 0; i < RECORDS_MAX; i++) await lab.run('heal');
  await lab.run('pause');
  expect(lab.listRows().join()).not.toContain('RequestVote');
});

test('the rows without a change stay in sight while the cluster runs, and after a run', async () => {
  const lab = await SteppedLab.startEdited([
    NEVER_TIMES_OUT,
    ['if (m.leaderCommit >', 'if (m.entries.length > 0 && m.leaderCommit >'],
  ]);
  await lab.run(...ELECT_N1, 'set x 1', 'run until term 9 within 200ms');
  expect(await lab.draw({ width: 80, height: 27 })).toMatch(/entries=\[\] leaderCommit=1[^]*→ no visible change/);

  await lab.run('resume', 'set y 2');
  await until('the commit is sent', () => /leaderCommit=2[^]*n1 → no visible change$/.test(lab.listRows().join('\n')));
  expect(await lab.draw(SMALL_TERMINAL)).toMatch(/leaderCommit=2[^]*→ no visible change/);
  await lab.run('pause');
  expect(await lab.draw(SMALL_TERMINAL)).toMatch(/→ no visible change/);
});

test('the line about an exception names the latest that keeps its node down', async () => {
  const lab = await SteppedLab.startEdited([['else this.startElection();', 'else this.log[9].term;']]);
  const readAlert = async (...commands: readonly string[]): Promise<string | undefined> => {
    await lab.run(...commands);
    return /n\d/.exec(lab.source.read().summary.alert ?? '')?.[0];
  };
  expect(await readAlert('timeout n2', 'timeout n4', 'timeout n3')).toBe('n3');
  expect(await readAlert('restart n3', 'run until leader within 1ms')).toBe('n4');
  expect(await readAlert('restart n2', 'timeout n2')).toBe('n2');
});

describe('a flood', () => {
  const REFUSALS = /n1[^]*AppendEntries term=1[^]*×\d+[^]*success=false[^]*×\d+[^]*n1 floods the network/;

  test('pauses below the messages that repeat, crashes no node, and is measured anew after Space', async () => {
    const lab = await SteppedLab.startEdited([NEVER_TIMES_OUT, REFUSES_ALL], 'reference.ts', 'atViolation');
    await lab.run('timeout n1');
    await lab.waitFor('the cluster pauses', ({ isPaused }) => isPaused);
    expect(await lab.draw(SMALL_TERMINAL, '')).toMatch(REFUSALS);
    expect(lab.source.read().summary).toMatchObject({
      health: 'DEGRADED',
      verdict: { tone: 'bad' },
      alert: expect.stringMatching(/^Look/),
    });
    expect(lab.view.nodes.map(({ status }) => status)).not.toContain('crashed');

    const { stepCount } = lab.view;
    await lab.run('resume');
    await lab.waitFor('the cluster pauses again', ({ alarmCount }) => alarmCount === 2);
    expect(lab.view.stepCount - stepCount).toBeGreaterThan(100);
    await lab.run('crash n1', 'run until n1 crashed');
    expect(lab.source.read().summary.alert).toBeUndefined();
  });

  test('ends the run if nothing pauses, with the messages and their nodes', async () => {
    const lab = await SteppedLab.startEdited([NEVER_TIMES_OUT, REFUSES_ALL], 'reference.ts', 'never');
    await lab.run('timeout n1');
    expect((await lab.source.cluster.ended)?.message).toMatch(
      /^n1 floods the network\. .* AppendEntries term=1 .* from n1 to n2 n3 n4 n5; AppendEntriesReply .*success=false.* from n2 n3 n4 n5 to n1\.$/,
    );
  });
});

describe('a forced timeout', () => {
  test.each([
    ['reference.ts', /^forced timer "election": n2 is a candidate in term 2$/],
    ['outbox.ts', /^forced timer "election": n2 is a candidate in term 2$/],
    ['game-loop.ts', /^forced timer "tick" \d+ times: n2 is a candidate in term 2$/],
    [
      'ticking.ts',
      /^forced timer "tick" \d+ times: n2 sent poll, but no election has begun yet\. n2 is a follower in term 1$/,
    ],
    ['pre-vote.ts', /^forced timer "election": n2 sent MsgPreVote, but no election has begun/],
  ])('says what came of it in %s', async (file, response) => {
    const lab = await SteppedLab.startEdited([], file);
    // An outbox now has a reply that is not yet sent.
    await lab.run('timeout n1', 'run until leader', 'set x 1', 'run until copies 5');
    expect(await lab.run('timeout n2')).toMatch(response);
    expect(lab.listRows().join('\n')).toMatch(/n2 is forced to time out[^]*n2 timer "\w+" is forced to fire/);
  });

  test('ends when an unfinished node has raised its term, although it is still a follower', async () => {
    const lab = await SteppedLab.startEdited([
      ['else this.startElection();', 'else { this.currentTerm += 1; this.resetTimer(); }'],
    ]);
    expect(await lab.run('timeout n1')).toBe('forced timer "election": no election began. n1 is a follower in term 1');
  });

  test("fires a leader's heartbeat once, and is refused for a node that does not run, and for one without timers", async () => {
    const lab = await SteppedLab.startEdited([]);
    expect(await lab.run(...ELECT_N1, 'timeout n1')).toBe(
      'forced timer "heartbeat": no election began. n1 is a leader in term 1',
    );
    expect(await lab.run('freeze n2', 'timeout n2')).toMatch(/failed: n2 is frozen/);
    expect(await lab.run('timeout n6')).toMatch(/failed: .*6/);
    const idle = await SteppedLab.start(writeFiles(createNodeSource('')));
    expect(await idle.run('timeout n1')).toBe('forced timer "election": no election began. n1 is a follower in term 0');
    expect(await idle.run('timeout n1')).toBe('timeout n1 failed: n1 has no running timer');
  });
});

describe('run until', () => {
  test('follows a write until it is committed, or lost', async () => {
    const lab = await SteppedLab.startEdited([]);
    expect(await lab.run(...ELECT_N1, 'set ü 1', 'run until copies 3')).toBe('now 3 servers have the last write');
    expect(lab.view.nodes.filter(({ lastIndex }) => lastIndex === 1)).toHaveLength(3);
    expect(await lab.run('run until write committed')).toBe('now the last write is committed');
    expect(await lab.run('run until ü = 1')).toMatch(/^no step was needed/);
    expect(await lab.run('run until equal')).toMatch(/^now /);

    await lab.run('isolate n1', 'set y 2', 'run until not leader n1');
    await lab.run('set z 3', 'heal');
    expect(await lab.run('run until any write lost')).toBe('now a write has left all logs');
    expect(await lab.run('run until y = 2 within 100ms')).toMatch(
      /its limit of 100ms has passed, and it found no y on n/,
    );
  });

  test('takes each condition of the demo, or refuses it with a list that fits the screen', async () => {
    const lab = await SteppedLab.startEdited([]);
    expect(
      CONDITIONS.filter((each) => !isObservable(each) && each.needsTrace !== true).map(({ syntax }) => syntax),
    ).toEqual([
      'history',
      '5 voters',
      'joint consensus',
      'unknown write committed',
      'ok',
      'refused',
      'unknown',
      'waiting',
    ]);
    for (const { syntax, ...needs } of CONDITIONS) {
      const expected = isObservable(needs) ? /^now |^no step|has passed, and it found/ : /It takes: leader, /;
      expect(await lab.run(`run until ${syntax} within 1ms`)).toMatch(expected);
    }
    const screen = await lab.draw(SMALL_TERMINAL, ':run until not joint consensus\r', (text) =>
      text.includes('failed'),
    );
    expect(screen).toMatch(/copies 3[^]*x = 1/);
  });

  test('is stopped by a pause', async () => {
    const lab = await SteppedLab.startEdited([]);
    const run = lab.run('run until term 99 within 1000s');
    expect(lab.source.cluster.pause).toBe('stepping');
    expect(await lab.run('step')).toMatch(/^a run is under way/);
    expect(await lab.run('crash n2')).toBe('');
    expect(lab.source.cluster.pause).toBe('stepping');
    await lab.run('pause');
    expect(await run).toBe('interrupted');
  });
});

describe('a violation', () => {
  test('stops the steps with its cause on the screen, and the student can go on', async () => {
    const lab = await SteppedLab.startEdited([VOTES_TWICE]);
    await lab.run('timeout n1', 'timeout n2');
    const responses = await Promise.all([lab.run('step'), lab.run('step'), lab.run('step')]);
    expect(responses).toEqual(['', '', expect.stringContaining('because of the violation')]);
    expect(await lab.draw(SMALL_TERMINAL, '')).toMatch(/voteGranted=true[^]*n2 → leader[^]*violates "Election Safety"/);

    await lab.run('set x 1 via n2', 'step');
    expect(lab.listRows().join('\n')).toMatch(/violates[^]*n2 command x=1 → appends/);
    await lab.run('resume');
    expect(lab.view.isPaused).toBe(false);
  });

  test('keeps the logs as they were, although more messages are due', async () => {
    const edits: readonly Edit[] = [NEVER_TIMES_OUT, ['this.isMajority(copies)', 'copies > 1']];
    const lab = await SteppedLab.startEdited(edits, 'reference.ts', 'atViolation');
    await lab.run('timeout n1');
    await lab.waitFor('n1 leads', ({ leader }) => leader === 1);
    await lab.run('slow n1>n3 6ms', 'slow n1>n4 6ms', 'slow n1>n5 6ms', 'set x 1');
    await lab.waitFor('the cluster pauses', ({ isPaused }) => isPaused);

    expect(lab.view.violation?.text).toContain('2 of 5');
    expect(lab.view.nodes.map(({ lastIndex }) => lastIndex)).toEqual([1, 1, 0, 0, 0]);
    await lab.run('run until copies 5');
    expect(lab.view.nodes.map(({ lastIndex }) => lastIndex)).toEqual([1, 1, 1, 1, 1]);
  });

  test('pauses at full speed, and reveals the messages of the load that caused it', async () => {
    const edits: readonly Edit[] = [NEVER_TIMES_OUT, ['this.isMajority(copies)', 'copies > 1']];
    const lab = await SteppedLab.startEdited(edits, 'reference.ts', 'atViolation');
    await lab.run('timeout n1');
    await lab.waitFor('n1 leads', ({ leader }) => leader === 1);
    await lab.run('partition n1 n2 | n3 n4 n5', 'load 20');
    await lab.waitFor('the cluster pauses', ({ isPaused }) => isPaused);
    expect(lab.listRows().join('\n')).toMatch(
      /n1>n2 AppendEntries .*load[^]*n2>n1 AppendEntriesReply.*\nn1 → commitIndex 1.*\nn1 violates "Committed is stored"$/,
    );
  });
});
