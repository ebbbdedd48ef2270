/** The texts of the events that report a user's actions on a node, such as a crash, a restart or a freeze. */

export const NODE_ACTION_TEXTS = {
  crash: 'crashes: it loses its memory, and keeps its disk',
  restart: 'restarts from its disk',
  freeze: 'freezes, as in a long garbage collection',
  thaw: 'thaws',
  wipe: 'loses its data directory',
} as const;

/** The actions that a user can apply to a node. */
export type NodeActionKind = keyof typeof NODE_ACTION_TEXTS;

export function describeRemoval(keepData: boolean): string {
  return keepData ? 'is removed; its data are kept' : 'is removed, and its data are deleted';
}

export const HARDWARE_ACTION_TEXTS = {
  disk: {
    healthy: 'has a healthy disk again',
    slow: 'has a slow disk: it delays each write',
    full: 'has a full disk',
    failing: 'has a disk that will fail at the next write',
  },
  clock: {
    normal: 'has a clock that runs at the normal rate again',
    fast: 'has a clock that runs ten times too fast',
    slow: 'has a clock that runs ten times too slowly',
    gaining: 'has a clock that gains three minutes an hour',
    losing: 'has a clock that loses three minutes an hour',
  },
} as const;
