/** The texts of events for acts that only virtual time allows. */
import type { MessageAct } from './api.ts';

/** For an undone command. */
export function undoText(command: string): string {
  return `undoes: ${command}`;
}

/** For acts on a message. The subject is its sender; the receiver follows. */
export const MESSAGE_NEWS: Readonly<Record<MessageAct, string>> = {
  hold: 'does not get its message through to',
  release: 'gets its message through to',
  drop: 'loses its message to',
  deliver: 'at once gets its message through to',
  duplicate: 'sends its message twice to',
};
