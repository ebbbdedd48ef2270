/** Mutants of the two-phase commit protocol. Each breaks one rule by replacing a line of the built code. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { TwoPhaseCommit } from '../../../src/client/sharding/two-phase.ts';

export interface ProtocolMutant {
  readonly does: string;
  readonly line: string;
  readonly instead: string;
  /** The small model that exposes the mutant. If this is empty, a random search finds it. */
  readonly world: string;
}

const rule = (does: string, line: string, instead: string, world = ''): ProtocolMutant => ({
  does,
  line,
  instead,
  world,
});

export const PROTOCOL_MUTANTS: readonly ProtocolMutant[] = [
  rule(
    'reads without asking the record about a lock',
    "return (lock.does !== 'read' || isExpired) && this.#endIfDecided(lock, isExpired);",
    'return false;',
    'a reader beside a writer',
  ),
  rule(
    'compares only the keys that it writes: write skew',
    'part.compares.push(compareModRevision(key, revision));',
    'part.compares.push(...(writes.has(key) ? [compareModRevision(key, revision)] : []));',
    'write skew',
  ),
  rule(
    'decides although a shard has refused to prepare',
    'if (no === undefined)',
    'if (true)',
    'both move money',
  ),
  rule(
    'undoes the lock of somebody who is late, without writing "aborted"',
    'await this.#operate(id.home, createTxn([compareModRevision(record.key, record.modRevision)], [abort]));',
    "return 'aborted';",
    'both move money',
  ),
  rule(
    'reads several keys without a second look',
    'if (reads.size === 1)',
    'if (true)',
    'a reader beside a writer',
  ),
  rule(
    'takes a key for absent all the time, because it was so twice',
    'if (second !== undefined || attempt > 3)',
    'if (attempt > 3)',
    'always one of the two',
  ),
  rule(
    'does not see that a key has expired under its lock',
    'lock.revision !== undefined && lock.revision !== findModRevision(rows, lock.key)',
    'false',
    'a key that expires',
  ),
  rule(
    'gives the number of a transaction again after a refusal',
    'this.#idle.push(id);',
    'this.#idle.push({ ...id, number: id.number - 1 });',
  ),
  rule(
    'goes on with the record before the locks are carried out',
    'await this.#end(locks, true);',
    'void this.#end(locks, true).catch(() => undefined);',
    'two in a row',
  ),
  rule(
    'runs again after a write whose answer was lost',
    'return (await this.#write(home)).revision;',
    'return (await this.#write(home).catch(() => { throw new Conflict(); })).revision;',
  ),
  rule(
    'takes a decision whose answer was lost for an abort',
    'if (isLost && (await this.#isCommitted(id))) {',
    'if (false) {',
  ),
  rule('sweeps records whose locks are still there', 'const locks = await all(LOCK);', 'const locks = [];'),
  rule(
    'sweeps records that are in use',
    'createTxn([compareModRevision(key, revision)], [createDelete(key)])',
    'createTxn([], [createDelete(key)])',
    'swept meanwhile',
  ),
  rule(
    'locks keys before its record is there',
    'const { revision } = await this.#operate(home, record).catch(rethrowAsUncommitted);',
    'const revision = 0;',
    'both move money',
  ),
];

/** Loads a mutant of the protocol. @throws unless the line to replace occurs exactly once */
export async function loadMutant({ line, instead }: ProtocolMutant): Promise<typeof TwoPhaseCommit> {
  const folder = new URL('../../../dist/src/client/sharding/', import.meta.url);
  const source = readFileSync(new URL('two-phase.js', folder), 'utf8');
  if (source.split(line).length !== 2) throw new Error(`Not there once: ${line}`);
  const code = source
    .replace(line, () => instead)
    .replace(/^\/\/# sourceMappingURL.*$/m, '')
    .replaceAll(/from '(\.[^']+)'/g, (_, path: string) => `from '${new URL(path, folder).href}'`);
  const directory = mkdtempSync(join(tmpdir(), 'oxide-kv-rule-'));
  try {
    const file = join(directory, 'broken.mjs');
    writeFileSync(file, code);
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the same module but for one line
    return ((await import(pathToFileURL(file).href)) as { readonly TwoPhaseCommit: typeof TwoPhaseCommit })
      .TwoPhaseCommit;
  } finally {
    rmSync(directory, { recursive: true });
  }
}
