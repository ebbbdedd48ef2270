/** Waits for the requests that a page repeats to the classroom server, and hurries them. */

import type { Page } from 'playwright-core';

/** Waits until a page has sent a request and got its response. The first response may belong to an earlier request. */
export async function waitForPoll(page: Page): Promise<void> {
  for (let i = 0; i < 2; i++) await page.waitForResponse(/(?:report|class)\?/);
}

/**
 * Shortens the pause after a successful response. After a failure the page keeps its pace, because it counts failures
 * in order to tell the time. This function runs in the page, so it uses nothing from outside itself.
 */
export function shortenPolls(): void {
  const [pollIntervalMs, shortIntervalMs] = [1000, 150];
  const [fetch, setTimeout] = [window.fetch.bind(window), window.setTimeout.bind(window)];
  let hasSucceeded = false;

  Object.assign(window, {
    fetch: async (...args: Parameters<typeof fetch>) => {
      hasSucceeded = false;
      const response = await fetch(...args);
      hasSucceeded = response.ok;
      return response;
    },
    setTimeout: (run: () => void, ms?: number) =>
      setTimeout(run, hasSucceeded && ms === pollIntervalMs ? shortIntervalMs : ms),
  });
}
