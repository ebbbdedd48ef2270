/** Tracks the network faults that users inject: partitions, isolated nodes and link faults. */

import { OxideError } from '../lib/errors.ts';
import { checkOptions } from '../lib/options.ts';
import type { LinkFaultTable } from '../net/faults/faults.ts';
import { LINK_VALIDATORS, createUnknownNodeError } from './options.ts';
import type { ActionDetail, LinkView, LinkFaults } from './view.ts';

/** Records a user's action as an event. Node 0 stands for the whole cluster. */
export type LogAction = (node: number, detail: ActionDetail, text: string) => void;

export class NetworkFaults {
  readonly #logAction: LogAction;
  readonly #table: LinkFaultTable | undefined;
  readonly #nodeIds: Set<number> = new Set();
  /** The group of each node in a partition. The other nodes form one more group. */
  #groupByNode: ReadonlyMap<number, number> = new Map();
  #groupCount = 0;
  readonly #isolatedIds: Set<number> = new Set();
  readonly #faultsByLink: Map<string, LinkFaults> = new Map();
  #faultyLinks: readonly LinkView[] = [];
  #baseDelayMs = 0;

  /** @param table the shared table, if any, from which the nodes' threads read the faults */
  constructor(logAction: LogAction, table?: LinkFaultTable) {
    this.#logAction = logAction;
    this.#table = table;
  }

  /** All links with a fault. The same array is returned until the faults change. */
  get faultyLinks(): readonly LinkView[] {
    return this.#faultyLinks;
  }

  /** The delay of a healthy link. A link fault adds its delay to this one, and `heal()` does not reset it. */
  get baseDelayMs(): number {
    return this.#baseDelayMs;
  }

  set baseDelayMs(delayMs: number) {
    this.#baseDelayMs = delayMs;
    this.#applyFaults();
  }

  /** Adds a node. During a partition, it joins the group of the nodes that `partition()` did not list. */
  add(id: number): void {
    this.#nodeIds.add(id);
    this.#applyFaults();
  }

  remove(id: number): void {
    this.#isolatedIds.delete(id);
    for (const other of this.#nodeIds) {
      this.#faultsByLink.delete(`${id}>${other}`);
      this.#faultsByLink.delete(`${other}>${id}`);
    }
    this.#groupByNode = new Map([...this.#groupByNode].filter(([each]) => each !== id));
    this.#nodeIds.delete(id);
    this.#applyFaults();
  }

  /** See `ClusterHandle.partition`. */
  partition(groups: readonly (readonly number[])[]): void {
    if (!Array.isArray(groups) || !groups.every((group) => Array.isArray(group))) {
      throw new OxideError('bad_request', 'partition() takes groups of nodes: [[1, 2], [3]]');
    }

    const groupByNode = new Map<number, number>();
    for (const [group, ids] of groups.entries()) {
      for (const id of ids) {
        if (!this.#nodeIds.has(id)) throw createUnknownNodeError(id);
        if (groupByNode.has(id)) throw new OxideError('bad_request', `Node ${id} is in two groups`);
        groupByNode.set(id, group);
      }
    }

    this.#groupByNode = groupByNode;
    this.#groupCount = groups.length;
    this.#applyFaults();
    this.#logAction(0, { kind: 'partition', groups: groups.map((group) => [...group]) }, formatPartition(groups));
  }

  isolate(id: number): void {
    this.#isolatedIds.add(id);
    this.#applyFaults();
    this.#logAction(id, { kind: 'isolate' }, 'is cut off from every other node');
  }

  rejoin(id: number): void {
    this.#isolatedIds.delete(id);
    this.#applyFaults();
    this.#logAction(id, { kind: 'rejoin' }, 'is connected again');
  }

  link(from: number, to: number, faults: LinkFaults): void {
    const checkedFaults = checkOptions('link()', faults, LINK_VALIDATORS);
    if (from === to) throw new OxideError('bad_request', `Node ${from} has no link to itself`);
    this.#faultsByLink.set(`${from}>${to}`, checkedFaults);
    this.#applyFaults();
    this.#logAction(from, { kind: 'link', to, faults: checkedFaults }, describeLinkFaults(to, checkedFaults));
  }

  heal(): void {
    this.#groupByNode = new Map();
    this.#groupCount = 0;
    this.#isolatedIds.clear();
    this.#faultsByLink.clear();
    this.#applyFaults();
    this.#logAction(0, { kind: 'heal' }, 'every link is healthy again');
  }

  isIsolated(id: number): boolean {
    return this.#isolatedIds.has(id);
  }

  /**
   * Returns the letter of a node's partition group. Groups are named `A`, `B`, … in the order of their lowest node ids.
   */
  getGroupName(id: number): string {
    const ids = [...this.#nodeIds].toSorted((a, b) => a - b);
    const groupIndexes = [...new Set(ids.map((each) => this.#getGroupIndex(each)))];
    return String.fromCharCode(65 + groupIndexes.indexOf(this.#getGroupIndex(id)));
  }

  #getGroupIndex(id: number): number {
    return this.#groupByNode.get(id) ?? this.#groupCount;
  }

  #applyFaults(): void {
    const faultyLinks: LinkView[] = [];
    for (const from of this.#nodeIds) {
      for (const to of this.#nodeIds) {
        if (from === to) continue;
        const { blocked = false, loss = 0, delayMs = 0 } = this.#faultsByLink.get(`${from}>${to}`) ?? {};
        const isSeparated =
          this.#getGroupIndex(from) !== this.#getGroupIndex(to) ||
          this.#isolatedIds.has(from) ||
          this.#isolatedIds.has(to);
        const faults = { blocked: isSeparated || blocked, loss, delayMs };

        this.#table?.set(from, to, { ...faults, delayMs: this.#baseDelayMs + delayMs });
        if (faults.blocked || loss > 0 || delayMs > 0) faultyLinks.push({ from, to, ...faults });
      }
    }
    this.#faultyLinks = faultyLinks;
  }
}

/** Formats a partition as `partition n1 n2 | n3 n4 n5`. */
export function formatPartition(groups: readonly (readonly number[])[]): string {
  return `partition ${groups.map((group) => group.map((id) => `n${id}`).join(' ')).join(' | ')}`;
}

function describeLinkFaults(to: number, { blocked = false, loss = 0, delayMs = 0 }: LinkFaults): string {
  if (blocked) return `can no longer reach n${to}`;
  const lossTexts = loss > 0 ? [`loses ${Math.round(100 * loss)} % of its messages`] : [];
  const delayTexts = delayMs > 0 ? [`is ${delayMs} ms slower`] : [];
  const faults = [...lossTexts, ...delayTexts].join(' and ');
  return faults === '' ? `has a healthy link to n${to} again` : `has a link to n${to} that ${faults}`;
}
