/** Games by chance on the last level, where no rule is broken: whoever wins one has found a fault of the store. */
import { expect } from 'vitest';
import { at, defined } from '../../../src/lib/assert.ts';
import { Random } from '../../../src/lib/random.ts';
import { parseCondition } from '../../../src/sim/script/conditions.ts';
import { actIn, takePosition } from '../../../src/demo/lessons/lesson.ts';
import { LEVELS } from '../../../src/demo/lessons/levels.ts';
import { nextLineAfter } from '../../../src/sim/script/script.ts';
import type { Stage } from '../../../src/sim/script/executor.ts';
import { newStage } from './new-stage.ts';

const ACTS = 12;
const PAUSES_MS = [1, 20, 100, 400];
/** Longer than what nodes show of a value, and the same at both ends. */
const LONG = `=${'long '.repeat(60)}`;
const NEVER = ['violated'].map((text) => defined(parseCondition(text), text));

/** What came of a game. */
interface Game {
  readonly lines: readonly string[];
  /** What the store is blamed for; undefined for nothing. */
  readonly blame: string | undefined;
  /** Requests of clients that were answered. */
  readonly answerCount: number;
}

/** The same for the same seed. */
async function playGame(seed: number, stage: Stage): Promise<Game> {
  const random = new Random(`game/${seed}`);
  const level = at(LEVELS, LEVELS.length - 1);
  await takePosition({ ...level, seed, eager: [], before: ['run until leader'] }, stage);
  const lines = ['load on'];
  for (let i = 0; i < ACTS; i++) lines.push(exampleOf(random.pick(level.tools).form, random));
  for (const line of lines) {
    const act = actIn(line);
    // What is impossible now, such as to thaw a running node, is left out.
    await nextLineAfter(act, stage.perform(act)).catch(() => undefined);
    await stage.time.runFor(random.pick(PAUSES_MS), () => false);
    const blame = NEVER.flatMap((condition) => stage.evidence([condition]) ?? []).join('; ');
    if (blame !== '') return { lines, blame, answerCount: 0 };
  }
  return { lines, blame: undefined, answerCount: stage.history.verdict.answerCount };
}

/** A command as the help writes it, with other nodes and another value in it. */
function exampleOf(form: string, random: Random): string {
  const names = random.shuffled(['n1', 'n2', 'n3', 'n4', 'n5']);
  const value = random.pick(['1', '2', `${LONG}1`, `${LONG}2`]);
  return form
    .replaceAll(/\bn(\d)/g, (_, id: string) => at(names, Number(id) - 1))
    .replace(/^set x 1/, () => `set x ${value}`);
}

/** Plays so many games, from seed 1. @returns how many requests were answered */
export async function expectNoBlame(gameCount: number): Promise<number> {
  const stage = await newStage();
  let answerCount = 0;
  try {
    for (let seed = 1; seed <= gameCount; seed++) {
      const game = await playGame(seed, stage);
      expect(game.blame, `seed ${seed}: ${game.lines.join('; ')}`).toBeUndefined();
      answerCount += game.answerCount;
    }
  } finally {
    await stage.close();
    await stage.cluster.stop();
  }
  return answerCount;
}
