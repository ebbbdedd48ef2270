/**
 * Leaves the built page for another site in Firefox, and comes back. Firefox keeps the page in memory meanwhile, and
 * drops the messages that it has sent to itself. A page that is loaded anew would prove nothing about that.
 */

import { once } from 'node:events';
import { createServer } from 'node:http';
import { expect, onTestFinished, test } from 'vitest';
import { openFirefox } from '../../support/firefox.ts';
import { findFreePorts } from '../../support/ports.ts';
import { requirePrograms } from '../../support/requirements.ts';
import { until } from '../../support/until.ts';

const PAGE = new URL('../../../dist/oxide-kv.html', import.meta.url).href;
const OPTIONS = requirePrograms('firefox-esr');

/** This runs in the page. A page that is loaded anew has lost the listener, and so never gets the mark. */
function leaveForSite(url: string): void {
  delete document.body.dataset['persisted'];
  addEventListener('pageshow', ({ persisted }) => (document.body.dataset['persisted'] = `${persisted}`));
  location.href = url;
}

async function openPage(fragment: string) {
  const port = await findFreePorts(1);
  let hasLeft = false;
  let commandEnded: Promise<unknown> = Promise.resolve();
  const server = createServer(({ url }, response) => {
    if (url === '/shown') hasLeft = true;
    const html = '<body onload="requestAnimationFrame(() => fetch(`/shown`))">Another site';
    void commandEnded.then(() => response.setHeader('Content-Type', 'text/html').end(html));
  });
  await once(server.listen(port, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());

  const call = await openFirefox();
  const run = (inPage: (text: string) => unknown, text = ''): Promise<unknown> =>
    call('ExecuteScript', { script: `return (${String(inPage)})(...arguments)`, args: [text] });
  const waitFor = (selector: string): Promise<void> =>
    expect
      .poll(() => run((query) => document.querySelector(query) !== null, selector), { message: selector })
      .toBe(true);
  const click = async (selector: string): Promise<void> => {
    await waitFor(selector);
    await run((query) => document.querySelector<HTMLElement>(query)?.click(), selector);
  };

  const leaveAndReturn = async (): Promise<void> => {
    // During a command, Marionette listens for `unload`, and Firefox keeps no page that has such a listener. So the page
    // leaves by itself, and no command runs between the answer of the other site and its arrival on the screen.
    hasLeft = false;
    commandEnded = run(leaveForSite, `http://127.0.0.1:${port}/`);
    await until('the other site is shown', () => hasLeft);

    await run(() => history.back());
    await waitFor('body[data-persisted=true]');
  };

  await call('Navigate', { url: `${PAGE}#${fragment}` });
  return { run, waitFor, click, leaveAndReturn };
}

function readTimeline(): number {
  return Number(document.querySelector<HTMLInputElement>('footer input')?.value);
}

test.each(['crash-the-leader', 'free'])('time runs in #%s after each return', OPTIONS, async (fragment) => {
  const { run, waitFor, click, leaveAndReturn } = await openPage(fragment);
  await waitFor('.app[aria-busy=false]');

  for (let round = 0; round < 2; round++) {
    await leaveAndReturn();
    await waitFor('.app[aria-busy=false]');
    const before = Number(await run(readTimeline));
    await click('footer [aria-label=Play]');
    await expect.poll(() => run(readTimeline)).toBeGreaterThan(before + 20);
  }
});

test('the essay goes on making its figures', OPTIONS, async () => {
  // The page is left while it simulates its first figures.
  const { run, waitFor, leaveAndReturn } = await openPage('one-server');
  await leaveAndReturn();
  await run(() => (location.hash = 'committing'));
  await waitFor('#committing .figure[aria-busy=false]');
});
