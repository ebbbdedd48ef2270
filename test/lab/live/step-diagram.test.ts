/** Tests how recorded steps become rows. */

import { expect, test } from 'vitest';
import type { Arrow, StepRecord } from '../../../src/lab/live/protocol.ts';
import { StepDiagram } from '../../../src/lab/live/step-diagram.ts';
import { formatRow } from '../../dashboard/paused-demo.ts';

function createReply(id: number, from: number, causeId: number): StepRecord {
  const received: Arrow = { from, to: 1, name: 'Reply', isReply: true, text: 'ok', tone: 'plain' };
  return { id, causeId, epoch: 1, atMs: id, node: 1, received, notes: [], lost: [] };
}

function createTimerStep(id: number, node: number): StepRecord {
  return { id, epoch: 1, atMs: id, node, notes: [{ text: 'flushes', tone: 'plain' }], lost: [] };
}

function draw(newRecords: readonly StepRecord[]): readonly string[] {
  const diagram = new StepDiagram();
  diagram.update({ newRecords, epoch: 1, waiting: [], summaryRows: [], heartbeatCount: 0, loadCount: 0 });
  return diagram.read().rows.map(formatRow);
}

test('a reply joins the row of an earlier one, past a step of another node', () => {
  expect(draw([createReply(1, 2, 0), createTimerStep(2, 3), createReply(3, 3, 0)])).toEqual([
    'n2,n3>n1 Reply ok',
    'n3 flushes',
  ]);
});

test('a reply is never drawn above the step that has sent it', () => {
  expect(draw([createReply(1, 2, 0), createTimerStep(2, 3), createReply(3, 3, 2)])).toEqual([
    'n2>n1 Reply ok',
    'n3 flushes',
    'n3>n1 Reply ok',
  ]);
});

test('an alarm is drawn last, below the steps that other threads have finished after it', () => {
  const alarm: StepRecord = { ...createTimerStep(1, 2), alarm: 'exception' };
  expect(draw([alarm, createTimerStep(2, 3)])).toEqual(['n3 flushes', 'n2 flushes']);
});
