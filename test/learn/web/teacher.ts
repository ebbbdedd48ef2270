/** Plays the window that leads a class, for the tests that need no projector. */

import type { PageServer } from '../../../src/learn/web/server/page-server.ts';

let turnCount = 0;

/** Reports a new slide, such as `section=request-vote`, and returns the summary of the class. */
export async function announce({ urls, teacherToken }: PageServer, query = ''): Promise<unknown> {
  const url = `${urls[0]}class?token=${teacherToken}&window=test&term=1&turn=${++turnCount}&${query}`;
  // A connection that was kept open would fail after a restart of the server.
  return await (await fetch(url, { method: 'PUT', headers: { Connection: 'close' } })).json();
}
