import { expect, test } from 'vitest';
import { Promises } from '../../../src/sim/script/promises.ts';
import { isLost, safeWrite } from '../../../src/sim/script/safe-write.ts';
import { FakeCluster } from '../../support/fake-cluster.ts';

test('a confirmed write is lost when a leader of that term or a later one has no such entry', () => {
  // n3 leads term 4, and its log ends with `y=3`, the eighth entry, of that term.
  const view = new FakeCluster(3).view();
  const write = safeWrite('y = 3', 8, view);
  expect(write).toEqual({ what: 'y = 3', index: 8, term: 4, sinceTerm: 4 });
  expect(isLost(write, view)).toBe(false);
  expect(isLost({ ...write, term: 3 }, view)).toBe(true);
  expect(isLost({ ...write, index: 9 }, view)).toBe(true);
  // It only believes that it leads.
  expect(isLost({ ...write, index: 9, sinceTerm: 5 }, view)).toBe(false);
  expect(isLost({ ...write, term: 3 }, { ...view, leader: 0 })).toBe(false);
});

test('a write whose entry nobody shows any more is not called lost', () => {
  const view = new FakeCluster(3).view();
  const write = safeWrite('old = 1', 99, view);
  expect(write.term).toBeUndefined();
  expect(isLost(write, view)).toBe(false);
});

test('a promise is broken once, also when the run goes back to a moment after that', () => {
  const promises = new Promises();
  const view = new FakeCluster(3).view();
  promises.acknowledge({ ...safeWrite('y = 3', 8, view), term: 3 }, view.atMs - 10);
  promises.see(view);
  expect(promises.count).toEqual({ keptCount: 0, brokenCount: 1 });
  promises.rewind(view.atMs + 10);
  promises.see({ ...view, atMs: view.atMs + 20 });
  expect(promises.count).toEqual({ keptCount: 0, brokenCount: 1 });
  promises.rewind(view.atMs - 5);
  expect(promises.count).toEqual({ keptCount: 1, brokenCount: 0 });
  promises.see(view);
  expect(promises.count).toEqual({ keptCount: 0, brokenCount: 1 });
});
