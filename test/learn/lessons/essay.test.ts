/**
 * Plays each section of the essay, and checks that the state of the servers matches its texts and each of its captions.
 */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { parseAction, startLesson } from '../../../src/learn/lessons/lesson.ts';
import { ALL_SECTIONS, listRuns, SECOND_PART } from '../../../src/learn/lessons/parts.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import type { Executor } from '../../../src/script/executor.ts';
import { waitForNextLine } from '../../../src/script/script.ts';
import { LONG } from '../../support/tags.ts';
import { startExecutor } from './start-executor.ts';

let executor: Executor;

beforeAll(async () => {
  executor = await startExecutor();
});

afterAll(async () => {
  await executor.close();
  await executor.cluster.stop();
});

/**
 * The facts that a section states, in the format of {@link listFacts} and separated by commas. The first string must
 * hold before the script, and each further one at the rest of the next step. `n2-5` stands for each of those servers.
 */
const EXPECTED_FACTS: Readonly<Record<string, readonly string[]>> = {
  'one-server': ['n1 log , n1 applied 0', 'n1 log x=1@1, n1 state x=1, client ok', 'n1 crashed, n1 log x=1@1'],
  'copies-disagree': [
    'n1 leader 1, n2 leader 2, n1>n2 cut, n1>n3 cut, n1-3 log ',
    'n1 state x=1, n2-3 log , n1 said ok',
    'n1 state x=1, n2-3 state x=2, n2 said ok',
  ],
  'one-log': [
    'n1 leader 1, n2 leader 2, n1>n2 cut, n1>n3 cut, n1-3 log ',
    'n1 log x=1@1, n2-3 log , n1 applied 0, client waiting',
    'n2-3 log x=2@2, n2-3 state x=2, n2 said ok, n1 applied 0',
    '0 faulty links, n1-3 log x=2@2, n1-3 state x=2, n1 answered unknown',
  ],
  'five-servers': ['n1 leader 1', 'n1 crashed, n2-5 follower 1', 'n2 leader 2'],
  'election-timeout': ['n1-5 follower 0, n1 times out next', 'n1 candidate 1, n1 voted n1, n2-5 follower 0'],
  'request-vote': [
    'n5 candidate 1, n5 has 1 votes, 4 RequestVotes fly',
    'n1-4 follower 1, n1-4 voted n5, n5 candidate 1',
    'n5 leader 1, n5 received 2 votes',
  ],
  'two-candidates': [
    'n1-2 candidate 1, n1-2 has 1 votes, 8 RequestVotes fly',
    'n4-5 voted n1, n3 voted n2, n1-2 has 1 votes, 0 RequestVotes fly',
    'n1 leader 1, n1 received 2 votes, n2 candidate 1, n2 has 2 votes, n4-5 rejected n2, 4 heartbeats fly',
    'n2-5 received heartbeat, n2 follower 1, 0 messages fly',
  ],
  'split-vote': [
    'n5 crashed, n1-2 candidate 1, n3-4 follower 0, 8 RequestVotes fly',
    'n4 voted n1, n3 voted n2, n1-2 has 1 votes, 0 RequestVotes fly',
    'n1-2 candidate 1, n1-2 has 2 votes, n2-3 rejected n1, n1 rejected n2, n4 rejected n2, 0 messages fly',
    'n3 candidate 2, n1-2 candidate 1, n4 follower 1, 4 RequestVotes fly',
    'n1-2 follower 2, n4 follower 2, n1-4 voted n3, n3 candidate 2',
    'n3 leader 2',
  ],
  heartbeats: [
    'n1 leader 1, 0 heartbeats fly',
    '4 heartbeats fly',
    'n2-5 received heartbeat, n1 leader 1, n2-5 follower 1, 0 messages fly',
  ],
  'leader-crash': [
    'n1 leader 1, 0 heartbeats fly',
    'n1 crashed',
    'n2 candidate 2, n3-5 follower 1, 4 RequestVotes fly',
    'n3-5 follower 2, n3-5 voted n2, n2 candidate 2',
    'n2 leader 2, n3-5 received heartbeat, 0 messages fly',
  ],
  'replicated-log': [
    'n1-5 log ',
    'n1 log x=1@1, n2-5 log ',
    'n2-5 received AppendEntries, n1-5 log x=1@1, n1-5 commit 0',
    'n1 knows n4 has 1, client ok',
  ],
  committing: [
    'n1 log x=1@1 y=2@1, n2-5 log x=1@1, n1 commit 1, n1>n4 slow, n1>n5 slow, client waiting',
    'n1-3 log x=1@1 y=2@1, n1 commit 1, client waiting',
    'n1 commit 2, n4-5 log x=1@1, client ok',
  ],
  applying: [
    'n1 applied 2, n2 log x=1@1 y=2@1, n2-5 applied 1',
    '4 heartbeats fly, n1 commit 2, n2-5 applied 1',
    'n2-5 received heartbeat, n1-5 commit 2, n1-5 applied 2',
  ],
  'stale-leader': [
    'n1 leader 1, n2 leader 2, n1>n2 cut',
    'n1 leader 1, 0 faulty links',
    'n1 leader 1, n2-5 received heartbeat, 4 rejections fly',
    'n1 follower 2, n2 leader 2, 0 rejections fly',
  ],
  'conflicting-entries': [
    'n1 leader 1, n1 log x=1@1 y=2@1, n1 commit 1, n2 leader 2, n2-5 log x=1@1 z=3@2',
    '0 faulty links, n1 follower 2, n1 log x=1@1 y=2@1, n1 applied 1',
    'n1 log x=1@1 y=2@1, n1 answered unknown',
    'n1-5 log x=1@1 z=3@2',
  ],
  'consistency-check': [
    'n5 log x=1@1, n2 leader 2, n2 log x=1@1 y=2@1, n2 sends n5 index 3',
    'n5 was to continue after 2@1, n5 log x=1@1, n2 sends n5 index 3',
    'n2 sends n5 index 2, n5 log x=1@1',
    'n5 received entries from 2, n1-5 log x=1@1 y=2@1, n2 sends n5 index 3',
  ],
  'election-restriction': [
    'n1 crashed, n1-3 log x=1@1 y=2@1, n4-5 log x=1@1, n2 commit 2',
    'n5 candidate 2',
    'n2-3 rejected n5, n4 voted n5, n5 candidate 2, n5 has 2 votes',
  ],
  'figure-8-old-entry': [
    'n1 leader 2, n1-2 log y=5@1 x=7@2, n3-5 log y=5@1',
    'n1 crashed, n3-5 log y=5@1',
    'n5 leader 3, n3-5 voted n5',
    'n5 log y=5@1 x=9@3',
    'n5 crashed, n3-4 log y=5@1, n1 follower 2, n1 commit 0',
    'n1 candidate 3, n3 voted n5, n3 rejected n1, n1>n4 cut',
    'n1 leader 4, n1-3 voted n1, n1 commit 0',
    'n1-3 log y=5@1 x=7@2, n1 knows n2 has 2, n1 knows n3 has 2, n1 commit 0, n2-3 commit 1, n1>n4 cut',
  ],
  'figure-8-overwritten': [
    'n1 leader 4, n1-3 log y=5@1 x=7@2, n4 log y=5@1, n5 log y=5@1 x=9@3',
    'n1 crashed, n5 follower 3',
    'n5 candidate 4, n2-3 voted n1, n2-3 rejected n5',
    'n5 leader 5',
    'n2-5 log y=5@1 x=9@3, n1 log y=5@1 x=7@2',
    'n1 follower 5, n1 was to continue after 2@3, n1 log y=5@1 x=7@2',
    'n1-5 log y=5@1 x=9@3, n1 follower 5, n5 leader 5',
  ],
  'figure-8-committed': [
    'n1 leader 4, n1-3 log y=5@1 x=7@2, n4 log y=5@1',
    'n1 log y=5@1 x=7@2 z=1@4',
    'n1-3 log y=5@1 x=7@2 z=1@4, n1 commit 0',
    'n1 commit 3, client ok',
  ],
  'leader-completeness': [
    'n1 crashed, n1-3 log x=1@1 y=2@1, n2-3 commit 2, n4-5 log x=1@1, n5>n2 cut',
    'n5 candidate 2, n3 follower 1, n3 log x=1@1 y=2@1',
    'n3 rejected n5, n4 voted n5, n5 candidate 2, n5 has 2 votes',
    'n2 leader 3, n2 log x=1@1 y=2@1, n4-5 log x=1@1',
    'n2 log x=1@1 y=2@1 z=3@3, n5 log x=1@1 y=2@1 z=3@3, n3 log x=1@1 y=2@1, n4 log x=1@1',
    'n1-2 crashed, n3-5 voted n5, n5 leader 4, n5 log x=1@1 y=2@1 z=3@3, n3 log x=1@1 y=2@1',
  ],
  'figure-7': [
    'n1 log x=1@1 z=6@3 z=7@3 z=8@3, n2-3 log x=1@1 z=6@3 z=7@3, n2 commit 3, n4 log x=1@1 z=6@3, n5 log x=1@1 y=2@2 y=3@2 y=4@2 y=5@2, n1-5 follower 3',
    'n5 leader 4, n5 log x=1@1 y=2@2 y=3@2 y=4@2 y=5@2',
  ],
  'figure-7-rule-on': [
    'n1 log x=1@1 z=6@3 z=7@3 z=8@3, n2-3 log x=1@1 z=6@3 z=7@3, n2 commit 3, n4 log x=1@1 z=6@3, n5 log x=1@1 y=2@2 y=3@2 y=4@2 y=5@2, n1-5 follower 3',
    'n1-4 rejected n5, n5 candidate 4',
    'n2 leader 5, n1 rejected n2, n3-5 voted n2',
    'n2-5 log x=1@1 z=6@3 z=7@3, n1 log x=1@1 z=6@3 z=7@3 z=8@3, n1 commit 3',
  ],
  'persistent-state': [
    'n1 candidate 1, n3 candidate 1, n1>n3 cut, n3>n1 cut, n2 follower 0',
    'n2 voted n1, n1 leader 1',
    'n2 follower 1, n2 voted nobody',
    'n1 voted n1, n2-3 voted n3, n1 leader 1, n3 leader 1',
  ],
  'persistent-state-rule-on': [
    'n2 voted n1, n1 leader 1, n3 candidate 1',
    'n2 voted n1, n2 rejected n3, n3 candidate 1',
  ],
  timing: [
    'n1-3 follower 0, n3 times out next, 6 faulty links',
    'n1-3 candidate 1, 6 RequestVotes fly',
    'n1-2 candidate 2, n3 candidate 3, n1-3 received 0 votes',
  ],
  'timing-rule-on': ['n1-3 follower 0, 6 faulty links', '6 faulty links, n3 leader 1, n1-2 follower 1'],
  'serial-numbers': [
    'n1-3 log x=1@1 session@1 del x@1, n1 commit 2, n1-3 state x=1, n1>n2 cut, client waiting',
    'n2 leader 2, n2 log x=1@1 session@1 del x@1 del x@2, n2 state x=1',
    'n2 applied 4, n2 state , n2 said not found',
  ],
  'serial-numbers-rule-on': [
    'n2 log x=1@1 session@1 del x@1 del x@2, n2 state x=1, client waiting',
    'n2 applied 4, n2 serials 1 1, n2 state , n2 said deleted',
  ],
  linearizability: [
    'n1 log x=1@1 x=2@1, n2-3 log x=1@1, client waiting',
    'n1 said x=1, n1 commit 1',
    'n1 commit 2, n1 said ok',
    'n1 said x=2',
  ],
  'stale-read': [
    'n1 leader 1, n1 state x=1, n1>n2 cut, n2 leader 2, n2 state x=2, client ok',
    'n1>n2 cut, n1 leader 1, n1 said x=1',
  ],
  'stale-read-rule-on': [
    'n1 leader 1, n1 state x=1, n1>n2 cut, n2 leader 2, n2 state x=2, client ok',
    'n1>n2 cut, n1 leader 1, client waiting',
    '0 faulty links, n1 follower 2, client waiting',
  ],
  'no-op': [
    'n1 crashed, n2 leader 2, n2 log no-op@1 x=1@1 x=2@1 no-op@2, n3 log no-op@1 x=1@1 x=2@1, n2 commit 2, client ok',
    'n3 received heartbeat, n2 applied 2, n2 said x=1',
  ],
  'no-op-rule-on': [
    'n1 crashed, n2 leader 2, n2 log no-op@1 x=1@1 x=2@1 no-op@2, n3 log no-op@1 x=1@1 x=2@1, n2 commit 2, client ok',
    'n2-3 log no-op@1 x=1@1 x=2@1 no-op@2, client waiting',
    'n2 applied 4, n2 said x=2',
  ],
  snapshots: [
    'n1-2 log x=1@1 y=2@1 x=3@1, n1 state x=3 y=2, n3 crashed, n3 log x=1@1',
    'n1 snapshot 3@1, n1 log ',
    'n1 log y=4@1, n2 log x=1@1 y=2@1 x=3@1 y=4@1',
    'n3 received InstallSnapshot, n3 snapshot 3@1, n3 state x=3 y=2',
    'n3 was to continue after 3@1, n3 log y=4@1',
  ],
  'disjoint-majorities': [
    'n1-4 follower 1, n1-2 log x=1@1 add n4@1, n3-4 log x=1@1 add n4@1 C-new@1, n2>n3 cut',
    'n1 leader 2, n2 voted n1, n1 uses 123',
    'n1 leader 2, n4 leader 2, n3 voted n4',
  ],
  'disjoint-majorities-rule-on': [
    'n1 leader 2, n4 uses 123 and 234',
    'n4 candidate 2, n4 has 2 votes, 0 RequestVotes fly',
  ],
  'membership-change': [
    'n3 leader 1, n3 uses 123 and 234, n3 commit 2, n4 uses 123, n3>n2 cut',
    'n3 knows n4 has 3, n3 commit 2',
    'n2-4 uses 123 and 234, n3 commit 2',
    'n3 commit 3, n3 log x=1@1 add n4@1 C-old,new@1 C-new@1, n3 uses 234',
    'n3 commit 4, n1 log x=1@1 add n4@1',
  ],
  'pre-vote': [
    'n1 leader 1, n1 log x=1@1, n4 candidate 2, n4 log , n4>n1 cut',
    '0 faulty links, n1-3 received RequestVote, n1 leader 1, n2-3 follower 1, n5 follower 1, n4 candidate 3, n4 got 0 refusals',
    'n4 received heartbeat, n1 got 2 refusals, n1 follower 3, n2-3 follower 1, n4 candidate 3',
  ],
  'pre-vote-rule-on': [
    'n1 leader 1, n4 preCandidate 1, n4>n1 cut',
    '0 faulty links, n4 preCandidate 1',
    'n1-3 received PreVote, n1 leader 1, n2-5 follower 1, n4 got 4 refusals',
  ],
};

/** The property that a run violates while its rule is off. All other runs violate none. */
const VIOLATIONS: Readonly<Record<string, string>> = {
  'copies-disagree': 'Leader Completeness',
  'figure-7': 'Leader Completeness',
  'persistent-state': 'Election Safety',
  'serial-numbers': 'Linearizability',
  'stale-read': 'Linearizability',
  'no-op': 'Linearizability',
  'disjoint-majorities': 'Election Safety',
};

const CORRECT_ANSWERS: Readonly<Record<string, string>> = {
  'copies-disagree': '1 or 2',
  'election-timeout': 'n1',
  'request-vote': 'Three',
  'two-candidates': 'No',
  'split-vote': 'Nobody',
  heartbeats: 'More messages',
  'leader-crash': 'By timeout',
  committing: 'Three',
  applying: 'The leader',
  'stale-leader': 'n1',
  'conflicting-entries': 'It is overwritten',
  'consistency-check': 'Rejects it',
  'election-restriction': 'No',
  'figure-8-overwritten': 'Yes',
  'figure-7': 'n1 to n3',
  'persistent-state': 'Both',
  timing: 'None',
  'serial-numbers': 'Not found',
  linearizability: 'Yes',
  'stale-read': 'The ok for x=2',
  'no-op': '1',
  snapshots: 'Its snapshot',
  'disjoint-majorities': 'Both',
  'membership-change': 'No',
  'pre-vote': 'After a heartbeat',
};

/** Lists facts about the latest frame, and about the messages that have arrived since the frame at `fromIndex`. */
function listFacts(fromIndex: number): readonly string[] {
  const trace = executor.time.trace();
  const { servers, links, pending } = at(trace, trace.length - 1);
  const received = trace.slice(fromIndex).flatMap((frame) => frame.received);
  const events = trace.slice(fromIndex).flatMap((frame) => frame.events);
  const voteReplies = received.filter(({ rpc, kind }) => rpc === 'RequestVote' && kind !== 'request');
  const firstDeadlineMs = Math.min(...servers.map(({ electionTimer }) => electionTimer?.deadlineMs ?? Infinity));
  return [
    ...servers.flatMap((server) =>
      [
        server.status === 'crashed' ? 'crashed' : `${server.role} ${server.currentTerm}`,
        `log ${server.log.map(({ command, term }) => `${command}@${term}`).join(' ')}`,
        `serials ${server.log.flatMap(({ serialNumber }) => serialNumber ?? []).join(' ')}`,
        `commit ${server.commitIndex}`,
        `applied ${server.lastApplied}`,
        `state ${server.stateMachine}`,
        `snapshot ${server.snapshot?.lastIncludedIndex}@${server.snapshot?.lastIncludedTerm}`,
        `uses ${server.voterGroups?.map((group) => group.join('')).join(' and ')}`,
        `got ${received.filter(({ to, kind }) => to === server.id && kind === 'rejected').length} refusals`,
        server.votedFor === undefined ? 'voted nobody' : `voted n${server.votedFor}`,
        `has ${server.votes.length} votes`,
        ...server.progress.map(({ id, nextIndex }) => `sends n${id} index ${nextIndex}`),
        ...server.progress.map(({ id, matchIndex }) => `knows n${id} has ${matchIndex}`),
        `received ${voteReplies.filter(({ to, kind }) => to === server.id && kind === 'accepted').length} votes`,
        ...(server.electionTimer?.deadlineMs === firstDeadlineMs ? ['times out next'] : []),
      ].map((fact) => `n${server.id} ${fact}`),
    ),
    ...links.map(({ from, to, fault }) => `n${from}>n${to} ${fault}`),
    ...received.filter(({ kind }) => kind === 'request').map(({ to, rpc }) => `n${to} received ${rpc}`),
    ...received.map(({ to, entries }) => `n${to} received entries from ${entries[0]?.index}`),
    ...received.map(({ to, fields }) => {
      const previous = fields.filter(({ name }) => name.startsWith('prevLog')).map(({ value }) => value);
      return `n${to} was to continue after ${previous.join('@')}`;
    }),
    ...voteReplies.filter(({ kind }) => kind === 'rejected').map(({ from, to }) => `n${from} rejected n${to}`),
    ...events.flatMap((each) => (each.kind === 'response' ? `n${each.server} answered ${each.outcome}` : [])),
    ...events.flatMap((each) => (each.kind === 'response' ? `n${each.server} said ${each.text}` : [])),
    `${links.length} faulty links`,
    `${pending.filter(({ message }) => message.name === 'Heartbeat').length} heartbeats fly`,
    `${pending.filter(({ message }) => message.rpc === 'RequestVote' && message.kind === 'request').length} RequestVotes fly`,
    `${pending.length} messages fly`,
    `${pending.filter(({ message }) => message.kind === 'rejected').length} rejections fly`,
    `client ${executor.lastRequestStatus}`,
  ];
}

function expectFacts(text: string, fromIndex: number): void {
  const expectedFacts = text.split(', ').flatMap((fact) => {
    const [, first, last, rest] = /^n(\d)-(\d)(.*)/.exec(fact) ?? [];
    if (rest === undefined) return [fact];
    return [1, 2, 3, 4, 5].filter((id) => id >= Number(first) && id <= Number(last)).map((id) => `n${id}${rest}`);
  });
  const facts = listFacts(fromIndex);
  expect(
    expectedFacts.filter((fact) => !facts.includes(fact)),
    facts.join(', '),
  ).toEqual([]);
}

test.each(ALL_SECTIONS.flatMap(listRuns))(
  'the texts of $name agree with the state of the servers',
  LONG,
  async (section) => {
    const [start = '', ...captionFacts] = defined(EXPECTED_FACTS[section.name], section.name);
    await startLesson(section, executor);
    const startIndex = executor.time.trace().length;
    expectFacts(start, startIndex);
    for (const [line = '', caption] of section.script.map((each) => each.split(' => '))) {
      const action = parseAction(line);
      await waitForNextLine(action, executor.perform(action));
      if (caption !== undefined) expectFacts(defined(captionFacts.shift(), caption), startIndex);
    }
    expect(captionFacts).toEqual([]);
    expect(executor.time.violation()?.property).toBe(VIOLATIONS[section.name]);
    // A violation needs a rule that is off, or the page would show a correct Raft that fails.
    expect(section.name in VIOLATIONS).toBe(section.mutantName !== undefined);
  },
);

test.each(ALL_SECTIONS)('$name has the answer that its run shows', (section) => {
  expect(section.question?.choices.get(section.question.correctKey)).toBe(CORRECT_ANSWERS[section.name]);
  // A section has either a question or a button.
  expect(section.question === undefined).toBe(section.action !== undefined);
});

test('the safety argument names both cases before it concludes', () => {
  const section = ALL_SECTIONS.find(({ name }) => name === 'leader-completeness');
  expect(section?.explanation).toMatch(/^(?!Either).*equal last term.*higher last term.*Either way.*Completeness/s);
});

test('only n1 to n3 can win with the logs of Figure 7', LONG, async () => {
  const section = at(listRuns(at(SECOND_PART.sections, 0)), 1);
  const winners: number[] = [];
  for (const id of [1, 2, 3, 4, 5]) {
    await startLesson({ ...section, prelude: [...section.prelude, `timeout n${id}`, 'run 15ms'] }, executor);
    winners.push(executor.cluster.view().leader);
  }
  expect(winners).toEqual([1, 2, 3, 0, 0]);
});
