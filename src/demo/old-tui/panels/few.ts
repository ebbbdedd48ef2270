/** The small view: the nodes with their logs, the messages between them, and below them the lesson or the events. */
import type { Styled } from '../look.ts';
import type { State } from '../state.ts';

/** `39 promises kept · 0 broken`. */
export function promisesPart({ promises, ascii }: Pick<State, 'promises' | 'ascii'>): Styled {
  const { keptCount, brokenCount } = promises;
  const text = `${keptCount} ${keptCount === 1 ? 'promise' : 'promises'} kept ${ascii ? '-' : '·'} ${brokenCount} broken`;
  return [text, brokenCount === 0 ? 'good' : 'bad'];
}
