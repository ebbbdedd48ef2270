/** Reports on standard error why a command waits, once that takes longer than a second. */
import type { Context } from './command.ts';

/** The first and the longest interval between two checks. Each interval is twice as long as the one before. */
const PAUSE_MS_MIN = 1000;
const PAUSE_MS_MAX = 8000;

/**
 * Reports why a command waits, and reports again when the reason changes.
 *
 * @param findReason returns the current reason, or undefined while the command makes progress
 * @returns a function that stops the reports
 */
export function reportWait(context: Context, findReason: () => Promise<string | undefined>): () => void {
  let timer: NodeJS.Timeout | undefined;
  let isOver = false;
  let reported: string | undefined;
  const poll = async (ms: number): Promise<void> => {
    const reason = await findReason();
    if (isOver) return;
    if (reason !== undefined && reason !== reported) {
      // Clears a progress line.
      if (context.err.isTty) context.err.write('\r\u001b[K');
      context.err.line(`Waiting: ${reason}`);
    }
    reported = reason;
    schedulePoll(Math.min(2 * ms, PAUSE_MS_MAX));
  };
  const schedulePoll = (ms: number): void => {
    timer = setTimeout(() => void poll(ms), ms);
  };
  schedulePoll(PAUSE_MS_MIN);
  return () => {
    isOver = true;
    clearTimeout(timer);
  };
}
