/**
 * Tests the checks of the safety properties, on hand-written trace frames and on real nodes with one rule switched off.
 */

import { describe, expect, test } from 'vitest';
import { at, defined } from '../../../src/lib/assert.ts';
import type { Frame, ServerState } from '../../../src/sim/trace/trace.ts';
import { LONG } from '../../support/tags.ts';
import { findViolation } from './find-violation.ts';
import { runCommands, withExecutor } from './traced-executor.ts';

const ELECTION_SCRIPT = 'run until leader n1; run 20ms';

/**
 * Checks that the script violates the property with the mutant, but not with correct nodes.
 *
 * @param causeMessageName the message whose arrival causes the violation, or undefined if a response to a client
 *   reveals it
 */
async function expectViolationInMutantOnly(
  mutantName: string,
  property: string,
  nodes: number,
  script: string,
  causeMessageName: string | undefined,
): Promise<void> {
  const setup = { nodes, timeoutOrder: [1, 2], extensions: [] };
  await withExecutor({ ...setup, mutantName }, async (executor) => {
    await runCommands(executor, `${script}; run until violated ${property}`);
    const violation = defined(executor.time.violation(), 'violation');
    const trace = executor.time.trace();
    const { received, events } = at(trace, violation.frameIndex);
    expect(violation.property).toBe(property);
    if (causeMessageName === undefined) {
      expect(violation.requests).toContain(events.find((each) => each.kind === 'response')?.id);
    } else {
      expect(received).toContainEqual(expect.objectContaining({ name: causeMessageName, to: violation.servers[0] }));
    }
    expect(findViolation(trace)).toEqual(causeMessageName === undefined ? undefined : violation);
  });
  await withExecutor(setup, async (executor) => {
    await runCommands(executor, `${script}; run 2s`);
    expect(executor.time.violation()).toBeUndefined();
  });
}

/**
 * Parses a frame whose servers are separated by `|`. In `L2 1a 2b c1 a1`, `L2` is the role and term (L leader, F
 * follower, X crashed), `1a` is an entry of term 1 with the command "a", `c1` is commitIndex, and `a1` is lastApplied.
 * `s2` is a snapshot up to index 2.
 */
function parseFrame(text: string): Frame {
  const servers = text.split(' | ').map((server, i): ServerState => {
    const [roleAndTerm = '', ...tokens] = server.split(' ');
    const readNumber = (letter: string): number =>
      Number(tokens.find((token) => token.startsWith(letter))?.slice(1) ?? 0);
    const entries = tokens.filter((token) => /^\d/.test(token));
    const snapshotIndex = readNumber('s');
    return {
      id: i + 1,
      status: roleAndTerm.startsWith('X') ? 'crashed' : 'running',
      role: roleAndTerm.startsWith('L') ? 'leader' : 'follower',
      membership: 'voter',
      currentTerm: Number(roleAndTerm.slice(1)),
      votedFor: undefined,
      votes: [],
      snapshot: snapshotIndex === 0 ? undefined : { lastIncludedIndex: snapshotIndex, lastIncludedTerm: 1 },
      log: entries.map((token, k) => ({
        index: snapshotIndex + k + 1,
        term: Number(token[0]),
        command: token.slice(1),
      })),
      commitIndex: readNumber('c'),
      lastApplied: readNumber('a'),
      progress: [],
      electionTimer: undefined,
      faults: [],
    };
  });
  return { atMs: 0, servers, links: [], pending: [], received: [], sent: [], events: [] };
}

describe('findViolation()', () => {
  test.each([
    ['Election Safety', 'L1 | F0', 'X1 | F1', 'X1 | L1'],
    ['Leader Append-Only', 'L1 1a 1b', 'L1 1a'],
    ['Leader Append-Only', 'L2 1a', 'L2 2b'],
    ['Log Matching', 'F2 1a 2c | F2 2b', 'F2 1a 2c | F2 2b 2c'],
    ['Log Matching', 'F1 1a | F1', 'F1 1a | F1 1b'],
    ['Leader Completeness', 'L1 1a c1 | F1', 'X1 1a | L2 2b'],
    ['Leader Completeness', 'L1 1a | L2 2b', 'L1 1a c1 | L2 2b'],
    ['State Machine Safety', 'F1 1a a1 | F2 2b', 'X1 1a | F2 2b a1'],
  ])('finds a violation of %s in the last frame of: %s, %s', (property, ...frames) => {
    expect(findViolation(frames.map(parseFrame))).toMatchObject({ property, frameIndex: frames.length - 1 });
  });

  test.each([
    ['two leaders of different terms', 'L1 | L2'],
    ['a leader that takes a snapshot', 'L1 1a 1b c2', 'L1 s2 c2'],
    ['a leader that loses an unsynced entry in a crash', 'L1 1a 1b | F1 1a 1b', 'X1 1a | F1 1a 1b'],
    ['an old leader that lacks an entry committed in a later term', 'L1 1a | L2 2b c1'],
    ['a leader of term 3 that lacks an entry of term 2, which is committed only in term 4', 'L4 2a 4c c2 | L3 3b'],
    ['a new leader with the entry in its snapshot', 'L1 1a 1b c2 | F1', 'X1 1a 1b | L2 s2 2c'],
    ['an uncommitted entry that is overwritten', 'F1 1a | L2 2b', 'F2 2b c1 a1 | L2 2b c1 a1'],
  ])('accepts %s', (_, ...frames) => expect(findViolation(frames.map(parseFrame))).toBeUndefined());
});

describe('a mutant with one Raft rule switched off', () => {
  test.each([
    ['half-is-a-majority', 'Election Safety', 4, 'partition n1 n3 | n2 n4', 'RequestVote reply'],
    [
      'forgets-its-vote',
      'Election Safety',
      3,
      'run 20ms; hold votes; timeout n1; timeout n2; run 9ms; deliver vote n1>n3; run 9ms; deliver voteReply n3>n1; hold append; hold heartbeat; restart n3; run 80ms; deliver vote n2>n3; run 9ms; deliver voteReply n3>n2',
      'RequestVote reply',
    ],
    [
      'any-log-wins',
      'Leader Completeness',
      3,
      `${ELECTION_SCRIPT}; isolate n2; set x 1; run 20ms; crash n1; heal`,
      'RequestVote reply',
    ],
  ])('%s violates %s, and the same script on correct nodes does not', expectViolationInMutantOnly);
});

test('script conditions can refer to logs and terms', () =>
  withExecutor({ timeoutOrder: [1, 2], extensions: [] }, async (executor) => {
    await runCommands(executor, `${ELECTION_SCRIPT}; isolate n1; set x 1 via n1; run 20ms`);
    const conditionsBefore = [
      'leader n1 in term 1',
      'n1 has entry 2 of term 1',
      'n2 voted for n1',
      'n1 lacks entry 2 of term 2',
    ];
    const conditionsAfter = [
      'leader n2 in term 2',
      '2 copies of entry 2 of term 2',
      'overwritten',
      'n1 committed 2',
      'snapshot on n3',
      'follower n1',
    ];
    const check = async (trueConditions: readonly string[], falseConditions: readonly string[]): Promise<void> => {
      for (const text of trueConditions) await runCommands(executor, `expect ${text}`);
      for (const text of [...falseConditions, 'violated']) {
        await expect(runCommands(executor, `expect ${text}`)).rejects.toThrow(`Expected ${text}`);
      }
    };
    await check(conditionsBefore, conditionsAfter);
    await runCommands(executor, 'run until leader n2; heal; run 200ms; snapshot n3; run 20ms');
    await check(conditionsAfter, conditionsBefore);
  }));

const WRITE_SCRIPT = `${ELECTION_SCRIPT}; set x 1; run 80ms`;
const DIVERGENCE_SCRIPT = `${ELECTION_SCRIPT}; isolate n1; set x 1 via n1; run until leader n2; run 20ms`;

describe('a mutant with one Raft rule switched off', LONG, () => {
  test.each([
    [
      'commits-without-majority',
      'Leader Completeness',
      5,
      `${ELECTION_SCRIPT}; partition n1 n3 | n2 n4 n5; set x 1 via n1`,
      'RequestVote reply',
    ],
    [
      'log-without-sync',
      'Linearizability',
      3,
      `${WRITE_SCRIPT}; power cut; restart all; run until leader; get x`,
      undefined,
    ],
    [
      'ignores-the-previous-term',
      'Log Matching',
      3,
      `${DIVERGENCE_SCRIPT}; crash n2; heal; timeout n3`,
      'AppendEntries',
    ],
    [
      'ignores-the-previous-term',
      'State Machine Safety',
      3,
      `${DIVERGENCE_SCRIPT}; timeout n3; run until leader n3; heal`,
      'AppendEntries',
    ],
    [
      'trusts-one-peer',
      'Linearizability',
      5,
      `${WRITE_SCRIPT}; partition n1 n3 | n2 n4 n5; run until two leaders; set x 2 via n2; run 50ms; get x via n1`,
      undefined,
    ],
    [
      'applies-retries-twice',
      'Linearizability',
      3,
      `${WRITE_SCRIPT}; del y; run 50ms; slow n2>n1 80ms; slow n3>n1 80ms; del x; run 20ms; crash n1`,
      undefined,
    ],
  ])('%s violates %s, and the same script on correct nodes does not', expectViolationInMutantOnly);
});
