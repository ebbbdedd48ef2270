/**
 * Network faults: links that are cut or that lose, duplicate, delay or hold back messages, and replays of old messages.
 */

import type { Role } from '../../../raft/messages.ts';
import { PARTITIONS, generatePartition } from '../../engine/network.ts';
import { type InjectFault, type FaultContext } from './fault-context.ts';
import type { CoreLink, MessageKind } from './links.ts';
import type { OutputObserver } from './observers.ts';

/** The sets of message kinds that the `drop by kind` fault may drop. */
const MESSAGE_FILTERS: readonly { readonly description: string; readonly kinds: readonly MessageKind[] }[] = [
  {
    description: 'drop append and vote messages',
    kinds: ['append', 'appendReply', 'appendReject', 'vote', 'voteReply'],
  },
  { description: 'drop appends', kinds: ['append'] },
  { description: 'drop append acknowledgements', kinds: ['appendReply'] },
  { description: 'drop append rejections', kinds: ['appendReject'] },
  { description: 'drop heartbeats', kinds: ['heartbeat', 'heartbeatReply'] },
  { description: 'drop vote replies', kinds: ['voteReply'] },
  { description: 'drop replies', kinds: ['appendReply', 'appendReject', 'heartbeatReply', 'voteReply'] },
];
const REPLAYED_KINDS: readonly MessageKind[] = [
  ...(['append', 'appendReply', 'appendReject', 'voteReply'] as const),
  ...(['vote', 'heartbeatReply', 'timeoutNow', 'readReply'] as const),
];
/** The kinds of messages that each role handles. */
const KINDS_BY_ROLE: Readonly<Record<Role, readonly MessageKind[]>> = {
  follower: ['append', 'heartbeat', 'timeoutNow'],
  preCandidate: ['voteReply'],
  candidate: ['voteReply'],
  leader: ['appendReply', 'appendReject', 'heartbeatReply'],
};

type TransientFault =
  | 'partition'
  | 'drop by kind'
  | 'lose'
  | 'duplicate'
  | 'delay'
  | 'hold'
  | 'replay'
  | 'replay on role change'
  | 'lower conflict hints';
/** Faults that last for the whole run. `low conflict hints` is the lasting version of `lower conflict hints`. */
type LastingFault = 'lossy links' | 'duplicating links' | 'slow links' | 'low conflict hints' | 'refusals';

export const LINK_FAULTS: Readonly<Record<TransientFault | LastingFault, InjectFault>> = {
  refusals: (fault) => reportRefusals(fault, fault.random.pick([0, 0.05, 0.2])),
  'lossy links': ({ cluster, random }) => {
    const chance = random.fraction() * random.pick([0.02, 0.1, 0.3]);
    for (const link of cluster.network.links) link.lossChance += chance;
    return `every link loses ${(chance * 100).toFixed(1)} %`;
  },
  'duplicating links': ({ cluster, random }) => {
    const chance = random.fraction() * random.pick([0.05, 0.3, 0.8]);
    for (const link of cluster.network.links) link.duplicationChance += chance;
    return `every link duplicates ${(chance * 100).toFixed(1)} %`;
  },
  'slow links': (fault) => {
    const jitterMs = fault.pickDurationMs(0.7);
    for (const link of fault.cluster.network.links) link.jitterMs += jitterMs * fault.random.fraction();
    return `links are slower by up to ${Math.round(jitterMs)} ms`;
  },
  'low conflict hints': ({ cluster, random }) => {
    cluster.network.lowerHintChance = random.fraction();
    return `${Math.round(cluster.network.lowerHintChance * 100)} % of append rejections get a lower conflict hint`;
  },
  'lower conflict hints': (fault) => {
    const { network } = fault.cluster;
    const previousChance = network.lowerHintChance;
    const durationMs = fault.pickDurationMs(10);
    network.lowerHintChance = 0.3 + 0.7 * fault.random.fraction();
    fault.after(durationMs, () => {
      network.lowerHintChance = previousChance;
    });
    return `lower the conflict hints of append rejections for ${Math.round(durationMs)} ms`;
  },
  partition: (fault) => {
    const { random, cluster } = fault;
    const { id } = fault.pickVictim();
    const kind = random.pick(PARTITIONS);
    const pairs = generatePartition(
      kind,
      cluster.nodes.map((node) => node.id),
      id,
      random,
    );
    const links = pairs.map(([from, to]) => cluster.network.link(from, to));
    const durationMs = fault.pickDurationMs(12);
    const flapIntervalMs = fault.electionMs * (0.1 + random.fraction());
    const isFlapping = random.chance(0.2);
    if (isFlapping) cutLinksRepeatedly(fault, links, flapIntervalMs, Math.ceil(durationMs / flapIntervalMs));
    else fault.changeLinks(links, durationMs, (link, delta) => link.cut(delta));
    return `${isFlapping ? 'partition and heal repeatedly' : 'partition'} (${kind}) around n${id} for ${Math.round(durationMs)} ms`;
  },
  'drop by kind': (fault) => {
    const { links, linksText } = fault.pickLinks();
    const { description, kinds } = fault.random.pick(MESSAGE_FILTERS);
    const durationMs = fault.changeLinks(links, fault.pickDurationMs(8), (link, delta) => {
      for (const kind of kinds) link.dropKind(kind, delta);
    });
    return `${description} on ${linksText} for ${durationMs} ms`;
  },
  lose: (fault) =>
    degradeLinks(fault, 'lossChance', () => fault.random.fraction() * fault.random.pick([0.2, 0.5, 0.9])),
  duplicate: (fault) => degradeLinks(fault, 'duplicationChance', () => fault.random.fraction()),
  delay: (fault) => degradeLinks(fault, 'jitterMs', () => fault.pickDurationMs(3)),
  hold: (fault) => {
    const { links, linksText } = fault.pickLinks();
    const durationMs = fault.changeLinks(links, fault.pickDurationMs(6), (link, delta) => link.hold(delta));
    return `hold back messages on ${linksText} for ${durationMs} ms`;
  },
  replay: (fault) => {
    const { random, cluster } = fault;
    const count = random.int(1, 24);
    const kind = random.pick(REPLAYED_KINDS);
    const oldMessages = cluster.network.listRecent(kind);
    if (oldMessages.length === 0) return undefined;
    for (let i = 0; i < count; i++) cluster.network.deliverAfter(random.pick(oldMessages), fault.pickDurationMs(2));
    return `replay ${count} old messages (${kind})`;
  },
  /** A node that changes its role receives old messages that the new role handles. */
  'replay on role change': (fault) => {
    const { random, cluster } = fault;
    const durationMs = fault.pickDurationMs(30);
    const watcher: OutputObserver = {
      onEvent: (node, event) => {
        if (event.kind !== 'role') return false;
        for (const kind of KINDS_BY_ROLE[event.to]) {
          const oldMessages = cluster.network.listRecent(kind).filter(({ to }) => to === node.id);
          for (let i = Math.min(oldMessages.length, random.int(0, 6)); i > 0; i--) {
            cluster.network.deliverAfter(random.pick(oldMessages), fault.pickDurationMs(0.3));
          }
        }
        return false;
      },
    };
    cluster.watchers.add(watcher);
    fault.after(durationMs, () => cluster.watchers.delete(watcher));
    return `nodes with a new role receive old messages for ${Math.round(durationMs)} ms`;
  },
};

/**
 * Keeps telling some nodes that those that are down refuse connections. With `falseChance`, a running node is reported,
 * too.
 */
function reportRefusals(fault: FaultContext, falseChance: number): string {
  const { cluster, random } = fault;
  for (const { id: peer } of cluster.nodes.filter(({ raft }) => raft === undefined || random.chance(falseChance))) {
    for (const node of fault.pickNodes(0.7)) cluster.enqueueInput(node, { kind: 'connectionRefused', peer });
  }
  fault.after((random.fraction() * fault.electionMs) / 2, () => reportRefusals(fault, falseChance));
  return `report refused connections${falseChance > 0 ? ', some of them falsely' : ''}`;
}

/** Makes some links lose, duplicate or delay more messages for a while. */
function degradeLinks(
  fault: FaultContext,
  field: 'lossChance' | 'duplicationChance' | 'jitterMs',
  generateAmount: () => number,
): string {
  const { links, linksText } = fault.pickLinks();
  const amount = generateAmount();
  const durationMs = fault.changeLinks(links, fault.pickDurationMs(10), (link, delta) => {
    link[field] = Math.max(0, link[field] + delta * amount);
  });
  const verbs = { lossChance: 'lose', duplicationChance: 'duplicate', jitterMs: 'delay' };
  const amountText = field === 'jitterMs' ? `by up to ${Math.round(amount)} ms` : `${Math.round(amount * 100)} %`;
  return `${verbs[field]} ${amountText} on ${linksText} for ${durationMs} ms`;
}

/** Cuts and restores the links `count` times, once per interval. */
function cutLinksRepeatedly(fault: FaultContext, links: readonly CoreLink[], intervalMs: number, count: number): void {
  if (count <= 0) return;
  fault.changeLinks(links, intervalMs * fault.random.fraction(), (link, delta) => link.cut(delta));
  fault.after(intervalMs, () => cutLinksRepeatedly(fault, links, intervalMs, count - 1));
}
