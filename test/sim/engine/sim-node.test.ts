/** Tests a single simulated node: the results that it returns to the scheduler, and how it reacts to disk faults. */

import { describe, expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { at } from '../../../src/lib/assert.ts';
import { ENVELOPES_CODEC } from '../../../src/net/codec.ts';
import type { Envelope, Request } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import {
  type DiskFaultSettings,
  HEALTHY_DISK,
  type HostCall,
  type HostResult,
  type SimNodeSettings,
} from '../../../src/sim/engine/host.ts';
import { SimDisk } from '../../../src/sim/engine/sim-disk.ts';
import { SimNode } from '../../../src/sim/engine/sim-node.ts';
import { mutantRegistry } from '../../../src/sim/mutants/index.ts';
import { createGetRequest, extractValue } from '../../support/requests.ts';

const SETTINGS: SimNodeSettings = {
  id: 1,
  voters: [1],
  seed: 'test',
  raft: { electionMs: 100, heartbeatMs: 20 },
  cluster: 'simulation',
  requestTimeoutMs: 1000,
  snapshotEntries: 1_000_000,
  trailingEntries: 10,
  segmentBytesMax: 512,
  historyRevisions: 100_000,
  reserveBytes: 0,
  storage: { kind: 'memory' },
  mutantName: undefined,
};

type UpResult = Extract<HostResult, { readonly kind: 'up' }>;

/** Drives a simulated node in place of the scheduler, and keeps its clock. */
class NodeDriver {
  readonly #node = new SimNode(new SimDisk({ seed: 'test' }), mutantRegistry);
  readonly #settings: SimNodeSettings;
  #nowMs = 0;
  #bootId = 0;
  #nextId = 1;

  constructor(settings: Partial<SimNodeSettings> = {}) {
    this.#settings = { ...SETTINGS, ...settings };
  }

  start(): HostResult {
    this.#bootId += 1;
    return this.#node.call({
      kind: 'start',
      settings: this.#settings,
      bootId: this.#bootId,
      nowMs: this.#nowMs,
      clockRate: 1,
    });
  }

  runTurn(requests: readonly Request[] = [], afterMs = 1): HostResult {
    this.#nowMs += afterMs;
    return this.#node.call({
      kind: 'turn',
      nowMs: this.#nowMs,
      clockRate: 1,
      stalledMs: 0,
      hasAllInput: true,
      connectedPeers: [],
      frames: [],
      requests: requests.map((request) => ({ id: this.#nextId++, request, options: { forward: true } })),
    });
  }

  /** Starts the node, which must succeed, and lets it win an uncontested election. */
  startAsLeader(): void {
    expectUp(this.start());
    expectUp(this.runTurn());
    expectUp(this.runTurn([], 1000));
    expect(expectUp(this.runTurn()).observation.raft.role).toBe('leader');
  }

  setDiskState(state: Partial<DiskFaultSettings>): void {
    this.#node.call({ kind: 'disk', state: { ...HEALTHY_DISK, ...state } });
  }

  call(call: HostCall): HostResult {
    return this.#node.call(call);
  }
}

function expectUp(result: HostResult): UpResult {
  if (result.kind !== 'up') throw new Error(`The node is ${JSON.stringify(result)}`);
  return result;
}

function createPutRequest(key: string, value: string): Request {
  return createWriteRequest(createPut(key, value));
}

function extractFirstValue({ replies }: UpResult): string {
  return extractValue(at(replies, 0).reply);
}

describe('SimNode', () => {
  test('responds to a request in the turn that receives it, and reports the appended entries', () => {
    const driver = new NodeDriver();
    driver.startAsLeader();
    const writeResult = expectUp(driver.runTurn([createPutRequest('a', '1')]));
    expect(writeResult.replies).toMatchObject([{ id: 1, reply: { kind: 'done' } }]);
    const { appendedEntries, raft, stateHash } = writeResult.observation;
    expect(appendedEntries).toMatchObject([{ index: raft.last.index, term: raft.term }]);
    const idleResult = expectUp(driver.runTurn());
    expect(idleResult.observation).toMatchObject({ appendedEntries: [], truncatedAfter: undefined, stateHash });
    expect(extractFirstValue(expectUp(driver.runTurn([createGetRequest('a')])))).toBe('1');
  });

  test('keeps acknowledged writes through a power cut that loses all unsynced data', () => {
    const driver = new NodeDriver();
    driver.startAsLeader();
    expectUp(driver.runTurn([createPutRequest('a', '1')]));
    expect(driver.call({ kind: 'cutPower', mode: 'loseAll' })).toMatchObject({
      kind: 'down',
      cause: 'requested',
    });
    driver.startAsLeader();
    expect(extractFirstValue(expectUp(driver.runTurn([createGetRequest('a')])))).toBe('1');
  });

  test('reports its whole log in the first observation after a start', () => {
    const driver = new NodeDriver();
    driver.startAsLeader();
    const lastIndex = expectUp(driver.runTurn([createPutRequest('a', '1'), createPutRequest('b', '2')])).observation
      .raft.last.index;
    driver.call({ kind: 'crash' });
    const { observation } = expectUp(driver.start());
    expect(observation.appendedEntries.map(({ index }) => index)).toEqual(
      Array.from({ length: lastIndex }, (_, i) => i + 1),
    );
  });

  test('has an empty log after its disk is wiped', () => {
    const driver = new NodeDriver();
    driver.startAsLeader();
    driver.call({ kind: 'wipe' });
    expect(expectUp(driver.start()).observation.raft).toMatchObject({ term: 0, last: { index: 0 } });
  });

  test('goes down without replying if the power is cut during a sync', () => {
    const driver = new NodeDriver();
    driver.startAsLeader();
    driver.setDiskState({ faults: [{ atCall: 1, kind: 'sync', fault: { kind: 'powerCut' } }] });
    expect(driver.runTurn([createPutRequest('a', '1')])).toMatchObject({
      kind: 'down',
      cause: 'powerCut',
      replies: [],
    });
    expectUp(driver.start());
  });

  test('reports a failed disk after one I/O error, and recovers after a restart', () => {
    const driver = new NodeDriver();
    driver.startAsLeader();
    driver.setDiskState({ faults: [{ atCall: 1, kind: 'write', fault: { kind: 'error', errno: 'EIO' } }] });
    const failedResult = expectUp(driver.runTurn([createPutRequest('a', '1')]));
    expect(failedResult.observation.storage).toBe('failed');
    expect(failedResult.replies).toMatchObject([{ reply: { kind: 'error' } }]);
    driver.call({ kind: 'crash' });
    driver.startAsLeader();
    expect(expectUp(driver.runTurn([createPutRequest('a', '2')])).replies).toMatchObject([{ reply: { kind: 'done' } }]);
  });

  test('reports a full disk, and becomes leader again after a restart with free space', () => {
    const driver = new NodeDriver();
    driver.startAsLeader();
    driver.setDiskState({ freeBytes: 20 });
    expect(expectUp(driver.runTurn([createPutRequest('a', 'x'.repeat(100))])).observation.storage).toBe('full');
    driver.call({ kind: 'crash' });
    driver.setDiskState({});
    driver.startAsLeader();
  });

  test('reports how long a slow disk blocked the node', () => {
    const driver = new NodeDriver();
    driver.startAsLeader();
    expect(expectUp(driver.runTurn([createPutRequest('a', '1')])).diskMs).toBe(0);
    driver.setDiskState({ syncMs: 30 });
    expect(expectUp(driver.runTurn([createPutRequest('a', '2')])).diskMs).toBeGreaterThanOrEqual(30);
    driver.setDiskState({});
    expect(expectUp(driver.runTurn([createPutRequest('a', '3')])).diskMs).toBe(0);
  });

  test('refuses to start from a disk with a flipped bit', () => {
    const driver = new NodeDriver();
    driver.startAsLeader();
    for (let i = 0; i < 20; i++) expectUp(driver.runTurn([createPutRequest(`key ${i}`, 'value')]));
    driver.call({ kind: 'crash' });
    const damageResult = driver.call({ kind: 'damage', method: 'flip' });
    expect(damageResult).toMatchObject({ kind: 'done', description: expect.stringMatching(/^flipped bit/) });
    expect(driver.start()).toMatchObject({ kind: 'down', cause: 'corruption' });
  });

  test('reports an error that is not a disk fault as a bug', () => {
    const driver = new NodeDriver();
    driver.startAsLeader();
    const malformedFrame = { from: 2, bytes: new Uint8Array([1, 2, 3]) };
    const turn = {
      kind: 'turn',
      nowMs: 5000,
      clockRate: 1,
      stalledMs: 0,
      hasAllInput: true,
      connectedPeers: [],
      requests: [],
    } as const;
    expect(driver.call({ ...turn, frames: [malformedFrame] })).toMatchObject({ kind: 'down', cause: 'bug' });
  });

  test('runs the given mutant, and reports the votes that the node sent before it went down', () => {
    const powerCutResult = { kind: 'down', cause: 'powerCut' };
    expect(voteDuringPowerCut(undefined)).toMatchObject({ ...powerCutResult, sentVotes: [] });
    expect(voteDuringPowerCut('replies-before-sync')).toMatchObject({
      ...powerCutResult,
      sentVotes: [{ term: 8, candidate: 2 }],
    });
  });
});

const HELLO = {
  kind: 'hello',
  cluster: 'simulation',
  initialMembers: [1, 2, 3],
  dataDirectoryId: 'n2-1',
  bootIds: [{ bootCount: 1, progressCounter: 0, runId: 7 }],
  addedAtIndex: 0,
  clientAddress: '',
  peerAddress: '',
  engine: 'memory',
  acceptedRunId: 0,
  isConfirmed: true,
  receiverMembershipIndex: 0,
  restoreId: '',
  isLogEmpty: false,
  isReceiverAdded: false,
} as const;

/**
 * Creates the input for one turn of the node: a frame from n2 with `precedingEnvelopes`, followed by a vote request.
 */
function createVoteTurn(term: number, precedingEnvelopes: readonly Envelope[]): HostCall {
  const last = { index: 0, term: 0 };
  const vote: Envelope = { kind: 'raft', message: { kind: 'vote', isPreVote: false, from: 2, to: 1, term, last } };
  const frames = [{ from: 2, bytes: ENVELOPES_CODEC.encode([...precedingEnvelopes, vote]) }];
  return {
    kind: 'turn',
    nowMs: term,
    clockRate: 1,
    stalledMs: 0,
    hasAllInput: true,
    connectedPeers: [],
    frames,
    requests: [],
  };
}

/** Returns the result of a turn in which the node votes while its power is cut. */
function voteDuringPowerCut(mutantName: string | undefined): HostResult {
  const node = new SimNode(new SimDisk({ seed: 'test' }), mutantRegistry);
  node.call({
    kind: 'start',
    settings: { ...SETTINGS, voters: [1, 2, 3], isStoreNew: true, mutantName },
    bootId: 1,
    nowMs: 0,
    clockRate: 1,
  });
  // The node ignores Raft messages until the handshake is complete. To complete it, n2 must echo the id from the node's
  // hello that identifies the node's current process.
  const handshakeResult = node.call(createVoteTurn(6, [HELLO]));
  const sentFrames = handshakeResult.kind === 'up' ? handshakeResult.sentFrames : [];
  const [firstEnvelope] = sentFrames.flatMap(({ bytes }) => ENVELOPES_CODEC.decode(bytes));
  const acceptedRunId = firstEnvelope?.kind === 'hello' ? at(firstEnvelope.bootIds, 0).runId : 0;
  expect(node.call(createVoteTurn(7, [{ ...HELLO, acceptedRunId }]))).toMatchObject({
    sentVotes: [{ term: 7, candidate: 2 }],
  });
  const faults = [{ atCall: 1, kind: 'sync', fault: { kind: 'powerCut' } }] as const;
  node.call({ kind: 'disk', state: { ...HEALTHY_DISK, faults } });
  return node.call(createVoteTurn(8, []));
}
