/**
 * A matrix of typical mistakes in nodes of different shapes. The search knows nothing about a node's messages and
 * timers, so it must find the same mistake however the node is built. A shape lacks a mistake if it has no code in
 * which one could make it.
 */

import type { Stage } from '../../src/lab/protocol.ts';
import type { Bug } from './bugs.ts';
import type { Edit, Fixture } from './fixtures.ts';

/** Maps each mistake to the stage by which the lab must find it. */
const STAGES = {
  'votes twice': 1,
  'vote counted twice': 1,
  'stale vote counted': 1,
  'vote taken back': 1,
  'vote taken back without a quorum': 1,
  'pre-votes kept as votes': 1,
  'late pre-vote counted as a vote': 1,
  'longer log wins': 3,
  'only the last term compared': 3,
  'no consistency check': 3,
  'always truncates': 3,
  'stale reply counted': 3,
  'matchIndex is the length of the log': 3,
  'matchIndex is what was sent': 3,
  'commits beyond the last new entry': 3,
  'sort without a comparator': 3,
  'Figure 8': 3,
  'Figure 8 behind a new command': 3,
  'vote not persisted': 4,
  'term not persisted': 4,
  'log not persisted': 4,
  'sends before it persists': 4,
} as const satisfies Record<string, Stage>;

interface Shape extends Fixture {
  readonly file: string;
  readonly mistakes: { readonly [Mistake in keyof typeof STAGES]?: Edit };
}

const NO_COMPARATOR: Edit = ['.sort((a, b) => a - b)', '.sort()'];
const VOTE_CLEARED_WITHOUT_QUORUM: Edit = [
  'return this.becomeFollower(this.currentTerm, null);',
  '{ this.votedFor = null; return this.becomeFollower(this.currentTerm, null); }',
];

/** Correct nodes, each with the edits that put a mistake into it. */
export const SHAPES: readonly Shape[] = [
  {
    name: 'outbox',
    file: 'outbox.ts',
    mistakes: {
      'votes twice': [' || isTaken', ''],
      'vote counted twice': ['if (!this.supporters.includes(from)) ', ''],
      'stale vote counted': ["'candidate' || !isCurrent", "'candidate'"],
      'vote taken back': [
        "this.role = 'follower'; this.restartClock();",
        "this.role = 'follower'; this.votedFor = null; this.restartClock();",
      ],
      'longer log wins': ['m.lastTerm < myTerm || (m.lastTerm === myTerm && ', '('],
      'only the last term compared': [' || (m.lastTerm === myTerm && m.last < this.log.length - 1)', ''],
      'no consistency check': ['this.log[m.prev]?.term !== m.prevTerm', 'm.prev >= this.log.length'],
      'always truncates': ['m.entries.forEach(', 'this.log.length = m.prev + 1; m.entries.forEach('],
      'stale reply counted': ['!isCurrent || m.upTo', 'm.upTo >= this.log.length || m.upTo'],
      'matchIndex is the length of the log': ['.set(from, m.upTo)', '.set(from, this.log.length - 1)'],
      'commits beyond the last new entry': ['Math.min(m.commit, upTo)', 'Math.min(m.commit, this.log.length - 1)'],
      'sort without a comparator': NO_COMPARATOR,
      'Figure 8': [' && this.log[n].term === this.currentTerm', ''],
      'vote not persisted': ['this.votedFor = from; this.store();', 'this.votedFor = from;'],
      'term not persisted': ['this.currentTerm = saved.term;', 'this.currentTerm = saved.log.at(-1).term;'],
      'log not persisted': ['this.store(); const upTo', 'const upTo'],
    },
  },
  {
    name: 'tick',
    file: 'game-loop.ts',
    mistakes: {
      'votes twice': [' || (this.votedFor ?? m.from) !== m.from', ''],
      'vote counted twice': ['if (!this.tally.includes(m.from)) ', ''],
      'stale vote counted': ['m.term < this.currentTerm', "m.term < this.currentTerm && m.type !== 'Vote'"],
      'vote taken back': ["this.role = 'follower';", "this.role = 'follower'; this.votedFor = null;"],
      'longer log wins': ['m.lastTerm - this.termAt(this.log.length) || ', ''],
      'only the last term compared': [' || m.length - this.log.length', ''],
      'no consistency check': ['this.termAt(m.after) !== m.afterTerm', 'm.after > this.log.length'],
      'always truncates': ['let length = m.after;', 'let length = m.after; this.log.length = length;'],
      'stale reply counted': [
        'm.term < this.currentTerm',
        "m.term < this.currentTerm && (m.type !== 'Stored' || m.length > this.log.length)",
      ],
      'matchIndex is the length of the log': ['Math.max(peer.stored, m.length)', 'this.log.length'],
      'commits beyond the last new entry': ['Math.min(m.commit, length)', 'Math.min(m.commit, this.log.length)'],
      'sort without a comparator': NO_COMPARATOR,
      'Figure 8': [' && this.termAt(safe) === this.currentTerm', ''],
      'Figure 8 behind a new command': ['this.termAt(safe)', 'this.termAt(this.log.length)'],
      'vote not persisted': ['votedFor: this.votedFor, ', ''],
      'term not persisted': [
        'currentTerm: this.currentTerm, votedFor',
        'currentTerm: this.termAt(this.log.length), votedFor',
      ],
      'log not persisted': ['this.output.length > 0', "this.output.some(({ type }) => type !== 'Stored')"],
      'sends before it persists': [
        'this.update();',
        `this.update();
        for (const { to, ...message } of this.output.splice(0)) this.io.send(to, message);
        this.io.persist({ currentTerm: this.currentTerm, votedFor: this.votedFor, log: this.log });`,
      ],
    },
  },
  {
    name: 'reducer',
    file: 'reducer.ts',
    mistakes: {
      'votes twice': [' && [undefined, from].includes(s.vote)', ''],
      'vote counted twice': ['[...new Set([...s.votesReceived, from])]', '[...s.votesReceived, from]'],
      'stale vote counted': ['m.term !== s.term || !m.granted', '!m.granted'],
      'vote taken back': ["rearm({ ...s, role: 'follower' })", "rearm({ ...s, role: 'follower', vote: undefined })"],
      'longer log wins': ['m.logTerm > lastTerm(s.log) || (m.logTerm === lastTerm(s.log) && ', '('],
      'only the last term compared': [' && m.logLength >= s.log.length', ''],
      'no consistency check': [' && lastTerm(s.log.slice(0, m.prefixLength)) === m.prefixTerm', ''],
      'always truncates': ['isKnown ? s.log : ', ''],
      'stale reply counted': [
        "m.term !== s.term || s.role !== 'leader'",
        "m.ack > s.log.length || s.role !== 'leader'",
      ],
      'matchIndex is the length of the log': ['const ackedLength =', 'm = { ack: s.log.length }; const ackedLength ='],
      'Figure 8': [' && s.log[m.ack - 1].term === s.term', ''],
      'vote not persisted': [' || vote !== state.vote', ''],
      'term not persisted': ['io.persist({ term, vote, log })', 'io.persist({ term: lastTerm(log), vote, log })'],
      'log not persisted': [' || log !== state.log', ''],
    },
  },
  {
    name: 'pre-vote',
    file: 'pre-vote.ts',
    mistakes: {
      'votes twice': ['(this.votedFor ?? from) === from', 'true'],
      'vote counted twice': ['if (!this.granted.includes(from)) ', ''],
      'stale vote counted': ['m.term < this.currentTerm', "m.term < this.currentTerm && m.type !== 'MsgVoteResp'"],
      'vote taken back': ['this.lead = lead;', 'this.lead = lead; this.votedFor = null;'],
      'vote taken back without a quorum': VOTE_CLEARED_WITHOUT_QUORUM,
      'pre-votes kept as votes': [
        'this.granted = [this.io.id];',
        "if (type === 'MsgPreVote') this.granted = [this.io.id];",
      ],
      'late pre-vote counted as a vote': ["m.type === 'MsgVoteResp'", "m.type.endsWith('VoteResp')"],
      'longer log wins': ['m.logTerm > lastTerm || (m.logTerm === lastTerm && ', '('],
      'only the last term compared': [' && m.index >= this.log.length - 1', ''],
      'no consistency check': ['this.log[m.index]?.term !== m.logTerm', 'm.index >= this.log.length'],
      'always truncates': ['const conflict =', 'this.log.length = m.index + 1; const conflict ='],
      'stale reply counted': [
        'm.term < this.currentTerm',
        "m.term < this.currentTerm && (m.type !== 'MsgAppResp' || m.index >= this.log.length)",
      ],
      'matchIndex is the length of the log': [
        'this.matchIndex[from] = m.index',
        'this.matchIndex[from] = this.log.length - 1',
      ],
      'sort without a comparator': NO_COMPARATOR,
      'Figure 8': [' && this.log[index].term === this.currentTerm', ''],
      'Figure 8 behind a new command': ['this.log[index].term === this.c', 'this.log.at(-1).term === this.c'],
      'vote not persisted': ['this.votedFor = from; this.saveHardState();', 'this.votedFor = from;'],
      'term not persisted': [
        'term: this.currentTerm, vote: this.votedFor, entries: this.log });',
        'term: this.log.at(-1).term, vote: this.votedFor, entries: this.log });',
      ],
      'log not persisted': ['...m.entries.slice(conflict)]; this.saveHardState();', '...m.entries.slice(conflict)];'],
    },
  },
  {
    name: 'pre-vote without a no-op',
    file: 'pre-vote.ts',
    edits: [['this.onCommand(null);', "this.onTimer('heartbeat');"]],
    mistakes: {
      'vote taken back': ['this.lead = lead;', 'this.lead = lead; this.votedFor = null;'],
      'vote taken back without a quorum': VOTE_CLEARED_WITHOUT_QUORUM,
      'Figure 8': [' && this.log[index].term === this.currentTerm', ''],
    },
  },
  {
    name: 'pipelining',
    file: 'pipelining.ts',
    mistakes: {
      'votes twice': ['if (this.votedFor !== null && this.votedFor !== from) return;', ''],
      'vote counted twice': ['[...new Set([...this.#voters, from])]', '[...this.#voters, from]'],
      'stale vote counted': ['m.term < this.currentTerm', "m.term < this.currentTerm && m.type !== 'Ballot'"],
      'vote taken back': ["this.role = 'follower';", "this.role = 'follower'; this.votedFor = null;"],
      'longer log wins': [
        'this.term(this.last) === term ? this.last > index : this.term(this.last) > term',
        'this.last > index',
      ],
      'only the last term compared': ['this.term(this.last) === term ? this.last > index : ', ''],
      'no consistency check': ['this.term(prev) !== prevTerm', 'prev > this.last'],
      'always truncates': ['for (const [i, entry]', 'this.entries.length = prev; for (const [i, entry]'],
      'stale reply counted': [
        'm.term < this.currentTerm',
        "m.term < this.currentTerm && (m.type !== 'Ack' || m.index > this.log.length)",
      ],
      'matchIndex is the length of the log': ['pipe.acknowledge(m.index)', 'pipe.acknowledge(this.log.length)'],
      'matchIndex is what was sent': ['Math.max(this.match, index)', 'this.next - 1'],
      'commits beyond the last new entry': ['Math.min(m.commit, index)', 'Math.min(m.commit, this.log.length)'],
      'sort without a comparator': NO_COMPARATOR,
      'Figure 8': [' && this.#store.term(index) === this.currentTerm', ''],
      'vote not persisted': ['this.votedFor = from; this.#save();', 'this.votedFor = from;'],
      'term not persisted': ['saved?.term ?? 0', 'saved?.entries.at(-1)?.term ?? 0'],
      'log not persisted': ['if (m.entries.length > 0) this.#save();', ''],
    },
  },
  {
    name: 'group commit',
    file: 'group-commit.ts',
    mistakes: {
      'votes twice': ['if (this.votedFor !== null && this.votedFor !== candidate) return false;', ''],
      'vote counted twice': ['if (!this.votes.includes(voter)) ', ''],
      'stale vote counted': ["m.term === term && this.role === 'candidate'", "this.role === 'candidate'"],
      'vote taken back': ['append(m: any) {', 'append(m: any) { this.votedFor = null;'],
      'longer log wins': ['if (m.lastLogTerm < lastTerm) return false; if (m.lastLogTerm === lastTerm && ', 'if ('],
      'only the last term compared': ['m.lastLogIndex < this.log.length - 1', 'false'],
      'no consistency check': ['this.log[m.prevLogIndex]?.term !== m.prevLogTerm', 'm.prevLogIndex >= this.log.length'],
      'always truncates': ['let index = m.prevLogIndex;', 'let index = m.prevLogIndex; this.log.length = index + 1;'],
      'stale reply counted': [
        "m.term === term && this.role === 'leader'",
        "m.matchIndex < this.log.length && this.role === 'leader'",
      ],
      'matchIndex is the length of the log': ['Math.max(this.matchIndex[peer], index)', 'this.log.length - 1'],
      'commits beyond the last new entry': [
        'Math.min(m.leaderCommit, index)',
        'Math.min(m.leaderCommit, this.log.length - 1)',
      ],
      'sort without a comparator': NO_COMPARATOR,
      'Figure 8': [' && this.log[n].term === this.currentTerm', ''],
      'vote not persisted': ['this.votedFor = candidate; this.disk.touch();', 'this.votedFor = candidate;'],
      'term not persisted': ['currentTerm: this.currentTerm,', 'currentTerm: this.log.at(-1).term,'],
      'log not persisted': ['Infinity, entry); this.disk.touch();', 'Infinity, entry);'],
      'sends before it persists': [
        'this.disk.whenDurable(() => this.io.send(to, message));',
        'this.io.send(to, message);',
      ],
    },
  },
  {
    name: 'one entry per message',
    file: 'one-entry.ts',
    mistakes: {
      'votes twice': ['if (n.votedFor !== null && n.votedFor !== from) return false;', ''],
      'vote counted twice': ['if (!n.fans.includes(from)) ', ''],
      'stale vote counted': ['m.request.term === this.currentTerm && m.ok', 'm.ok'],
      'vote taken back': ["n.role = 'follower';", "n.role = 'follower'; n.votedFor = null;"],
      'longer log wins': ['request.top < top || (request.top === top && ', '('],
      'only the last term compared': [' || (request.top === top && request.size < n.log.length)', ''],
      'no consistency check': ['at > 0 && n.log[at - 1]?.term !== before', 'at > n.log.length'],
      'always truncates': ['entry && n.log[at]?.term !== entry.term', 'entry'],
      'stale reply counted': [
        "'leader' && m.request.term === this.currentTerm",
        "'leader' && m.request.at < this.log.length",
      ],
      'matchIndex is the length of the log': ['Math.max(n.known[from], entry ? at + 1 : at)', 'n.log.length'],
      'commits beyond the last new entry': ['Math.min(commit, entry ? at + 1 : at)', 'Math.min(commit, n.log.length)'],
      'Figure 8': [' && n.log[size - 1].term === n.currentTerm', ''],
      'Figure 8 behind a new command': ['n.log[size - 1].term ===', 'n.log.at(-1).term ==='],
      'vote not persisted': ['n.votedFor = from; save(n);', 'n.votedFor = from;'],
      'term not persisted': ['[n.currentTerm, n.votedFor', '[n.log.at(-1)?.term ?? 0, n.votedFor'],
      'log not persisted': ['.concat(entry); save(n);', '.concat(entry);'],
    },
  },
  {
    name: 'fast backup',
    file: 'batching.ts',
    mistakes: {
      'votes twice': ['if (this.votedFor !== null && this.votedFor !== from) return {};', ''],
      'vote counted twice': ['this.ballots[from] = true', 'this.ballots[-Object.keys(this.ballots).length] = true'],
      'stale vote counted': ['m.term < this.currentTerm', "m.term < this.currentTerm && m.type !== 'RequestVoteReply'"],
      'vote taken back': ["this.role = 'follower';", "this.role = 'follower'; this.votedFor = null;"],
      'longer log wins': ['m.lastLogTerm !== mine ? m.lastLogTerm < mine : ', ''],
      'only the last term compared': ['m.lastLogIndex < this.log.length - 1', 'false'],
      'no consistency check': ['conflictTerm !== m.prevLogTerm', 'false'],
      'always truncates': ['const news =', 'this.log.length = m.prevLogIndex + 1; const news ='],
      'stale reply counted': [
        'm.term < this.currentTerm',
        "m.term < this.currentTerm && m.type !== 'AppendEntriesReply'",
      ],
      'matchIndex is the length of the log': ['Math.max(peer.match, m.matchIndex)', 'this.log.length - 1'],
      'matchIndex is what was sent': ['Math.max(peer.match, m.matchIndex)', 'peer.next - 1'],
      'commits beyond the last new entry': [
        'm.leaderCommit, m.prevLogIndex + m.entries.length',
        'm.leaderCommit, this.log.length - 1',
      ],
      'sort without a comparator': ['.sort((a, b) => b - a)', '.sort().reverse()'],
      'Figure 8': ['if (this.log[median]?.term === this.currentTerm) ', ''],
      'vote not persisted': ['votedFor: this.votedFor, ', ''],
      'term not persisted': ['currentTerm: this.currentTerm, votedFor', 'currentTerm: this.log.at(-1).term, votedFor'],
      'log not persisted': [', log: this.log }', ' }'],
    },
  },
];

/** Every mistake in every shape that has it, named like `outbox: Figure 8`. */
export const SHAPE_BUGS: readonly Bug[] = SHAPES.flatMap(({ name, file, edits = [], mistakes }) => {
  const editsByMistake = new Map(Object.entries(mistakes));
  return Object.entries(STAGES).flatMap(([mistake, stage]) => {
    const edit = editsByMistake.get(mistake);
    return edit === undefined ? [] : [{ name: `${name}: ${mistake}`, file, stage, edits: [...edits, edit] }];
  });
});

const SENDS_FIRST_CONFLICT =
  'The leader never backs up past the first entry that differs, and sends that entry as soon as it has one. A follower that accepts a request therefore has no wrong entry up to leaderCommit.';

/** Maps each bug that can do no harm in its shape to the reason. The lab must pass these nodes. */
export const HARMLESS_BUGS: ReadonlyMap<string, string> = new Map([
  [
    'pre-vote: vote taken back without a quorum',
    'The former leader has the no-op of its term, so its log is more up-to-date than that of any rival in that term.',
  ],
  ['one entry per message: commits beyond the last new entry', SENDS_FIRST_CONFLICT],
  ['fast backup: commits beyond the last new entry', SENDS_FIRST_CONFLICT],
]);
