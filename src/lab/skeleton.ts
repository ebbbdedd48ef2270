/** The files that `oxide-kv lab init` writes. The skeletons of Python and Go are beside their adapters. */

import { readFileSync } from 'node:fs';
import { getAdapterPath } from './adapters/compile.ts';
import { type Language, spell } from './languages.ts';

/**
 * A node that does nothing yet. It imports nothing, so that it needs no installed package, and it lists the lab's
 * conventions.
 */
export const SKELETON: string = `// Your Raft node. Keep Figure 2 of the paper beside you: https://raft.github.io/raft.pdf
// "oxide-kv lab" checks this file whenever you save it, in four stages:
//   1 election   2 replication   3 commit and apply   4 crash and restart
//
// The conventions of the lab
// * The default export is a class with the constructor and the three methods below. The lab makes
//   an object for each node of a cluster of 3 to 5. Nodes share no variables.
// * After every call, the lab reads role, currentTerm, votedFor, log, commitIndex and matchIndex.
//   Keep their names and meanings, and keep them public (a getter will do, a #field will not).
//   The roles are the three strings below. Add any other fields, methods, messages and timers.
// * An entry is { term, command }. log[0] is a placeholder, so that the first entry is log[1], as
//   in the paper. To count from 0 instead, start with an empty log and a commitIndex of -1.
// * Every method call is synchronous. There is no async, await or Promise, and no loop can
//   wait: a reply is a message of its own, which arrives in a later call of onMessage.
// * Time comes only from io.setTimer, not from setTimeout or Date. Randomness comes from io.random.
// * A node sends only to io.peers, never to itself. One call may use io at most 2000 times.
// * Messages and saved state are copied as JSON, so they cannot hold a Map, a Set or a function.
// * A message may be lost, late, reordered or repeated. Without faults, it arrives after 5 ms.
//   Election timeouts of 150 to 300 ms and a heartbeat every 50 ms work well. Without faults, a majority
//   must elect a stable leader, and all running nodes must get and apply its commands, old and new.
// * Two commands may have the same text. Anything may happen between io.setTimer and onTimer.
// * In stage 4, a node may crash at any time, even right after io.send or io.persist. It loses its
//   fields and timers, and its state machine is empty again. Only what it last persisted survives.
// * The output of console.log appears in the report, at the step that printed it.
// * You may import your own files by relative paths, JSON included, but no packages.

/** The node's only interface to the network, timers, storage and its state machine. */
export interface Io {
  /** The id of this node. Ids begin at 1. */
  readonly id: number;
  /** The ids of the other nodes. */
  readonly peers: readonly number[];
  send(to: number, message: Message): void;
  /** Calls onTimer(name) once, after a delay. It replaces a running timer of the same name. */
  setTimer(name: string, delayMs: number): void;
  clearTimer(name: string): void;
  /** Returns a number from 0 up to, but not including, 1. */
  random(): number;
  /** Writes to stable storage at once, and replaces all that was written before. */
  persist(state: Saved): void;
  /** Applies a committed command. Call it once per command, in log order. null is ignored. */
  apply(command: string | null): void;
}

/** A null command is a no-op entry, which you may use but do not need. */
export interface Entry {
  term: number;
  command: string | null;
}

/** "Persistent state on all servers" */
export interface Saved {
  currentTerm: number;
  votedFor: number | null;
  log: Entry[];
}

/** Figure 2's candidateId and leaderId are the "from" of onMessage. */
export type Message = RequestVote | RequestVoteReply | AppendEntries | AppendEntriesReply;

export interface RequestVote {
  type: 'RequestVote';
  term: number;
  lastLogIndex: number;
  lastLogTerm: number;
}

export interface RequestVoteReply {
  type: 'RequestVoteReply';
  term: number;
  voteGranted: boolean;
}

export interface AppendEntries {
  type: 'AppendEntries';
  term: number;
  prevLogIndex: number;
  prevLogTerm: number;
  entries: Entry[];
  leaderCommit: number;
}

export interface AppendEntriesReply {
  type: 'AppendEntriesReply';
  term: number;
  success: boolean;
  /**
   * On success, the last index that the request proved to match the leader's log. Figure 2 has no
   * such field, because it assumes that the leader knows which request a reply belongs to.
   */
  matchIndex: number;
}

export default class Raft {
  readonly io: Io;
  role: 'follower' | 'candidate' | 'leader' = 'follower';

  // Persistent state on all servers
  currentTerm = 0;
  votedFor: number | null = null;
  log: Entry[] = [{ term: 0, command: null }];

  // Volatile state on all servers
  commitIndex = 0;
  lastApplied = 0;

  // Volatile state on leaders, by the id of the peer
  nextIndex: Record<number, number> = {};
  matchIndex: Record<number, number> = {};

  /** Runs at the first start, where "saved" is undefined, and again after every crash. */
  constructor(io: Io, saved?: Saved) {
    this.io = io;
    // Stage 1: start the election timer.
    // Stage 4: restore the persistent state from "saved" (see "State" in Figure 2).
  }

  onTimer(name: string): void {
    // Stage 1: "Rules for Servers": Followers, Candidates, and the first rule of Leaders.
  }

  onMessage(from: number, message: Message): void {
    // Stage 1: "All Servers", "RequestVote RPC", "Candidates", and heartbeats.
    // Stage 2: "AppendEntries RPC", and the third rule of Leaders.
    // Stage 3: leaderCommit, the last rule of Leaders, and the first rule of All Servers.
  }

  /** Handles a client's command. The lab calls it only on a node whose role is 'leader'. */
  onCommand(command: string): void {
    // Stage 2: the second rule of Leaders.
  }
}
`;

/** With these files beside the skeleton, an editor accepts what the lab runs, and needs no installed package. */
export const EDITOR_FILES: Readonly<Record<string, string>> = {
  'tsconfig.json': `// These settings are for your editor. The lab does not read them, and checks no types.
{
  "compilerOptions": {
    "target": "esnext",
    "module": "preserve",
    "moduleDetection": "force",
    // "webworker" declares console and structuredClone.
    "lib": ["esnext", "webworker"],
    "types": [],
    "strict": true,
    "allowJs": true,
    "allowImportingTsExtensions": true,
    "noEmit": true
  },
  "include": ["*"]
}
`,
  'lab-env.d.ts': `// Tells your editor which parts of Node.js a node can use in the lab.

interface ImportMeta {
  /** It is false in the lab, and true if you run this file with Node.js. */
  main: boolean;
  filename: string;
  dirname: string;
}

/** process.env is empty in the lab. */
declare var process: { env: Record<string, string | undefined> };

/** The usual parts of Buffer. For all of them, install @types/node, name it in tsconfig.json, and delete this file. */
interface Buffer extends Uint8Array {
  toString(encoding?: string): string;
}
declare var Buffer: {
  from(data: string | ArrayLike<number>, encoding?: string): Buffer;
  alloc(size: number): Buffer;
  concat(parts: readonly Uint8Array[]): Buffer;
  byteLength(text: string): number;
};
`,
};

export function readSkeleton(language: Language): string {
  if (language === 'typescript') return SKELETON;
  return readFileSync(getAdapterPath(language === 'go' ? 'go/student/raft.go' : 'python/raft.py'), 'utf8');
}

/** What a student adds for each optional stage. */
const SIGNATURES: Readonly<Record<Language, { readonly snapshots: string; readonly reads: string }>> = {
  typescript: {
    snapshots: `
  onSnapshot(index: number, data: string): void   // add this method to your class
  snapshotIndex = 0;                              // and this public field
  restore(data: string): void;                    // add this to the interface Io`,
    reads: `
  onRead(id: number): void                        // add this method to your class
  answer(id: number): void;                       // add this to the interface Io`,
  },
  python: {
    snapshots: `
  def on_snapshot(self, index: int, data: str):   # add this method to your class
  self.snapshot_index = 0                         # and this attribute
  def restore(self, data: str) -> None: ...       # add this to the class Io`,
    reads: `
  def on_read(self, id: int):                     # add this method to your class
  def answer(self, id: int) -> None: ...          # add this to the class Io`,
  },
  go: {
    snapshots: `
  func (r *Raft) OnSnapshot(index int, data string)   // add this method
  snapshotIndex int                                   // and this field of Raft
  Restore(data string)                                // add this to the interface IO`,
    reads: `
  func (r *Raft) OnRead(id int)                       // add this method
  Answer(id int)                                      // add this to the interface IO`,
  },
};

/** Returns what `oxide-kv lab conventions` prints. The skeleton leaves it out, so that a beginner does not meet it. */
export function formatOptionalConventions(language: Language): string {
  const { snapshots, reads } = SIGNATURES[language];
  return spell(OPTIONAL_CONVENTIONS, language).replace('SNAPSHOTS', snapshots).replace('READS', reads);
}

const OPTIONAL_CONVENTIONS = `Stages 5 and 6 are optional. Each runs only if your class has its method, and either can be
done without the other. All earlier conventions and properties still hold, under crashes too.

Stage 5, snapshots (§7, Figures 12 and 13)
SNAPSHOTS

* onSnapshot offers the state of the node's state machine after the entry at index. The node may
  then discard its log up to that entry. Any node may get an offer, in any role. The index may be
  behind lastApplied, and even behind the snapshot that the node already has. data is opaque.
* snapshotIndex is the last index that the snapshot covers. log[0] stands for that entry and has
  its term, so log[1] is the entry at snapshotIndex + 1. All other indexes, such as commitIndex
  and matchIndex, still count from the beginning of the whole log.
* If your log has no placeholder, it holds only the entries after snapshotIndex. If you count from
  0, so does onSnapshot, and snapshotIndex starts at -1. If there is a field snapshotTerm, the lab
  reads the term of the last covered entry there, and not in log[0].
* io.restore(data) replaces the state machine with a snapshot. The next command to apply is the
  first one after that snapshot. After a crash, the state machine is empty, and your constructor
  may restore it.
* Never restore fewer commands than the state machine holds at that moment. Equally many are fine.
  Figure 13 omits this check, but a snapshot may arrive after its receiver has applied more.
* A snapshot survives a crash only as a part of what you pass to io.persist.
* InstallSnapshot and its reply are messages of your own design. A snapshot travels in one
  message, so Figure 13's offset, done and steps 2 to 4 do not apply.

Stage 6, reads (§8)
READS

* The lab calls onRead only on a node whose role is 'leader'. Call io.answer(id), in that call or
  a later one, when the node's state machine may be read. The lab reads it at that very moment.
* The answer must cover every command that any node had applied when onRead was called.
* Without faults, every read must be answered, even right after an election, if no command
  follows, and while more reads arrive. A node that stops being the leader, or crashes, may drop
  its reads.
* A read adds no entry to the log. One no-op for each term, { term, command: null }, is fine.
* You may add fields to your messages, or add messages. Several reads may share them.
* Leases, which §8 also allows, cannot pass, because the nodes share no clock.`;
