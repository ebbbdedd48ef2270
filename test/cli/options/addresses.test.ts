/** Tests the parsing of addresses, and that all nodes of a cluster derive the same node ids from their addresses. */

import { describe, expect, test } from 'vitest';
import { UsageError } from '../../../src/cli/failure.ts';
import { assignIds, checkListenHost, parseAddress } from '../../../src/cli/options/addresses.ts';
import { isLoopback } from '../../../src/net/address.ts';
import { resolveReportedAddress, formatAddress } from '../../../src/net/address.ts';

describe('parseAddress()', () => {
  test.each(['127.0.0.1:9001', 'localhost:1', 'node-1.example:65535', '[::1]:9001', '[fe80::1%eth0]:1'])(
    'parses %s and formats it again',
    (text) => {
      expect(formatAddress(parseAddress(text, 'The address'))).toBe(text);
    },
  );

  test.each(['', '9001', ':9001', 'host:', 'host:0', 'host:65536', 'host:9001x', '::1:9001', 'a b:1', 'http://a:1'])(
    'rejects "%s"',
    (text) => {
      expect(() => parseAddress(text, 'The address')).toThrow(`The address is "${text}", expected HOST:PORT`);
    },
  );
});

test('resolveReportedAddress() replaces a wildcard host with the host of the node that reported it', () => {
  expect(resolveReportedAddress('10.0.0.1:9001', '0.0.0.0:9002')).toBe('10.0.0.1:9002');
  expect(resolveReportedAddress('[fd00::1]:9001', '[::]:9002')).toBe('[fd00::1]:9002');
  expect(resolveReportedAddress('10.0.0.1:9001', '10.0.0.2:9002')).toBe('10.0.0.2:9002');
  expect(resolveReportedAddress('10.0.0.1:9001', '')).toBe('');
});

test('isLoopback() recognizes the hosts that are local to this machine', () => {
  expect(['127.0.0.1', '127.9.9.9', 'localhost', '::1'].map(isLoopback)).toEqual([true, true, true, true]);
  expect(['0.0.0.0', '::', '10.0.0.1', '127.0.0.1.example', 'example'].map(isLoopback)).not.toContain(true);
});

test('checkListenHost() rejects a public address unless it is allowed', () => {
  expect(() => checkListenHost('0.0.0.0', false)).toThrow(/Refused to listen on 0.0.0.0/);
  expect(() => checkListenHost('0.0.0.0', true)).not.toThrow();
  expect(() => checkListenHost('::1', false)).not.toThrow();
});

/** Returns the ids that each node assigns when all are given the same list of addresses. */
function assignIdsOnEachNode(addresses: readonly string[]): Map<string, number>[] {
  return addresses.map((ownAddress) => {
    const { self, peers } = assignIds(
      ownAddress,
      addresses.filter((other) => other !== ownAddress).toReversed(),
      undefined,
    );
    return new Map([self, ...peers].toSorted((a, b) => a.id - b.id).map(({ id, addr }) => [addr, id]));
  });
}

describe('assignIds()', () => {
  test('assigns the same ids on every node, in order of host and then numeric port', () => {
    const addresses = ['127.0.0.1:10000', '127.0.0.1:8001', '127.0.0.1:9', '10.0.0.1:8001', '127.0.0.1:8010'];
    const expected = new Map([
      ['10.0.0.1:8001', 1],
      ['127.0.0.1:9', 2],
      ['127.0.0.1:8001', 3],
      ['127.0.0.1:8010', 4],
      ['127.0.0.1:10000', 5],
    ]);
    for (const ids of assignIdsOnEachNode(addresses)) expect(ids).toEqual(expected);
  });

  test('accepts a list that includes the node itself', () => {
    const list = ['a:1', 'b:1', 'c:1'];
    expect(assignIds('b:1', list, undefined)).toEqual(assignIds('b:1', ['a:1', 'c:1'], undefined));
  });

  test('a node without peers gets id 1', () => {
    expect(assignIds('a:1', [], undefined)).toEqual({ self: { id: 1, addr: 'a:1' }, peers: [] });
  });

  test('if the node has an explicit id, its peers get the remaining ids in order', () => {
    const { self, peers } = assignIds('z:1', ['c:1', 'a:1'], 2);
    expect(self).toEqual({ id: 2, addr: 'z:1' });
    expect(peers).toEqual([
      { id: 1, addr: 'a:1' },
      { id: 3, addr: 'c:1' },
    ]);
  });

  test("uses explicit ids, including the node's own id from the list", () => {
    const list = ['7=a:1', '3=b:1', '5=c:1'];
    const expected = {
      self: { id: 3, addr: 'b:1' },
      peers: [
        { id: 5, addr: 'c:1' },
        { id: 7, addr: 'a:1' },
      ],
    };
    expect(assignIds('b:1', list, undefined)).toEqual(expected);
    expect(assignIds('b:1', ['7=a:1', '5=c:1'], 3)).toEqual(expected);
  });

  test.each([
    {
      problem: 'a duplicate peer address',
      own: 'a:1',
      peers: ['b:1', 'b:1'],
      id: undefined,
      message: 'Peer b:1 is given twice',
    },
    {
      problem: "the node's own address listed under two ids",
      own: 'a:1',
      peers: ['1=a:1', '2=a:1', '3=b:1'],
      id: undefined,
      message: 'Peer a:1 is given twice',
    },
    {
      problem: 'a wildcard address on a node that has peers',
      own: '0.0.0.0:1',
      peers: ['b:1'],
      id: undefined,
      message: /does not distinguish this node/,
    },
    { problem: 'an id above the number of nodes', own: 'a:1', peers: ['b:1'], id: 3, message: /only 2 nodes/ },
    { problem: 'a duplicate id', own: 'a:1', peers: ['1=b:1'], id: 1, message: 'Id 1 is given twice' },
    {
      problem: 'an --id that differs from the id in the peer list',
      own: 'a:1',
      peers: ['1=a:1', '2=b:1'],
      id: 3,
      message: /--id is 3, but --peers lists a:1 with id 1/,
    },
    { problem: 'id 0', own: 'a:1', peers: ['0=b:1'], id: 1, message: /expected 1 or more/ },
    { problem: 'ids for only some peers', own: 'a:1', peers: ['2=b:1', 'c:1'], id: 1, message: /has no id/ },
    {
      problem: 'peer ids without --id',
      own: 'a:1',
      peers: ['2=b:1'],
      id: undefined,
      message: /--id is required/,
    },
    {
      problem: 'a malformed peer address',
      own: 'a:1',
      peers: ['b'],
      id: undefined,
      message: /A peer is "b"/,
    },
  ])('rejects $problem', ({ own, peers, id, message }) => {
    expect(() => assignIds(own, peers, id)).toThrow(message);
    expect(() => assignIds(own, peers, id)).toThrow(UsageError);
  });
});
