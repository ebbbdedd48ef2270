/** Tests how the fields and the persisted state of a student's node are read and compared. */

import { expect, test, vi } from 'vitest';
import { readFields } from '../../../src/lab/live/field-reader.ts';
import {
  formatFieldChanges,
  listFieldChanges,
  listFields,
  listSavedChanges,
} from '../../../src/lab/live/field-text.ts';

const OWNER = { peers: [2, 3] };

function read(node: object): string {
  return JSON.stringify(readFields(node));
}

test.each<readonly [object, object, string]>([
  [{ votes: new Set([1]) }, { votes: new Set([3, 1]) }, 'votes {1} → {1 3}'],
  [
    {
      sent: new Map([
        [2, 3],
        [3, 3],
      ]),
    },
    {
      sent: new Map([
        [2, 2],
        [3, 3],
      ]),
    },
    'sent[n2] 3 → 2',
  ],
  [{ sent: [0, 0, 3, 3] }, { sent: [0, 0, 2, 2] }, 'sent[n2 n3] 3 → 2'],
  [{ nextIndex: [3, 3, 3] }, { nextIndex: [3, 2, 3] }, 'nextIndex[1] 3 → 2'],
  [{ acks: { 1: 1 } }, { acks: { 2: 1 } }, 'acks[2] 1, acks[1] 1 → removed'],
  [{ lead: null }, { lead: { peers: { 2: { next: 1 }, 3: { next: 1 } } } }, 'lead.peers[n2 n3].next 1'],
  [{ done: Array.from({ length: 99 }) }, { done: Array.from({ length: 100 }) }, 'done [99 items] → [100 items]'],
  [{}, { '\x1b': '\x1b[2J\n' }, '[␛] "␛[2J␊"'],
])('the change from %o to %o reads %s', (before, after, text) => {
  expect(formatFieldChanges(listFieldChanges(read(before), read(after), OWNER)).join(', ')).toBe(text);
});

test("reading runs none of the student's code, and leaves out io and references back to the node", () => {
  const spy = vi.fn<() => never>();
  const node = {
    io: { id: 1 },
    proxy: new Proxy({}, { ownKeys: spy, get: spy, getPrototypeOf: spy }),
    votes: Object.defineProperties(new Set([1]), { size: { get: spy }, values: { value: spy } }),
    state: { toString: spy, toJSON: spy, count: 2n },
  };
  Object.defineProperty(node, 'lastIndex', { get: spy, enumerable: true });
  Object.assign(node.state, { node });
  expect(listFields(read(node), OWNER)).toEqual([
    ['proxy', '{…}'],
    ['votes', '{1}'],
    ['state.count', '2'],
  ]);
  expect(spy).not.toHaveBeenCalled();
});

test('what is read is bounded, and a large field hides no other', () => {
  let tree: unknown = 'x'.repeat(1e6);
  for (let i = 0; i < 1000; i++) tree = [tree, tree, tree];
  const json = read({ tree, bytes: new Uint8Array(1e7), text: 'x'.repeat(1e6), count: 7 });
  expect(json.length).toBeLessThan(20_000);
  expect(listFields(json, OWNER).at(-1)).toEqual(['count', '7']);
});

const [A, B] = ['a', 'b'].map((command) => ({ term: 1, command }));

test.each<readonly [unknown, unknown, string]>([
  [{ term: 1, vote: null }, { term: 1, vote: 2 }, 'vote=2'],
  [{ term: 1, vote: 2 }, { term: 1 }, 'no vote'],
  [{ log: [A, A] }, { log: [A, B] }, 'log[1…]=[b¹]'],
  [{ log: [A, A] }, { log: [A] }, 'log[1…]=[]'],
  [[1, null, []], [1, 2, [A]], '[1]=2 [2]=[a¹]'],
  ['{"term":1}', '{"term":2}', 'term=2'],
])('a disk that changes from %j to %j reads %s', (before, after, text) => {
  expect(listSavedChanges(JSON.stringify(before), JSON.stringify(after)).join(' ')).toBe(text);
});
