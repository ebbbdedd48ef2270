/** Reports on standard error why a command is waiting, if the wait takes longer than a second. */

import type { Context } from '../command.ts';

/** The interval between two checks starts at `POLL_MS_MIN`, and doubles after each check, up to `POLL_MS_MAX`. */
const POLL_MS_MIN = 1000;
const POLL_MS_MAX = 8000;

/**
 * Reports why a command waits, and reports again when the reason changes.
 *
 * @param findReason returns the current reason, or undefined while the command makes progress
 * @returns a function that stops the reports
 */
export function startWaitReporter(context: Context, findReason: () => Promise<string | undefined>): () => void {
  let timer: NodeJS.Timeout | undefined;
  let isStopped = false;
  let lastReason: string | undefined;

  const poll = async (delayMs: number): Promise<void> => {
    const reason = await findReason();
    if (isStopped) return;
    if (reason !== undefined && reason !== lastReason) {
      // Clear the progress line, if one is shown.
      if (context.err.isTty) context.err.write('\r\u001b[K');
      context.err.line(`Waiting: ${reason}`);
    }
    lastReason = reason;
    schedulePoll(Math.min(2 * delayMs, POLL_MS_MAX));
  };
  const schedulePoll = (delayMs: number): void => {
    timer = setTimeout(() => void poll(delayMs), delayMs);
  };

  schedulePoll(POLL_MS_MIN);
  return () => {
    isStopped = true;
    clearTimeout(timer);
  };
}
