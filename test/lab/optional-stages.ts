/** Correct and wrong nodes for the optional stages: 5, snapshots, and 6, reads. */

import { OPTIONAL_RULES, RULES } from '../../src/lab/diagnose/figure2.ts';
import type { FailureStep, Stage } from '../../src/lab/protocol.ts';
import { type Edit, type Fixture, STRICT_CHECK_QUORUM, createOutboxEdits } from './fixtures.ts';

export interface OptionalFixture extends Fixture {
  readonly stage: Stage;
}

export interface OptionalBug extends OptionalFixture {
  /** The report must name this rule, and its hint must match `hint`. */
  readonly rule: string;
  readonly hint: RegExp;
}

export interface MisplacedData extends OptionalFixture {
  /** The kind of step that the report must mark, if the run shows the mistake. `send` is a step that sends a snapshot. */
  readonly markedKind: FailureStep['input']['kind'] | 'send' | undefined;
  readonly hint: RegExp;
}

/** These edits add a no-op and ReadIndex. Each read starts a round of heartbeats, whose number the replies repeat. */
export const READS: readonly Edit[] = [
  [
    'onMessage(from: number, m: Message) {',
    `round = 0;
    echo = 0;
    rounds = [];
    reads = [];
    onRead(id) { this.reads.push({ id, round: ++this.round }); this.broadcast(); }
    isConfirmed(round) { return this.isMajority(1 + this.io.peers.filter((peer) => this.rounds[peer] >= round).length); }
    get hasOwnCommit() { return this.log[this.commitIndex - (this.snapshotIndex ?? 0)].term === this.currentTerm; }
    answerReads() {
      if (this.role !== 'leader' || !this.hasOwnCommit) return;
      while (this.reads.length > 0 && this.isConfirmed(this.reads[0].round)) this.io.answer(this.reads.shift().id);
    }
    onMessage(from: number, m: Message) {
      this.echo = m.term >= this.currentTerm ? (m.round ?? 0) : 0;`,
  ],
  ['.command); }', '.command); this.answerReads(); }'],
  [
    'this.matchIndex[peer] = 0; }',
    `this.matchIndex[peer] = 0; }
    this.rounds = [];
    this.reads = [];
    this.log.push({ term: this.currentTerm, command: null });
    this.save();`,
  ],
  ['leaderCommit: this.commitIndex,', 'leaderCommit: this.commitIndex, round: this.round,'],
  ['success, matchIndex }', 'success, matchIndex, round: this.echo }'],
  ['if (!m.success) {', 'this.rounds[from] = Math.max(this.rounds[from] ?? 0, m.round); if (!m.success) {'],
];

const START_OF_READ = 'this.reads.push({ id, round: ++this.round }); this.broadcast();';

/** With these edits, the reads that arrive during a round wait for the next one, and share it. */
const BATCHED_READS: readonly Edit[] = [
  ...READS,
  [START_OF_READ, 'this.reads.push({ id, round: this.round + 1 }); if (this.reads.length === 1) this.startRound();'],
  ['answerReads() {', 'startRound() { this.round += 1; this.broadcast(); } answerReads() {'],
  ['this.reads.shift().id);', 'this.reads.shift().id); if (this.reads[0]?.round > this.round) this.startRound();'],
];

/** These edits add snapshots to the solution that counts from 0, and has no placeholder. */
const ZERO_BASED_SNAPSHOTS: readonly Edit[] = [
  ['seq = 0;', "seq = 0; snapshotIndex = -1; snapshotTerm = 0; data = '';"],
  [
    'if (saved) Object.assign(this, saved);',
    'Object.assign(this, saved); io.restore(this.data); this.commitIndex = this.lastApplied = this.snapshotIndex;',
  ],
  [
    'log: this.log });',
    'log: this.log, snapshotIndex: this.snapshotIndex, snapshotTerm: this.snapshotTerm, data: this.data });',
  ],
  [
    'return i < 0 ? 0 : this.log[i]?.term; }',
    `return i === this.snapshotIndex ? this.snapshotTerm : this.log[i - this.base]?.term; }
    get base() { return this.snapshotIndex + 1; }
    get last() { return this.snapshotIndex + this.log.length; }
    onSnapshot(index, data, term = this.termAt(index)) {
      if (index <= this.snapshotIndex) return;
      this.log = this.termAt(index) === term ? this.log.slice(index + 1 - this.base) : [];
      Object.assign(this, { snapshotIndex: index, snapshotTerm: term, data });
      this.save();
    }`,
  ],
  [
    'lastLogIndex: this.log.length - 1, lastLogTerm: this.termAt(this.log.length - 1),',
    'lastLogIndex: this.last, lastLogTerm: this.termAt(this.last),',
  ],
  [
    'const prev = this.nextIndex.get(p)! - 1, entries = this.log.slice(prev + 1),',
    `const isBehind = this.nextIndex.get(p) < this.base,
      prev = isBehind ? this.snapshotIndex : this.nextIndex.get(p) - 1,
      entries = isBehind ? [] : this.log.slice(prev + 1 - this.base),`,
  ],
  ["type: 'AppendEntries', id,", "type: 'AppendEntries', id, data: isBehind ? this.data : undefined,"],
  ['this.log[++this.lastApplied]', 'this.log[++this.lastApplied - this.base]'],
  ['const i = this.log.length - 1,', 'const i = this.last,'],
  ['this.nextIndex.set(p, this.log.length);', 'this.nextIndex.set(p, this.last + 1);'],
  [
    'if (this.termAt(m.prevLogIndex) !== m.prevLogTerm)',
    `if (m.data !== undefined && m.prevLogIndex > this.commitIndex) {
      this.onSnapshot(m.prevLogIndex, m.data, m.prevLogTerm);
      this.io.restore(m.data);
      this.commitIndex = this.lastApplied = m.prevLogIndex;
    }
    if (m.prevLogIndex >= this.base && this.termAt(m.prevLogIndex) !== m.prevLogTerm)`,
  ],
  [
    'if (this.termAt(i) !== e.term) { this.log.length = i;',
    'if (i >= this.base && this.termAt(i) !== e.term) { this.log.length = i - this.base;',
  ],
  ['[this.log.length - 1, ...', '[this.last, ...'],
  ['this.log[n].term', 'this.termAt(n)'],
];

export const COMPLETE_SOLUTION: Fixture = { name: 'both stages', file: 'snapshots.ts', edits: BATCHED_READS };

export const OPTIONAL_SOLUTIONS: readonly OptionalFixture[] = [
  { name: 'snapshots', stage: 5, file: 'snapshots.ts' },
  { name: 'snapshots, counted from 0', stage: 5, file: 'zero-based.ts', edits: ZERO_BASED_SNAPSHOTS },
  { name: 'snapshots from an outbox', stage: 5, file: 'snapshots.ts', edits: createOutboxEdits(10) },
  {
    // A snapshot covers only committed entries, which a majority has persisted already. A follower that loses it is
    // merely behind again, and its next write contains it.
    name: 'installed snapshot not persisted',
    stage: 5,
    file: 'snapshots.ts',
    edits: [['this.save(); this.io.restore(m.data);', 'this.io.restore(m.data);']],
  },
  {
    name: 'restores as many commands as it holds',
    stage: 5,
    file: 'snapshots.ts',
    edits: [['m.lastIndex > this.commitIndex', 'm.lastIndex >= this.commitIndex']],
  },
  { name: 'reads', stage: 6, edits: READS },
  { name: 'batched reads with check-quorum', stage: 6, edits: [...BATCHED_READS, ...STRICT_CHECK_QUORUM] },
];

function createSnapshotBug(name: string, rule: string, hint: RegExp, ...edits: readonly Edit[]): OptionalBug {
  return { name, stage: 5, file: 'snapshots.ts', edits, rule, hint };
}

function createReadBug(name: string, rule: string, hint: RegExp, ...edits: readonly Edit[]): OptionalBug {
  return { name, stage: 6, edits: [...READS, ...edits], rule, hint };
}

const END_OF_INSTALL = 'this.commitIndex = this.lastApplied = m.lastIndex;';

const SNAPSHOT_REPLY = 'this.reply(from, true, m.lastIndex);';
const START_OF_INSTALL = "MessageOfType<'InstallSnapshot'>) {";

/** These edits give InstallSnapshot a reply of its own, which the leader handles with `statement`. */
function createSnapshotReplyEdits(statement: string): readonly Edit[] {
  return [
    [SNAPSHOT_REPLY, "this.io.send(from, { type: 'Installed', term: this.currentTerm, index: m.lastIndex });"],
    [
      "if (m.type === 'InstallSnapshot')",
      `const credit = (matchIndex, round = 0) => this.onAppendEntriesReply(from, { ...m, success: true, matchIndex, round });
      if (m.type === 'Installed') ${statement};
      if (m.type === 'InstallSnapshot')`,
    ],
  ];
}

function createMisplacedData(
  name: string,
  markedKind: MisplacedData['markedKind'],
  hint: RegExp,
  ...edits: readonly Edit[]
): MisplacedData {
  return { name, stage: 5, file: 'snapshots.ts', edits, markedKind, hint };
}

const START_OF_OFFER = 'onSnapshot(index: number, data: string) {';
const START_OF_CONSTRUCTOR = 'Object.assign(this, saved);';
const STAGE_4_FIELDS = 'currentTerm: this.currentTerm, votedFor: this.votedFor, log: this.log';
const LOW_OFFER: Edit = [START_OF_OFFER, `${START_OF_OFFER} index -= 1;`];

/** This edit makes the node persist `fields` when it gets a command, and not call `save`. */
function createCommandWriteEdit(fields: string): Edit {
  return ['command }); this.save();', `command }); this.io.persist({ ${fields} });`];
}

const EMPTY_LATER_WRITE = createCommandWriteEdit(
  `${STAGE_4_FIELDS}, snapshotIndex: this.snapshotIndex, snapshotData: ''`,
);

/** With these edits, neither writes nor messages show the data, which is correct. */
const ENCODED_DATA: readonly Edit[] = [
  ['this.snapshotData = data;', 'this.snapshotData = btoa(data);'],
  ['io.restore(this.snapshotData)', 'io.restore(atob(this.snapshotData))'],
  ['io.restore(m.data)', 'io.restore(atob(m.data))'],
];

/** With these edits, the node keeps the last entry that its data covers, and knows that. That is correct too. */
const TRAILING_ENTRY: readonly Edit[] = [
  LOW_OFFER,
  [
    'this.lastApplied = this.snapshotIndex;',
    'this.snapshotIndex; this.lastApplied = this.snapshotIndex && this.snapshotIndex + 1;',
  ],
  [END_OF_INSTALL, 'this.commitIndex = m.lastIndex; this.lastApplied = m.lastIndex + 1;'],
];

/** These nodes lose the data of a snapshot, or part it from its index. The violation comes later, often elsewhere. */
export const MISPLACED_DATA: readonly MisplacedData[] = [
  createMisplacedData(
    'later write with empty data',
    'command',
    /"snapshotData":"".* lacks the data/,
    EMPTY_LATER_WRITE,
  ),
  createMisplacedData(
    'later write without encoded data',
    'command',
    /lacks the data/,
    EMPTY_LATER_WRITE,
    ...ENCODED_DATA,
  ),
  createMisplacedData(
    'later write with empty data, and the first index persisted',
    'command',
    /That lacks the data of/,
    ['snapshotIndex: this.snapshotIndex,', 'firstIndex: this.snapshotIndex + 1,'],
    [START_OF_CONSTRUCTOR, `${START_OF_CONSTRUCTOR} this.snapshotIndex = (this.firstIndex ?? 1) - 1;`],
    createCommandWriteEdit(`${STAGE_4_FIELDS}, firstIndex: this.snapshotIndex + 1, snapshotData: ''`),
  ),
  createMisplacedData(
    'install not persisted, and no retry below matchIndex',
    'message',
    /sent messages with log .* but restarted/,
    ['this.snapshotData = m.data; this.save();', 'this.snapshotData = m.data;'],
    ['Math.max(1, this.nextIndex[from] - 1)', 'Math.max(this.matchIndex[from] + 1, this.nextIndex[from] - 1)'],
  ),
  createMisplacedData('later write without data, so no restore', 'command', /lacks the data/, EMPTY_LATER_WRITE, [
    'if (this.snapshotIndex > 0)',
    'if (this.snapshotData)',
  ]),
  createMisplacedData(
    'later write from stage 4',
    'command',
    /lacks the index and the data/,
    createCommandWriteEdit(STAGE_4_FIELDS),
  ),
  createMisplacedData('all writes from stage 4', 'snapshot', /lacks the index and the data/, [
    'snapshotIndex: this.snapshotIndex, snapshotData: this.snapshotData,',
    '',
  ]),
  createMisplacedData('data written after the index', 'snapshot', /between two writes/, [
    'this.snapshotData = data;',
    'this.save(); this.snapshotData = data;',
  ]),
  createMisplacedData('constructor ignores the data', 'restart', /restarts from .*state after.* but passes ""/, [
    START_OF_CONSTRUCTOR,
    `${START_OF_CONSTRUCTOR} this.snapshotData = '';`,
  ]),
  createMisplacedData('constructor does not keep the data', undefined, /restarted/, [
    'io.restore(this.snapshotData);',
    "io.restore(this.snapshotData); this.snapshotData = '';",
  ]),
  createMisplacedData('constructor resets the placeholder', undefined, /constructor .* restarts with .*term 0/, [
    START_OF_CONSTRUCTOR,
    `${START_OF_CONSTRUCTOR} this.log[0] = { term: 0, command: null };`,
  ]),
  createMisplacedData('constructor compacts the log again', undefined, /The constructor of .* restarts with/, [
    START_OF_CONSTRUCTOR,
    `${START_OF_CONSTRUCTOR} this.log.splice(1, this.snapshotIndex);`,
  ]),
  createMisplacedData('install in a new term written without data', 'message', /That lacks the data of/, [
    'this.snapshotData = m.data;',
    '',
  ]),
  createMisplacedData('message without data', 'send', /sends its snapshot .* without/, [
    'data: this.snapshotData,',
    '',
  ]),
  createMisplacedData('message with too high an index', 'send', /stores that under index/, [
    'lastIndex: this.snapshotIndex, lastTerm: this.log[0].term,',
    'lastIndex: this.commitIndex, lastTerm: this.at(this.commitIndex).term,',
  ]),
  createMisplacedData('offer stored under too low an index', 'snapshot', /is offered/, LOW_OFFER),
  createMisplacedData(
    'encoded offer stored under too low an index',
    'snapshot',
    /is offered/,
    LOW_OFFER,
    ...ENCODED_DATA,
  ),
  {
    ...createMisplacedData('too low an index, counted from 0', 'snapshot', /is offered/, ...ZERO_BASED_SNAPSHOTS, [
      'onSnapshot(index, data, term = this.termAt(index)) {',
      'onSnapshot(index, data, term) { if (term === undefined) term = this.termAt(--index);',
    ]),
    file: 'zero-based.ts',
  },
  createMisplacedData('data of a late offer kept', 'snapshot', /gets the older/, [
    START_OF_OFFER,
    `${START_OF_OFFER} this.snapshotData = data;`,
  ]),
  createMisplacedData(
    'kept entry, and install without restore',
    'message',
    /does not call io.restore/,
    ...TRAILING_ENTRY,
    ['this.io.restore(m.data);', ''],
  ),
];

/** Random runs rarely find these mistakes, so the scripts must. */
export const SCRIPTED_BUGS: readonly OptionalBug[] = [
  createSnapshotBug('late snapshot restored over later commands', OPTIONAL_RULES.lateSnapshot, /Figure 13 omits/, [
    'm.lastIndex > this.commitIndex',
    'm.lastIndex > this.snapshotIndex',
  ]),
  createSnapshotBug('repeated snapshot restored', OPTIONAL_RULES.lateSnapshot, /Figure 13 omits/, [
    SNAPSHOT_REPLY,
    `if (m.lastIndex === this.snapshotIndex) this.io.restore(m.data); ${SNAPSHOT_REPLY}`,
  ]),
  createSnapshotBug('snapshot within a stale tail ignored', OPTIONAL_RULES.snapshotResponse, /again and again/, [
    'const isKnown = this.at(m.lastIndex)?.term === m.lastTerm;',
    'const isKnown = this.at(m.lastIndex)?.term === m.lastTerm; if (!isKnown && m.lastIndex < this.lastIndex) return;',
  ]),
  createSnapshotBug(
    'newest snapshot credited',
    RULES.replicate,
    /raises its matchIndex.* only up to index \d+\.$/,
    ...createSnapshotReplyEdits('credit(this.snapshotIndex)'),
  ),
  createSnapshotBug(
    'snapshot of an earlier term acknowledged',
    RULES.staleMessage,
    /request of an earlier term/,
    ...createSnapshotReplyEdits('credit(m.index)'),
    [
      START_OF_INSTALL,
      `${START_OF_INSTALL}
    if (m.term < this.currentTerm) return this.io.send(from, { type: 'Installed', term: this.currentTerm, index: m.lastIndex });`,
    ],
  ),
  createReadBug('commit of the no-op confirms a read', OPTIONAL_RULES.deposedLeaderRead, /before the read began/, [
    '{ id, round: ++this.round }',
    '{ id, round: this.hasOwnCommit ? ++this.round : 0 }',
  ]),
  createReadBug(
    'rejection repeats a round from before a crash',
    OPTIONAL_RULES.deposedLeaderRead,
    /before the read began/,
    ['m.term >= this.currentTerm ? (m.round ?? 0) : 0', 'm.round ?? 0'],
  ),
  {
    ...createReadBug(
      'reply to a snapshot confirms a read',
      OPTIONAL_RULES.deposedLeaderRead,
      /was sent before the read began/,
      ...createSnapshotReplyEdits('credit(m.index, this.round)'),
    ),
    file: 'snapshots.ts',
  },
];

export const OPTIONAL_BUGS: readonly OptionalBug[] = [
  ...SCRIPTED_BUGS,
  createSnapshotBug('every snapshot installed', OPTIONAL_RULES.lateSnapshot, /Figure 13 omits|was the later one/, [
    'if (m.lastIndex > this.commitIndex) {',
    '{',
  ]),
  createSnapshotBug('old snapshot installed', OPTIONAL_RULES.olderSnapshot, /own snapshot was the later one/, [
    'm.lastIndex > this.commitIndex',
    'm.lastIndex > this.commitIndex || m.lastIndex < this.snapshotIndex',
  ]),
  createSnapshotBug('matching suffix discarded', OPTIONAL_RULES.matchingSuffix, /nothing in the snapshot conflicts/, [
    'this.at(m.lastIndex)?.term === m.lastTerm',
    'false',
  ]),
  createSnapshotBug('conflicting suffix kept', OPTIONAL_RULES.conflictingSuffix, /what followed it is still there/, [
    '[{ term: m.lastTerm, command: null }]',
    '[{ term: m.lastTerm, command: null }, ...this.log.slice(m.lastIndex - this.snapshotIndex + 1)]',
  ]),
  createSnapshotBug(
    'restart without restore',
    OPTIONAL_RULES.restore,
    /restarts with a snapshot, and does not call io.restore/,
    ['if (this.snapshotIndex > 0) io.restore(this.snapshotData);', ''],
  ),
  createSnapshotBug(
    'install without restore',
    OPTIONAL_RULES.restore,
    /installs a snapshot, and does not call io.restore/,
    ['this.io.restore(m.data);', ''],
  ),
  createSnapshotBug('lastApplied is 0 after a restart', OPTIONAL_RULES.restore, /restart.* commitIndex 0/, [
    'this.commitIndex = this.lastApplied = this.snapshotIndex;',
    '',
  ]),
  createSnapshotBug('lastApplied kept at an install', OPTIONAL_RULES.restore, /restores "state after/, [
    END_OF_INSTALL,
    'this.commitIndex = m.lastIndex;',
  ]),
  createSnapshotBug(
    'follower does not keep the data',
    OPTIONAL_RULES.persistSnapshot,
    /"snapshotData":"".*without the data/,
    ['this.snapshotData = m.data;', ''],
  ),
  createSnapshotBug('data not persisted', OPTIONAL_RULES.persistSnapshot, /restarts without the data/, [
    'snapshotData: this.snapshotData,',
    '',
  ]),
  createSnapshotBug('snapshotIndex not persisted', OPTIONAL_RULES.persistSnapshot, /fails to restart from/, [
    'snapshotIndex: this.snapshotIndex,',
    '',
  ]),
  createSnapshotBug(
    'snapshot sent with the current term',
    OPTIONAL_RULES.snapshotArguments,
    /term of the last included entry/,
    ['lastTerm: this.log[0].term', 'lastTerm: this.currentTerm'],
  ),
  createSnapshotBug('votes by the length of the array', OPTIONAL_RULES.indexes, /less up-to-date/, [
    'm.lastLogIndex >= this.lastIndex',
    'm.lastLogIndex >= this.log.length - 1',
  ]),
  createSnapshotBug('late offer taken', OPTIONAL_RULES.offer, /already covered that index/, [
    'if (index <= this.snapshotIndex) return;',
    '',
  ]),
  createSnapshotBug(
    'request that begins within the snapshot rejected',
    OPTIONAL_RULES.coveredEntries,
    /rejects the request/,
    ['m.prevLogIndex >= this.snapshotIndex &&', ''],
  ),
  createSnapshotBug(
    'entry within the snapshot spliced into the log',
    OPTIONAL_RULES.coveredEntries,
    /prevLogIndex \d+. Its log goes/,
    ['index > this.snapshotIndex &&', ''],
  ),
  createSnapshotBug('cuts at lastApplied', OPTIONAL_RULES.offer, /does not cover all that it has discarded/, [
    'if (index <= this.snapshotIndex) return;',
    'if (index <= this.snapshotIndex) return; index = this.lastApplied;',
  ]),
  createSnapshotBug(
    'reply claims the whole log',
    OPTIONAL_RULES.snapshotResponse,
    /responds with matchIndex.*was a snapshot/,
    ['true, m.lastIndex)', 'true, this.lastIndex)'],
  ),
  createSnapshotBug('no reply to an old snapshot', OPTIONAL_RULES.snapshotResponse, /sends no response/, [
    `${END_OF_INSTALL} }`,
    `${END_OF_INSTALL} } else return;`,
  ]),
  createSnapshotBug('snapshot sent one index too late', OPTIONAL_RULES.sendSnapshot, /a follower may still need/, [
    'if (prevLogIndex < this.snapshotIndex)',
    'if (prevLogIndex + 1 < this.snapshotIndex)',
  ]),
  createSnapshotBug('snapshot and log in two writes', OPTIONAL_RULES.persistSnapshot, /between two writes/, [
    'this.log = this.log.slice(index - this.snapshotIndex); this.snapshotIndex = index; this.snapshotData = data;',
    'const log = this.log.slice(index - this.snapshotIndex); this.snapshotIndex = index; this.snapshotData = data; this.save(); this.log = log;',
  ]),
  createSnapshotBug('conflict judged by the length of the log', OPTIONAL_RULES.conflictingSuffix, /takes its own/, [
    'this.at(m.lastIndex)?.term === m.lastTerm',
    'm.lastIndex <= this.lastIndex',
  ]),
  createSnapshotBug(
    'campaigns with the length of the array',
    OPTIONAL_RULES.indexes,
    /requests votes with lastLogIndex/,
    ['lastLogIndex, lastLogTerm }', 'lastLogIndex: this.log.length - 1, lastLogTerm }'],
  ),
  createSnapshotBug('later term of a snapshot ignored', RULES.higherTerm, /stays in term/, [
    '(m.term > this.currentTerm)',
    "(m.term > this.currentTerm && m.type !== 'InstallSnapshot')",
  ]),
  createSnapshotBug('earlier term of a snapshot adopted', OPTIONAL_RULES.staleSnapshot, /lowers its term/, [
    '(m.term > this.currentTerm)',
    "(m.term > this.currentTerm || (m.type === 'InstallSnapshot' && m.term < this.currentTerm))",
  ]),
  createSnapshotBug('last included term adopted', RULES.higherTerm, /lowers its term/, [
    END_OF_INSTALL,
    `${END_OF_INSTALL} if (this.votedFor !== null) this.currentTerm = m.lastTerm;`,
  ]),
  createReadBug('answers at once', OPTIONAL_RULES.deposedLeaderRead, /heard from no other node/, [
    START_OF_READ,
    `if (this.hasOwnCommit) return this.io.answer(id); ${START_OF_READ}`,
  ]),
  createReadBug(
    'does not wait for an entry of its term',
    OPTIONAL_RULES.newLeaderRead,
    /committed no entry of that term/,
    ['|| !this.hasOwnCommit', ''],
  ),
  createReadBug(
    'reply to an earlier request counted',
    OPTIONAL_RULES.deposedLeaderRead,
    /was sent before the read began/,
    ['Math.max(this.rounds[from] ?? 0, m.round)', 'this.round'],
  ),
  createReadBug('read joins the running round', OPTIONAL_RULES.deposedLeaderRead, /was sent before the read began/, [
    'round: ++this.round',
    'round: this.reads.length > 0 ? this.round : ++this.round',
  ]),
  createReadBug('one reply is enough', OPTIONAL_RULES.deposedLeaderRead, /are from n\d, in a cluster of 5/, [
    'this.isMajority(1 + this.io.peers.filter((peer) => this.rounds[peer] >= round).length)',
    'this.io.peers.some((peer) => this.rounds[peer] >= round)',
  ]),
  createReadBug(
    'reply of an earlier term counted',
    OPTIONAL_RULES.deposedLeaderRead,
    /was sent before the read began/,
    [
      "if (this.role !== 'leader' || m.term",
      "this.rounds[from] = Math.max(this.rounds[from] ?? 0, m.round); if (this.role !== 'leader' || m.term",
    ],
  ),
  createReadBug('answers before applying', OPTIONAL_RULES.readState, /has not applied/, [
    'while (this.lastApplied <',
    'this.answerReads(); while (this.lastApplied <',
  ]),
  createReadBug('early read dropped', OPTIONAL_RULES.newLeaderRead, /arrives before n\d has committed/, [
    'onRead(id) {',
    'onRead(id) { if (!this.hasOwnCommit) return;',
  ]),
  createReadBug('early read waits for the next one', OPTIONAL_RULES.newLeaderRead, /arrives before n\d has committed/, [
    'onRead(id) {',
    'onRead(id) { if (!this.hasOwnCommit) return void this.reads.push({ id, round: this.round + 1 });',
  ]),
  createReadBug('no no-op', OPTIONAL_RULES.newLeaderRead, /no command arrives/, [
    'this.log.push({ term: this.currentTerm, command: null });',
    '',
  ]),
  createReadBug('an entry for each read', OPTIONAL_RULES.readWithoutEntry, /although it got no command/, [
    'onRead(id) {',
    'onRead(id) { this.log.push({ term: this.currentTerm, command: null }); this.save();',
  ]),
  createReadBug('each read makes the earlier ones wait', OPTIONAL_RULES.deposedLeaderRead, /earlier ones still wait/, [
    'this.isConfirmed(this.reads[0].round)',
    'this.isConfirmed(this.round)',
  ]),
];
