/**
 * Restarts one follower several times on the same disk. In each run, a resource becomes exhausted at a random file
 * system call, and at another random call the process crashes or the power fails. The test acts as the leader. The
 * votes and entries that the follower has acknowledged must survive each restart, and resource exhaustion must never
 * stop the follower permanently.
 */

import { at } from '../../src/lib/assert.ts';
import { StorageError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import type { Envelope } from '../../src/net/protocol.ts';
import { type Entry } from '../../src/raft/entry.ts';
import type { LogPosition } from '../../src/raft/messages.ts';
import { type CallKind, type CrashFileSystem, type Errno, PowerCut } from '../../src/sim/engine/disk.ts';
import { type MessageBody, SoloNode, createDisk, createPutEntries, createSnapshotPart } from '../node/solo.ts';
import { MEMORY_NODE, LSM_NODE } from './node-scenarios.ts';
import { Violation } from './oracle.ts';

/**
 * Each error code, with the calls that can fail with it. File syncs are left out, because a failed sync stops a node
 * permanently.
 */
const EXHAUSTION_ERRORS: readonly (readonly [Errno, readonly CallKind[]])[] = [
  ['ENOSPC', ['create', 'makeDirectory', 'rename', 'write']],
  ['EMFILE', ['create', 'open', 'list', 'syncDirectory']],
  ['ENOMEM', ['create', 'open', 'list', 'read', 'write', 'rename', 'remove', 'truncate']],
];

/** The typical number of file system calls in one run. */
const CALLS_PER_RUN = 200;
const RUNS_MAX = 4;
/** This is longer than any election timeout. */
const ELECTION_WAIT_MS = 4000;
/** A healthy node catches up within this many turns of its event loop. */
const TURNS_MAX = 200;

/**
 * The attack is deterministic for a seed. It throws a Violation if acknowledged state is lost or the node stops making
 * progress.
 */
export function attackByExhaustion(seed: number | string): void {
  const attack = new ExhaustionAttack(new Random(seed));
  attack.runWithCrashes();
  attack.recover();
}

class ExhaustionAttack {
  readonly #random: Random;
  readonly #storeKind: typeof MEMORY_NODE;
  #fs: CrashFileSystem = createDisk();
  #follower: SoloNode | undefined;
  /** The state that the node has acknowledged: its last term, its vote in that term, and its last log index. */
  #acknowledged = { term: 0, vote: 0, lastIndex: 0 };
  /* The test plays the leader, whose log has every entry. This field and those below it are the leader's state. */
  #leader = 2;
  #term = 0;
  #log: readonly Entry[] = [];
  #commitIndex = 0;
  /** The last index that the leader believes the node has. */
  #matchIndex = 0;

  constructor(random: Random) {
    this.#random = random;
    for (const path of ['data', '']) this.#fs.syncDirectory(path);
    this.#storeKind = random.pick([MEMORY_NODE, LSM_NODE]);
  }

  runWithCrashes(): void {
    for (let runs = this.#random.int(2, RUNS_MAX); runs > 0; runs--) {
      const isPowerCut = this.#scheduleFaults();
      try {
        this.#start();
        // In half of the runs the node compacts its log before it writes anything.
        if (this.#random.chance(0.5)) this.#compact();
        for (let actions = this.#random.pick([0, 40]); actions > 0; actions--) this.#runRandomAction();
      } catch (error) {
        if (!(error instanceof PowerCut)) throw error;
      }
      this.#fs.intercept = undefined;
      if (isPowerCut) this.#fs = this.#fs.crash(this.#random, this.#random.pick(['loseAll', 'random']));
    }
  }

  /** Checks that the node catches up once no resource is exhausted any more. */
  recover(): void {
    this.#start();
    this.#startElection();
    for (let turns = 0; turns < TURNS_MAX && this.#matchIndex < this.#log.length; turns++) this.#replicate(0);
    if (this.#matchIndex < this.#log.length) throw new Violation('the node no longer accepts entries');
  }

  /** Schedules the faults of one run. Returns whether the run ends with a power cut rather than a process crash. */
  #scheduleFaults(): boolean {
    const random = this.#random;
    const [errno, failingCalls] = random.pick(EXHAUSTION_ERRORS);
    const exhaustedFromCall = this.#fs.callCount + random.int(1, CALLS_PER_RUN);
    const exhaustedUntilCall = exhaustedFromCall + random.pick([1, 25, Infinity]);
    let crashAtCall = this.#fs.callCount + random.int(1, 2 * CALLS_PER_RUN);
    this.#fs.intercept = ({ number, kind }) => {
      // A crashed process makes no more calls.
      if (number >= crashAtCall) throw new PowerCut();
      // Crashes often follow the creation of a file, because the file is incomplete at that point.
      if (kind === 'create' && random.chance(0.2)) crashAtCall = number + random.int(1, 8);
      return number >= exhaustedFromCall && number < exhaustedUntilCall && failingCalls.includes(kind)
        ? { kind: 'error', errno }
        : undefined;
    };
    return random.chance(0.5);
  }

  #start(): void {
    const start = (): SoloNode =>
      new SoloNode({
        fs: this.#fs,
        openStore: this.#storeKind.openStore,
        segmentBytesMax: 100,
        snapshotEntries: 5,
      });
    try {
      this.#follower = start();
    } catch (error) {
      if (!(error instanceof StorageError && error.isResourceExhausted)) throw error;
      // The node reported the exhausted resource, and must start once that is available again.
      this.#fs.intercept = undefined;
      this.#follower = start();
    }
    const { raft, isAbstaining } = this.#follower.node.inspector.getInvariantState();
    const { term, vote, lastIndex } = this.#acknowledged;
    const isHardStateKept = raft.term > term || (raft.term === term && (vote === 0 || raft.vote === vote));
    if (!isHardStateKept || raft.last.index < lastIndex || isAbstaining) {
      throw new Violation(
        `the node acknowledged ${JSON.stringify(this.#acknowledged)}, but restarts with ${JSON.stringify(raft)}`,
      );
    }
    this.#follower.completeHandshakes();
  }

  #runRandomAction(): void {
    const random = this.#random;
    const roll = random.fraction();
    if (this.#term === 0 || roll < 0.4) this.#startElection();
    else if (roll < 0.5) this.#compact();
    else if (roll < 0.6) this.#sendSnapshot();
    else this.#replicate(random.pick([0, 0, 1, 3]));
    this.#runTurn(random.pick([1, 1, 250]));
  }

  #compact(): void {
    this.#follower?.submit({ kind: 'compact' });
    this.#runTurn(1);
  }

  /** Starts a new term, and requests the node's vote. The peers, nodes 2 and 3, take turns as the candidate. */
  #startElection(): void {
    this.#runTurn(ELECTION_WAIT_MS);
    this.#leader = 5 - this.#leader;
    this.#term += 1;
    this.#send({ kind: 'vote', isPreVote: false, term: this.#term, last: this.#getPosition(this.#log.length) });
    this.#runTurn(1);
  }

  /**
   * Adds `count` entries to the leader's log, and commits either the whole log or all but its last entry. Then it sends
   * the next entries that the node lacks.
   */
  #replicate(count: number): void {
    this.#appendToLeaderLog(count);
    this.#commitIndex = Math.max(this.#commitIndex, this.#log.length - this.#random.int(0, 1));
    const prev = this.#getPosition(this.#matchIndex);
    const entries = this.#log.slice(prev.index, prev.index + 4);
    this.#send({ kind: 'append', term: this.#term, prev, entries, commit: this.#commitIndex, round: 1 });
    this.#runTurn(1);
  }

  #appendToLeaderLog(count: number): void {
    const { length } = this.#log;
    const newEntries = createPutEntries(this.#term, length + 1, length + count);
    this.#log = [...this.#log, ...newEntries];
  }

  /** Sends a snapshot, as if the leader had compacted the entries that the node lacks. */
  #sendSnapshot(): void {
    this.#appendToLeaderLog(3);
    this.#commitIndex = this.#log.length;
    const position = this.#getPosition(this.#commitIndex);
    this.#follower?.deliver(this.#leader, createSnapshotPart(this.#term, position));
  }

  #getPosition(index: number): LogPosition {
    return { index, term: index === 0 ? 0 : at(this.#log, index - 1).term };
  }

  #send(body: MessageBody): void {
    this.#follower?.deliverRaft(this.#leader, body);
  }

  /** Runs one turn of the node, and records what it acknowledges. */
  #runTurn(afterMs: number): void {
    for (const { to, envelope } of this.#follower?.runTurns(afterMs) ?? []) this.#handleMessage(to, envelope);
    if (this.#follower?.node.mustRestart === true) return this.#start();
    if (this.#follower?.node.inspector.getInvariantState().storage === 'failed') {
      throw new Violation('resource exhaustion stopped the node permanently');
    }
  }

  #handleMessage(to: number, envelope: Envelope): void {
    if (envelope.kind !== 'raft') return;
    const { message } = envelope;
    const { term, vote, lastIndex } = this.#acknowledged;
    if (message.kind === 'voteReply' && message.granted && !message.isPreVote) {
      if (message.term < term || (message.term === term && vote !== 0 && vote !== to)) {
        throw new Violation(`the node votes for n${to} in term ${message.term}, after n${vote} in term ${term}`);
      }
      this.#acknowledged = { term: message.term, vote: to, lastIndex };
    } else if (message.kind === 'appendReply') {
      this.#matchIndex = message.match;
      this.#acknowledged = {
        term: message.term,
        vote: message.term > term ? 0 : vote,
        lastIndex: Math.max(lastIndex, message.match),
      };
    } else if (message.kind === 'appendReject') {
      this.#matchIndex = Math.min(message.hint.index, message.rejectedIndex - 1);
    }
  }
}
