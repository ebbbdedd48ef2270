/** Tests the problems that `lesson check` reports for faulty levels that take long to play. */
import { test } from 'vitest';
import { expectProblem } from './sample-level.ts';

test.each([
  ['run 70ms', 'run until leader n3 within 1s', 'line 14: "run until leader n3 within 1s": Expected leader n3'],
  [
    'timeout n2',
    'run until candidate within 1s',
    'line 16: "run until candidate within 1s": instead, found no candidate',
  ],
  ['run 70ms', 'add learner\nrun 300ms\ntransfer n4', 'cannot be played: line 16: "transfer n4": Node 4 is a learner'],
  ['timeout n2', 'add learner\nrun 300ms\ntransfer n4', 'fails: line 18: "transfer n4": Node 4 is a learner'],
  ['try: crash n3', 'try: crash n2; crash n3; remove n3', 'line 7: "remove n3": '],
  ['# solution', '# solution\nrun until candidate within 1s', 'The solution fails: line 16: "run until candidate'],
  ['try: crash n3', 'try: run until candidate within 1s', 'line 7: "run until candidate within 1s": instead'],
])('reports the problem of a level in which %j is replaced by %j', expectProblem);
