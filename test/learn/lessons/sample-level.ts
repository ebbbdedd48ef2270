/** A small level that works, and helpers that check faulty variants of it. */
import { expect } from 'vitest';
import { checkLevel } from '../../../src/learn/lessons/level-check.ts';
import { parseLevel } from '../../../src/learn/lessons/level.ts';
import { openExecutor } from './start-executor.ts';

export const LEVEL_SOURCE = `# A new leader
# cluster: 3 nodes, n1 n3 first
# tools: crash, timeout, set
# text: Make n2 the leader.
# goal: leader n2
# hint: Fire a timer.
# try: crash n3 => leader n1 => n1 still leads.
# near-miss: leader n3; x = 1 => n3 timed out first.
# question: Who leads term 2?
# answer: n1
# answer: n2 (right)
# why: It had the highest term.
run until leader n1
run 70ms
# solution
timeout n2
run 50ms
`;

export async function findProblems(text: string): Promise<readonly string[]> {
  const executor = await openExecutor();
  const problems: string[] = [];
  for await (const finding of checkLevel(parseLevel(text), executor)) {
    if (!finding.hasPassed) problems.push(finding.text);
  }
  return problems;
}

/** Checks that a replacement in the level causes the problem. */
export async function expectProblem(original: string, replacement: string, expectedMessage: string): Promise<void> {
  expect(await findProblems(LEVEL_SOURCE.replace(original, replacement))).toContainEqual(
    expect.stringContaining(expectedMessage),
  );
}
