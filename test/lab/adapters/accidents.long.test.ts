/** A mistake in Python or Go that has nothing to do with Raft must be reported with its cause and the student's line. */

import { basename } from 'node:path';
import { type TestContext, describe, expect, test } from 'vitest';
import type { Language } from '../../../src/lab/languages.ts';
import { formatReport } from '../../../src/lab/report/report.ts';
import { runLab } from '../../../src/lab/run-lab.ts';
import { readSkeleton } from '../../../src/lab/skeleton.ts';
import { sampleRows } from '../../support/tags.ts';
import type { Edit } from '../fixtures.ts';
import { writeFiles } from '../student-files.ts';
import { findCodeError } from '../verdicts.ts';
import { NEEDS_LANGUAGES, writeNode } from './nodes.ts';

/** Each statement goes at the start of an election. Its line must be the one that the report names. */
type Accident = readonly [statement: string, message: RegExp, imports?: string];

const PYTHON_ACCIDENTS: readonly Accident[] = [
  ['if self.role', /^SyntaxError/],
  ['self.log[7]', /^IndexError/],
  ['exit(3)', /^SystemExit/],
  ['input()', /^EOFError/],
  ['while True: self.round += 1', /endless loop/],
  ['self.start_election()', /calls itself/],
  ['self.leak = [0] * 10**9', /out of memory/],
  ['now()', /cannot run time\.time/, 'from time import time as now'],
  ['datetime.datetime.now()', /cannot run datetime/, 'import datetime'],
  ['threading.Timer(1, print).start()', /cannot run threading\.Timer/, 'import threading'],
  ['os._exit(3)', /cannot run os\._exit/, 'import os'],
  ['self.io.send(self.io.id, {})', /sends a message to itself/],
  ['self.io.persist({"votes": self.votes})', /not plain data/],
  ['self.io.set_timer("x", None)', /^io\.set_timer needs/],
];

const GO_ACCIDENTS: readonly Accident[] = [
  ['count := 1', /count.* not used|not used: count/],
  ['r.round = r.log[7].Term', /index out of range/],
  ['for { r.round++ }', /endless loop/],
  ['r.OnTimer(name)', /calls itself/],
  ['for leak := [][]byte{}; ; { leak = append(leak, make([]byte, 1<<24)) }', /out of memory/],
  ['go r.save()', /cannot run a goroutine/],
  ['_ = clock.Now()', /cannot run time\.Now/, 'import clock "time"'],
  ['log.Fatal("no")', /cannot run log\.Fatal/, 'import "log"'],
  ['r.io.Send(r.io.ID(), RequestVote{})', /sends a message to itself/],
  ['r.io.Send(2, &RequestVote{})', /\*RequestVote is not in Messages/],
];

/**
 * The lab needs longest for these, so they run at the same time. Only the first one uses the CPU meanwhile. Further
 * loops would take the cores from the test file that runs beside this one.
 */
const SLOW_ACCIDENTS: readonly (readonly [Language, ...Accident])[] = [
  ['python', 'sum(itertools.repeat(0))', /endless loop/, 'import itertools'],
  ['python', 'queue.Queue().get()', /waits for ever/, 'import queue'],
  ['go', 'var lock sync.Mutex; lock.Lock(); lock.Lock()', /waits for ever/, 'import "sync"'],
];

function insertStatement(language: Language, statement: string, imports = ''): readonly Edit[] {
  if (language === 'python') {
    return [
      ['import random', `import random\n${imports}`],
      ['self.role = "candidate"', `${statement}\n        self.role = "candidate"`],
    ];
  }
  return [
    ['package main', `package main\n${imports}`],
    ['r.role = "candidate"', `${statement}\nr.role = "candidate"`],
  ];
}

async function expectExplanation(
  [language, statement, message, imports]: readonly [Language, ...Accident],
  { onTestFinished }: TestContext,
): Promise<void> {
  const path = writeNode(language, insertStatement(language, statement, imports), {}, onTestFinished);
  expect(findCodeError(await runLab(path, { seed: 1 }))).toMatchObject({
    message: expect.stringMatching(message),
    location: { source: statement },
  });
}

const VOTES_TWICE = { python: ['and is_free', ''], go: ['r.votedFor == 0 ||', 'true ||'] } as const;

describe('the lab', { ...NEEDS_LANGUAGES, timeout: 300_000 }, () => {
  test.for([
    ...sampleRows(PYTHON_ACCIDENTS, 3).map((accident) => ['python', ...accident] as const),
    ...sampleRows(GO_ACCIDENTS, 3).map((accident) => ['go', ...accident] as const),
  ])('explains in %s: %s', expectExplanation);

  test.concurrent.for(SLOW_ACCIDENTS)('explains in %s: %s', expectExplanation);

  test.for<[Language, Edit, RegExp, string]>([
    ['go', ['type read struct', 'var debug = true\ntype read struct'], /package variable debug/, 'var debug = true'],
    ['go', ['Command string', 'Command string\nindex int'], /field index of Entry would be lost/, 'index int'],
    ['python', ['self.voted_for = None', 'pass'], /no field voted_for/, 'class Raft:'],
  ])('explains a declaration in %s: %j', async ([language, edit, message, source]) => {
    const result = await runLab(writeNode(language, [edit]), { seed: 1 });
    expect(findCodeError(result)).toMatchObject({ message: expect.stringMatching(message), location: { source } });
  });

  test.for([
    ['python', 'print("a", end=""); print("b"); logging.warning("c")', 'import logging', ['ab', 'WARNING:root:c']],
    ['python', 'log = getLogger("a"); log.addHandler(StreamHandler()); log.error("b")', 'from logging import *', ['b']],
    ['go', 'fmt.Println("a"); log.Print("b"); println("c")', 'import ("fmt"; "log")', ['a', 'b', 'c']],
  ] as const)('shows the prints of %s at their step', async ([language, statement, imports, lines]) => {
    const edits = [...insertStatement(language, statement, imports), VOTES_TWICE[language]];
    const { outcome } = await runLab(writeNode(language, edits), { seed: 1 });
    const failure = outcome.kind === 'failed' ? outcome.failure : expect.unreachable(JSON.stringify(outcome));
    expect(failure.property).toBe('Election Safety');
    for (const { input, printed } of failure.steps) expect(printed).toEqual(input.kind === 'timer' ? lines : []);
  });

  test.for<[language: 'python' | 'go', imports: string, atStart: string]>([
    ['python', 'import logging', 'logging.basicConfig(format=f"n{io.id} %(message)s")'],
    [
      'python',
      'import logging\nhandler = logging.StreamHandler()\nlogging.getLogger("a").addHandler(handler)',
      'handler.setFormatter(logging.Formatter(f"n{io.id} %(message)s"))',
    ],
    ['go', 'import ("fmt"; "log")', 'log.SetPrefix(fmt.Sprintf("n%d ", io.ID()))'],
  ])('gives each node in %s its own format of the log (%#)', async ([language, imports, atStart]) => {
    // The second statement changes the format for the rest of a node's life, and so must not reach its next life.
    const statement =
      language === 'python'
        ? 'a = logging.getLogger("a"); a.error("b"); logging.basicConfig(format="late %(message)s", force=True); a.propagate = not a.handlers'
        : 'log.Print("b"); log.SetPrefix("late ")';
    const startEdit: Edit =
      language === 'python'
        ? ['self.io = io', `self.io = io; ${atStart}`]
        : ['saved *Saved) *Raft {', `saved *Saved) *Raft {\n${atStart}`];
    const edits = [...insertStatement(language, statement, imports), startEdit, VOTES_TWICE[language]];
    const { outcome } = await runLab(writeNode(language, edits), { seed: 1 });
    const steps = outcome.kind === 'failed' ? outcome.failure.steps : [];
    const elections = steps.filter(({ input }) => input.kind === 'timer');
    expect(new Set(elections.map(({ node }) => node)).size).toBe(2);
    expect(elections.map(({ printed }) => printed)).toEqual(elections.map(({ node }) => [`n${node} b`]));
  });

  test.for([
    ['python', { 'util.py': 'import time\nNOW = time.time()' }, 'import util', 'util.py'],
    ['go', { 'go.mod': 'module raft', 'util.go': 'package main\nvar now int' }, '', 'util.go'],
  ] as const)('checks and watches a second file in %s', async ([language, otherFiles, imports, file]) => {
    const result = await runLab(writeNode(language, insertStatement(language, '', imports), otherFiles), { seed: 1 });
    expect(findCodeError(result)).toMatchObject({ location: { file, line: 2 } });
    expect(result.files.map((path) => basename(path))).toContain(file);
  });

  test('blames the node for an error so far to the right that Go omits its column', async () => {
    const result = await runLab(writeNode('go', insertStatement('go', `${' '.repeat(300)}missing()`)), { seed: 1 });
    expect(findCodeError(result)).toMatchObject({ kind: 'syntax', message: expect.stringContaining('missing') });
  });

  test('reports all refusals in Go at once, and allows a package variable that is an error', async () => {
    const declarations = 'import ("errors"; "time")\nvar ErrGone, count = errors.New("gone"), 0';
    const result = await runLab(writeNode('go', insertStatement('go', 'go time.Sleep(1)', declarations)), { seed: 1 });
    const refusals = formatReport(result, { width: 100, isColored: false }).match(/cannot run [^,]+|variable \w+/g);
    expect(refusals).toEqual(['cannot run a goroutine', 'cannot run time.Sleep', 'variable count']);
  });

  test('blames the node for a field in Python that is infinite', async () => {
    const edits = insertStatement('python', 'self.commit_index = float("inf")');
    const result = await runLab(writeNode('python', edits), { seed: 1 });
    expect(findCodeError(result)).toMatchObject({ kind: 'exception', fields: { commit_index: 'inf' } });
  });

  test('does not take the second line that a compiler names for a caller', async () => {
    const result = await runLab(writeNode('go', [['type read struct', 'type Entry int\ntype read struct']]), {
      seed: 1,
    });
    expect(findCodeError(result)).toMatchObject({ kind: 'syntax', location: { source: 'type Entry int' } });
    expect(findCodeError(result)?.remedy).toBeUndefined();
  });

  test('reads a role in Go through its String method, and names the callers of a line that panics', async () => {
    const source = readSkeleton('go')
      .replace('role string', 'role Role')
      .replace('"follower",\n', '0,\n')
      .replace('// Stage 1: start the election timer.', 'io.SetTimer("election", 100)')
      .replace(/func \(r \*Raft\) OnTimer.*/, '$& r.fail()');
    const helpers =
      'type Role int\nfunc (Role) String() string { return "Follower" }\nfunc (*Raft) fail() { panic(1) }';
    const { outcome } = await runLab(writeFiles({ 'raft.go': source + helpers }), { seed: 1 });
    const remedy = expect.stringMatching(/^This line was called from raft\.go:\d+\.$/);
    expect(outcome).toMatchObject({ failure: { steps: [{ state: { role: 'follower' } }], error: { remedy } } });
  });

  test.for([
    ['python', 'raft.py'],
    ['go', 'raft.go'],
  ] as const)('runs the skeleton in %s, which elects no leader', async ([language, name]) => {
    const { outcome } = await runLab(writeFiles({ [name]: readSkeleton(language) }), { seed: 1 });
    expect(outcome).toMatchObject({ failure: { property: 'A leader is elected' } });
  });
});
