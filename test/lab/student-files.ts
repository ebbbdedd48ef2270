/** Helpers that write the source files of small Raft nodes, for the tests that load a student's code. */

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { onTestFinished } from 'vitest';

/**
 * Returns the source of a node whose `onTimer` has the given body, on line 7. `top` goes on line 1, and `members` on
 * line 5.
 */
export function createNodeSource(body: string, { top = '', members = '' } = {}): string {
  return `${top}
export default class Raft {
  role = 'follower'; currentTerm = 0; votedFor = null; log = [{ term: 0, command: null }]; commitIndex = 0;
  constructor(readonly io: any) { io.setTimer('election', 100); }
  ${members}
  onTimer() {
    ${body}
  }
  onMessage() {}
  onCommand(command: string) { this.log.push({ term: 1, command }); }
}`;
}

/**
 * Writes files into a folder that is removed when the test ends, and returns the path of the first file. A concurrent
 * test must pass the `onTestFinished` of its context.
 */
export function writeFiles(source: string | Readonly<Record<string, string>>, onFinished = onTestFinished): string {
  const files = Object.entries(typeof source === 'string' ? { 'raft.ts': source } : source);
  // The space and the parentheses in the path test the parsing of stack traces.
  const folder = mkdtempSync(join(tmpdir(), 'oxide-kv lab (1)-'));
  onFinished(() => rmSync(folder, { recursive: true }));
  for (const [name, text] of files) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), text);
  }
  return join(folder, files[0]?.[0] ?? 'raft.ts');
}
