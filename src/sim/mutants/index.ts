/**
 * The registry of mutants. A mutant is a deliberately broken version of one Raft rule or safety hook. Simulations,
 * mutation tests and lessons look mutants up by name.
 */

import { OxideError } from '../../lib/errors.ts';
import { SAFETY_HOOKS } from '../../node/safety-hooks.ts';
import { RULES } from '../../raft/rules.ts';
import type { MutantRegistry } from '../engine/host.ts';
import { SAFETY_HOOK_MUTANTS } from './node.ts';
import { RULE_MUTANTS } from './raft.ts';

/** Every mutant, with its bug described in one sentence. */
export const MUTANTS: readonly { readonly name: string; readonly description: string }[] = [
  ...RULE_MUTANTS,
  ...SAFETY_HOOK_MUTANTS,
].map(({ name, description }) => ({ name, description }));

/**
 * Returns the rules and safety hooks with the named mutant in place, or the correct ones if no name is given.
 *
 * @throws OxideError for an unknown name
 */
export const mutantRegistry: MutantRegistry = (name) => {
  if (name === undefined) return { rules: RULES, safetyHooks: SAFETY_HOOKS };
  const rule = RULE_MUTANTS.find((mutant) => mutant.name === name);
  if (rule !== undefined) return { rules: rule.rules, safetyHooks: SAFETY_HOOKS };
  const hook = SAFETY_HOOK_MUTANTS.find((mutant) => mutant.name === name);
  if (hook !== undefined) return { rules: RULES, safetyHooks: hook.safetyHooks };
  throw new OxideError('bad_request', `There is no broken rule "${name}"`);
};
