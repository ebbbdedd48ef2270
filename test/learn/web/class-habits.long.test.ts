/**
 * What a student ordinarily does to a browser neither loses the class nor plays a withheld answer. Browsers differ in
 * which pages they keep in memory, so every test runs in Chromium and in Firefox.
 */

import { describe, expect, onTestFinished, test } from 'vitest';
import { PageServer } from '../../../src/learn/web/server/page-server.ts';
import { BROWSERS, type Driver } from './drivers.ts';
import { findCenteredSection } from './page-probes.ts';
import { announce } from './teacher.ts';

const SECTION = 'election-timeout';

/** Leaves the open view, or puts it aside, while the class does something. */
type Habit = (phone: Driver, url: string, meanwhile: () => Promise<unknown>) => Promise<unknown>;

async function waitFor({ run }: Driver, selector: string, message = ''): Promise<void> {
  const isPresent = (): Promise<unknown> => run((query) => document.querySelector(query) !== null, selector);
  await expect.poll(isPresent, { message: `${message} ${selector}` }).toBe(true);
}

async function openLevel(phone: Driver): Promise<void> {
  await phone.run(() => void (location.hash = 'crash-the-leader'));
  await waitFor(phone, '.app .goal');
}

const HABITS: Readonly<Record<string, Habit>> = {
  'a level and Back': async (phone, _, meanwhile) => {
    await openLevel(phone);
    await meanwhile();
    await phone.go('Back');
  },
  'a level, a reload and Back': async (phone, _, meanwhile) => {
    await openLevel(phone);
    await meanwhile();
    await phone.go('Refresh');
    await phone.go('Back');
  },
  'another site and Back': async ({ open, go }, url, meanwhile) => {
    await open(`${url.replace('127.0.0.1', 'localhost')}another-site`);
    await meanwhile();
    await go('Back');
  },
  'Back and Forward': async ({ go }, _, meanwhile) => {
    await go('Back');
    await meanwhile();
    await go('Forward');
  },
  'a reload': ({ go }, _, meanwhile) => Promise.all([go('Refresh'), meanwhile()]),
};

/** Opens a section in a new class. The entry before it in the history belongs to another site. */
async function join(phone: Driver, isBegun: boolean): Promise<PageServer> {
  const server = await PageServer.start({ host: '127.0.0.1', port: 0 });
  onTestFinished(() => server.close());
  if (isBegun) await announce(server, `section=${SECTION}`);
  await phone.open(`${server.urls[0]}earlier-site`);
  await phone.open(`${server.urls[0]}#${isBegun ? '' : SECTION}`);
  await waitFor(phone, `#${SECTION} .outcome[data-withheld=${isBegun}]`);
  await expect.poll(() => phone.run(findCenteredSection)).toBe(SECTION);
  return server;
}

for (const [browserName, options, drive] of BROWSERS) {
  // The rows share a browser, because Firefox takes long to start.
  describe(`a phone in ${browserName}`, { ...options, timeout: 300_000 }, () => {
    test('follows the teacher after each habit, unless it had scrolled away', async () => {
      const phone = await drive();
      await phone.resize(500, 750);
      const server = await join(phone, true);
      const sections = ['request-vote', 'committing', 'timing', 'snapshots', 'heartbeats'].values();
      for (const [message, habit] of Object.entries(HABITS)) {
        const { value: name } = sections.next();
        await habit(phone, server.urls[0], () => announce(server, `section=${name}`));
        await expect.poll(() => phone.run(findCenteredSection), { message }).toBe(name);
      }

      await phone.run(() => document.querySelector('#stale-leader')?.scrollIntoView());
      await expect.poll(() => phone.run(() => location.hash)).toBe('#stale-leader');
      for (const [i, [message, habit]] of Object.entries(HABITS).entries()) {
        const name = i % 2 === 0 ? 'applying' : 'split-vote';
        await habit(phone, server.urls[0], () => announce(server, `section=${name}`));
        await waitFor(phone, `.way-back [href="#${name}"]`, message);
        expect(await phone.run(findCenteredSection), message).toBe('stale-leader');
      }
    });

    test('follows the teacher after Back, although it had left its entry before that got a key', async () => {
      const phone = await drive();
      const server = await join(phone, true);
      await phone.run(() => history.replaceState(null, ''));
      await phone.open(`${server.urls[0].replace('127.0.0.1', 'localhost')}another-site`);
      await announce(server, 'section=timing');
      await phone.go('Back');
      await expect.poll(() => phone.run(findCenteredSection)).toBe('timing');
    });

    test('follows the teacher after a response whose body neither ends nor fails', async () => {
      const phone = await drive();
      const server = await join(phone, true);
      // Firefox does this to a response that arrives while the student goes to another site.
      await phone.run(() => {
        const descriptor = Object.getOwnPropertyDescriptor(window.Response.prototype, 'json') ?? {};
        window.Response.prototype.json = () => {
          Object.defineProperty(window.Response.prototype, 'json', descriptor);
          document.body.classList.add('is-stalled');
          return new Promise(() => {});
        };
      });
      await waitFor(phone, '.is-stalled');
      await announce(server, 'section=timing');
      await expect.poll(() => phone.run(findCenteredSection)).toBe('timing');
    });

    test('cannot play a cluster that was taken over before the class, after any habit, until the answer', async () => {
      const phone = await drive();
      for (const [message, habit] of Object.entries(HABITS)) {
        const server = await join(phone, false);
        const takeOver = `#${SECTION} .transport a[href]`;
        await waitFor(phone, takeOver);
        await phone.run((query) => document.querySelector<HTMLElement>(query)?.click(), takeOver);
        await waitFor(phone, '.app[aria-busy=false]', message);

        await habit(phone, server.urls[0], () => announce(server, `section=${SECTION}&open=${SECTION}`));
        await expect.poll(() => phone.run(() => document.body.innerText), { message }).toContain('when your teacher');
        await waitFor(phone, '#root > .placeholder:only-child', message);
        await announce(server, `reveal=${SECTION}`);
        await waitFor(phone, '.app[aria-busy=false]', message);
      }
    });
  });
}
