/** Tests back pressure on a complete node that has applied thousands of writes. */
import { createPut } from '../../../src/kv/operation.ts';
import { describe, expect, test } from 'vitest';
import { MemoryStore } from '../../../src/storage/memory-store.ts';
import { createGetRequest } from '../../support/requests.ts';
import { SoloNode } from '../solo.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';

describe('a node whose engine falls behind', () => {
  test('admits writes at a fraction of the earlier rate, serves reads, and rejects writes at full pressure', () => {
    let pressurePercent = 0;
    const solo = new SoloNode({
      voters: [1],
      openStore: (fs, path) => {
        const store = new MemoryStore({ fs, directory: `${path}/snapshots` });
        Object.defineProperty(store.engine, 'pressurePercent', { get: () => pressurePercent });
        return store;
      },
    });
    solo.runTurns(10_000);
    const write = createWriteRequest(createPut('k', 'v'.repeat(10_000)));
    for (let i = 0; i < 5000; i++) {
      solo.submit(write);
      solo.runTurns(2);
    }
    // The rate was 5,000 bytes per millisecond, and half of that is admitted now.
    pressurePercent = 50;
    const replies = Array.from({ length: 500 }, () => solo.submit(write));
    const countCompleted = (): number => replies.filter(([reply]) => reply?.kind === 'done').length;
    for (let nowMs = 0; nowMs < 800; nowMs += 2) solo.runTurns(2);
    // In 800 ms, that rate admits about 200 writes of 10,000 bytes.
    expect(countCompleted()).toBeGreaterThan(150);
    expect(countCompleted()).toBeLessThan(230);
    const readReplies = solo.submit(createGetRequest('k'));
    solo.runTurns(1);
    expect(readReplies).toMatchObject([{ kind: 'read' }]);
    pressurePercent = 100;
    const rejectedReplies = solo.submit(write);
    solo.runTurns(1);
    expect(rejectedReplies).toMatchObject([{ code: 'overloaded' }]);
    pressurePercent = 0;
    const acceptedReplies = solo.submit(write);
    solo.runTurns(1);
    expect(acceptedReplies).toMatchObject([{ kind: 'done' }]);
    expect(replies.every((writeReplies) => writeReplies.length === 1)).toBe(true);
  });
});
