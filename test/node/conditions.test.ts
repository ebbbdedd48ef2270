/**
 * Puts a node into each of its conditions, and records what it then does for clients and peers. The test plays the
 * leader n2. After an intended change, `vitest -u` renews conditions.txt.
 */

import { expect, test } from 'vitest';
import { NEWEST_REVISION_QUERY, createPut } from '../../src/kv/operation.ts';
import { crc32 } from '../../src/lib/crc32.ts';
import { createPrefixRange } from '../../src/lib/key-range.ts';
import type { Envelope, Reply, Request, WatchEvent } from '../../src/net/protocol.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';
import { SCRUB_RETRY_MS } from '../../src/node/recovery/scrubber.ts';
import { STALL_MS } from '../../src/node/write-stall.ts';
import { type Entry, makeEntry } from '../../src/raft/entry.ts';
import { bootstrapConfig, encodeConfig } from '../../src/raft/membership.ts';
import { SoloNode, createHello, createPutEntries } from './solo.ts';

const READ = { kind: 'query', query: NEWEST_REVISION_QUERY } as const;
const STEP_MS = 50;

/** Node 1, and a leader that answers it for as long as `hasLeader` is set. */
class Follower {
  solo: SoloNode;
  hasLeader = true;
  /** The leader's commit index. */
  commit = 0;
  readonly sent: Envelope[] = [];

  constructor(voters = [1, 2, 3]) {
    this.solo = new SoloNode({ voters }).completeHandshakes();
  }

  append(entries: readonly Entry[], commit = entries.at(-1)?.index ?? 0): this {
    const index = (entries[0]?.index ?? 1) - 1;
    const prev = { index, term: Math.min(index, 1) };
    this.commit = commit;
    this.solo.deliverRaft(2, { kind: 'append', term: 1, prev, entries, commit, round: 1 });
    return this.run(STEP_MS);
  }

  deliver(from: number, envelope: Envelope): this {
    this.solo.deliver(from, envelope);
    return this.run(STEP_MS);
  }

  /** The leader offers a snapshot at index 9, for which the disk has no room. */
  missSnapshot(): this {
    this.commit = 9;
    this.solo.fs.intercept = ({ kind }) => (kind === 'write' ? { kind: 'error', errno: 'ENOSPC' } : undefined);
    const bytes = Uint8Array.of(1);
    const snapshot = { position: { index: 9, term: 1 }, totalBytes: 100, crc32: 0 };
    const part = { offset: 0, bytes, partCrc32: crc32(bytes) };
    this.deliver(2, { kind: 'snapshotPart', term: 1, transferId: 1, ...snapshot, ...part });
    this.solo.fs.intercept = undefined;
    return this;
  }

  restart(): this {
    this.solo.node.stop();
    this.solo = new SoloNode({ fs: this.solo.fs, seed: 2 });
    this.hasLeader = false;
    return this;
  }

  loseLeader(): this {
    this.hasLeader = false;
    return this.run(2000);
  }

  run(durationMs: number): this {
    const { solo } = this;
    for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += STEP_MS) {
      if (this.hasLeader) solo.deliverRaft(2, { kind: 'heartbeat', term: 1, commit: 0, round: 1 });
      for (const { envelope } of solo.runTurns(STEP_MS)) {
        this.sent.push(envelope);
        if (this.hasLeader) this.#answer(envelope);
      }
    }
    return this;
  }

  #answer(envelope: Envelope): void {
    if (envelope.kind === 'raft' && envelope.message.kind === 'readRequest') {
      this.solo.deliverRaft(2, { kind: 'readReply', term: 1, id: envelope.message.id, index: this.commit });
    } else if (envelope.kind === 'forward') {
      this.solo.deliver(2, { kind: 'forwardReply', id: envelope.id, reply: { kind: 'leader', leader: 2 } });
    }
  }
}

function startHealthy(): Follower {
  return new Follower().append(createPutEntries(1, 1, 3));
}

function failDisk(follower: Follower): Follower {
  follower.solo.fs.intercept = ({ kind }) => (kind === 'sync' ? { kind: 'error', errno: 'EIO' } : undefined);
  return follower.append(createPutEntries(1, 4, 4));
}

function stop(follower: Follower): Follower {
  follower.solo.node.stop();
  return follower;
}

function startRemoved(): Follower {
  const payload = encodeConfig(bootstrapConfig([2, 3]));
  return startHealthy().append([makeEntry({ term: 1, index: 4, kind: 'config', payload })]);
}

const SITUATIONS: Readonly<Record<string, () => Follower>> = {
  healthy: startHealthy,
  failed: () => failDisk(startHealthy()),
  stopped: () => stop(startHealthy()),
  'failed, then stopped': () => stop(failDisk(startHealthy())),
  joining: () => new Follower([]).loseLeader(),
  rejected: () => {
    const follower = startHealthy();
    const { runId } = follower.solo.node;
    return follower.deliver(3, {
      kind: 'rejection',
      lostVoters: [],
      reason: 'REASON',
      configIndex: 0,
      runId,
      why: 'oldCopy',
    });
  },
  removed: startRemoved,
  'removed and leaderless': () => {
    const follower = startRemoved().restart();
    follower.solo.completeHandshakes();
    return follower;
  },
  disputed: () => startHealthy().deliver(3, { kind: 'corruptionCheck', index: 0, hash: '', isDisputed: true }),
  emptyStore: () => {
    const noop = makeEntry({ term: 1, index: 1, kind: 'noop', payload: new Uint8Array(0) });
    return new Follower().append([noop]).deliver(3, { ...createHello(3), restoreId: 'restore' });
  },
  founding: () => {
    const follower = new Follower();
    follower.solo = new SoloNode({ isStoreNew: false });
    return follower.deliver(2, createHello(2));
  },
  abstaining: () => new Follower().deliver(2, { ...createHello(2), receiverMembershipIndex: 9 }),
  writeBlocked: () => {
    const follower = startHealthy();
    follower.solo.fs.intercept = ({ kind }) => (kind === 'write' ? { kind: 'error', errno: 'ENOSPC' } : undefined);
    return follower.append(createPutEntries(1, 4, 4), 3);
  },
  snapshotBlocked: () => startHealthy().missSnapshot(),
  leaderless: () => startHealthy().loseLeader(),
  // The node has not had its first turn.
  replaying: () =>
    startHealthy()
      .append(createPutEntries(1, 4, 4), 3)
      .restart(),
  catchingUp: () => new Follower().append(createPutEntries(1, 1, 3), 2),
};

function describeOutcome(outcome: Reply | WatchEvent | undefined): string {
  if (outcome === undefined) return 'waits';
  if (outcome.kind === 'error') return `${outcome.code}: ${outcome.message.slice(0, 60).trimEnd()}`;
  return outcome.kind === 'leader' ? 'is forwarded' : 'yes';
}

function submit(follower: Follower, request: Request): string {
  const replies = follower.solo.submit(request);
  follower.run(3 * STEP_MS);
  return describeOutcome(replies[0]);
}

function describeFlag(isTrue: boolean): string {
  return isTrue ? 'yes' : 'no';
}

/** Each probe gets a node of its own, since a probe may change the node's condition. */
const PROBES: Readonly<Record<string, (follower: Follower) => string>> = {
  write: (follower) => submit(follower, createWriteRequest(createPut('k', 'v'))),
  read: (follower) => submit(follower, READ),
  'stale read': (follower) => submit(follower, { ...READ, serializable: true }),
  compact: (follower) => submit(follower, { kind: 'compact' }),
  ready: (follower) => submit(follower, { kind: 'ready' }),
  watch: (follower) => {
    const events: WatchEvent[] = [];
    const request = { range: createPrefixRange('k'), prevKv: false, after: 1 };
    follower.solo.node.watch(request, { forward: true }, (event) => events.push(event));
    if (events.length > 0) return describeOutcome(events[0]);

    follower.run(3 * STEP_MS);
    return `after a read: ${describeOutcome(events[0])}`;
  },
  backup: (follower) => {
    const part = follower.solo.node.openBackup().next();
    return part?.kind === 'error' ? describeOutcome(part) : 'yes';
  },
  vouch: (follower) => {
    follower.deliver(2, { kind: 'scrub', id: 1 }).run(SCRUB_RETRY_MS);
    return describeFlag(follower.sent.some(({ kind }) => kind === 'scrubReply'));
  },
  campaign: (follower) => {
    follower.sent.length = 0;
    follower.loseLeader();
    return describeFlag(follower.sent.some((each) => each.kind === 'raft' && each.message.kind === 'vote'));
  },
  'reports a stall': (follower) => {
    follower.loseLeader().run(STALL_MS);
    return describeFlag(follower.solo.node.localStatus().local.stallProblem !== undefined);
  },
};

/** The readiness check is in flight when the node ends. */
function checkReadinessDuring(end: (follower: Follower) => Follower): string {
  const follower = startHealthy();
  follower.hasLeader = false;
  const replies = follower.solo.submit({ kind: 'ready' });
  end(follower.run(STEP_MS));
  return describeOutcome(replies[0]);
}

test('a node answers in each condition as recorded', async () => {
  const sections = Object.entries(SITUATIONS).map(([situation, start]) => {
    const lines = Object.entries(PROBES).map(([name, probe]) => `  ${name.padEnd(16)} ${probe(start())}`);
    return [situation, ...lines].join('\n');
  });
  sections.push(
    `a readiness check while the disk fails\n  ${checkReadinessDuring(failDisk)}`,
    `a readiness check while the node stops\n  ${checkReadinessDuring(stop)}`,
  );
  await expect(`${sections.join('\n\n')}\n`).toMatchFileSnapshot('conditions.txt');
});

test('a node that had no room for a snapshot serves again once it has caught up, even from the log', () => {
  const follower = startHealthy().missSnapshot();
  follower.append(createPutEntries(1, 4, 8));
  expect(submit(follower, { kind: 'ready' })).toContain("It needs the leader's snapshot");

  follower.append(createPutEntries(1, 9, 9)).run(1000);
  expect(submit(follower, { kind: 'ready' })).toBe('yes');
  expect(follower.solo.node.status().problems).toEqual([]);
});
