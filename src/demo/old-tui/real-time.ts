/** What a cluster in real time cannot do, and what the screen says instead. */
import type { Act } from '../../sim/script/action.ts';

const CLOCK = 'This needs virtual time';
const HARDWARE = 'Disk and clock faults need virtual time';

/** The acts that need virtual time, each with the reason. */
export const VIRTUAL_ONLY: { readonly [K in Act['kind']]?: string } = {
  time: CLOCK,
  runFor: CLOCK,
  undo: CLOCK,
  share: CLOCK,
  tour: CLOCK,
  message: CLOCK,
  disk: HARDWARE,
  clock: HARDWARE,
  cutPower: HARDWARE,
};

/** Replaces the list of messages in flight. */
export const NO_MESSAGES = 'In real time, messages arrive too fast to be shown.';
