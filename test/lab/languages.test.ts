import { expect, test } from 'vitest';
import { spell } from '../../src/lab/languages.ts';
import { formatOptionalConventions } from '../../src/lab/skeleton.ts';
import { runInProcess } from '../cli/fake-context.ts';

test.for([
  ['typescript', 'votedFor null, prevLogIndex 1, io.setTimer, persist(), onRead'],
  ['python', 'voted_for None, prev_log_index 1, io.set_timer, persist(), on_read'],
  ['go', 'votedFor 0, PrevLogIndex 1, io.SetTimer, Persist(), OnRead'],
] as const)('%s respells the names of the lab, but not the data of a student', ([language, expected]) => {
  const data = ' in the timer "onElection" with {"votedFor":null,"log":[null]}';
  expect(spell(`votedFor null, prevLogIndex 1, io.setTimer, persist(), onRead${data}`, language)).toBe(expected + data);
});

test('the conventions of the optional stages use the names of each language', () => {
  expect(formatOptionalConventions('python')).not.toMatch(/\b[a-z]+[A-Z]|\bnull\b|void/);
  expect(formatOptionalConventions('go')).not.toMatch(/\bon[A-Z]|\bio\.[a-z]|\bnull\b|void|class/);
});

test.for([[[]], [['init']], [['run']], [['conventions']]])('lab %j refuses another language', async ([action = []]) => {
  const { code, err } = await runInProcess(['lab', ...action, 'Raft.java']);
  expect({ code, err }).toEqual({ code: 64, err: expect.stringMatching(/\.ts.*\.py.*\.go/s) });
});
