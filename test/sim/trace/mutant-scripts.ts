/** Runs scripts on real nodes with one Raft rule switched off. */
import { expect } from 'vitest';
import { at, defined } from '../../../src/lib/assert.ts';
import { findViolation } from './find-violation.ts';
import { runCommands, withExecutor } from './traced-executor.ts';

export const ELECTION_SCRIPT = 'run until leader n1; run 20ms';

/**
 * Checks that the script violates the property with the mutant, but not with correct nodes.
 *
 * @param causeMessageName the message whose arrival causes the violation, or undefined if a response to a client
 *   reveals it
 */
export async function expectViolationInMutantOnly(
  mutantName: string,
  property: string,
  nodes: number,
  script: string,
  causeMessageName: string | undefined,
): Promise<void> {
  const setup = { nodes, timeoutOrder: [1, 2], extensions: [] };
  await withExecutor({ ...setup, mutantName }, async (executor) => {
    await runCommands(executor, `${script}; run until violated ${property}`);
    const violation = defined(executor.time.violation(), 'violation');
    const trace = executor.time.trace();
    const { received, events } = at(trace, violation.frameIndex);
    expect(violation.property).toBe(property);
    if (causeMessageName === undefined) {
      expect(violation.requests).toContain(events.find((each) => each.kind === 'response')?.id);
    } else {
      expect(received).toContainEqual(expect.objectContaining({ name: causeMessageName, to: violation.servers[0] }));
    }
    expect(findViolation(trace)).toEqual(causeMessageName === undefined ? undefined : violation);
  });
  await withExecutor(setup, async (executor) => {
    await runCommands(executor, `${script}; run 2s`);
    expect(executor.time.violation()).toBeUndefined();
  });
}
