/** Tests which links each kind of partition cuts. */

import { describe, expect, test } from 'vitest';
import {
  type Link,
  listAllLinks,
  listBridgePartitionLinks,
  listIncomingLinks,
  listLinksBetweenHalves,
  listIsolatingLinks,
  listOutgoingLinks,
} from './links.ts';

const formatLinks = (links: readonly Link[]): readonly string[] => links.map(({ from, to }) => `${from}>${to}`);

describe('partitions of three nodes', () => {
  test.each([
    ['all links', listAllLinks(3), ['0>1', '0>2', '1>0', '1>2', '2>0', '2>1']],
    ['isolation', listIsolatingLinks(0, 3), ['0>1', '0>2', '1>0', '2>0']],
    ['outgoing links', listOutgoingLinks(1, 3), ['1>0', '1>2']],
    ['incoming links', listIncomingLinks(1, 3), ['0>1', '2>1']],
    ['halves', listLinksBetweenHalves(new Set([0, 2]), 3), ['0>1', '1>0', '1>2', '2>1']],
    ['bridge', listBridgePartitionLinks(2, 3), ['0>1', '1>0']],
  ])('%s', (_, links, expected) => {
    expect(formatLinks(links)).toEqual(expected);
  });

  test('a bridge partition splits five nodes into two pairs that cannot reach each other', () => {
    expect(formatLinks(listBridgePartitionLinks(2, 5))).toEqual([
      '0>3',
      '0>4',
      '1>3',
      '1>4',
      '3>0',
      '3>1',
      '4>0',
      '4>1',
    ]);
  });
});
