/**
 * Injects the faults of a run at their planned times, like the nemesis in Jepsen. Each fault has its own random number
 * generator, depends only on the state of the cluster at that moment, and schedules its own end. So any fault can be
 * omitted without changing the random choices of the others.
 */

import { createPut } from '../../kv/operation.ts';
import { Random } from '../../lib/random.ts';
import type { Request } from '../../net/protocol.ts';
import { createWriteRequest } from '../../net/request-kinds.ts';
import type { NodeId } from '../../raft/entry.ts';
import { listMembers } from '../../raft/membership.ts';
import { generateClockRate } from '../engine/clock.ts';
import type { CrashMode } from '../engine/disk.ts';
import type { Observation } from '../engine/host.ts';
import { PARTITIONS, type NodePair, generatePartition } from '../engine/network.ts';
import { DiskFaults } from './disk-faults.ts';
import { FaultSchedule } from './fault-schedule.ts';
import { type FaultKind, generateDuration } from './generate.ts';
import { formatChanges, generateChanges } from './member-changes.ts';
import type { FaultTarget, InjectFault } from './target.ts';

/**
 * Replacing a machine takes two steps. First, the nemesis polls until the old member is removed. Then it requests that
 * the new member be added, and repeats the request if necessary. The intervals are in election timeouts.
 */
const REMOVAL_POLL_INTERVAL = 0.5;
const REMOVAL_POLLS_MAX = 24;
const ADD_REQUEST_INTERVAL = 2;
const ADD_REQUESTS_MAX = 4;
/** The maximum number of writes that a leader receives while it is isolated. */
const ISOLATED_WRITES_MAX = 30;

type Injectors<K extends FaultKind> = Readonly<Record<K, InjectFault>>;

export class Nemesis {
  readonly diskFaults: DiskFaults;
  readonly schedule: FaultSchedule;
  readonly #target: FaultTarget;
  /** Callbacks that wait for a node to truncate its log. Each truncation triggers one of them. */
  readonly #truncationCallbacks: ((id: NodeId) => void)[] = [];
  readonly #injectors: Injectors<FaultKind>;

  constructor(target: FaultTarget) {
    this.#target = target;
    this.schedule = new FaultSchedule(target.scheduler);
    this.diskFaults = new DiskFaults(target, this.schedule);
    this.#injectors = {
      ...this.#createLinkFaults(),
      ...this.#createNodeFaults(),
      ...this.#createMemberFaults(),
      ...this.diskFaults.injectors,
      refusals: (_, random) => this.#reportRefusals(random, random.pick([0, 0.05, 0.2])),
    };
  }

  /** Schedules all faults except those in `omittedFaults`. Their times are relative to the current time. */
  start(omittedFaults: ReadonlySet<number> | undefined): void {
    const { plan, scheduler } = this.#target;
    this.schedule.scheduleFaults(plan.faults, omittedFaults, ({ number, kind }) => {
      // The word "disturbance" is part of the seed. Changing it would change the run of every known seed.
      const random = new Random(`${plan.nodeSettings.seed}/disturbance/${number}`);
      const text = this.#injectors[kind](this.#pickNode(random), random);
      if (text !== undefined) scheduler.annotate(text);
      return text;
    });
  }

  /**
   * Stops fault injection. Faults that are scheduled to begin or to end later are cancelled, so the caller must heal
   * the cluster.
   */
  stop(): void {
    this.schedule.end();
    this.diskFaults.end();
  }

  /** Must be called after each turn of a node. */
  onTurnFinished(id: NodeId, observation: Observation): void {
    this.diskFaults.onTurnFinished(id, observation);
    if (observation.truncatedAfter !== undefined && !this.schedule.hasEnded) this.#truncationCallbacks.pop()?.(id);
  }

  /**
   * Damages the log of a node that has just overwritten conflicting entries. If the damage destroys the record of that
   * truncation in the write-ahead log, the overwritten entries reappear when the node restarts.
   */
  #corruptLogSoon(id: NodeId, random: Random): void {
    const { plan, scheduler } = this.#target;
    this.schedule.after(random.fraction() * random.fraction() * plan.electionMs, () => {
      const text = this.diskFaults.injectors.corruptLog(id, random);
      if (text !== undefined) scheduler.annotate(text);
    });
  }

  #crashSoon(id: NodeId, random: Random): void {
    this.schedule.after(random.fraction() * random.fraction() * 20, () => {
      if (!this.#target.scheduler.node(id).isUp) return;
      if (random.chance(0.5)) this.#target.scheduler.crash(id);
      else this.diskFaults.cutPower(id, 'random');
    });
  }

  /**
   * Keeps telling some nodes that those that are down refuse connections. With `falseChance`, a running node is
   * reported, too.
   */
  #reportRefusals(random: Random, falseChance: number): string {
    const { plan, scheduler } = this.#target;
    for (const peer of scheduler.nodes.filter(({ isUp }) => !isUp || random.chance(falseChance))) {
      for (const { id } of scheduler.nodes) {
        if (id !== peer.id && random.chance(0.7)) scheduler.reportRefusal(id, peer.id);
      }
    }
    this.schedule.after((random.fraction() * plan.electionMs) / 2, () => this.#reportRefusals(random, falseChance));
    return `report refused connections${falseChance > 0 ? ', some of them falsely' : ''}`;
  }

  /** Picks a node. The leader is preferred, because faults that affect the leader expose more bugs. */
  #pickNode(random: Random): NodeId {
    const { plan, scheduler } = this.#target;
    const randomNode = random.pick(plan.nodes);
    return random.chance(0.4) && scheduler.leader !== 0 ? scheduler.leader : randomNode;
  }

  #createLinkFaults(): Injectors<
    'partition' | 'flappingPartition' | 'lossyLinks' | 'stalledLinks' | 'reconnect' | 'failLeaders' | 'isolateLeader'
  > {
    const { plan, scheduler } = this.#target;
    const { network } = scheduler;
    const generateLinkFault = (id: NodeId, random: Random) => {
      const durationMs = generateDuration(plan, random);
      const kind = random.pick(PARTITIONS);
      const pairs = generatePartition(kind, plan.nodes, id, random);
      const other = random.pick(plan.nodes);
      const durationText = `for ${Math.round(durationMs)} ms`;
      return { id, pairs, targetText: `(${kind}) around n${id}`, other, durationMs, durationText };
    };
    const defineLinkFault =
      (inject: (links: ReturnType<typeof generateLinkFault>, random: Random) => string | undefined): InjectFault =>
      (id, random) =>
        plan.nodes.length < 2 ? undefined : inject(generateLinkFault(id, random), random);

    return {
      partition: defineLinkFault(({ pairs, targetText, durationMs, durationText }) => {
        this.#cutLinks(pairs, durationMs);
        return `partition ${targetText} ${durationText}`;
      }),
      flappingPartition: defineLinkFault(({ pairs, targetText, durationMs, durationText }, random) => {
        this.#cutLinksRepeatedly(pairs, random.int(2, 6), durationMs / 6);
        return `partition and heal repeatedly ${targetText} ${durationText}`;
      }),
      lossyLinks: defineLinkFault(({ pairs, targetText, durationMs, durationText }, random) => {
        const lossChance = random.fraction() * 0.3;
        const jitterMs = random.fraction() * plan.electionMs;
        for (const [from, to] of pairs) {
          network.setQuality(from, to, {
            ...plan.faultyLinks,
            lossChance,
            jitterMs,
            duplicateChance: random.fraction() * 0.3,
          });
        }
        this.schedule.after(durationMs, () => {
          for (const [from, to] of pairs) network.setQuality(from, to, plan.faultyLinks);
        });

        const effectText = `lose ${Math.round(lossChance * 100)} % and take up to ${Math.round(jitterMs)} ms`;
        return `make links ${targetText} ${effectText} ${durationText}`;
      }),
      stalledLinks: defineLinkFault(({ pairs, targetText, durationMs, durationText }) => {
        for (const [from, to] of pairs) network.delayUntil(from, to, scheduler.nowMs + durationMs);
        return `stall links ${targetText} ${durationText}`;
      }),
      reconnect: defineLinkFault(({ id, other }) => {
        if (other === id) return undefined;
        scheduler.reconnect(id, other);
        return `break the connection of n${id} and n${other}`;
      }),
      failLeaders: (_, random) => {
        const leaderCount = random.int(2, 8);
        this.#failSuccessiveLeaders(leaderCount, random);
        return `crash or partition ${leaderCount} leaders, one after the other`;
      },
      isolateLeader: (_, random) => this.#isolateLeaderWithWrites(random),
    };
  }

  /**
   * Isolates the leader and sends it writes. It cannot commit them, so the next leader will overwrite their entries.
   */
  #isolateLeaderWithWrites(random: Random): string | undefined {
    const { plan, scheduler } = this.#target;
    const { leader } = scheduler;
    if (leader === 0) return undefined;
    const durationMs = plan.electionMs * (1.5 + 2 * random.fraction());
    const writeCount = random.int(1, ISOLATED_WRITES_MAX);
    this.#cutLinks(generatePartition('isolate', plan.nodes, leader, random), durationMs);
    for (let i = 0; i < writeCount; i++) {
      const request = createWriteRequest(createPut('deposed', `${scheduler.eventCount}/${i}`.padStart(10, '0')));
      this.schedule.after((random.fraction() * plan.electionMs) / 4, () => {
        if (scheduler.node(leader).isUp) scheduler.submit(leader, request);
      });
    }
    return `isolate the leader n${leader} with ${writeCount} writes for ${Math.round(durationMs)} ms`;
  }

  /** Cuts links for `durationMs`, and calls `onRestored` when they are restored. */
  #cutLinks(pairs: readonly NodePair[], durationMs: number, onRestored: () => void = () => undefined): void {
    const { network } = this.#target.scheduler;
    for (const [from, to] of pairs) network.cut(from, to);
    this.schedule.after(durationMs, () => {
      for (const [from, to] of pairs) network.restore(from, to);
      onRestored();
    });
  }

  #cutLinksRepeatedly(pairs: readonly NodePair[], count: number, intervalMs: number): void {
    this.#cutLinks(pairs, intervalMs, () => {
      if (count > 1) this.schedule.after(intervalMs, () => this.#cutLinksRepeatedly(pairs, count - 1, intervalMs));
    });
  }

  /**
   * Partitions or crashes one leader after another, and lets each recover in between. As a result, the logs end in
   * uncommitted entries from many different terms, and each such entry is on only a few nodes (Figure 8 of the Raft
   * paper).
   */
  #failSuccessiveLeaders(count: number, random: Random): void {
    const { plan, scheduler } = this.#target;
    const { leader } = scheduler;
    const { nodes, electionMs } = plan;
    if (leader !== 0 && random.chance(0.5)) {
      scheduler.crash(leader);
    } else if (leader !== 0) {
      const pairs = generatePartition(random.chance(0.5) ? 'isolate' : 'halves', nodes, leader, random);
      this.#cutLinks(pairs, electionMs * (0.5 + 2 * random.fraction()));
    }
    if (count > 1) {
      this.schedule.after(electionMs * (0.5 + 2.5 * random.fraction()), () =>
        this.#failSuccessiveLeaders(count - 1, random),
      );
    }
  }

  #createNodeFaults(): Injectors<
    'pause' | 'drift' | 'crashAfterTruncation' | 'corruptAfterTruncation' | 'crash' | 'powerCut' | 'powerCutAll'
  > {
    const { plan, scheduler } = this.#target;
    return {
      pause: (id, random) => {
        const durationMs = generateDuration(plan, random) / 2;
        const isWithinTurn = random.chance(0.5);
        if (isWithinTurn) scheduler.pauseMidTurn(id, durationMs);
        else scheduler.pause(id, durationMs);
        return `pause n${id} ${isWithinTurn ? 'within a turn ' : ''}for ${Math.round(durationMs)} ms`;
      },
      drift: (id, random) => {
        const rate = generateClockRate(random, plan.clockDriftMax);
        scheduler.setClockRate(id, rate);
        return `let the clock of n${id} go ${rate.toFixed(3)} times as fast`;
      },
      crashAfterTruncation: (_, random) => {
        for (let i = random.int(1, 3); i > 0; i--) this.#truncationCallbacks.push((id) => this.#crashSoon(id, random));
        return 'crash the next node that truncates its log';
      },
      corruptAfterTruncation: (_, random) => {
        this.#truncationCallbacks.push((id) => this.#corruptLogSoon(id, random));
        return 'corrupt the log of the next node that truncates it';
      },
      crash: (id) => {
        if (!scheduler.node(id).isUp) return undefined;
        scheduler.crash(id);
        return `crash n${id}`;
      },
      powerCut: (id, random) => {
        if (!scheduler.node(id).isUp) return undefined;
        this.diskFaults.cutPower(id, pickCrashMode(random));
        return `cut the power of n${id}`;
      },
      powerCutAll: (_, random) => {
        const mode = pickCrashMode(random);
        for (const { id } of scheduler.runningNodes) this.diskFaults.cutPower(id, mode);
        return 'cut the power of all nodes';
      },
    };
  }

  #createMemberFaults(): Injectors<'members' | 'replace' | 'transfer'> {
    const { plan, scheduler } = this.#target;
    return {
      members: (_, random) => {
        const { config } = scheduler;
        if (config === undefined) return undefined;
        const changes = generateChanges(config, plan.nodes, random);
        this.#submitRequest({ kind: 'changeMembers', changes }, random);
        return `change members: ${formatChanges(changes)}`;
      },
      replace: (id, random) => {
        const members = scheduler.config === undefined ? [] : listMembers(scheduler.config);
        if (!members.includes(id) || members.length < 2) return undefined;
        this.#submitRequest({ kind: 'changeMembers', changes: [{ kind: 'remove', node: id }] }, random);
        this.#awaitRemoval(id, random, REMOVAL_POLLS_MAX);
        return `replace the machine of n${id}`;
      },
      transfer: (id, random) => {
        const to = random.chance(0.7) ? id : 0;
        this.#submitRequest({ kind: 'transferLeader', to }, random);
        return `transfer leadership to ${to === 0 ? 'any voter' : `n${to}`}`;
      },
    };
  }

  /** Sends an operator's request to a running node, and ignores the response. */
  #submitRequest(request: Request, random: Random): void {
    const { scheduler } = this.#target;
    if (scheduler.runningNodes.length > 0) scheduler.submit(random.pick(scheduler.runningNodes).id, request);
  }

  /**
   * Finishes replacing a machine, as an operator would. Waits until all nodes know that the member is removed, deletes
   * its data directory, and then adds a new machine with the same id.
   */
  #awaitRemoval(id: NodeId, random: Random, pollsLeft: number): void {
    const { plan, scheduler, serviceManager, onNodeReplaced } = this.#target;
    this.schedule.after(plan.electionMs * REMOVAL_POLL_INTERVAL, () => {
      if (!this.#isRemoved(id)) return pollsLeft > 1 ? this.#awaitRemoval(id, random, pollsLeft - 1) : undefined;
      scheduler.annotate(`n${id} is removed: replace its machine`);
      onNodeReplaced(id);
      scheduler.wipe(id, true);
      serviceManager.scheduleRestart(id);
      this.#addMember(id, random, ADD_REQUESTS_MAX);
    });
  }

  /**
   * Whether the removal of a node is committed, and no other node still has it in its configuration. This includes
   * nodes that are down.
   */
  #isRemoved(id: NodeId): boolean {
    const { scheduler } = this.#target;
    const { leader } = scheduler;
    const raft = leader === 0 ? undefined : scheduler.node(leader).observation?.raft;
    if (raft === undefined || raft.configIndex > raft.commit || raft.config.outgoing.length > 0) return false;
    // Check the leader's configuration separately, because the loop below can miss it. The loop skips the removed node,
    // which may still be the leader, and it skips new nodes that have no configuration yet.
    if (listMembers(raft.config).includes(id)) return false;
    return scheduler.nodes.every(
      ({ id: other, config }) => other === id || config === undefined || !listMembers(config).includes(id),
    );
  }

  #addMember(id: NodeId, random: Random, requestsLeft: number): void {
    const { plan, scheduler } = this.#target;
    this.schedule.after(plan.electionMs * ADD_REQUEST_INTERVAL, () => {
      const { config } = scheduler;
      if (config === undefined || listMembers(config).includes(id)) return;
      this.#submitRequest({ kind: 'changeMembers', changes: [{ kind: 'add', node: id, address: '' }] }, random);
      if (requestsLeft > 1) this.#addMember(id, random, requestsLeft - 1);
    });
  }
}

function pickCrashMode(random: Random): CrashMode {
  if (random.chance(0.5)) return 'random';
  return random.chance(0.7) ? 'loseAll' : 'keepAll';
}
