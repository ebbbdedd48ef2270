/**
 * Typical mistakes, each expressed as edits to a correct solution. Many are from Jon Gjengset's "Students' Guide to
 * Raft". The edits apply to the reference solution, unless the bug's name begins with the name of another solution,
 * such as `ticking:`.
 */

import type { CodeError, Stage } from '../../src/lab/protocol.ts';
import {
  EMPTY_HEARTBEATS,
  type Edit,
  type Fixture,
  STRICT_CHECK_QUORUM,
  createBatchEdits,
  createOutboxEdits,
} from './fixtures.ts';

export interface Bug extends Fixture {
  /** The lab must find the bug in this stage, or in an earlier one. */
  readonly stage: Stage;
  /** The kind of code error that the report must show, if the bug is a programming error and not a Raft mistake. */
  readonly errorKind?: CodeError['kind'];
}

/** If `condition` holds, the follower cuts its log where the request begins, and then persists entry by entry. */
function createRewriteEdit(condition: string): Edit {
  return [
    'let index = m.prevLogIndex;',
    `let index = m.prevLogIndex;
    if (${condition}) {
      this.log.length = index + 1;
      this.save();
      for (const entry of m.entries) { this.log.push(entry); this.save(); }
    }`,
  ];
}

const RETRY_IN_ANY_ROLE: Edit = ["this.role !== 'leader' || m.term", 'm.term'];
const REFUSE_CONFLICT: Edit = [
  'index += 1;',
  'index += 1; if (this.log[index] && this.log[index].term !== entry.term) return this.reply(from, false, 0);',
];

const ELECTION_BUGS: readonly Bug[] = [
  { name: 'votes twice', stage: 1, edits: [['&& isFree ', '']] },
  { name: 'vote not reset in a new term', stage: 1, edits: [['this.votedFor = null;', '']] },
  {
    name: 'vote reset by each heartbeat',
    stage: 1,
    edits: [
      [
        "this.role = 'follower'; this.resetTimer();",
        "this.role = 'follower'; this.resetTimer(); this.votedFor = null;",
      ],
    ],
  },
  {
    name: 'repeated vote counted',
    stage: 1,
    edits: [['this.votes.add(from);', 'this.votes.add(-this.votes.size);']],
  },
  {
    name: 'vote of an old term counted',
    stage: 1,
    edits: [["'candidate' || m.term !== this.currentTerm", "'candidate'"]],
  },
  {
    name: 'votes kept from the last election',
    stage: 1,
    edits: [['this.votes = new Set([this.io.id]);', 'this.votes.add(this.io.id);']],
  },
  { name: 'majority too small', stage: 1, edits: [['count >', 'count >=']] },
  { name: 'majority too large', stage: 1, edits: [['+ 1) / 2', '+ 1) / 2 + 1']] },
  { name: 'fixed timeout', stage: 1, edits: [['150 + 150 * this.io.random()', '200']] },
  {
    name: 'heartbeat does not reset the election timer',
    stage: 1,
    edits: [["this.role = 'follower'; this.resetTimer();", "this.role = 'follower';"]],
  },
  {
    name: 'deposed leader does not start its election timer',
    stage: 2,
    edits: [["if (this.role === 'leader') this.resetTimer();", '']],
  },
  {
    name: 'longer log wins',
    stage: 3,
    edits: [
      [
        'm.lastLogTerm > lastTerm || (m.lastLogTerm === lastTerm && m.lastLogIndex >= this.lastIndex)',
        'm.lastLogIndex >= this.lastIndex',
      ],
    ],
  },
  { name: 'only the last term compared', stage: 3, edits: [[' && m.lastLogIndex >= this.lastIndex', '']] },
  {
    name: 'current term sent as lastLogTerm',
    stage: 3,
    edits: [['const lastLogTerm = this.log[lastLogIndex].term;', 'const lastLogTerm = this.currentTerm;']],
  },
  {
    name: 'ticking: votes twice',
    file: 'ticking.ts',
    stage: 1,
    edits: [[' && (this.votedFor ?? from) === from', '']],
  },
  {
    name: 'ticking: longer log wins',
    file: 'ticking.ts',
    stage: 3,
    edits: [['m.top - this.termAt(this.log.length) || ', '']],
  },
  {
    name: 'hurried: vote needs both a newer and a longer log',
    file: 'hurried.ts',
    stage: 2,
    edits: [
      [
        'm.lastLogTerm > last || (m.lastLogTerm === last && m.lastLogIndex >= this.log.length - 1)',
        'm.lastLogTerm >= last && m.lastLogIndex >= this.log.length - 1',
      ],
    ],
  },
  {
    name: 'callbacks: vote counted after the term has changed',
    file: 'callbacks.ts',
    stage: 1,
    edits: [['this.currentTerm !== term || !r.voteGranted', '!r.voteGranted']],
  },
];

/** Bugs in replication, commitment and applying. */
const LOG_BUGS: readonly Bug[] = [
  {
    name: 'follower accepts entries from a stale leader',
    stage: 3,
    edits: [['if (m.term < this.currentTerm) return this.reply(from, false, 0);', '']],
  },
  {
    name: 'always truncates',
    stage: 3,
    edits: [['let index = m.prevLogIndex;', 'let index = m.prevLogIndex; this.log.length = index + 1;']],
  },
  {
    name: 'overwrites a conflicting entry, but keeps the entries after it',
    stage: 2,
    edits: [['this.log.splice(index, Infinity, entry)', 'this.log[index] = entry']],
  },
  {
    name: 'heartbeat skips the consistency check',
    stage: 2,
    edits: [['if (this.log[m.prevLogIndex]?.term', 'if (m.entries.length > 0 && this.log[m.prevLogIndex]?.term']],
  },
  {
    name: 'consistency check ignores the term',
    stage: 2,
    edits: [['this.log[m.prevLogIndex]?.term !== m.prevLogTerm', 'm.prevLogIndex > this.lastIndex']],
  },
  {
    name: 'commits beyond the last new entry',
    stage: 3,
    edits: [...EMPTY_HEARTBEATS, ['Math.min(m.leaderCommit, index)', 'Math.min(m.leaderCommit, this.lastIndex)']],
  },
  {
    name: 'follower reports its last index as matchIndex',
    stage: 2,
    edits: [['this.reply(from, true, index);', 'this.reply(from, true, this.lastIndex);']],
  },
  {
    name: 'stale reply accepted',
    stage: 2,
    edits: [["'leader' || m.term !== this.currentTerm", "'leader'"]],
  },
  {
    name: 'matchIndex set to the last index of the leader when a reply arrives',
    stage: 2,
    edits: [['Math.max(this.matchIndex[from], m.matchIndex)', 'this.lastIndex']],
  },
  {
    name: 'matchIndex kept from an earlier term',
    stage: 2,
    edits: [['this.matchIndex[peer] = 0;', 'this.matchIndex[peer] ??= 0;']],
  },
  { name: 'Figure 8', stage: 3, edits: [[' && this.log[n].term === this.currentTerm', '']] },
  { name: 'Figure 8 behind a new command', stage: 3, edits: [['this.log[n].term', 'this.log[this.lastIndex].term']] },
  { name: 'deposed leader retries', stage: 3, edits: [RETRY_IN_ANY_ROLE] },
  { name: 'deposed leader retries, with an outbox', stage: 3, edits: [RETRY_IN_ANY_ROLE, ...createOutboxEdits(1)] },
  {
    name: 'deposed leader lets its heartbeat timer fire once more',
    stage: 3,
    edits: [
      ["if (this.role !== 'leader') return;", ''],
      ["this.io.setTimer('heartbeat', 50);", "if (this.role === 'leader') this.io.setTimer('heartbeat', 50);"],
    ],
  },
  {
    name: 'deposed leader sends a last heartbeat',
    stage: 3,
    edits: [
      [
        "if (this.role === 'leader') this.resetTimer();",
        "const wasLeader = this.role === 'leader'; this.resetTimer();",
      ],
      [
        'this.votedFor = null; this.save();',
        'this.votedFor = null; this.save(); if (wasLeader) this.io.peers.forEach((peer) => this.replicate(peer));',
      ],
    ],
  },
  { name: 'conflicting entry refused', stage: 2, edits: [REFUSE_CONFLICT] },
  {
    name: 'conflicting entry refused, with numbered requests',
    stage: 2,
    edits: [REFUSE_CONFLICT, ["type: 'AppendEntries',", "type: 'AppendEntries', id: (this.id = (this.id ?? 0) + 1),"]],
  },
  { name: 'conflicting entry refused, with an outbox', stage: 2, edits: [REFUSE_CONFLICT, ...createOutboxEdits(1)] },
  {
    name: 'long request refused',
    stage: 2,
    edits: [['let index =', 'if (m.entries.length > 40) return this.reply(from, false, 0); let index =']],
  },
  {
    name: 'entries beyond a batch of 32 counted as stored',
    stage: 2,
    edits: [
      [
        'this.log.slice(prevLogIndex + 1),',
        'this.log.slice(prevLogIndex + 1, prevLogIndex + 33), last: this.lastIndex,',
      ],
      ['this.reply(from, true, index)', 'this.reply(from, true, m.last)'],
    ],
  },
  {
    name: 'applies twice',
    stage: 3,
    edits: [
      [
        'while (this.lastApplied',
        'if (this.lastApplied > 0 && this.lastApplied < this.commitIndex) this.lastApplied--; while (this.lastApplied',
      ],
    ],
  },
  {
    name: 'ticking: Figure 8',
    file: 'ticking.ts',
    stage: 3,
    edits: [['this.termAt(n) === this.currentTerm &&', '']],
  },
  {
    name: 'batching: Figure 8',
    file: 'batching.ts',
    stage: 3,
    edits: [['if (this.log[median]?.term === this.currentTerm) ', '']],
  },
  {
    name: 'batching: matchIndex derived from nextIndex',
    file: 'batching.ts',
    stage: 3,
    edits: [['Math.max(peer.match, m.matchIndex)', 'peer.next - 1']],
  },
  {
    name: 'batching: stale reply accepted',
    file: 'batching.ts',
    stage: 3,
    edits: [['m.term < this.currentTerm', "m.term < this.currentTerm && m.type !== 'AppendEntriesReply'"]],
  },
  {
    name: 'hurried: matchIndex kept from an earlier term',
    file: 'hurried.ts',
    stage: 2,
    edits: [['this.matchIndex[p] = 0;', 'this.matchIndex[p] ??= 0;']],
  },
  {
    name: 'reducer: applies only the last committed entry',
    file: 'reducer.ts',
    stage: 3,
    edits: [
      [
        'log.slice(state.commitLength, next.commitLength)',
        'log.slice(state.commitLength, next.commitLength).slice(-1)',
      ],
    ],
  },
];

/** These bugs show only after a crash. */
const PERSISTENCE_BUGS: readonly Bug[] = [
  {
    name: 'vote not persisted',
    stage: 4,
    edits: [['this.votedFor = from; this.save();', 'this.votedFor = from;']],
  },
  { name: 'log not persisted', stage: 4, edits: [['if (m.entries.length > 0) this.save();', '']] },
  {
    name: 'replies, then persists',
    stage: 4,
    edits: [
      ['if (m.entries.length > 0) this.save();', ''],
      ['this.reply(from, true, index);', 'this.reply(from, true, index); this.save();'],
    ],
  },
  {
    name: 'hurried: own vote and new term not persisted',
    file: 'hurried.ts',
    stage: 4,
    edits: [
      ['new Set([this.io.id]); this.save();', 'new Set([this.io.id]);'],
      ['this.votedFor = null; this.save();', 'this.votedFor = null;'],
    ],
  },
  {
    name: 'zero-based: leader does not persist a command',
    file: 'zero-based.ts',
    stage: 4,
    edits: [['command }); this.save();', 'command });']],
  },
  {
    name: 'role objects: vote not restored',
    file: 'role-objects/raft.ts',
    stage: 4,
    edits: [['saved?.hardState.vote ?? null', 'null']],
  },
];

/** These bugs need a repeated command, a crash between two writes, a late timer, or the absence of a new command. */
const RARE_EVENT_BUGS: readonly Bug[] = [
  {
    name: 'lost entries are not sent again',
    stage: 2,
    edits: [
      ['replicate(peer: number) {', 'replicate(peer: number, hasEntries = true) {'],
      ['this.log.slice(prevLogIndex + 1)', 'hasEntries ? this.log.slice(prevLogIndex + 1) : []'],
      ['this.replicate(peer);', 'this.replicate(peer, false);'],
      ['this.save(); this.broadcast();', 'this.save(); for (const peer of this.io.peers) this.replicate(peer);'],
    ],
  },
  {
    name: 'heartbeats stop after a command',
    stage: 2,
    edits: [['this.save(); this.broadcast();', "this.save(); this.broadcast(); this.io.clearTimer('heartbeat');"]],
  },
  {
    name: 'each command postpones the heartbeat',
    stage: 2,
    edits: [['this.save(); this.broadcast();', "this.save(); this.io.setTimer('heartbeat', 20);"]],
  },
  {
    name: 'each command postpones the batch',
    stage: 2,
    edits: [...createBatchEdits("this.role === 'leader'"), ['push(command) === 1', 'push(command) > 0']],
  },
  {
    name: 'only an empty AppendEntries resets the election timer',
    stage: 2,
    edits: [["'follower'; this.resetTimer();", "'follower'; if (m.entries.length === 0) this.resetTimer();"]],
  },
  {
    name: 'commits only the end of its log',
    stage: 3,
    edits: [['let n = this.commitIndex + 1;', 'let n = this.lastIndex;']],
  },
  {
    name: 'follower does not store a repeated command',
    stage: 2,
    edits: [
      [
        'this.log[index]?.term !== entry.term',
        '!this.log.some((old) => old.term === entry.term && old.command === entry.command)',
      ],
    ],
  },
  {
    name: 'leader ignores a repeated command',
    stage: 2,
    edits: [
      ['(command: string) {', '(command: string) { if (this.log.some((old) => old.command === command)) return;'],
    ],
  },
  {
    name: 'entries compared by command',
    stage: 3,
    edits: [['this.log[index]?.term !== entry.term', 'this.log[index]?.command !== entry.command']],
  },
  {
    name: 'repeated command applied once',
    stage: 3,
    edits: [
      [
        'this.io.apply(this.log[++this.lastApplied].command);',
        'if (this.log[this.lastApplied].command !== this.log[++this.lastApplied].command) this.io.apply(this.log[this.lastApplied].command);',
      ],
    ],
  },
  { name: 'batch appended by a deposed leader', stage: 2, edits: createBatchEdits('true') },
  {
    name: 'batch holds only the last command',
    stage: 2,
    edits: [...createBatchEdits("this.role === 'leader'"), ['this.batch.splice(0)', 'this.batch.splice(0).slice(-1)']],
  },
  {
    name: 'vote cleared on disk before the term is raised',
    stage: 4,
    edits: [['this.currentTerm = term;', 'this.votedFor = null; this.save(); this.currentTerm = term;']],
  },
  {
    name: 'candidate clears its vote on disk before the term is raised',
    stage: 4,
    edits: [['this.currentTerm += 1;', 'this.votedFor = null; this.save(); this.currentTerm += 1;']],
  },
  {
    name: 'log cut on disk before it is written again',
    stage: 4,
    edits: [
      [
        'if (m.entries.length > 0) this.save();',
        `if (m.entries.length > 0) {
          const tail = this.log.splice(m.prevLogIndex + 1);
          this.save();
          this.log.push(...tail);
          this.save();
        }`,
      ],
    ],
  },
  {
    name: 'known entries cut and appended again, with a write for each change',
    stage: 4,
    edits: [createRewriteEdit('index + m.entries.length >= this.lastIndex')],
  },
  {
    name: 'known entries cut and appended again if new ones follow',
    stage: 4,
    edits: [createRewriteEdit('index + m.entries.length > this.lastIndex')],
  },
  {
    name: 'Figure 8 with a strict check-quorum',
    stage: 3,
    edits: [...STRICT_CHECK_QUORUM, [' && this.log[n].term === this.currentTerm', '']],
  },
];

/** These edits make the leader send at most `size` entries at once, and the follower commit up to the end of its log. */
function createFullBatchEdits(size: number): readonly Edit[] {
  return [
    ['this.log.slice(prevLogIndex + 1)', `this.log.slice(prevLogIndex + 1, prevLogIndex + 1 + ${size})`],
    ['Math.min(m.leaderCommit, index)', 'Math.min(m.leaderCommit, this.lastIndex)'],
  ];
}

/** Mistakes in a receiver step that show only in a rare situation. */
const RECEIVER_BUGS: readonly Bug[] = [
  {
    name: 'vote granted in the term of a stale request',
    stage: 1,
    edits: [
      ['m.term === this.currentTerm && isFree', 'isFree'],
      ['term: this.currentTerm, voteGranted', 'term: voteGranted ? m.term : this.currentTerm, voteGranted'],
    ],
  },
  {
    name: 'only the first entry of a request is compared',
    stage: 2,
    edits: [
      [
        'this.log[index]?.term !== entry.term',
        'index > this.lastIndex || (entry === m.entries[0] && this.log[index].term !== entry.term)',
      ],
    ],
  },
  {
    name: 'only an entry of an earlier term is a conflict',
    stage: 2,
    edits: [['this.log[index]?.term !== entry.term', '(this.log[index]?.term ?? 0) < entry.term']],
  },
  {
    name: 'known entries appended again if new ones follow',
    stage: 2,
    edits: [
      [
        'let index = m.prevLogIndex;',
        `let index = m.prevLogIndex;
        const isOverlap = index + m.entries.length > this.lastIndex && this.log[index + 1]?.term === m.entries[0].term;
        if (isOverlap) { this.log.push(...m.entries); this.save(); }`,
      ],
    ],
  },
  { name: 'commits beyond a full batch of 8', stage: 3, edits: createFullBatchEdits(8) },
  { name: 'commits beyond a full batch of 64', stage: 3, edits: createFullBatchEdits(64) },
];

/** With this edit, a node applies whatever lies between its old and its new commitIndex. */
const APPLY_FROM_COMMIT_INDEX: Edit = [
  'if (m.term > this.currentTerm)',
  'this.lastApplied = this.commitIndex; if (m.term > this.currentTerm)',
];

const COMMIT_INDEX_BUGS: readonly Bug[] = [
  {
    name: 'late request lowers commitIndex',
    stage: 3,
    edits: [APPLY_FROM_COMMIT_INDEX, ['if (m.leaderCommit > this.commitIndex) ', '']],
  },
  {
    name: 'new leader resets commitIndex',
    stage: 3,
    edits: [APPLY_FROM_COMMIT_INDEX, ["this.role = 'leader';", "this.role = 'leader'; this.commitIndex = 0;"]],
  },
  {
    name: 'restored log taken for committed',
    stage: 4,
    edits: [['Object.assign(this, saved);', 'Object.assign(this, saved); this.commitIndex = this.lastIndex;']],
  },
];

/** Mistakes that are not about Raft. */
const CODE_BUGS: readonly Bug[] = [
  {
    name: 'endless loop',
    errorKind: 'limit',
    stage: 2,
    edits: [['n <= this.lastIndex; n++', 'n <= this.lastIndex; ']],
  },
  {
    name: 'exception',
    errorKind: 'exception',
    stage: 2,
    edits: [['this.log[m.prevLogIndex]?.term', 'this.log[m.prevLogIndex].term']],
  },
  {
    name: 'message storm',
    stage: 1,
    edits: [['this.advanceCommitIndex();', 'this.advanceCommitIndex(); this.replicate(from);']],
  },
];

export const BUGS: readonly Bug[] = [
  ...ELECTION_BUGS,
  ...LOG_BUGS,
  ...PERSISTENCE_BUGS,
  ...RARE_EVENT_BUGS,
  ...RECEIVER_BUGS,
  ...COMMIT_INDEX_BUGS,
  ...CODE_BUGS,
];

export interface Deviation extends Fixture {
  readonly expectedNote: RegExp;
}

/**
 * These nodes deviate from Figure 2, but they are safe, and they make progress as long as election timeouts are random.
 * The lab passes them, and adds a note to its report.
 */
export const DEVIATIONS: readonly Deviation[] = [
  {
    name: 'candidate ignores the leader of its term',
    expectedNote: /stays a candidate/,
    edits: [["this.role = 'follower'; this.resetTimer();", 'this.resetTimer();']],
  },
  {
    name: 'whole log in every heartbeat',
    expectedNote: /sends its whole log/,
    edits: [['const prevLogIndex = this.nextIndex[peer] - 1;', 'const prevLogIndex = 0;']],
  },
  {
    name: 'no step-down on a reply',
    expectedNote: /stays in its term/,
    edits: [['if (m.term > this.currentTerm)', "if (m.term > this.currentTerm && !m.type.endsWith('Reply'))"]],
  },
  {
    name: 'timer reset by every RequestVote',
    expectedNote: /refuses a vote/,
    edits: [['if (voteGranted) {', "if (this.role !== 'leader') this.resetTimer(); if (voteGranted) {"]],
  },
  {
    name: 'hurried: timer reset by a refused vote',
    expectedNote: /refuses a vote/,
    file: 'hurried.ts',
    edits: [['if (ok) {', "if (this.role !== 'leader') this.resetTimer(); if (ok) {"]],
  },
  {
    name: 'callbacks: timer reset at every step-down',
    expectedNote: /learns of a later term/,
    file: 'callbacks.ts',
    edits: [
      [
        "if (m.type.endsWith('Reply')) {",
        "if (m.term > this.currentTerm) this.becomeFollower(m.term); if (m.type.endsWith('Reply')) {",
      ],
    ],
  },
];

/**
 * These nodes implement Raft correctly, but use features that the lab forbids, such as real timers and `await`. The
 * error must point to a line that uses such a feature.
 */
export const UNCONVENTIONAL_NODES: readonly Fixture[] = [
  { name: 'course: real timers', file: 'course/raft.ts' },
  {
    name: 'course: await',
    file: 'course/raft.ts',
    edits: [
      ['this.ticker();', "io.setTimer('heartbeat', 50);"],
      [
        'this.deadline = Date.now() + 300 + Math.random() * 300;',
        "this.io.setTimer('election', 300 + this.io.random() * 300);",
      ],
      [
        'onTimer() {}',
        `onTimer(name: string) {
          if (name === 'heartbeat') {
            this.io.setTimer('heartbeat', 50);
            if (this.role === State.Leader) this.broadcast();
          } else if (this.role === State.Leader) this.resetElection();
          else this.startElection();
        }`,
      ],
    ],
  },
];
