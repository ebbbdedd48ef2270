/** Helpers for the tests of `oxide-kv sim`. */

import { type CommandResult, runInProcess } from '../fake-context.ts';

export async function runSim(...argv: readonly string[]): Promise<CommandResult> {
  return await runInProcess(['sim', ...argv]);
}
