/** The demo for a room full of people, as browsers ask for it. */
import { type IncomingMessage, createServer, get, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { hostname } from 'node:os';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { TOUR } from '../../../src/demo/lessons/tour.ts';
import { codeOf } from '../../../src/demo/old-web/code.ts';
import { Room, type RoomOptions } from '../../../src/demo/old-web/room.ts';
import { answersOfRoom } from '../../../src/demo/old-tui/audience.ts';
import { arrivedAt } from '../../../src/demo/old-tui/positions.ts';
import { initialState, type State } from '../../../src/demo/old-tui/state.ts';
import { screenView } from '../../../src/demo/old-tui/model.ts';
import { FakeCluster } from '../old-tui/fake-cluster.ts';
import { Chromium, NEEDS_CHROMIUM } from './chromium.ts';
import { nextWith, viewsOf } from './watching.ts';

/** A state whose words are these. */
function saying(text: string): State {
  return {
    ...initialState({ size: { columns: 80, rows: 24 }, nodeCount: 3, ascii: false }),
    view: screenView(new FakeCluster(3).view(), false),
    toast: { text, untilMs: Infinity, situation: undefined },
  };
}

let room: Room | undefined;

afterEach(async () => {
  await room?.close();
  room = undefined;
});

async function opened(options: Partial<RoomOptions> = {}): Promise<Room> {
  room = await Room.open({ host: '127.0.0.1', port: 0, ...options });
  return room;
}

/** What Node.js lets no `fetch` send. */
function ask(
  { address }: Room,
  headers: Readonly<Record<string, string>>,
  method = 'GET',
  path = '',
): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const asked = request(`${address}${path}`, { method, headers }, (answer) => resolve(answer.resume()));
    asked.on('error', reject).end();
  });
}

describe('Room', () => {
  test('serves the page twice: to watch, and with a cluster of one’s own. Its addresses are relative', async () => {
    const { address } = await opened();
    const [watch, own] = await Promise.all(
      ['', 'own'].map(async (path) => (await fetch(address + path)).text()),
    );
    expect(watch).toContain('<html data-room="watch" lang="en">');
    expect(own).toContain('<html data-room="own" lang="en">');
    expect(/(?:EventSource\(|href=)["'`]\//.exec(watch ?? '')).toBeNull();
    expect((await fetch(`${address}package.json`)).status).toBe(404);
  });

  test('tells all who watch the same, and whoever comes later the newest', async () => {
    const open = await opened();
    open.show(saying('first'));
    const [one, two] = [viewsOf(open.address), viewsOf(open.address)];
    await Promise.all([one, two].map((views) => nextWith(views, '"first"')));
    open.show(saying('second'));
    const [here, there] = await Promise.all([one, two].map((views) => nextWith(views, '"second"')));
    expect(here).toBe(there);
    expect(here).toContain(`"room":{"address":"${open.address}"`);
    expect(here).toContain('"offers":[]');
    await nextWith(viewsOf(open.address), '"second"');
  });

  test('counts how many are where and what they answer, and forgets who leaves', async () => {
    const open = await opened();
    const comeTo = (place: string, answers = '', signal?: AbortSignal): Promise<Response> =>
      fetch(`${open.address}here?${new URLSearchParams({ place, answers }).toString()}`, {
        signal: signal ?? null,
      });
    const leaving = new AbortController();
    await comeTo('tour-4', '33');
    await comeTo('tour-4', '2', leaving.signal);
    await comeTo('free', '-3');
    expect(open.view.people).toEqual(new Map(Object.entries({ 'tour-4': 2, free: 1 })));
    const state: State = { ...saying(''), toast: undefined, room: open.view };
    const lesson = { ...arrivedAt({ lesson: TOUR, index: 1 }), answer: '' };
    expect(answersOfRoom({ ...state, lesson })).toBe('2 in the room have answered.');
    expect(answersOfRoom({ ...state, lesson: { ...lesson, answer: '1' } })).toBe(
      'The room said n1: 0 · n2: 1 · n3: 1 · n4: 0 · n5: 0',
    );
    const isTold = new Promise<void>((resolve) => (open.onChange = resolve));
    leaving.abort();
    await isTold;
    expect(open.view.people.get('tour-4')).toBe(1);
    expect(open.view.answers.get('tour-2')).toEqual(new Map([['3', 1]]));
    const strange = [['tour-99'], ['<b>x</b>'], [''], ['free', '9'], ['free', '-'.repeat(1000)]] as const;
    const codes = strange.map(async ([place, answers]) => (await comeTo(place, answers)).status);
    expect(await Promise.all(codes)).toEqual(strange.map(() => 404));
  });

  test('answers to the names of this machine, to the one it was told, and to no other', async () => {
    const open = await opened({ name: 'Hub.school.example' });
    const names = [
      'localhost:9080',
      '[::1]',
      `${hostname()}:9080`,
      `${hostname()}.local`,
      'hub.school.example',
      'rebound.example',
    ];
    const codes = await Promise.all(names.map(async (host) => (await ask(open, { host })).statusCode));
    expect(codes).toEqual([200, 200, 200, 200, 200, 403]);
  });

  test('reads nothing that a request brings along, whatever it asks for', async () => {
    const open = await opened();
    const kinds = [
      ask(open, {}, 'POST'),
      ask(open, {}, 'OPTIONS'),
      ask(open, { 'transfer-encoding': 'chunked' }),
      ask(open, {}, 'GET', '//'),
      ask(open, {}, 'GET', 'view/x'),
    ];
    const answers = await Promise.all(kinds);
    expect(answers.map(({ statusCode }) => statusCode)).toEqual([405, 405, 405, 404, 404]);
    expect(answers.map(({ headers }) => headers.connection)).toEqual(answers.map(() => 'close'));
  });
});

describe('the page behind a path of a proxy', NEEDS_CHROMIUM, () => {
  /** `/raft/` of another site is the room, or an error of the proxy where there is none. */
  const proxy = createServer(({ url = '' }, response) => {
    const away = (): unknown => response.writeHead(502).end('Bad gateway');
    if (room === undefined || !url.startsWith('/raft/')) return away();
    return get(room.address + url.slice('/raft/'.length), (answer) => {
      response.writeHead(answer.statusCode ?? 502, answer.headers);
      answer.pipe(response);
      answer.on('close', () => response.destroy());
    }).on('error', away);
  });
  let browser: Chromium;

  beforeAll(async () => {
    await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve));
    browser = await Chromium.open({ width: 1280, height: 720 });
  });

  afterAll(async () => {
    await browser.close();
    proxy.closeAllConnections();
    proxy.close();
  });

  test('shows the demo again when it has come back, and leads to a cluster of one’s own', async () => {
    const isSaid = (text: string): Promise<void> =>
      browser.until(`document.querySelector('#said').textContent.includes('${text}')`);
    (await opened()).show(saying('first'));
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- it listens
    const place = `class.localhost:${(proxy.address() as AddressInfo).port}/raft/`;
    await browser.goTo(`http://${place}`);
    await isSaid('first');
    // What others type, and what their phones read, is what has led here.
    expect(await browser.ask(`document.querySelector('#way').textContent`)).toBe(`${place}own`);
    const code = codeOf(`http://${place}own`) ?? [];
    const runs = code.flatMap((row) => row.match(/#+/g) ?? []);
    const drawn = await browser.ask(`document.querySelector('#code path:last-child').getAttribute('d')`);
    expect(String(drawn).match(/M/g)).toHaveLength(runs.length);
    await browser.click('#joined');
    expect(await browser.ask(`document.querySelector('#join').hidden`)).toBe(true);
    await room?.close();
    room = undefined;
    await isSaid('does not answer');
    const again = await opened();
    again.show(saying('second'));
    await isSaid('second');
    await browser.click('#other');
    await isSaid('is a promise');
    await browser.until(`location.pathname === '/raft/own'`);
    while (again.view.people.size === 0) await new Promise<void>((resolve) => (again.onChange = resolve));
    expect(again.view.people).toEqual(new Map([['lose-a-promise', 1]]));
  });
});
