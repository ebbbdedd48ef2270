/**
 * Records the formats that cross between two versions: between the nodes during a rolling upgrade, which CHANGELOG.md
 * promises, and between a store and its native clients. The position of a field in its schema is its number on the
 * wire. Every other test has the same schema at both ends, and so cannot notice that two fields have traded places.
 *
 * A snapshot is sent in the format of its files, which fixtures/formats.test.ts guards.
 */

import { expect, onTestFinished, test } from 'vitest';
import { encodeCommand } from '../../src/kv/command-codec.ts';
import type { Command } from '../../src/kv/command.ts';
import { operation } from '../../src/kv/operation-codec.ts';
import { type Operation, type Put, type RangeQuery, createCas, createPut } from '../../src/kv/operation.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { defined } from '../../src/lib/assert.ts';
import { generateProtoFile } from '../../src/lib/codec/protobuf-text.ts';
import type { Field } from '../../src/lib/codec/schema-node.ts';
import { createSingleKeyRange } from '../../src/lib/key-range.ts';
import { isObject } from '../../src/lib/validate.ts';
import { clientItem } from '../../src/net/client-messages.ts';
import {
  createRejectionTrailers,
  encodeCallHeaders,
  encodeClientItems,
  encodeNodeItems,
  ITEMS_MAX,
  nodeItem,
} from '../../src/net/grpc/client-stream.ts';
import { batch, BATCH_ITEMS_MAX, encodeBatch } from '../../src/net/peers/peer-messages.ts';
import { formatHandshake, PEER_STREAM_PATH } from '../../src/net/peers/peer-stream.ts';
import { PROTOCOL_VERSION } from '../../src/net/peers/socket.ts';
import { createErrorReply } from '../../src/net/protocol.ts';
import { DISPUTE_TEXT, LATE_CHANGE_TEXT } from '../../src/net/request-kinds.ts';
import { encodeEntries, makeEntry } from '../../src/raft/entry.ts';
import { encodeConfig } from '../../src/raft/membership.ts';
import { toStatusDocument } from '../../src/server/json-lines/replies.ts';
import { VirtualCluster } from '../../src/sim/virtual/virtual-cluster.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';

const PEER_ADVICE =
  'If an older node may ignore the new field, append it at the end of its message, with a default, and keep the version. ' +
  'After any other change, raise PROTOCOL_VERSION in net/peers/socket.ts, so that old and new nodes refuse each other.';
const CLIENT_ADVICE =
  'Clients have no version to raise, and older ones must keep working. So only append: a field at the end of its ' +
  'message, with a default, or a request with a new code. Send a new kind of reply or a new enum value only in ' +
  'response to such a request, because an older client cannot decode it.';
const HASH_ADVICE =
  'Nodes compare this hash, and one that differs stops. Raise PROTOCOL_VERSION in net/peers/socket.ts.';
const LOG_ADVICE =
  'Clients send these bytes, nodes replicate them, and logs keep them. No field can be appended: add an operation with ' +
  'a new code instead, and raise PROTOCOL_VERSION in net/peers/socket.ts.';
const STATUS_ADVICE = 'A new field needs no new version. Older clients read the others, so never rename or remove one.';

async function expectRecorded(fileName: string, text: string, advice: string): Promise<void> {
  const message = `A format on the wire has changed. ${advice} Then record it again with -u, and read the diff.`;
  await expect(text, message).toMatchFileSnapshot(`wire-format/${fileName}`);
}

function formatSamples(samples: Readonly<Record<string, Uint8Array | readonly Uint8Array[]>>): string {
  return Object.entries(samples)
    .map(([name, bytes]) => `${name}: ${Buffer.concat([bytes].flat()).toString('hex')}\n`)
    .join('');
}

/** A field with one of these has only the limits of its type. */
const NO_LIMITS: ReadonlySet<string> = new Set(['{}', '{"min":0,"max":9007199254740991}', '{"max":4294967295}']);

/** Lists what a .proto file leaves out, although a decoder enforces it. A number with a minimum of 1 is required. */
function listLimits(field: Field, path: string): readonly string[] {
  const limits = JSON.stringify(field, ['min', 'max', 'charsMax', 'isOpen']);
  const lines = NO_LIMITS.has(limits) ? [] : [`${path} ${limits}\n`];
  if (field.kind === 'optional') return listLimits(field.value, path);
  if (field.kind === 'array') return [...lines, ...listLimits(field.item, `${path}[]`)];
  if (field.kind === 'struct' || field.kind === 'variants') {
    const members = Object.entries(field.kind === 'struct' ? field.fields : field.inner);
    return members.flatMap(([name, member]) => listLimits(member, `${path}.${name}`));
  }
  return 'inner' in field && field.kind !== 'recursive' ? listLimits(field.inner, path) : lines;
}

test('the messages between nodes are as recorded', async () => {
  const schemaText = generateProtoFile('oxide_kv', 'Batch', batch);
  await expectRecorded('peers.proto', `// Protocol version ${PROTOCOL_VERSION}\n${schemaText}`, PEER_ADVICE);
  const limits = [...listLimits(batch, 'batch'), `items in a batch ${BATCH_ITEMS_MAX}\n`];
  await expectRecorded('peer-limits.txt', limits.join(''), PEER_ADVICE);

  const samples = { 'a batch with its prefix and checksum': encodeBatch([{ kind: 'scrub', id: 7 }]) };
  await expectRecorded('peer-frames.txt', formatSamples(samples), PEER_ADVICE);
});

test('the handshake header never changes, because it tells nodes of any two versions whether they are compatible', () => {
  const header = formatHandshake({ protocolVersion: 1, id: 2, runId: 3, version: '4.5.6' });
  expect(header).toEqual({ name: 'oxide-kv-peer', value: '1 2 3 4.5.6' });
  expect(PEER_STREAM_PATH).toBe('/oxide_kv.Peers/Stream');
});

test('the requests, replies and events of the native client are as recorded', async () => {
  await expectRecorded('client-items.proto', generateProtoFile('oxide_kv', 'ClientItem', clientItem), CLIENT_ADVICE);
  await expectRecorded('node-items.proto', generateProtoFile('oxide_kv', 'NodeItem', nodeItem), CLIENT_ADVICE);
  const limits = [
    ...listLimits(clientItem, 'clientItem'),
    ...listLimits(nodeItem, 'nodeItem'),
    `items in a message ${ITEMS_MAX}\n`,
  ];
  await expectRecorded('client-limits.txt', limits.join(''), CLIENT_ADVICE);

  const samples = {
    'the headers of a call': encodeCallHeaders('blue'),
    'a message of a client': encodeClientItems([{ kind: 'cancel', id: 7 }]),
    'a message of a node': encodeNodeItems([{ kind: 'reply', id: 7, reply: { kind: 'ok', index: 8 } }]),
  };
  const trailers = JSON.stringify(createRejectionTrailers(createErrorReply('unavailable', 'stopping')));
  await expectRecorded('client-frames.txt', `${formatSamples(samples)}a rejected call: ${trailers}\n`, CLIENT_ADVICE);
});

test('the messages that clients recognize by their beginning never change, because they have no code of their own', () => {
  // The native client decides by this text whether to repeat a change of members.
  expect(LATE_CHANGE_TEXT).toBe('The node that took this request did not know yet');
  // The client of `etcd://` recognizes a dispute by this one.
  expect(DISPUTE_TEXT).toBe('The replicas hold different data, and no majority of the voters agrees');
});

// The .proto files show commands, entries and configurations only as `bytes`. Their encodings are partly written by
// hand, so they are recorded by example. All numbers in an example differ, so that two fields cannot trade places unseen.
const RANGE = { start: 'a', end: 'b' };
const PUT: Put = { ...createPut('k', 'v'), lease: 1n, prevKv: true, onlyIf: { value: 'old' }, ttlMs: 2 };
const RANGE_QUERY: RangeQuery = {
  kind: 'range',
  range: { start: 'a', end: undefined },
  revision: 1,
  limit: 2,
  sortTarget: 'value',
  sortOrder: 'ascending',
  minModRevision: 3,
  maxModRevision: 4,
  minCreateRevision: 5,
  maxCreateRevision: 6,
  keysOnly: true,
  countOnly: false,
};
const OPERATIONS: { readonly [Kind in Operation['kind']]: Extract<Operation, { readonly kind: Kind }> } = {
  put: PUT,
  deleteRange: { kind: 'deleteRange', range: createSingleKeyRange('k'), prevKv: true },
  txn: {
    kind: 'txn',
    compares: [{ kind: 'modRevision', range: RANGE, result: 'less', operand: 7 }],
    success: [RANGE_QUERY],
    failure: [PUT],
  },
  compact: { kind: 'compact', revision: 1 },
  leaseGrant: { kind: 'leaseGrant', id: 1n, ttlSeconds: 2 },
  leaseKeepAlive: { kind: 'leaseKeepAlive', id: 1n },
  leaseRevoke: { kind: 'leaseRevoke', id: 1n, leaderAppliedIndex: 2 },
  leaseClock: { kind: 'leaseClock', clockMs: 1, leaderAppliedIndex: 2 },
  evictSessions: { kind: 'evictSessions', bytesMax: 1 },
};

function createCommand(commandOperation: Operation): Extract<Command, { readonly kind: 'operation' }> {
  return { kind: 'operation', operation: commandOperation, session: undefined };
}

test('the commands, entries and configurations inside those messages are as recorded', async () => {
  await expectRecorded('operations.proto', generateProtoFile('oxide_kv', 'Operation', operation), LOG_ADVICE);

  const session = { id: 1, seq: 2, ackedBelow: 3 };
  const budget = { keysVisitedMax: 4, bytesVisitedMax: 5, keysChangedMax: 6, bytesChangedMax: 7, keysReturnedMax: 8 };
  const operationSamples = Object.values(OPERATIONS).map(
    (each) => [each.kind, encodeCommand(createCommand(each))] as const,
  );
  const entries = (['noop', 'command', 'config'] as const).map((kind, i) =>
    makeEntry({ term: 9, index: 5 + i, kind, payload: new Uint8Array(i).fill(0xff) }),
  );
  const samples = {
    ...Object.fromEntries(operationSamples),
    'plain put in a session': encodeCommand({ ...createCommand(createPut('k', 'v')), session }),
    'put if equal': encodeCommand(createCommand(createCas('k', 'old', 'v'))),
    'put if absent': encodeCommand(createCommand(createCas('k', undefined, 'v'))),
    'with a session and a budget': encodeCommand({ ...createCommand(OPERATIONS.deleteRange), session, budget }),
    'open session': encodeCommand({ kind: 'openSession', id: 1 }),
    entries: encodeEntries(entries),
    configuration: encodeConfig({
      voters: [1, 2],
      outgoing: [1, 3],
      learners: [4, 5],
      promoting: [5],
      addresses: new Map([[1, 'a:1']]),
      addedAtIndex: new Map([[2, 6]]),
    }),
  };
  await expectRecorded('log-bytes.txt', formatSamples(samples), LOG_ADVICE);
});

test('the hashes of a state, which nodes compare, are as recorded', async () => {
  const machine = new StateMachine(new MemoryEngine());
  const operations: readonly Operation[] = [
    { kind: 'leaseGrant', id: 9n, ttlSeconds: 60 },
    { ...createPut('a', '1'), lease: 9n },
    createPut('k', '2'),
    OPERATIONS.deleteRange,
    { kind: 'leaseClock', clockMs: 700, leaderAppliedIndex: 4 },
    { kind: 'compact', revision: 3 },
  ];
  const lines = operations.map((each, i) => {
    expect(machine.apply(i + 1, encodeCommand(createCommand(each)))).toMatchObject({ result: { kind: each.kind } });
    return `after ${each.kind}: ${machine.stateHash()}\n`;
  });
  await expectRecorded('state-hashes.txt', lines.join(''), HASH_ADVICE);
});

/** Lists the fields of a JSON document with their types, such as `raft.peers[].match: number`. */
function listFields(value: unknown, path: string): readonly string[] {
  if (Array.isArray(value)) return [path, ...value.flatMap((item) => listFields(item, `${path}[]`))];
  if (!isObject(value)) return [`${path}: ${value === null ? 'null' : typeof value}`];
  return Object.entries(value).flatMap(([name, field]) => listFields(field, `${path}.${name}`));
}

test('the status, which clients get as a JSON document, has the recorded fields', async () => {
  const fields = new Set<string>();
  for (const engine of ['memory', 'lsm'] as const) {
    const cluster = await VirtualCluster.start({ nodes: 2, seed: 1, timeoutOrder: [1], engine });
    onTestFinished(() => cluster.stop());
    await cluster.time.runFor(1000, () => false);
    const { local: _local, ...status } = defined(cluster.view().nodes[0]?.status, 'status of the leader');
    for (const field of listFields(toStatusDocument(status), 'status')) fields.add(field);
  }
  await expectRecorded('status.txt', `${[...fields].toSorted().join('\n')}\n`, STATUS_ADVICE);
});
