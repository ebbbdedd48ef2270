/**
 * Keeps the data from filling the heap, which would stop the node now and after every restart. Above the quota, the
 * leader rejects writes that add data. It decides before it proposes an entry, so replaying the log never changes a
 * result.
 */

import type { StateMachine } from '../../kv/state-machine.ts';
import { KEEP_DIRECTORY_ADVICE } from '../../lib/errors.ts';
import type { NodeId } from '../../raft/entry.ts';
import type { Raft } from '../../raft/raft.ts';
import { VERSION_OVERHEAD_BYTES } from '../../storage/memory-engine.ts';
import type { VersionEngine } from '../../storage/version-engine.ts';
import type { NodeOptions } from '../env.ts';
import type { EventSink } from '../events.ts';
import type { Handshakes } from '../peers/handshakes.ts';
import type { Peers } from '../peers/peers.ts';
import type { Checkpoints } from '../snapshot/checkpoints.ts';
import type { BackPressure } from './back-pressure.ts';
import { formatMebibytes } from './disk-quota.ts';
import {
  computeEndedLeaseBytes,
  computeGarbageBytes,
  computeHeadroomBytes,
  computeReadBytes,
  computeResultKeys,
} from './heap-shares.ts';
import { QuotaUsage } from './quota-usage.ts';

/** Writes resume when this fraction of the quota is free. */
const RESUME_RATIO = 1 / 32;

interface MemoryQuotaContext extends EventSink {
  readonly options: Pick<NodeOptions, 'id' | 'memoryBytesMax'>;
  readonly peers: Pick<Peers, 'stoppedPeers'>;
  readonly checkpoints: Pick<Checkpoints, 'engine'>;
  readonly handshakes: Pick<Handshakes, 'getHello'>;
  readonly machine: Pick<StateMachine, 'appliedIndex' | 'store' | 'leases' | 'meter' | 'leaseAndSessionBytes'>;
  readonly raft: Pick<Raft, 'log' | 'isLeader'>;
  readonly backPressure: Pick<BackPressure, 'updateMemoryBudget'>;
}

export class MemoryQuota {
  readonly #node: MemoryQuotaContext;
  /** The part of the quota that is not in use. It is negative above the quota, and Infinity if there is no quota. */
  spareBytes: number = Infinity;
  readonly usage: QuotaUsage = new QuotaUsage();
  /** The key-values that the result of one entry may have. */
  resultKeysMax: number = Infinity;
  /** The member whose quota applies. It is undefined if all running members have the same quota. */
  #smallestMember: NodeId | undefined;

  constructor(node: MemoryQuotaContext) {
    this.#node = node;
  }

  /** While the store is full or nearly full, this sentence states the quota and the remedies. */
  get problem(): string | undefined {
    const { level } = this.usage;
    return level === 'ok' ? undefined : `The store is ${level === 'full' ? 'full' : 'nearly full'}, ${this.#reason}`;
  }

  /** The message with which writes that add data are rejected. It is undefined unless the store is full. */
  get rejection(): string | undefined {
    return this.usage.level === 'full' ? this.problem : undefined;
  }

  get #reason(): string {
    const { level, ratio, limitBytes } = this.usage;
    const share = level === 'full' ? 'have reached' : `take ${Math.floor(100 * ratio)} % of`;
    const id = this.#smallestMember;
    const owner = id === undefined ? '' : ` of n${id}, the smallest member`;

    // A machine that is off never refuses a connection, so only its removal ends its quota.
    const memberRemedy = `n${id}, stop n${id} if a majority remains, run "oxide-kv member remove ${id}" if its machine is off`;
    const heapRemedy = `raise --max-old-space-size in NODE_OPTIONS on ${id === undefined ? 'every node' : memberRemedy}`;
    const engineRemedy =
      this.spareBytes < Infinity
        ? `stop the writers, then save and restore a backup with --engine lsm. ${KEEP_DIRECTORY_ADVICE}`
        : 'use fewer leases';
    const remedies = `delete keys, ${heapRemedy}, or ${engineRemedy}`;
    return `the data ${share} the memory quota of ${formatMebibytes(limitBytes)}${owner}: ${remedies}`;
  }

  /** Measures the state. Call it after entries were applied. */
  update(): void {
    const { options, checkpoints, machine, raft, backPressure } = this.#node;
    const { engine } = checkpoints;
    if (options.memoryBytesMax === undefined) return;

    const quotaBytes = this.#findSmallestQuota(options.memoryBytesMax);
    const isInMemory = engine.isInMemory === true;
    // Of its data, the `lsm` engine keeps only the names of leased keys in the heap, so its history needs no limit.
    const keyBytes = engine.approximateBytes ?? machine.leases.keyBytes;
    const unusedBytes = quotaBytes - machine.leaseAndSessionBytes - keyBytes;
    if (isInMemory) this.spareBytes = unusedBytes;
    // The ended leases give way to the data, so they never make the store full.
    machine.leases.ended.limitTo(computeEndedLeaseBytes(unusedBytes));

    // A read runs only on this node, but an entry must also fit into the smallest member.
    const freeHeapBytes = computeHeadroomBytes(options.memoryBytesMax) + unusedBytes - machine.leases.ended.bytes;
    machine.meter.heldBytesMax = computeReadBytes(freeHeapBytes);
    this.resultKeysMax = computeResultKeys(computeHeadroomBytes(quotaBytes));
    backPressure.updateMemoryBudget(unusedBytes, machine.appliedIndex, raft.log.last.index, raft.isLeader);

    const writableBytes = isInMemory ? this.#measureWritableBytes(engine, quotaBytes, unusedBytes) : unusedBytes;
    const previousLevel = this.usage.update(quotaBytes - writableBytes, writableBytes, quotaBytes * RESUME_RATIO);
    this.#logChange(previousLevel);
  }

  /** Returns how much may be added until writes stop. Versions that the engine is about to drop do not count. */
  #measureWritableBytes(engine: VersionEngine, quotaBytes: number, unusedBytes: number): number {
    // The engine keeps the keys that the newest revision has deleted until there is a later revision. If they counted,
    // no write could create that revision.
    const { store, leaseAndSessionBytes } = this.#node.machine;
    const neededBytes = store.liveBytes + store.keyCount * VERSION_OVERHEAD_BYTES + store.historyBytes;
    const writableBytes = Math.max(unusedBytes, quotaBytes - leaseAndSessionBytes - neededBytes);
    if (engine.hasOpenIterators !== true) return writableBytes;

    return Math.min(writableBytes, unusedBytes + computeGarbageBytes(computeHeadroomBytes(quotaBytes)));
  }

  #logChange(previousLevel: QuotaUsage['level']): void {
    const { level } = this.usage;
    if (level === previousLevel) return;
    if (level === 'full') this.#node.logEvent('notice', 'disk', `refuses writes, ${this.#reason}`);
    else if (previousLevel === 'full') this.#node.logEvent('notice', 'disk', 'is below its memory quota again');
    if (level === 'nearlyFull') this.#node.logEvent('notice', 'disk', `warns that ${this.#reason}`);
  }

  /**
   * Every member holds all data, so the smallest quota applies. A silent member still counts, because it must hold the
   * data when it returns. A member that an operator has stopped does not. This runs in every turn, so it avoids the
   * sorting of `listMembers`.
   */
  #findSmallestQuota(ownBytesMax: number): number {
    const { options, handshakes, peers, raft } = this.#node;
    const { voters, outgoing, learners } = raft.log.config;
    let bytesMax = ownBytesMax;
    this.#smallestMember = undefined;
    for (const id of [...voters, ...outgoing, ...learners]) {
      const peerBytesMax = handshakes.getHello(id)?.memoryBytesMax;
      if (peerBytesMax === undefined || peers.stoppedPeers.has(id)) continue;
      if (peerBytesMax < bytesMax) {
        bytesMax = peerBytesMax;
        this.#smallestMember = id;
      } else if (peerBytesMax > bytesMax) {
        this.#smallestMember ??= options.id;
      }
    }
    return bytesMax;
  }
}
