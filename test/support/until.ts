/** Waits for a condition. The README of the tests says when to use `expect.poll` instead. */

import { setTimeout as sleep, setImmediate as yieldToEventLoop } from 'node:timers/promises';

/** This deadline only catches hangs, so it is far longer than any expected wait. */
export const DEADLINE_MS = 20_000;
const POLL_MS = 10;
/** A server in this thread reacts within these turns of the event loop, and a test may have to act in the same turn. */
const PROMPT_TURNS = 100;

type Condition = () => boolean | Promise<boolean>;

/** Rejects if the condition throws, or does not become true in time. Its description defaults to its source code. */
export async function until(...args: [isTrue: Condition] | [description: string, isTrue: Condition]): Promise<void> {
  const isTrue = args.length === 1 ? args[0] : args[1];
  // Some tests replace `performance.now()`.
  const deadlineSeconds = process.uptime() + DEADLINE_MS / 1000;

  for (let turn = 0; ; turn++) {
    const result = isTrue();
    if (await result) return;
    if (process.uptime() > deadlineSeconds) {
      throw new Error(`Timed out after ${DEADLINE_MS} ms waiting until ${String(args[0])}`);
    }

    // An asynchronous condition usually sends a request, which must not be repeated without a pause.
    if (result === false && turn < PROMPT_TURNS) await yieldToEventLoop();
    else await sleep(POLL_MS);
  }
}
