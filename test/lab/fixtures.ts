/** Raft nodes as students might write them. Each fixture is a file in `solutions/`, optionally with a few edits. */

import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const SOLUTIONS_FOLDER = fileURLToPath(new URL('solutions', import.meta.url));

/** A text that occurs exactly once in a solution, and its replacement. The amount of white space does not matter. */
export type Edit = readonly [text: string, replacement: string];

export interface Fixture {
  readonly name: string;
  /** A path in `solutions/`. The default is `reference.ts`. */
  readonly file?: string;
  readonly edits?: readonly Edit[];
}

/** Applies an edit, and throws if its text is missing or ambiguous. */
export function applyEdit(source: string, [text, replacement]: Edit): string {
  const pattern = new RegExp(text.replaceAll(/[$()*+.?[\\\]^{|}]/g, '\\$&').replaceAll(/\s+/g, '\\s+'), 'g');
  const count = source.match(pattern)?.length ?? 0;
  if (count !== 1) throw new Error(`The text of an edit occurs ${count} times instead of once: ${text}`);
  return source.replace(pattern, () => replacement);
}

/** Returns the text of a fixture's main file, with its edits. */
export function readSource({ file = 'reference.ts', edits = [] }: Fixture): string {
  return edits.reduce(applyEdit, readFileSync(join(SOLUTIONS_FOLDER, file), 'utf8'));
}

/** Writes a fixture to a temporary folder, which exists until `use` has finished. */
export async function withFixture<T>(fixture: Fixture, use: (path: string) => T | Promise<T>): Promise<T> {
  const folder = mkdtempSync(join(tmpdir(), 'oxide-lab-'));
  try {
    const path = join(folder, fixture.file ?? 'reference.ts');
    cpSync(SOLUTIONS_FOLDER, folder, { recursive: true });
    writeFileSync(path, readSource(fixture));
    return await use(path);
  } finally {
    rmSync(folder, { recursive: true });
  }
}

/**
 * These edits make the leader send heartbeats without entries, which is correct. They expose bugs that stay harmless as
 * long as every message carries all missing entries.
 */
export const EMPTY_HEARTBEATS: readonly Edit[] = [
  ['replicate(peer: number) {', 'replicate(peer: number, hasEntries = false) {'],
  ['this.log.slice(prevLogIndex + 1)', 'hasEntries ? this.log.slice(prevLogIndex + 1) : []'],
  [
    'this.advanceCommitIndex();',
    'if (this.nextIndex[from] <= this.lastIndex) this.replicate(from, true); this.advanceCommitIndex();',
  ],
];

/** These edits make the reference solution queue its messages, and send them from a timer after `delayMs`. */
export function createOutboxEdits(delayMs: number): readonly Edit[] {
  const send = `(to, m) => void (this.outbox.push([to, m]) === 1 && io.setTimer('send', ${delayMs}))`;
  return [
    [
      'Object.assign(this, saved);',
      `this.outbox = []; this.send = io.send; this.io = { ...io, send: ${send} }; Object.assign(this, saved);`,
    ],
    [
      "if (name === 'heartbeat')",
      "if (name === 'send') this.outbox.splice(0).forEach(([to, m]) => this.send(to, m)); else if (name === 'heartbeat')",
    ],
  ];
}

/** These edits make the leader step down unless a majority has answered its previous heartbeat, which is correct. */
export const STRICT_CHECK_QUORUM: readonly Edit[] = [
  [
    "if (name === 'heartbeat') this.broadcast();",
    `if (name === 'heartbeat') {
      if (this.role !== 'leader') return;
      if (!this.isMajority(this.heard.size + 1)) { this.role = 'follower'; return this.resetTimer(); }
      this.heard.clear();
      this.broadcast();
    }`,
  ],
  ["this.role = 'leader';", "this.role = 'leader'; this.heard = new Set();"],
  ['if (!m.success) {', 'this.heard.add(from); if (!m.success) {'],
];

/** These edits make the leader collect commands for 10 ms. It then appends them if `condition` holds. */
export function createBatchEdits(condition: string): readonly Edit[] {
  return [
    [
      'onCommand(command: string) { this.log.push({ term: this.currentTerm, command });',
      `batch = [];
      onCommand(command: string) { if (this.batch.push(command) === 1) this.io.setTimer('batch', 10); }
      appendBatch() {
        for (const command of this.batch.splice(0)) if (${condition}) this.log.push({ term: this.currentTerm, command });`,
    ],
    ["if (name === 'heartbeat')", "if (name === 'batch') this.appendBatch(); else if (name === 'heartbeat')"],
  ];
}

/** Correct nodes, which must pass every stage. */
export const SOLUTIONS: readonly Fixture[] = [
  { name: 'reference' },
  { name: 'empty heartbeats', edits: EMPTY_HEARTBEATS },
  {
    // A candidate that has given up cannot win in its term, so its vote for itself no longer counts.
    name: 'defeated candidate takes back its vote',
    edits: [
      [
        "this.role = 'follower'; this.resetTimer();",
        "if (this.role === 'candidate') this.votedFor = null; this.save(); this.role = 'follower'; this.resetTimer();",
      ],
    ],
  },
  { name: 'strict check-quorum', edits: STRICT_CHECK_QUORUM },
  { name: 'batch of commands', edits: createBatchEdits("this.role === 'leader'") },
  {
    name: 'persists after each change',
    edits: [
      ['this.currentTerm = term;', 'this.currentTerm = term; this.save();'],
      [
        'this.log.splice(index, Infinity, entry);',
        '{ this.log.length = index; this.save(); this.log.push(entry); this.save(); }',
      ],
    ],
  },
  { name: 'ticking', file: 'ticking.ts' },
  { name: 'batching', file: 'batching.ts' },
  { name: 'hurried', file: 'hurried.ts' },
  { name: 'zero-based', file: 'zero-based.ts' },
  { name: 'callbacks', file: 'callbacks.ts' },
  { name: 'role objects', file: 'role-objects/raft.ts' },
  { name: 'reducer', file: 'reducer.ts' },
];
