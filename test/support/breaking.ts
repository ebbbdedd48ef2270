/** Runs scripts of both languages with something broken, and says what caught it. */
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { breaker } from '../../src/sim/mutants/index.ts';
import { nodeScript } from './node-script.ts';
import { type InvariantName, InvariantViolation } from '../../src/sim/fuzz/violation.ts';
import { ExpectationFailure } from '../../src/sim/engine/selectors.ts';
import { commandsOf } from './words.ts';
import { raftScript } from './raft-script.ts';

/** `expectation`: no invariant is broken, but something in the script ends otherwise or never. */
export type Catch = InvariantName | 'expectation';

/**
 * Runs a script of the core (`raft/…`) or of whole nodes (`node/…`), by its path below `scripts`.
 *
 * @param broken name of a rule or a duty; undefined for the sound system
 * @returns what caught it; undefined when nothing did. Any other error is thrown
 */
export function catchOf(script: string, broken: string | undefined): Catch | undefined {
  const twin = breaker(broken);
  const [language = '', ...path] = script.split('/');
  const file = fileURLToPath(new URL(`../${language}/scripts/${path.join('/')}`, import.meta.url));
  const runner = language === 'raft' ? raftScript(twin.rules) : nodeScript(twin);
  try {
    for (const command of commandsOf(readFileSync(file, 'utf8'))) runner.run(command);
  } catch (error) {
    if (error instanceof InvariantViolation) return error.invariant;
    if (error instanceof ExpectationFailure) return 'expectation';
    throw error;
  }
  return undefined;
}

/** The names of what a twin does in another way than the sound one. */
export function differing(twin: object, sound: object): readonly string[] {
  const kept = new Map<string, unknown>(Object.entries(sound));
  return Object.entries(twin).flatMap(([name, value]) => (kept.get(name) === value ? [] : [name]));
}
