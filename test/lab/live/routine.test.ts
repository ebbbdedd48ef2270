/** Tests that the unseen run before `lab run` hides no bug, and reports none that is not there. */

import { expect, onTestFinished, test, vi } from 'vitest';
import { NodeRunner } from '../../../src/lab/live/node-runner.ts';
import { findRoutine } from '../../../src/lab/live/routine.ts';
import { type Edit, readSource } from '../fixtures.ts';
import { writeFiles } from '../student-files.ts';

function createRunner(...edits: readonly Edit[]): NodeRunner {
  return new NodeRunner(writeFiles(readSource({ name: '', edits })), undefined, { onIteration: () => {} });
}

test('an index that a bug moves at every heartbeat is no routine, in a field or in a message', () => {
  const runner = createRunner(
    ['this.nextIndex[from] = this.matchIndex[from] + 1;', 'this.nextIndex[from] += 1;'],
    ['this.log[prevLogIndex].term,', 'this.log[prevLogIndex]?.term ?? -1, serial: (this.sent = (this.sent ?? 0) + 1),'],
  );
  expect(findRoutine((id, event) => runner.run(id, event))).toEqual({
    fields: new Set(['sent']),
    counters: new Set(['serial']),
  });
});

test('such an index may have a short name, but a deadline whose name begins like it is routine', () => {
  const runner = createRunner(
    ['lastApplied = 0;', 'lastApplied = 0; next = {}; progress = {}; match_idx = 0; nextDeadline = 0;'],
    [
      'this.advanceCommitIndex();',
      `this.next[from] = this.match_idx = ++this.nextDeadline;
      this.progress[from] = { Match: this.nextDeadline, nextProbe: this.nextDeadline };`,
    ],
  );
  expect(findRoutine((id, event) => runner.run(id, event)).fields).toEqual(
    new Set(['nextDeadline', 'progress.nextProbe']),
  );
});

test('slow steps end the run, so that the student does not wait long for the cluster', () => {
  const runner = createRunner();
  let nowMs = 0;
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => nowMs);
  onTestFinished(() => clock.mockRestore());
  findRoutine((id, event) => {
    nowMs += 50;
    return runner.run(id, event);
  });
  expect(nowMs).toBeLessThan(2500);
});
