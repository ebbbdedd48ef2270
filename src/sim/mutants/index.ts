/**
 * The registry of mutants, which are broken Raft rules and safety hooks. Simulations, mutation tests and lessons look them up by
 * name.
 */
import { OxideError } from '../../lib/errors.ts';
import { SAFETY_HOOKS } from '../../node/safety-hooks.ts';
import { RULES } from '../../raft/rules.ts';
import type { MutantRegistry } from '../engine/host.ts';
import { BROKEN_DUTIES } from './node.ts';
import { BROKEN_RULES } from './raft.ts';

/** Every mutant, with its bug described in one sentence. */
export const BREAKABLE: readonly { readonly name: string; readonly what: string }[] = [
  ...BROKEN_RULES,
  ...BROKEN_DUTIES,
].map(({ name, what }) => ({ name, what }));

/**
 * Returns the rules and safety hooks with the named mutant in place, or the correct ones if no name is given.
 *
 * @throws OxideError for an unknown name
 */
export const breaker: MutantRegistry = (name) => {
  if (name === undefined) return { rules: RULES, safetyHooks: SAFETY_HOOKS };
  const rule = BROKEN_RULES.find((twin) => twin.name === name);
  if (rule !== undefined) return { rules: rule.rules, safetyHooks: SAFETY_HOOKS };
  const duty = BROKEN_DUTIES.find((twin) => twin.name === name);
  if (duty !== undefined) return { rules: RULES, safetyHooks: duty.safetyHooks };
  throw new OxideError('bad_request', `There is no broken rule "${name}"`);
};
