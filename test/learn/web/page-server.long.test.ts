/** Tests the server of `oxide-kv learn` with honest and with hostile clients. */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type IncomingMessage, request } from 'node:http';
import { connect, type Socket } from 'node:net';
import { hostname } from 'node:os';
import { text } from 'node:stream/consumers';
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import {
  Classroom,
  PRESENCE_MS,
  STUDENTS_MAX,
  encodeReport,
  parseReport,
} from '../../../src/learn/lessons/classroom.ts';
import { LESSONS_BY_NAME } from '../../../src/learn/lessons/lesson-names.ts';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { ALL_SECTIONS, FIRST_PART, SECOND_PART } from '../../../src/learn/lessons/parts.ts';
import { PageServer } from '../../../src/learn/web/server/page-server.ts';
import { at } from '../../../src/lib/assert.ts';
import { blockPorts } from '../../support/blocked-ports.ts';
import { requireLinux } from '../../support/requirements.ts';
import { announce } from './teacher.ts';

const QUESTIONS = ALL_SECTIONS.flatMap(({ name, question }) =>
  question === undefined ? [] : [{ name, keys: [...question.choices.keys()] }],
);
const { name: SECTION_NAME, keys } = at(QUESTIONS, 0);
const [FIRST_CHOICE, SECOND_CHOICE] = [at(keys, 0), at(keys, 1)];
const LEVEL_NAME = at(LEVELS, 0).name;
const [ANN, BEN, TEACHER] = ['a'.repeat(32), 'b'.repeat(32), 'c'.repeat(32)];
let server: PageServer;

beforeEach(async () => {
  server = await PageServer.start({ host: '127.0.0.1', port: 0, name: 'Hub.school.example' });
});

afterEach(() => server.close());

function send(method: string, path: string, headers: Record<string, string> = {}): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    request(server.urls[0] + path, { method, headers, agent: false }, resolve)
      .on('error', reject)
      .end();
  });
}

async function getStatus(...args: Parameters<typeof send>): Promise<number | undefined> {
  return (await send(...args)).resume().statusCode;
}

async function put(path: string): Promise<unknown> {
  return JSON.parse(await text(await send('PUT', path)));
}

async function readClassId(): Promise<string | undefined> {
  return /<html data-classroom="(.+?)"/.exec(await (await fetch(server.urls[0])).text())?.[1];
}

/** Sends a report for the present run of the server. */
async function report(query: string): Promise<unknown> {
  return await put(`report?class=${await readClassId()}&${query}`);
}

function vote(student: string, key: string, round = 0): Promise<unknown> {
  return report(`student=${student}&vote=${SECTION_NAME}:${key}:${round}`);
}

function turn(query: string): Promise<unknown> {
  return put(`class?token=${server.teacherToken}&${query}`);
}

function readSummary(query = ''): Promise<unknown> {
  return announce(server, `student=${TEACHER}${query}`);
}

test('serves the page with the attribute that enables classroom reports', async () => {
  expect(await (await fetch(server.urls[0])).text()).toContain('<html data-classroom');
});

test('serves the page as it was built to those who download it', async () => {
  const response = await fetch(`${server.urls[0]}?download`);
  const built = readFileSync(new URL('../../../dist/oxide-kv.html', import.meta.url));
  expect(response.headers.get('Content-Disposition')).toBe('attachment; filename="raft.html"');
  expect(built.equals(Buffer.from(await response.arrayBuffer()))).toBe(true);
});

test('counts only the latest answer of each student, and remembers the solved levels', async () => {
  await report(`student=${ANN}&place=${SECTION_NAME}&vote=${SECTION_NAME}:${FIRST_CHOICE}:0&solved=${LEVEL_NAME}`);
  await report(`student=${ANN}&place=free`);
  await report(`student=${ANN}&place=${LEVEL_NAME}&vote=${SECTION_NAME}:${SECOND_CHOICE}:0`);
  await report(`student=${BEN}&vote=${SECTION_NAME}:${FIRST_CHOICE}:0&solved=${LEVEL_NAME}&solved=${LEVEL_NAME}`);
  expect(await readSummary(`&reveal=${SECTION_NAME}`)).toEqual({
    studentCount: 2,
    openCountByLesson: { [LEVEL_NAME]: 1, elsewhere: 1 },
    solvedCountByLesson: { [LEVEL_NAME]: 2 },
    voteCountByLesson: { [SECTION_NAME]: 2 },
    votes: { [SECTION_NAME]: { [FIRST_CHOICE]: 1, [SECOND_CHOICE]: 1 } },
    withheldLessons: QUESTIONS.slice(1).map(({ name }) => name),
    lead: { windowId: 'test', term: 1 },
    join: { url: 'http://hub.school.example/', qrCode: { size: 31, path: expect.stringMatching(/^M3 3h1v1h-1z/) } },
  });
});

test('counts no vote during the run, nor later, but counts a new one once the teacher is back at the question', async () => {
  await vote(ANN, FIRST_CHOICE);
  for (const query of [`&close=${SECTION_NAME}`, `&open=${SECTION_NAME}`]) {
    await readSummary(query);
    expect(await vote(ANN, SECOND_CHOICE)).toMatchObject({ countedVotes: { [SECTION_NAME]: FIRST_CHOICE } });
  }
  await vote(ANN, SECOND_CHOICE, 1);
  expect(await readSummary()).toHaveProperty(['votes', SECTION_NAME], { [SECOND_CHOICE]: 1 });
});

test.each(['class=earlier&', ''])('counts the student, but nothing else of a report with "%s"', async (query) => {
  const choice = `${SECTION_NAME}:${FIRST_CHOICE}`;
  await put(`report?${query}student=${ANN}&answer=${choice}&vote=${choice}:0&solved=${LEVEL_NAME}`);
  expect(await readSummary()).toEqual(expect.objectContaining({ studentCount: 1, votes: {}, solvedCountByLesson: {} }));
});

test('300 students who vote at once, and of whom some change their minds, get an exact tally', async () => {
  const classId = await readClassId();
  const ids = Array.from({ length: 300 }, (_, i) => String(i).padStart(32, '0'));
  const voteAll = (students: readonly string[], key: string): Promise<unknown> =>
    Promise.all(students.map((id) => put(`report?class=${classId}&student=${id}&vote=${SECTION_NAME}:${key}:0`)));
  await voteAll(ids, FIRST_CHOICE);
  await voteAll(ids.slice(0, 120), SECOND_CHOICE);
  await readSummary(`&close=${SECTION_NAME}`);
  await voteAll(ids, SECOND_CHOICE);
  const votes = { [SECTION_NAME]: { [FIRST_CHOICE]: 180, [SECOND_CHOICE]: 120 } };
  expect(await readSummary()).toMatchObject({ studentCount: 300, votes });
});

test('tells the teacher the votes before the reveal, and counts no vote after it', async () => {
  const voteCountByLesson = { [SECTION_NAME]: 1 };
  const votes = { [SECTION_NAME]: { [FIRST_CHOICE]: 1 } };
  await vote(ANN, FIRST_CHOICE);
  expect(await readSummary()).toEqual(expect.objectContaining({ voteCountByLesson, votes }));

  await readSummary(`&reveal=${SECTION_NAME}`);
  for (const id of [ANN, BEN]) await vote(id, SECOND_CHOICE);
  expect(await readSummary()).toEqual(expect.objectContaining({ studentCount: 2, voteCountByLesson, votes }));
});

test.each([
  ['https://hub.school.example/user/ann/', 'https://hub.school.example/user/ann/'],
  ['http://127.0.0.1:9080/', 'http://hub.school.example/'],
  ['no address', 'http://hub.school.example/'],
  [`https://hub.school.example/${'a'.repeat(4000)}`, 'http://hub.school.example/'],
])("chooses an address that students can reach for the teacher's lecture (%#)", async (viewUrl, url) => {
  expect(await readSummary(`&view=${encodeURIComponent(viewUrl)}`)).toMatchObject({ join: { url } });
});

test('withholds each answer from students once a teacher has come, until the teacher reveals it', async () => {
  const names = QUESTIONS.map(({ name }) => name);
  expect(await getStatus('PUT', `class?token=${ANN}&student=${ANN}&reveal=${SECTION_NAME}`)).toBe(403);
  expect(await put(`report?student=${ANN}&place=free`)).toMatchObject({ withheldLessons: [] });
  await readSummary();
  expect(await put(`report?student=${ANN}&place=free`)).toMatchObject({ withheldLessons: names });
  expect(await put(`report?student=${TEACHER}&place=free`)).toMatchObject({ withheldLessons: [] });
  await readSummary(`&reveal=${SECTION_NAME}`);
  await readSummary();
  expect(await put(`report?student=${ANN}&place=free`)).toMatchObject({ withheldLessons: names.slice(1) });
});

test("tells students the teacher's section, until the teacher stops withholding answers", async () => {
  const inSection = { teacherSection: SECTION_NAME };
  await readSummary(`&section=${SECTION_NAME}`);
  expect(await put(`report?student=${ANN}`)).toMatchObject(inSection);
  expect(await put(`report?student=${TEACHER}`)).not.toHaveProperty('teacherSection');

  await readSummary();
  for (const name of ['', 'free', '__proto__', '%22%5D<b>']) await readSummary(`&section=${name}`);
  expect(await getStatus('PUT', `class?token=${ANN}&section=five-servers`)).toBe(403);
  expect(await put(`report?student=${ANN}&section=five-servers`)).toMatchObject(inSection);

  await readSummary(QUESTIONS.map(({ name }) => `&reveal=${name}`).join(''));
  expect(await put(`report?student=${ANN}`)).not.toHaveProperty('teacherSection');
});

test('only an answer of the second part releases the first, even in a class that begins with the second', async () => {
  const secondNames = SECOND_PART.sections.map(({ name }) => name);
  for (const slide of ['start', SECOND_PART.name, 'timing&open=timing', 'timing&close=timing', SECOND_PART.endName]) {
    await readSummary(`&section=${slide}`);
    expect(await put(`report?student=${ANN}`)).toMatchObject({ withheldLessons: QUESTIONS.map((each) => each.name) });
  }

  await readSummary(`&reveal=${secondNames[0]}&section=${SECTION_NAME}`);
  expect(await put(`report?student=${ANN}`)).toMatchObject({ withheldLessons: secondNames.slice(1) });
});

test.each(FIRST_PART.lessons)('after "$name", a look at the second part releases nothing', async ({ name }) => {
  for (const section of [name, FIRST_PART.name, SECOND_PART.name, 'timing']) await readSummary(`&section=${section}`);
  expect(await report(`student=${ANN}`)).toMatchObject({ withheldLessons: QUESTIONS.map((each) => each.name) });
});

test('only a new turn of the leading window moves the class, and only a higher term takes the lead', async () => {
  const reveal = `section=timing&reveal=${SECTION_NAME}`;
  await turn(reveal);
  await turn(`window=a&term=1&turn=5&section=${SECTION_NAME}&close=${SECTION_NAME}`);
  for (const query of ['', 'window=b&term=1&turn=9', 'window=b&term=x&turn=9', 'window=a&term=1&turn=4']) {
    await turn(`${query}&${reveal}&open=${SECTION_NAME}`);
  }
  const state = { withheldLessons: QUESTIONS.map(({ name }) => name), ballots: { [SECTION_NAME]: { isOpen: false } } };
  expect(await report(`student=${ANN}`)).toMatchObject({ ...state, teacherSection: SECTION_NAME });

  await turn('window=b&term=2&turn=1&section=committing');
  await turn(`window=a&term=2&turn=6&${reveal}`);
  expect(await report(`student=${ANN}`)).toMatchObject({ ...state, teacherSection: 'committing' });
  expect(await turn('window=a&term=1&turn=7&stop')).toMatchObject({ withheldLessons: [], lead: { windowId: 'b' } });
});

test('a student who no longer reports has no lesson open, and keeps the vote', async () => {
  vi.useFakeTimers({ toFake: ['performance'] });
  onTestFinished(() => void vi.useRealTimers());
  await report(`student=${ANN}&place=${LEVEL_NAME}&vote=${SECTION_NAME}:${FIRST_CHOICE}:0`);
  vi.advanceTimersByTime(PRESENCE_MS);
  await report(`student=${BEN}&place=free`);
  const votes = { [SECTION_NAME]: { [FIRST_CHOICE]: 1 } };
  expect(await readSummary()).toEqual(
    expect.objectContaining({ studentCount: 2, openCountByLesson: { free: 1 }, votes }),
  );
});

test('the second part tells no answer for which a student of the first is waiting', async () => {
  const secondNames = SECOND_PART.sections.map(({ name }) => name);
  await vote(ANN, FIRST_CHOICE);
  await readSummary(`&section=${SECTION_NAME}&open=${SECTION_NAME}`);
  await readSummary(`&section=${SECOND_PART.name}`);
  expect(await report(`student=${BEN}`)).toMatchObject({ withheldLessons: QUESTIONS.map(({ name }) => name) });
  await readSummary(`&reveal=${secondNames[0]}`);
  expect(await report(`student=${BEN}`)).toMatchObject({ withheldLessons: [SECTION_NAME, ...secondNames.slice(1)] });
});

test("does not count the teacher's browser, whether it reports before or after it opens the teacher's link", async () => {
  await put(`report?student=${TEACHER}&place=free`);
  expect(await readSummary()).toMatchObject({ studentCount: 0 });
  await put(`report?student=${TEACHER}&place=free`);
  await put(`report?student=${ANN}&place=free`);
  expect(await put(`class?token=${server.teacherToken}&student=${BEN}`)).toMatchObject({ studentCount: 1 });
});

test("the address without a fragment, which the QR codes contain, opens the teacher's own level", async () => {
  await server.close();
  server = await PageServer.start({ host: '127.0.0.1', port: 0, fragment: 'level=abc' });
  expect(await (await fetch(server.studentUrl)).text()).toContain('<div id="root" data-address="level=abc"');
});

test('accepts the report of a student who has done everything', async () => {
  const answers = new Map(QUESTIONS.map((question) => [question.name, at(question.keys, 0)]));
  const votes = new Map([...answers].map(([name, key]) => [name, { key, round: 12 }]));
  const solvedLessons = [...LESSONS_BY_NAME.keys()];
  const everything = { classId: new Classroom().id, currentLesson: LEVEL_NAME, solvedLessons, answers, votes };
  expect(parseReport(new URLSearchParams(encodeReport(everything)))).toEqual(everything);
  expect(await getStatus('PUT', `report?student=${ANN}&${encodeReport(everything)}`)).toBe(200);
});

test.each(['removed-level', '__proto__', 'constructor', '%ff%00<b>'])(
  'keeps the rest of a report that names %s',
  async (name) => {
    const known = `solved=${LEVEL_NAME}&answer=${SECTION_NAME}:${at(keys, 0)}`;
    const query = `place=${name}&solved=${name}&answer=${name}:1&vote=${name}:1:0&${known}&answer=${SECTION_NAME}:${name}&answer=${SECTION_NAME}`;
    expect(encodeReport(parseReport(new URLSearchParams(query)))).toBe(
      new URLSearchParams(`class=&place=elsewhere&${known}`).toString(),
    );
    await report(`student=${ANN}&${query}`);
    expect(await readSummary()).toEqual(
      expect.objectContaining({ openCountByLesson: { elsewhere: 1 }, solvedCountByLesson: { [LEVEL_NAME]: 1 } }),
    );
  },
);

test('rejects hostile requests, which change nothing', async () => {
  const validPath = `report?student=${ANN}&place=free`;
  const cases: readonly (readonly [number, ...Parameters<typeof send>])[] = [
    [400, 'PUT', 'report?student=__proto__&place=free'],
    [431, 'PUT', `${validPath}&x=${'x'.repeat(9000)}`],
    [413, 'PUT', validPath, { 'transfer-encoding': 'chunked' }],
    [413, 'PUT', validPath, { 'content-length': '1000000000' }],
    [403, 'PUT', validPath, { host: 'rebound.example' }],
    // A page from another origin can send these methods without a CORS preflight, so they must not record a report.
    [404, 'GET', validPath],
    [404, 'POST', validPath],
    [404, 'OPTIONS', validPath],
    [404, 'GET', '..%2fpackage.json'],
    [403, 'PUT', 'class'],
    [403, 'PUT', `class?token=${'0'.repeat(32)}`],
    [403, 'PUT', `class?token=${'%C3%A9'.repeat(32)}`],
  ];
  for (const [status, ...args] of cases) {
    expect(await getStatus(...args), JSON.stringify(args).slice(0, 99)).toBe(status);
  }
  const socket = connect(Number(new URL(server.urls[0]).port), '127.0.0.1');
  expect(await text(socket.end('\0\u00ff nonsense\r\n\r\n'))).toContain('400');
  expect(await readSummary()).toMatchObject({ studentCount: 0 });
});

test('accepts the host names of this machine and the configured name, and no others', async () => {
  const allowedHosts = ['localhost:9080', '[::1]', `${hostname()}:9080`, `${hostname()}.local`, 'hub.school.example'];
  for (const host of allowedHosts) expect(await getStatus('GET', '', { host }), host).toBe(200);
  for (const host of ['rebound.example', '127.0.0.1.rebound.example']) {
    expect(await getStatus('GET', '', { host }), host).toBe(403);
  }
});

test('when the classroom is full, an IP address that registers many fake students evicts only its own students', () => {
  const classroom = new Classroom();
  const honestReport = parseReport(new URLSearchParams({ place: SECTION_NAME }));
  classroom.record(ANN, '10.0.0.1', honestReport);
  for (let i = 0; i < STUDENTS_MAX + 50; i++) {
    classroom.record(String(i), '10.0.0.66', { ...honestReport, currentLesson: 'free' });
  }
  classroom.record(BEN, '10.0.0.2', honestReport);
  expect(classroom.summarize()).toMatchObject({
    studentCount: STUDENTS_MAX,
    openCountByLesson: { [SECTION_NAME]: 2 },
  });
});

/** Restarts the server with limits that are low enough for a test to reach. */
test('rejects a host or a view that is no URL, although an optimized URL.canParse would accept it', async () => {
  const canParse = vi.spyOn(URL, 'canParse').mockReturnValue(true);
  onTestFinished(() => canParse.mockRestore());
  expect(await getStatus('GET', '', { Host: '\xc3\x80' })).toBe(403);
  const view = encodeURIComponent('http://\xc3\x80');
  expect(await readSummary(`&view=${view}`)).toMatchObject({ join: { url: server.studentUrl } });
});

test('an exception costs only its own request, and only the first one is reported', async () => {
  const errors: unknown[] = [];
  await server.close();
  server = await PageServer.start({ host: '127.0.0.1', port: 0, onFirstError: (error) => errors.push(error) });
  await vote(ANN, FIRST_CHOICE);
  const getState = vi.spyOn(Classroom.prototype, 'getState');
  onTestFinished(() => getState.mockRestore());

  const error = new Error('injected');
  const fail = (): never => {
    throw error;
  };
  getState.mockImplementationOnce(fail);
  expect(await getStatus('PUT', `report?student=${BEN}`)).toBe(500);
  expect(await getStatus('PUT', `report?student=${BEN}`)).toBe(200);

  // This state throws when it is serialized, which is too late for another status.
  getState.mockReturnValueOnce(Object.assign(new Classroom().getState(BEN), { toJSON: fail }));
  await expect(getStatus('PUT', `report?student=${BEN}`)).rejects.toThrow('socket hang up');

  expect(await readSummary()).toMatchObject({ voteCountByLesson: { [SECTION_NAME]: 1 } });
  expect(errors).toEqual([error]);
});

async function restartWith(limits: Parameters<typeof PageServer.start>[1]): Promise<void> {
  await server.close();
  server = await PageServer.start({ host: '127.0.0.1', port: 0 }, limits);
}

async function openSocket(localAddress = '127.0.0.1'): Promise<Socket> {
  const socket = connect({ port: Number(new URL(server.urls[0]).port), host: '127.0.0.1', localAddress });
  onTestFinished(() => void socket.destroy());
  await once(socket, 'connect');
  // The server may reset a connection that it ends.
  return socket.on('error', () => undefined).resume();
}

test('at its limit, closes the oldest idle connection to serve a student at the same address', async () => {
  await restartWith({ connectionsMax: 2 });
  const [first, second] = [await openSocket(), await openSocket()];
  expect(await getStatus('GET', '')).toBe(200);
  await expect.poll(() => first.closed).toBe(true);
  expect(second.closed).toBe(false);
});

// Only Linux has more than one loopback address by default.
test('an address that opens many connections loses only its own', requireLinux(), async () => {
  await restartWith({ connectionsMax: 4 });
  const student = await openSocket();
  const flood: Socket[] = [];
  for (let i = 0; i < 10; i++) flood.push(await openSocket('127.0.0.9'));
  await expect.poll(() => flood.filter(({ closed }) => !closed).length).toBe(3);
  expect(student.closed).toBe(false);
  expect(await getStatus('GET', '')).toBe(200);
});

test('closes an idle connection', async () => {
  await restartWith({ idleMs: 50, headersMs: 200_000 });
  const idleSocket = await openSocket();
  await expect.poll(() => idleSocket.closed).toBe(true);
});

test('closes a connection that sends its request headers too slowly', async () => {
  await restartWith({ idleMs: 600_000, headersMs: 50 });
  const socket = await openSocket();
  socket.write('GET / HTTP/1.1\r\nX-Slow: ');
  await expect.poll(() => socket.writable && socket.write('x')).toBe(false);
});

test('the server skips blocked default ports, and reports a blocked port that was asked for', async () => {
  blockPorts(9000, 9099, 'EACCES');
  const movedServer = await PageServer.start({ host: '127.0.0.1', port: undefined });
  onTestFinished(() => movedServer.close());
  expect(Number(new URL(movedServer.studentUrl).port)).toBeGreaterThan(9099);
  await expect(PageServer.start({ host: '127.0.0.1', port: 9080 })).rejects.toThrow(/:9080: permission denied.*--port/);
});

test('rejects a request with more headers than it reads', async () => {
  const headers = Object.fromEntries(Array.from({ length: 300 }, (_, i) => [`x${i}`, '1']));
  expect(await getStatus('GET', '', headers)).toBe(431);
});

test.each(['', 'Expect: anything\r\n', 'Expect: 100-continue\r\n'])(
  'holds only one response for a client that pipelines requests with %j',
  async (header) => {
    const socket = connect(Number(new URL(server.urls[0]).port), '127.0.0.1').on('error', () => undefined);
    let received = '';
    socket.on('data', (chunk) => (received += chunk.toString('latin1')));
    socket.end(`PUT /report?student=${ANN} HTTP/1.1\r\nHost: localhost\r\n${header}\r\n`.repeat(20));

    await expect.poll(() => socket.closed).toBe(true);
    expect([...received.matchAll(/HTTP\/1\.1 [2-5]/g)].length).toBeLessThanOrEqual(1);
  },
);
