/**
 * Restarts one follower several times on the same disk. In each run a resource is exhausted from some file system call on, and
 * the process crashes or the power fails at another call. The test plays the leaders. The votes and entries that the follower has
 * acknowledged must survive each restart, and resource exhaustion must never stop the follower permanently.
 */
import { at } from '../../src/lib/assert.ts';
import { StorageError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import type { Envelope } from '../../src/net/protocol.ts';
import { type Entry } from '../../src/raft/entry.ts';
import type { LogPosition } from '../../src/raft/messages.ts';
import { type CallKind, type CrashFileSystem, type Errno, PowerCut } from '../../src/sim/engine/disk.ts';
import { type MessageBody, Solo, newDisk, createPutEntries, snapshotPart } from '../node/solo.ts';
import { MEMORY, TREE } from './node-scenarios.ts';
import { Violation } from './oracle.ts';

/** Each error code, with the calls that can fail with it. File syncs are left out, because a failed sync is always permanent. */
const EXHAUSTION_ERRORS: readonly (readonly [Errno, readonly CallKind[]])[] = [
  ['ENOSPC', ['create', 'makeDirectory', 'rename', 'write']],
  ['EMFILE', ['create', 'open', 'list', 'syncDirectory']],
  ['ENOMEM', ['create', 'open', 'list', 'read', 'write', 'rename', 'remove', 'truncate']],
];

/** The typical number of file system calls in one run. */
const CALLS = 200;
const RUNS_MAX = 4;
/** This is longer than any election timeout. */
const SILENCE_MS = 4000;
/** A healthy node catches up within this many turns. */
const TURNS_MAX = 200;

/**
 * The attack is deterministic for a seed. It throws a Violation if acknowledged state is lost or the node stops making progress.
 */
export function attackByExhaustion(seed: number | string): void {
  const attack = new ExhaustionAttack(new Random(seed));
  attack.runWithCrashes();
  attack.recover();
}

class ExhaustionAttack {
  readonly #random: Random;
  readonly #kind: typeof MEMORY;
  #fs: CrashFileSystem = newDisk();
  #solo: Solo | undefined;
  /** The state that the node has acknowledged: its last term, its vote in that term, and its last log index. */
  #acknowledged = { term: 0, vote: 0, match: 0 };
  /* These fields describe the current leader, whose log has every entry. */
  #leader = 2;
  #term = 0;
  #log: readonly Entry[] = [];
  #commit = 0;
  /** The last index that the leader believes the node has. */
  #known = 0;

  constructor(random: Random) {
    this.#random = random;
    for (const path of ['data', '']) this.#fs.syncDirectory(path);
    this.#kind = random.pick([MEMORY, TREE]);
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
      if (isPowerCut) this.#fs = this.#fs.crash(this.#random, this.#random.pick(['worst', 'any']));
    }
  }

  /** Checks that the node catches up once no resource is exhausted any more. */
  recover(): void {
    this.#start();
    this.#elect();
    for (let turns = 0; turns < TURNS_MAX && this.#known < this.#log.length; turns++) this.#append(0);
    if (this.#known < this.#log.length) throw new Violation('it takes no entries any more');
  }

  /** Schedules the faults of one run. Returns whether the run ends with a power cut rather than a process crash. */
  #scheduleFaults(): boolean {
    const random = this.#random;
    const [errno, failingCalls] = random.pick(EXHAUSTION_ERRORS);
    const begin = this.#fs.callCount + random.int(1, CALLS);
    const end = begin + random.pick([1, 25, Infinity]);
    let crashAt = this.#fs.callCount + random.int(1, 2 * CALLS);
    this.#fs.intercept = ({ number, kind }) => {
      // A crashed process makes no more calls.
      if (number >= crashAt) throw new PowerCut();
      // Crashes often follow the creation of a file, because the file is incomplete at that point.
      if (kind === 'create' && random.chance(0.2)) crashAt = number + random.int(1, 8);
      return number >= begin && number < end && failingCalls.includes(kind)
        ? { kind: 'error', errno }
        : undefined;
    };
    return random.chance(0.5);
  }

  #start(): void {
    const start = (): Solo =>
      new Solo({
        fs: this.#fs,
        openStore: this.#kind.openStore,
        segmentBytesMax: 100,
        snapshotEntries: 5,
      });
    try {
      this.#solo = start();
    } catch (error) {
      if (!(error instanceof StorageError && error.isResourceExhausted)) throw error;
      // The node reported the exhausted resource, and must start once that is available again.
      this.#fs.intercept = undefined;
      this.#solo = start();
    }
    const { raft, isAbstaining } = this.#solo.node.observe();
    const { term, vote, match } = this.#acknowledged;
    const isKept = raft.term > term || (raft.term === term && (vote === 0 || raft.vote === vote));
    if (!isKept || raft.last.index < match || isAbstaining)
      throw new Violation(
        `it promised ${JSON.stringify(this.#acknowledged)}, and begins with ${JSON.stringify(raft)}`,
      );
    this.#solo.completeHandshakes();
  }

  #runRandomAction(): void {
    const random = this.#random;
    const roll = random.ratio();
    if (this.#term === 0 || roll < 0.4) this.#elect();
    else if (roll < 0.5) this.#compact();
    else if (roll < 0.6) this.#sendSnapshot();
    else this.#append(random.pick([0, 0, 1, 3]));
    this.#turn(random.pick([1, 1, 250]));
  }

  #compact(): void {
    this.#solo?.ask({ kind: 'compact' });
    this.#turn(1);
  }

  /** Starts a new term, in which the other peer requests the node's vote. */
  #elect(): void {
    this.#turn(SILENCE_MS);
    this.#leader = 5 - this.#leader;
    this.#term += 1;
    this.#send({ kind: 'vote', pre: false, term: this.#term, last: this.#positionAt(this.#log.length) });
    this.#turn(1);
  }

  /** Replicates what the node lacks, with `count` new entries, and commits all, or all but the last. */
  #append(count: number): void {
    this.#grow(count);
    this.#commit = Math.max(this.#commit, this.#log.length - this.#random.int(0, 1));
    const prev = this.#positionAt(this.#known);
    const entries = this.#log.slice(prev.index, prev.index + 4);
    this.#send({ kind: 'append', term: this.#term, prev, entries, commit: this.#commit, round: 1 });
    this.#turn(1);
  }

  /** Appends `count` entries to the leader's log. */
  #grow(count: number): void {
    const { length } = this.#log;
    const added = createPutEntries(this.#term, length + 1, length + count);
    this.#log = [...this.#log, ...added];
  }

  /** Sends a snapshot, as a leader does that has compacted entries which the node lacks. */
  #sendSnapshot(): void {
    this.#grow(3);
    this.#commit = this.#log.length;
    const position = this.#positionAt(this.#commit);
    this.#solo?.deliver(this.#leader, snapshotPart(this.#term, position));
  }

  #positionAt(index: number): LogPosition {
    return { index, term: index === 0 ? 0 : at(this.#log, index - 1).term };
  }

  #send(body: MessageBody): void {
    this.#solo?.deliverRaft(this.#leader, body);
  }

  /** Runs one turn of the node, and records what it acknowledges. */
  #turn(afterMs: number): void {
    for (const { to, envelope } of this.#solo?.turn(afterMs) ?? []) this.#handleMessage(to, envelope);
    if (this.#solo?.node.mustRestart === true) return this.#start();
    if (this.#solo?.node.observe().storage === 'failed') throw new Violation('a shortage stops it for good');
  }

  #handleMessage(to: number, envelope: Envelope): void {
    if (envelope.kind !== 'raft') return;
    const { message } = envelope;
    const { term, vote, match } = this.#acknowledged;
    if (message.kind === 'voteReply' && message.granted && !message.pre) {
      if (message.term < term || (message.term === term && vote !== 0 && vote !== to))
        throw new Violation(`it votes for n${to} in term ${message.term}, after n${vote} in term ${term}`);
      this.#acknowledged = { term: message.term, vote: to, match };
    } else if (message.kind === 'appendReply') {
      this.#known = message.match;
      this.#acknowledged = {
        term: message.term,
        vote: message.term > term ? 0 : vote,
        match: Math.max(match, message.match),
      };
    } else if (message.kind === 'appendReject')
      this.#known = Math.min(message.hint.index, message.rejected - 1);
  }
}
