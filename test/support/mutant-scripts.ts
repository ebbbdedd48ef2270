/** Runs a core script or a node script against a mutant, and reports what caught the mutant. */

import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { ExpectationFailure } from '../../src/sim/engine/selectors.ts';
import { type InvariantName, InvariantViolation } from '../../src/sim/fuzz/violation.ts';
import { mutantRegistry } from '../../src/sim/mutants/index.ts';
import { createNodeScript } from './node-script.ts';
import { createRaftScript } from './raft-script.ts';
import { listCommands } from './script-parsing.ts';

/**
 * What caught a mutant. `expectation` means that no invariant was violated, but an expectation of the script failed or
 * timed out.
 */
export type Detection = InvariantName | 'expectation';

/**
 * Runs a core script or a node script. The name `raft/x` means test/raft/scripts/x, and `node/x` means
 * test/node/scripts/x.
 *
 * @param mutantName the name of the rule or safety hook to break, or undefined for the correct system
 * @returns what caught the mutant, or undefined if nothing did. Any other error is thrown.
 */
export function runMutantScript(script: string, mutantName: string | undefined): Detection | undefined {
  const mutant = mutantRegistry(mutantName);
  const [language = '', ...path] = script.split('/');
  const file = fileURLToPath(new URL(`../${language}/scripts/${path.join('/')}`, import.meta.url));
  const runner = language === 'raft' ? createRaftScript(mutant.rules) : createNodeScript(mutant);
  try {
    for (const command of listCommands(readFileSync(file, 'utf8'))) runner.run(command);
  } catch (error) {
    if (error instanceof InvariantViolation) return error.invariant;
    if (error instanceof ExpectationFailure) return 'expectation';
    throw error;
  }
  return undefined;
}

/** Lists the names of the rules or safety hooks in which a mutant differs from the correct implementation. */
export function listDifferences(mutant: object, correct: object): readonly string[] {
  const correctMembers = new Map<string, unknown>(Object.entries(correct));
  return Object.entries(mutant).flatMap(([name, value]) => (correctMembers.get(name) === value ? [] : [name]));
}
