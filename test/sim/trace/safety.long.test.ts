/** Tests the checks of the safety properties on real nodes with one rule switched off. */
import { describe, test } from 'vitest';
import { ELECTION_SCRIPT, expectViolationInMutantOnly } from './mutant-scripts.ts';

const WRITE_SCRIPT = `${ELECTION_SCRIPT}; set x 1; run 80ms`;
const DIVERGENCE_SCRIPT = `${ELECTION_SCRIPT}; isolate n1; set x 1 via n1; run until leader n2; run 20ms`;

describe('a mutant with one Raft rule switched off', () => {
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
