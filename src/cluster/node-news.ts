/** The texts of events when a user crashes, restarts or freezes a node. */

/** The text for each act. */
export const NODE_NEWS = {
  crash: 'crashes: memory gone, disk stays',
  restart: 'restarts from its disk',
  freeze: 'freezes, as in a long garbage collection',
  thaw: 'thaws',
  wipe: 'loses its data directory',
} as const;

/** The acts that a user can apply to a node. */
export type NodeNewsKind = keyof typeof NODE_NEWS;

/** The text for a removed node. */
export function removalText(keepData: boolean): string {
  return keepData ? 'is gone; its data are kept' : 'is gone, and its data with it';
}
