/** Checks what nodes say and log when they were started with different addresses. */

import { describe, expect, test } from 'vitest';
import { describeClusterMismatch, describeMajorityLoss } from '../../../src/node/peers/handshake-text.ts';
import { RejectionLog } from '../../../src/node/peers/rejection-log.ts';

describe('the refusal of a node with other addresses', () => {
  const own = { id: 1, cluster: '1=a:1,2=b:1,3=c:1', initialMembers: [1, 2, 3], addedAtIndex: 0 };
  const remedy =
    'Correct --peers or --addr on the wrong node; if it never joined a cluster, give it a new --data directory. Keep the old directory until you have checked the keys';

  test.each([
    ['a typo', 2, '1=a:1,2=b:1,3=x:1', 'n2 at b:1 lists x:1 where n1 lists c:1.'],
    ['a typo that shifts the ids', 2, '1=b:1,2=c:1,3=x:1', 'n2 at c:1 lists x:1 where n1 lists a:1.'],
    ['a forgotten address', 2, '1=a:1,2=b:1', 'n2 at b:1 does not list c:1, but n1 does.'],
    ['other ids', 3, '1=a:1,2=c:1,3=b:1', 'n3 at b:1 and n1 give different ids to c:1 and b:1.'],
    [
      'many more addresses',
      2,
      `${own.cluster},4=d:1,5=e:1,6=f:1,7=g:1`,
      'n2 at b:1 lists d:1, e:1 and 2 more, but n1 does not.',
    ],
    [
      'a changed address',
      4,
      `${own.cluster},4=x:1`,
      'n1 does not list x:1, the --addr of n4. Has that address changed?',
    ],
    [
      'a list without this node',
      2,
      '2=b:1,3=c:1',
      'n2 at b:1 does not list a:1, the --addr of n1. Has that address changed?',
    ],
  ])('names the difference after %s', (_name, id, cluster, difference) => {
    expect(describeClusterMismatch({ ...own, id, cluster }, own)).toBe(`${difference} ${remedy}`);
  });

  test('tells a node that has its id from etcdctl how to get another', () => {
    const joiningNode = { ...own, id: 4, cluster: '1=a:1,2=c:1', initialMembers: [] };
    expect(describeClusterMismatch(joiningNode, own)).toContain('"oxide-kv member add ID ADDR"');
  });

  test('tells a node that joins which addresses it needs', () => {
    expect(describeClusterMismatch({ ...own, id: 4, cluster: '1=a:1,2=b:1', initialMembers: [] }, own)).toMatch(
      /^n4 does not list c:1, but n1 does; a node that joins needs/,
    );
  });
});

test.each([[[1]], [[1, 2]]])('the advice after the loss of the voters %j keeps the survivor’s directory', (lostIds) => {
  const advice = describeMajorityLoss(3, lostIds);
  expect(advice).toContain('Keep the directory of n3 until you have checked the keys');
  expect(advice).not.toMatch(/replace n3(?! only if they serve all your keys)/);
});

function createLog(): { readonly log: RejectionLog; readonly lines: readonly string[] } {
  const lines: string[] = [];
  return { log: new RejectionLog({ logEvent: (_level, _kind, line) => void lines.push(line) }), lines };
}

describe('the log of rejections', () => {
  test('has each of several alternating reasons once', () => {
    const { log, lines } = createLog();
    for (let i = 0; i < 300; i++) log.add('rejectPeer', `reason ${i % 3}`, i * 100);
    expect(lines).toEqual(['reason 0', 'reason 1', 'reason 2']);
  });

  test('pauses if the reasons never repeat, says so, and resumes after a minute', () => {
    const { log, lines } = createLog();
    for (let i = 0; i < 1000; i++) log.add('rejectPeer', `reason ${i}`, i);
    log.add('rejectPeer', 'a later reason', 60_000);
    expect(lines.slice(15)).toEqual(['reason 15', expect.stringContaining('logs no more refusals'), 'a later reason']);
  });
});
