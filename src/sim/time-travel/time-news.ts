/** The texts of events for acts that only virtual time allows. */
import type { MessageAct } from './api.ts';

/** For acts on the disk or the clock of a node. */
export const HARDWARE_NEWS = {
  disk: {
    healthy: 'has a sound disk again',
    slow: 'has a slow disk: it delays each write',
    full: 'has a full disk',
    failing: 'has a disk that will fail at the next write',
  },
  clock: {
    right: 'has a clock that is right again',
    fast: 'has a clock that goes ten times too fast',
    slow: 'has a clock that goes ten times too slowly',
    gaining: 'has a clock that gains three minutes an hour',
    losing: 'has a clock that loses three minutes an hour',
  },
} as const;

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
