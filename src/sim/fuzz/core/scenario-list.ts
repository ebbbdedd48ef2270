/**
 * Scenarios are sequences of events that are known to break incorrect implementations, written as lists of moves.
 *
 *   elect a · wait 0.4         a campaigns until it wins · about 0.4 election timeouts pass
 *   propose a 2 · read a       clients send 2 writes to a · a read to a
 *   transfer a b               an operator transfers leadership from a to b
 *   isolate a · only a b c     a is connected to no node, or only to these, until:  join a
 *   hold a · release a         messages to a are held back · they are delivered
 *   mute a vote · gag a vote   messages of this kind to a, or from a, are lost until:  unmute a
 *   crash start pause resume compact a · stick unstick a: its disk · slow hurry a: its clock, within the limit of drift
 *   replay vote                some old messages of this kind are delivered again
 *   heal                       ends every cut, hold, mute and pause of this scenario
 *
 * The voters, in a random order, are a, b, c and so on; the last is z. `c+` means c and all after it, one by one; `leader` is the current
 * leader.
 */
import { assert } from '../../../lib/assert.ts';
import type { MessageKind } from './links.ts';

/** Refers to a node by its position in a random order of the nodes, or to the current leader. */
export type NodeRef = number | 'leader';

const MESSAGE_KINDS = ['append', 'appendReply', 'heartbeat', 'vote', 'voteReply', 'timeoutNow'] as const;

export interface Move {
  readonly verb: string;
  /** The node that the move affects, if any. */
  readonly who: NodeRef | undefined;
  /** A count, or a duration in election timeouts. */
  readonly amount: number;
  readonly others: readonly NodeRef[];
  /** The kind of message that the move affects. */
  readonly what: MessageKind;
}

export interface Scenario {
  readonly name: string;
  /** Whether the scenario tests lease reads. It matters only when followers withhold their votes during a lease. */
  readonly isForLeases?: true;
  /** The moves as text, or a function that builds the text for `n` voters. */
  readonly moves: string | ((n: number) => string);
}

/** A cache of parsed scenarios, which are played often. */
const PARSED_SCENARIOS: Map<string, readonly Move[]> = new Map();

/** Returns the moves of a scenario for `n` voters. */
export function getMoves(scenario: Scenario, n: number): readonly Move[] {
  const name = `${scenario.name} ${n}`;
  const moves = PARSED_SCENARIOS.get(name) ?? parse(scenario, n);
  PARSED_SCENARIOS.set(name, moves);
  return moves;
}

function parse({ moves }: Scenario, n: number): readonly Move[] {
  const text = typeof moves === 'string' ? moves : moves(n);
  return text.split(/[,\n]/).flatMap((phrase) => {
    const [verb = '', ...words] = phrase.trim().split(' ');
    const positions = words.map((word) => parseNodes(word, n)).filter((each) => each !== undefined);
    const kinds = words.flatMap((word) => MESSAGE_KINDS.filter((kind) => kind === word));
    const numbers = words.map(Number).filter((each) => !Number.isNaN(each));
    assert(positions.length + kinds.length + numbers.length === words.length, `Cannot read "${phrase}"`);
    const [amount = 1] = numbers;
    const others = positions.slice(1).flat();
    if (kinds.length === 0) kinds.push('append');
    return (positions[0] ?? [undefined]).flatMap((who) =>
      kinds.map((what) => ({ verb, who, amount, others, what })),
    );
  });
}

/** Returns the nodes that a word refers to, or undefined if it is not the name of a node. */
function parseNodes(word: string, n: number): readonly NodeRef[] | undefined {
  if (word === 'leader') return [word];
  const position = word === 'z' ? n - 1 : 'abcdefgh'.indexOf(word.charAt(0));
  if (/^[a-h]\+$/.test(word))
    return Array.from({ length: Math.max(0, n - position) }, (_, i) => position + i);
  return word.length === 1 && position >= 0 ? [position] : undefined;
}

/** All scenarios. Times are in election timeouts. */
export const SCENARIOS: readonly Scenario[] = [
  {
    // Figure 8 of the paper: an entry of an earlier term reaches a majority, while another node has one of a later term.
    name: 'figure 8',
    moves: `elect a, wait 0.4, isolate a, propose a 2, gag z append, elect z, wait 1.7, propose z, wait 0.2, crash z
      join a, elect a, wait 1.7, crash a, start z, heal, elect z, wait 0.6, start a`,
  },
  {
    // Several candidates compete in one term, with late and duplicated votes.
    name: 'split vote',
    moves: `pause leader, wait 1.2, elect a, elect b, elect z, replay voteReply, wait 0.2, replay voteReply
      heal, wait 0.5`,
  },
  {
    // A node receives no heartbeats, and campaigns again and again.
    name: 'disruptive server',
    moves: `mute a heartbeat append, wait 3, propose leader, wait 1, heal, wait 0.3, elect a, wait 1`,
  },
  {
    // The same node leads twice, with another leader in between, and its old messages arrive late.
    name: 'aba append',
    moves: `elect a, wait 0.4, hold b, propose a 3, wait 0.2, isolate a, elect z, wait 0.8
      propose leader 2, wait 0.3, join a, wait 0.3, elect a, release b, wait 0.4
      replay append, replay appendReply, wait 0.4, heal`,
  },
  {
    // A node that missed committed entries campaigns while the nodes that have them are busy.
    name: 'lagging candidate',
    moves: `isolate a, propose leader 4, wait 0.5, pause leader, join a, wait 1.1
      elect a, wait 0.5, elect a, wait 0.5, heal`,
  },
  {
    // A leader is paused during an election, and receives requests when it resumes.
    name: 'sleeping leader',
    moves: `propose leader, pause leader, wait 2.2, propose leader 2, wait 0.3, read a, read b, read c, heal, wait 0.3`,
  },
  {
    // A leader is paused with responses in flight. It receives a read when it resumes, and handles the old responses before newer
    // messages.
    name: 'late answers',
    moves: `elect a, wait 0.4, hold a, wait 0.3, pause a, wait 1.6, elect z, wait 0.8, propose leader 2, wait 0.4
      read a, release a, wait 0.2, resume a, wait 0.2, heal`,
  },
  {
    // `timeoutNow` of a leadership transfer is lost, and arrives long after the leader has aborted the transfer.
    name: 'late transfer',
    isForLeases: true,
    moves: `elect a, wait 0.5, mute z timeoutNow, transfer a z, wait 2.2, mute a vote, replay timeoutNow, wait 0.15
      propose leader, read a, wait 0.3, read a, heal`,
  },
  {
    // After a leadership transfer, the old leader is the last to learn of the new one.
    name: 'blind handover',
    isForLeases: true,
    moves: `elect a, wait 0.5, propose a 2, wait 0.2, mute a vote, transfer a z, wait 0.1
      propose leader, read a, wait 0.3, heal`,
  },
  {
    // Two candidates compete in one term, and the voters restart between the two vote requests.
    name: 'asked twice',
    moves: (n) => {
      const restarts = 'b c a d e f g h'
        .split(' ')
        .slice(0, Math.max(3, n))
        .map((who) => `crash ${who}, start ${who}, replay vote, wait 0.04`);
      return `crash a, start a, wait 1.1, elect b, elect c, wait 0.08, crash b, crash c
        ${restarts.join(', ')}, replay vote, wait 0.3, heal`;
    },
  },
  {
    // A long log that ends in an old term competes with a short one that ends in a later term (§5.4.1).
    name: 'long tail',
    moves: `elect a, wait 0.4, isolate a, propose a 12, wait 0.6, elect b, wait 0.6, elect b, wait 0.4
      propose leader, wait 0.3, pause leader, join a, wait 1, elect a, wait 0.6, heal`,
  },
  {
    // The responses that grant a lease arrive late, without newer ones, and then the leader is paused.
    name: 'late lease',
    isForLeases: true,
    moves: `elect a, wait 0.4, hold a, wait 0.1, gag a heartbeat append, wait 0.5, release a, wait 0.1, pause a, wait 0.3
      elect b, elect c, wait 0.8, propose leader, wait 0.2, heal`,
  },
  {
    // The leader has the slowest allowed clock, and the others have the fastest. The lease must still end before the followers
    // may vote again.
    name: 'slow clock',
    isForLeases: true,
    moves: `elect a, slow a, hurry b+, wait 0.6, isolate a, wait 0.3, elect b, elect c, wait 1.2
      propose leader, read a, wait 0.2, heal`,
  },
  {
    // All followers restart at once, and forget that they must withhold their votes during the lease.
    name: 'forgotten promises',
    isForLeases: true,
    moves: `elect a, wait 0.5, crash b+, start b+, isolate a, wait 0.1, elect b, wait 0.5
      propose leader, read a, wait 0.3, heal`,
  },
  {
    // A candidate's vote requests are lost. A voter that is still bound by the lease learns the candidate's term from another
    // message, and then campaigns. The successive waits are long enough to request votes, but not so long that the leader steps
    // down.
    name: 'term without a vote',
    isForLeases: true,
    moves: `elect a, wait 0.5, gag b vote voteReply, mute a vote, transfer a b, wait 0.05
      only a c+, mute c+ heartbeat append vote, wait 0.3, wait 0.3, wait 0.3, wait 0.3, wait 0.3, unmute c+, wait 0.2
      hold a, replay voteReply, replay voteReply, unmute b, wait 0.1, elect c, wait 0.5, heal`,
  },
  {
    // During a leadership transfer the old leader and one follower are connected only to each other, and the follower gets a read.
    name: 'left behind together',
    moves: `elect a, wait 0.5, only b a, transfer a z, only a b, wait 0.5, propose z, wait 0.2, read b, wait 0.8, heal`,
  },
  {
    // A leader that reaches only a minority receives reads, while the others elect a new leader.
    name: 'minority leader',
    moves: (
      n,
    ) => `elect a, wait 0.4, ${n > 3 ? 'only a b, only b a' : 'only a, only b'}, wait 1.1, elect z, wait 0.6, propose z 2, wait 0.3
      read a 2, wait 0.5, heal, read a`,
  },
  {
    // One node has many entries that no other has, and the new leader compacts its log, so a snapshot replaces the conflicting
    // entries.
    name: 'buried tail',
    moves: `elect a, wait 0.4, isolate a, propose a 6, elect b, wait 1.3, elect b, wait 0.4
      propose leader 8, wait 0.6, compact a+, heal, wait 0.8`,
  },
  {
    // Entries are truncated and written again, while the disk has not finished the first write.
    name: 'rewritten on a slow disk',
    moves: `elect a, wait 0.4, stick b, only a b, propose a 3, wait 0.2, isolate a, join b, elect z, wait 1.2
      propose leader 2, wait 0.3, unstick b, wait 0.1, crash b, start b, heal, wait 0.4`,
  },
];
