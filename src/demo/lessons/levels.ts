/** The levels, read from their texts. */
import { type Level, readLevel } from './level.ts';
import { FIRST_LEVELS } from './levels/first.ts';
import { MAJORITY_LEVELS } from './levels/majority.ts';
import { MEMORY_LEVELS } from './levels/memory.ts';
import { MESSAGE_LEVELS } from './levels/messages.ts';

/** The order is fixed: a level's number is the slot of its mark in links. */
export const LEVELS: readonly (Level & Required<Pick<Level, 'number'>>)[] = [
  ...FIRST_LEVELS,
  ...MAJORITY_LEVELS,
  ...MEMORY_LEVELS,
  ...MESSAGE_LEVELS,
].map((text, i) => ({ ...readLevel(text), number: i + 1 }));
