/** Network faults: links that lose, duplicate, delay, hold or cut messages, and replays of old messages. */
import type { Role } from '../../../raft/messages.ts';
import type { CoreLink, MessageKind } from './links.ts';
import { type InjectFault, type FaultContext } from './fault-context.ts';
import { PARTITIONS, generatePartition } from '../../engine/network.ts';
import type { Watcher } from './observers.ts';

const MESSAGE_FILTERS: readonly { readonly what: string; readonly kinds: readonly MessageKind[] }[] = [
  { what: 'only heartbeats pass', kinds: ['append', 'appendReply', 'appendReject', 'vote', 'voteReply'] },
  { what: 'no appends pass', kinds: ['append'] },
  { what: 'no acknowledgements pass', kinds: ['appendReply'] },
  { what: 'no rejects pass', kinds: ['appendReject'] },
  { what: 'no heartbeats pass', kinds: ['heartbeat', 'heartbeatReply'] },
  { what: 'no votes pass', kinds: ['voteReply'] },
  { what: 'no replies pass', kinds: ['appendReply', 'appendReject', 'heartbeatReply', 'voteReply'] },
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
  | 'mute'
  | 'lose'
  | 'double'
  | 'delay'
  | 'hold'
  | 'replay'
  | 'echo'
  | 'hints';
type LastingFault = 'losing links' | 'doubling links' | 'slow links' | 'lowered hints';

export const LINK_FAULTS: Readonly<Record<TransientFault | LastingFault, InjectFault>> = {
  'losing links': ({ cluster, random }) => {
    const share = random.ratio() * random.pick([0.02, 0.1, 0.3]);
    for (const link of cluster.network.links) link.loss += share;
    return `every link loses ${(share * 100).toFixed(1)} %`;
  },
  'doubling links': ({ cluster, random }) => {
    const share = random.ratio() * random.pick([0.05, 0.3, 0.8]);
    for (const link of cluster.network.links) link.duplication += share;
    return `every link doubles ${(share * 100).toFixed(1)} %`;
  },
  'slow links': (fault) => {
    const spanMs = fault.pickDurationMs(0.7);
    for (const link of fault.cluster.network.links) link.spanMs += spanMs * fault.random.ratio();
    return `links are slower by up to ${Math.round(spanMs)} ms`;
  },
  'lowered hints': ({ cluster, random }) => {
    cluster.network.hintLowering = random.ratio();
    return `${Math.round(cluster.network.hintLowering * 100)} % of rejects hint further back`;
  },
  hints: (fault) => {
    const { network } = fault.cluster;
    const before = network.hintLowering;
    const forMs = fault.pickDurationMs(10);
    network.hintLowering = 0.3 + 0.7 * fault.random.ratio();
    fault.later(forMs, () => {
      network.hintLowering = before;
    });
    return `rejects hint further back for ${Math.round(forMs)} ms`;
  },
  partition: (fault) => {
    const { random, cluster } = fault;
    const { id } = fault.pickVictim();
    const how = random.pick(PARTITIONS);
    const pairs = generatePartition(
      how,
      cluster.nodes.map((node) => node.id),
      id,
      random,
    );
    const links = pairs.map(([from, to]) => cluster.network.link(from, to));
    const forMs = fault.pickDurationMs(12);
    const flapMs = fault.unitMs * (0.1 + random.ratio());
    const isFlapping = random.chance(0.2);
    if (isFlapping) flap(fault, links, flapMs, Math.ceil(forMs / flapMs));
    else fault.changeLinks(links, forMs, (link, by) => link.cut(by));
    return `${isFlapping ? 'flap' : 'partition'} (${how}) around n${id} for ${Math.round(forMs)} ms`;
  },
  mute: (fault) => {
    const { links, where } = fault.pickLinks();
    const { what, kinds } = fault.random.pick(MESSAGE_FILTERS);
    const forMs = fault.changeLinks(links, fault.pickDurationMs(8), (link, by) => {
      for (const kind of kinds) link.mute(kind, by);
    });
    return `${what} on ${where} for ${forMs} ms`;
  },
  lose: (fault) =>
    degradeLinks(fault, 'loss', () => fault.random.ratio() * fault.random.pick([0.2, 0.5, 0.9])),
  double: (fault) => degradeLinks(fault, 'duplication', () => fault.random.ratio()),
  delay: (fault) => degradeLinks(fault, 'spanMs', () => fault.pickDurationMs(3)),
  hold: (fault) => {
    const { links, where } = fault.pickLinks();
    const forMs = fault.changeLinks(links, fault.pickDurationMs(6), (link, by) => link.hold(by));
    return `hold back ${where} for ${forMs} ms`;
  },
  replay: (fault) => {
    const { random, cluster } = fault;
    const count = random.int(1, 24);
    const kind = random.pick(REPLAYED_KINDS);
    const oldMessages = cluster.network.recent(kind);
    if (oldMessages.length === 0) return undefined;
    for (let i = 0; i < count; i++)
      cluster.network.deliverAfter(random.pick(oldMessages), fault.pickDurationMs(2));
    return `replay ${count} old messages (${kind})`;
  },
  /** A node that changes its role receives old messages that the new role handles. */
  echo: (fault) => {
    const { random, cluster } = fault;
    const forMs = fault.pickDurationMs(30);
    const watcher: Watcher = {
      event: (node, event) => {
        if (event.kind !== 'role') return false;
        for (const kind of KINDS_BY_ROLE[event.to]) {
          const oldMessages = cluster.network.recent(kind).filter(({ to }) => to === node.id);
          for (let i = Math.min(oldMessages.length, random.int(0, 6)); i > 0; i--)
            cluster.network.deliverAfter(random.pick(oldMessages), fault.pickDurationMs(0.3));
        }
        return false;
      },
    };
    cluster.watchers.add(watcher);
    fault.later(forMs, () => cluster.watchers.delete(watcher));
    return `nodes with a new role receive old messages for ${Math.round(forMs)} ms`;
  },
};

/** Makes some links lose, duplicate or delay more messages for a while. */
function degradeLinks(
  fault: FaultContext,
  what: 'loss' | 'duplication' | 'spanMs',
  generate: () => number,
): string {
  const { links, where } = fault.pickLinks();
  const amount = generate();
  const forMs = fault.changeLinks(links, fault.pickDurationMs(10), (link, by) => {
    link[what] = Math.max(0, link[what] + by * amount);
  });
  const words = { loss: 'lose', duplication: 'double', spanMs: 'delay' };
  const amountText =
    what === 'spanMs' ? `by up to ${Math.round(amount)} ms` : `${Math.round(amount * 100)} %`;
  return `${words[what]} ${amountText} on ${where} for ${forMs} ms`;
}

function flap(fault: FaultContext, links: readonly CoreLink[], everyMs: number, times: number): void {
  if (times <= 0) return;
  fault.changeLinks(links, everyMs * fault.random.ratio(), (link, by) => link.cut(by));
  fault.later(everyMs, () => flap(fault, links, everyMs, times - 1));
}
