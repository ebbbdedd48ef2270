/**
 * Plays each section of the essay, and checks that the state of the servers matches its texts and each of its captions.
 */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { SECTIONS } from '../../../src/learn/lessons/essay.ts';
import { parseAction, startLesson } from '../../../src/learn/lessons/lesson.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import type { Executor } from '../../../src/sim/script/executor.ts';
import { waitForNextLine } from '../../../src/sim/script/script.ts';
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
    'n2-5 received heartbeat, 0 messages fly',
    'n1 leader 1, n2-5 follower 1, 0 messages fly',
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
};

const CORRECT_ANSWERS: Readonly<Record<string, string>> = {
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
        `commit ${server.commitIndex}`,
        `applied ${server.lastApplied}`,
        `voted n${server.votedFor}`,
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

test.each(SECTIONS)('the texts of the section "$title" agree with the state of the servers', async (section) => {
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
  expect(section.question?.choices.get(section.question.correctKey)).toBe(CORRECT_ANSWERS[section.name]);
  expect(executor.time.violation()).toBeUndefined();
  // A section has either a question or a button.
  expect(section.question === undefined).toBe(section.action !== undefined);
});
