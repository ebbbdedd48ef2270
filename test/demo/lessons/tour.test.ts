/** Plays each page of the tour and the opening scene, and checks that the state of the servers matches the page's texts. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { parseAction, parseGoals, startLesson } from '../../../src/demo/lessons/lesson.ts';
import { LANDING_PAGE, TOUR } from '../../../src/demo/lessons/tour.ts';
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
 * The facts that a page of the tour states, in the format of {@link listFacts}. The `start` facts must hold when the page opens
 * and shows its text. The `end` facts must hold when it shows its explanation.
 */
interface ExpectedPageFacts {
  readonly start: readonly string[];
  readonly correctAnswer?: string;
  readonly end?: readonly string[];
}

const repeatForAllServers = (fact: string): readonly string[] => [1, 2, 3, 4, 5].map((id) => `n${id} ${fact}`);
const LOG_WITH_X = 'log no-op@1 x=1@1';

const EXPECTED_FACTS_BY_TITLE: Readonly<Record<string, ExpectedPageFacts>> = {
  'Five servers, one store': { start: repeatForAllServers('follower 0') },
  'The election timeout': {
    start: [...repeatForAllServers('follower 0'), 'n1 times out next'],
    correctAnswer: 'n1',
    end: ['n1 candidate 1', 'n1 voted n1', 'n2 follower 0'],
  },
  RequestVote: {
    start: ['n1 candidate 1', 'n1 has 1 votes'],
    correctAnswer: 'Three',
    end: ['n1 leader 1', 'n1 received 2 votes'],
  },
  'Two candidates': {
    start: ['n1 candidate 1', 'n2 candidate 1', 'n3 follower 0', 'n4 follower 0', 'n5 follower 0'],
    correctAnswer: 'No',
    end: ['n1 leader 1', 'n2 follower 1'],
  },
  'An idle cluster': {
    start: ['n1 leader 1', ...repeatForAllServers('log no-op@1')],
    correctAnswer: 'The leader keeps sending messages',
    end: [...repeatForAllServers('received heartbeat').slice(1), 'n1 leader 1'],
  },
  'Log entries': { start: repeatForAllServers('log no-op@1'), end: [`n1 ${LOG_WITH_X}`, 'n2 log no-op@1'] },
  'Committing an entry': {
    start: [`n1 ${LOG_WITH_X}`, 'n1 commit 1', 'n2 log no-op@1', 'n1>n4 slow', 'n1>n5 slow', 'client waiting'],
    correctAnswer: 'When it knows of three copies',
    end: [
      ...repeatForAllServers(LOG_WITH_X).slice(0, 3),
      ...repeatForAllServers('log no-op@1').slice(3),
      'n1 commit 2',
      'client ok',
    ],
  },
  'Applying an entry': {
    start: ['n1 commit 2', 'n1 applied 2', `n2 ${LOG_WITH_X}`, 'n2 commit 1', 'n2 applied 1'],
    correctAnswer: 'A message from n1',
    end: ['n2 commit 2', 'n2 applied 2'],
  },
  'When the leader crashes': {
    start: ['n1 leader 1'],
    correctAnswer: 'Their timers elapse',
    end: ['n1 crashed', `n1 ${LOG_WITH_X}`, 'n2 leader 2'],
  },
  'Who can be elected': {
    start: [
      'n1 crashed',
      ...repeatForAllServers(LOG_WITH_X).slice(0, 3),
      ...repeatForAllServers('log no-op@1').slice(3),
      'n2 commit 2',
    ],
    correctAnswer: 'No',
    end: ['n2 rejected n5', 'n3 rejected n5', 'n2 leader 3'],
  },
  'Two leaders': {
    start: ['n1 leader 1', 'n2 leader 2', 'n1>n2 cut'],
    correctAnswer: 'n1',
    end: ['n1 follower 2', 'n2 leader 2'],
  },
  'Two entries for one index': {
    start: [`n1 ${LOG_WITH_X} y=2@1`, 'n1 commit 2', `n2 ${LOG_WITH_X} no-op@2`, 'n2 leader 2'],
    correctAnswer: 'It is overwritten',
    end: [...repeatForAllServers(`${LOG_WITH_X} no-op@2`), 'client unknown'],
  },
  'A follower that is behind': {
    start: ['n5 log no-op@1', 'n2 leader 2', `n2 ${LOG_WITH_X} y=2@1 no-op@2`, 'n2 sends n5 index 4'],
    correctAnswer: 'Rejects it',
    end: [
      ...repeatForAllServers(`${LOG_WITH_X} y=2@1 no-op@2`),
      'n5 received entries from 4',
      'n5 received entries from 2',
    ],
  },
  'The safety properties': { start: ['n1 leader 1'] },
};

/** Lists facts about the latest frame, and about the messages that have arrived since the frame at `fromIndex`. */
function listFacts(fromIndex: number): readonly string[] {
  const trace = executor.time.trace();
  const { servers, links } = at(trace, trace.length - 1);
  const received = trace.slice(fromIndex).flatMap((frame) => frame.received);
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
        `received ${voteReplies.filter(({ to, kind }) => to === server.id && kind === 'accepted').length} votes`,
        ...(server.electionTimer?.deadlineMs === firstDeadlineMs ? ['times out next'] : []),
      ].map((fact) => `n${server.id} ${fact}`),
    ),
    ...links.map(({ from, to, fault }) => `n${from}>n${to} ${fault}`),
    ...received.filter(({ kind }) => kind === 'request').map(({ to, rpc }) => `n${to} received ${rpc}`),
    ...received.map(({ to, entries }) => `n${to} received entries from ${entries[0]?.index}`),
    ...voteReplies.filter(({ kind }) => kind === 'rejected').map(({ from, to }) => `n${from} rejected n${to}`),
    `client ${executor.lastRequestStatus}`,
  ];
}

function expectFacts(expectedFacts: readonly string[], fromIndex: number): void {
  const facts = listFacts(fromIndex);
  expect(
    expectedFacts.filter((fact) => !facts.includes(fact)),
    facts.join(', '),
  ).toEqual([]);
}

test.each(TOUR)('the texts of the page "$title" agree with the state of the servers', async (page) => {
  const { start, correctAnswer, end = [] } = defined(EXPECTED_FACTS_BY_TITLE[page.title], page.title);
  await startLesson(page, executor);
  const startIndex = executor.time.trace().length;
  expectFacts(start, startIndex);
  const goals = parseGoals(page);
  expect(goals.every((goal) => executor.isConditionMet(goal))).toBe(page.solution.length === 0);
  for (const action of page.solution.map(parseAction)) await waitForNextLine(action, executor.perform(action));
  expect(goals.flatMap((goal) => executor.findMismatch(goal) ?? [])).toEqual([]);
  expectFacts(end, startIndex);
  expect(page.question?.choices.get(page.question.correctKey)).toBe(correctAnswer);
  expect(executor.time.violation()).toBeUndefined();
  // A page asks the student for at most one action.
  expect(page.solution.filter((line) => !line.startsWith('run')).length).toBeLessThanOrEqual(1);
});

test('the cluster of the opening scene commits writes, even after its leader has crashed', async () => {
  await startLesson(LANDING_PAGE, executor);
  for (const line of ['expect leader n1', 'crash n1', 'run until committed 20']) {
    const action = parseAction(line);
    await waitForNextLine(action, executor.perform(action));
  }
  const entries = executor.time.trace().flatMap(({ servers }) => servers.flatMap(({ log }) => log));
  expect(entries.filter(({ command }) => !/^(?:no-op|[xyz]=\d+)$/.test(command))).toEqual([]);
  expect(executor.time.violation()).toBeUndefined();
});
