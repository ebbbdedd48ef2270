/**
 * Scenarios are sequences of events that are known to break incorrect implementations. A scenario is a list of steps,
 * separated by commas or line breaks:
 *
 * - `elect a`: node a campaigns until it wins.
 * - `wait 0.4`: about 0.4 election timeouts pass.
 * - `propose a 2`, `read a`: clients send two writes, or one read, to a.
 * - `transfer a b`: an operator transfers leadership from a to b.
 * - `isolate a` cuts all links of a, and `only a b c` cuts all except those to b and c. `join a` restores them.
 * - `hold a`: messages to a are held back until `release a`.
 * - `dropTo a vote`, `dropFrom a vote`: messages of this kind to a, or from a, are lost until `stopDropping a`.
 * - `crash a`, `start a`, `pause a`, `resume a`, `compact a`: node a crashes, starts, pauses, resumes or compacts its
 *   log.
 * - `stallDisk a`: the syncs of a hang until `resumeDisk a`.
 * - `slowClock a`, `fastClock a`: the clock of a runs as slowly, or as fast, as the drift limit allows.
 * - `replay vote`: some old messages of this kind are delivered again.
 * - `heal`: undoes all link faults, pauses and disk stalls of this scenario.
 *
 * The voters, in a random order, are called a, b, c and so on, and z is the last one. `c+` repeats the step for c and
 * for every later voter. `leader` is the current leader.
 */

import { assert } from '../../../lib/assert.ts';
import type { MessageKind } from './links.ts';

/** Refers to a node by its position in a random order of the nodes, or to the current leader. */
export type NodeRef = number | 'leader';

const MESSAGE_KINDS = ['append', 'appendReply', 'heartbeat', 'vote', 'voteReply', 'timeoutNow'] as const;

export interface ScenarioStep {
  readonly verb: string;
  /** The node that the step affects, if any. */
  readonly target: NodeRef | undefined;
  /** A count, or a duration in election timeouts. */
  readonly amount: number;
  /** The nodes that the step names after its target, such as b in `transfer a b`. */
  readonly otherNodes: readonly NodeRef[];
  /** The kind of message that the step affects. */
  readonly messageKind: MessageKind;
}

interface Scenario {
  readonly name: string;
  /**
   * Whether the scenario tests lease reads. Such scenarios are played only in runs in which lease reads are enabled.
   */
  readonly requiresLeaseReads?: true;
  /** The steps as text, or a function that builds the text for a given number of voters. */
  readonly steps: string | ((voterCount: number) => string);
}

/** Caches parsed scenarios by name and number of voters, because each scenario is played many times. */
const PARSED_SCENARIOS: Map<string, readonly ScenarioStep[]> = new Map();

/** Returns the parsed steps of a scenario. */
export function getSteps(scenario: Scenario, voterCount: number): readonly ScenarioStep[] {
  const cacheKey = `${scenario.name} ${voterCount}`;
  const steps = PARSED_SCENARIOS.get(cacheKey) ?? parseScenario(scenario, voterCount);
  PARSED_SCENARIOS.set(cacheKey, steps);
  return steps;
}

function parseScenario({ steps }: Scenario, voterCount: number): readonly ScenarioStep[] {
  const text = typeof steps === 'string' ? steps : steps(voterCount);
  return text.split(/[,\n]/).flatMap((phrase) => {
    const [verb = '', ...tokens] = phrase.trim().split(' ');
    const nodeGroups = tokens.map((token) => parseNodes(token, voterCount)).filter((each) => each !== undefined);
    const kinds = tokens.flatMap((token) => MESSAGE_KINDS.filter((kind) => kind === token));
    const numbers = tokens.map(Number).filter((each) => !Number.isNaN(each));
    assert(nodeGroups.length + kinds.length + numbers.length === tokens.length, `Cannot parse the step "${phrase}"`);
    const [amount = 1] = numbers;
    const otherNodes = nodeGroups.slice(1).flat();
    if (kinds.length === 0) kinds.push('append');
    return (nodeGroups[0] ?? [undefined]).flatMap((target) =>
      kinds.map((messageKind) => ({ verb, target, amount, otherNodes, messageKind })),
    );
  });
}

/** Returns the nodes that a token refers to, or undefined if the token does not name a node. */
function parseNodes(token: string, voterCount: number): readonly NodeRef[] | undefined {
  if (token === 'leader') return [token];
  const position = token === 'z' ? voterCount - 1 : 'abcdefgh'.indexOf(token.charAt(0));
  if (/^[a-h]\+$/.test(token)) {
    return Array.from({ length: Math.max(0, voterCount - position) }, (_, i) => position + i);
  }
  return token.length === 1 && position >= 0 ? [position] : undefined;
}

/** All scenarios. Times are in election timeouts. */
export const SCENARIOS: readonly Scenario[] = [
  {
    // Figure 8 of the paper: an entry from an earlier term reaches a majority, while another node has a conflicting
    // entry from a later term.
    name: 'figure 8',
    steps: `elect a, wait 0.4, isolate a, propose a 2, dropFrom z append, elect z, wait 1.7, propose z, wait 0.2, crash z
      join a, elect a, wait 1.7, crash a, start z, heal, elect z, wait 0.6, start a`,
  },
  {
    // Several candidates compete in one term, with late and duplicated votes.
    name: 'split vote',
    steps: `pause leader, wait 1.2, elect a, elect b, elect z, replay voteReply, wait 0.2, replay voteReply
      heal, wait 0.5`,
  },
  {
    // A node receives no heartbeats, and campaigns again and again.
    name: 'disruptive server',
    steps: `dropTo a heartbeat append, wait 3, propose leader, wait 1, heal, wait 0.3, elect a, wait 1`,
  },
  {
    // The ABA problem: the same node is leader twice, with another leader in between, and messages from its first term
    // arrive during its second.
    name: 'aba append',
    steps: `elect a, wait 0.4, hold b, propose a 3, wait 0.2, isolate a, elect z, wait 0.8
      propose leader 2, wait 0.3, join a, wait 0.3, elect a, release b, wait 0.4
      replay append, replay appendReply, wait 0.4, heal`,
  },
  {
    // A node that missed committed entries campaigns while the leader is paused.
    name: 'lagging candidate',
    steps: `isolate a, propose leader 4, wait 0.5, pause leader, join a, wait 1.1
      elect a, wait 0.5, elect a, wait 0.5, heal`,
  },
  {
    // A leader is paused during an election, and receives requests when it resumes.
    name: 'paused leader',
    steps: `propose leader, pause leader, wait 2.2, propose leader 2, wait 0.3, read a, read b, read c, heal, wait 0.3`,
  },
  {
    // A leader is paused with responses in flight. It receives a read when it resumes, and handles the old responses
    // before newer messages.
    name: 'late responses',
    steps: `elect a, wait 0.4, hold a, wait 0.3, pause a, wait 1.6, elect z, wait 0.8, propose leader 2, wait 0.4
      read a, release a, wait 0.2, resume a, wait 0.2, heal`,
  },
  {
    // The `timeoutNow` message of a leadership transfer is dropped, and is replayed long after the leader has aborted
    // the transfer.
    name: 'late transfer',
    requiresLeaseReads: true,
    steps: `elect a, wait 0.5, dropTo z timeoutNow, transfer a z, wait 2.2, dropTo a vote, replay timeoutNow, wait 0.15
      propose leader, read a, wait 0.3, read a, heal`,
  },
  {
    // After a leadership transfer, the old leader is the last to learn of the new one.
    name: 'unnoticed leadership transfer',
    requiresLeaseReads: true,
    steps: `elect a, wait 0.5, propose a 2, wait 0.2, dropTo a vote, transfer a z, wait 0.1
      propose leader, read a, wait 0.3, heal`,
  },
  {
    // Two candidates compete in one term, and the voters restart between the two vote requests.
    name: 'vote requested twice',
    steps: (n) => {
      const restarts = 'b c a d e f g h'
        .split(' ')
        .slice(0, Math.max(3, n))
        .map((target) => `crash ${target}, start ${target}, replay vote, wait 0.04`);
      return `crash a, start a, wait 1.1, elect b, elect c, wait 0.08, crash b, crash c
        ${restarts.join(', ')}, replay vote, wait 0.3, heal`;
    },
  },
  {
    // A long log that ends in an old term competes with a short one that ends in a later term (§5.4.1).
    name: 'long log of an old term',
    steps: `elect a, wait 0.4, isolate a, propose a 12, wait 0.6, elect b, wait 0.6, elect b, wait 0.4
      propose leader, wait 0.3, pause leader, join a, wait 1, elect a, wait 0.6, heal`,
  },
  {
    // The heartbeat responses that extend the leader's lease arrive late, and no newer ones follow. Then the leader is
    // paused.
    name: 'late lease',
    requiresLeaseReads: true,
    steps: `elect a, wait 0.4, hold a, wait 0.1, dropFrom a heartbeat append, wait 0.5, release a, wait 0.1, pause a, wait 0.3
      elect b, elect c, wait 0.8, propose leader, wait 0.2, heal`,
  },
  {
    // The leader has the slowest allowed clock, and the others have the fastest. The lease must still end before the
    // followers may vote again.
    name: 'slow clock',
    requiresLeaseReads: true,
    steps: `elect a, slowClock a, fastClock b+, wait 0.6, isolate a, wait 0.3, elect b, elect c, wait 1.2
      propose leader, read a, wait 0.2, heal`,
  },
  {
    // All followers restart at once, and forget that they must withhold their votes during the lease.
    name: 'followers restart during a lease',
    requiresLeaseReads: true,
    steps: `elect a, wait 0.5, crash b+, start b+, isolate a, wait 0.1, elect b, wait 0.5
      propose leader, read a, wait 0.3, heal`,
  },
  {
    // A candidate's vote requests are lost. Another voter, which must still withhold its vote because of the leader's
    // lease, learns the candidate's term from a different message and then campaigns. The short waits add up to enough
    // time for that voter to request votes, but not enough for the leader to step down.
    name: 'term without a vote',
    requiresLeaseReads: true,
    steps: `elect a, wait 0.5, dropFrom b vote voteReply, dropTo a vote, transfer a b, wait 0.05
      only a c+, dropTo c+ heartbeat append vote, wait 0.3, wait 0.3, wait 0.3, wait 0.3, wait 0.3, stopDropping c+, wait 0.2
      hold a, replay voteReply, replay voteReply, stopDropping b, wait 0.1, elect c, wait 0.5, heal`,
  },
  {
    // During a leadership transfer the old leader and one follower are connected only to each other, and the follower
    // gets a read.
    name: 'read at a follower of the old leader',
    steps: `elect a, wait 0.5, only b a, transfer a z, only a b, wait 0.5, propose z, wait 0.2, read b, wait 0.8, heal`,
  },
  {
    // A leader that reaches only a minority receives reads, while the others elect a new leader.
    name: 'minority leader',
    steps: (
      n,
    ) => `elect a, wait 0.4, ${n > 3 ? 'only a b, only b a' : 'only a, only b'}, wait 1.1, elect z, wait 0.6, propose z 2, wait 0.3
      read a 2, wait 0.5, heal, read a`,
  },
  {
    // One node has many entries that no other node has. The new leader compacts its log, so it must send a snapshot to
    // replace those entries.
    name: 'snapshot replaces conflicting entries',
    steps: `elect a, wait 0.4, isolate a, propose a 6, elect b, wait 1.3, elect b, wait 0.4
      propose leader 8, wait 0.6, compact a+, heal, wait 0.8`,
  },
  {
    // Entries are truncated and written again before the disk has finished writing the original entries.
    name: 'rewritten on a slow disk',
    steps: `elect a, wait 0.4, stallDisk b, only a b, propose a 3, wait 0.2, isolate a, join b, elect z, wait 1.2
      propose leader 2, wait 0.3, resumeDisk b, wait 0.1, crash b, start b, heal, wait 0.4`,
  },
];
