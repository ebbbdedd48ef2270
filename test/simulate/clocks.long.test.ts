/** Tests that every Node.js API that reads a clock returns simulated time inside a simulation. */
import { IncomingMessage, ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import { uptime } from 'node:os';
import { hrtime } from 'node:process';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { simulate } from '../../src/simulate.ts';

const FORMAT = new Intl.DateTimeFormat('en', { timeStyle: 'medium', timeZone: 'UTC', hourCycle: 'h23' });

function parseTimeMs(time: string): number {
  const [hours = 0, minutes = 0, seconds = 0] = time.split(':').map(Number);
  return ((hours * 60 + minutes) * 60 + seconds) * 1000;
}

/** Each function reads one clock, in milliseconds. */
const CLOCKS: Readonly<Record<string, () => number>> = {
  'Date.now()': () => Date.now(),
  'new Date()': () => new Date().getTime(),
  'Date()': () => Date.parse(Date()),
  'DateTimeFormat.format()': () => parseTimeMs(FORMAT.format()),
  'DateTimeFormat.formatToParts()': () =>
    parseTimeMs(
      FORMAT.formatToParts()
        .map(({ value }) => value)
        .join(''),
    ),
  'performance.now()': () => performance.now(),
  'performance.timeOrigin': () => performance.timeOrigin + performance.now(),
  'performance.mark()': () => performance.mark('a').startTime,
  'performance.measure()': () => performance.measure('since the beginning').duration,
  'eventLoopUtilization()': () => performance.eventLoopUtilization().idle,
  'hrtime()': () => hrtime()[0] * 1000 + hrtime()[1] / 1e6,
  'hrtime.bigint()': () => Number(hrtime.bigint()) / 1e6,
  'process.uptime()': () => process.uptime() * 1000,
  'os.uptime()': () => uptime() * 1000,
  'the Date header of a response': () => {
    const response = new ServerResponse(new IncomingMessage(new Socket())).writeHead(200);
    return Date.parse(String(response.getHeader('date')));
  },
};

/** Only newer versions of Node.js have `Temporal`. Its values print as dates, times or both. */
const TEMPORAL_NOW: unknown = Reflect.get(Object(Reflect.get(globalThis, 'Temporal')), 'Now');
const TEMPORAL_CLOCKS = ['instant', 'zonedDateTimeISO', 'plainDateTimeISO', 'plainTimeISO'].flatMap((name) => {
  const now = (): string => String(Reflect.apply(Reflect.get(Object(TEMPORAL_NOW), name), TEMPORAL_NOW, []));
  // `Date.parse()` accepts neither a time zone in brackets nor a time without a date.
  const clock = (): number =>
    Date.parse(
      now()
        .replace(/\[.*/, '')
        .replace(/^(?=\d\d:)/, '2026-01-01T'),
    );
  return TEMPORAL_NOW === undefined ? [] : [[`Temporal.Now.${name}()`, clock] as const];
});

test.each([...Object.entries(CLOCKS), ...TEMPORAL_CLOCKS])('%s returns simulated time', async (_, clock) => {
  const elapsedSeconds: number[] = [];
  await simulate({ seeds: 1 }, async ({ spawn }) => {
    await spawn('anna', async () => {
      const startMs = clock();
      await sleep(300_000);
      elapsedSeconds.push(Math.round((clock() - startMs) / 1000));
    }).done;
  });
  // `simulate()` runs the seed twice, to check that it is deterministic.
  expect(elapsedSeconds).toEqual([300, 300]);
});

/** Calls the mark and measure methods of `performance`, and returns their results. */
async function markAndMeasure(name: string, ms: number): Promise<readonly unknown[]> {
  const startMark = performance.mark('start', { detail: name });
  await sleep(ms);
  performance.mark('done');
  const measures = [
    performance.measure('work', 'start'),
    performance.measure('work', 'start', 'done'),
    performance.measure('work', { start: 'start', end: startMark.startTime + 7 }),
    performance.measure('work', { start: 'start', duration: 8 }),
  ].map(({ duration }) => duration);
  const isFound = performance.getEntriesByName('start')[0] === startMark;
  const counts = [performance.getEntriesByType('measure').length, performance.getEntries().length];
  performance.clearMarks('start');
  performance.clearMeasures();
  expect(() => performance.measure('work', 'no mark')).toThrow('no mark');
  expect(performance.measure('since then', 'loaded').duration).toBeGreaterThan(0);
  return [measures, isFound, counts, performance.getEntries().map((entry) => entry.name)];
}

test('each process has its own performance marks and measures', async () => {
  performance.mark('loaded');
  const observations: Record<string, unknown> = {};
  await simulate({ seeds: 1 }, async ({ spawn }) => {
    const sleepMsByName = { anna: 1000, ben: 2000 };
    const processes = Object.entries(sleepMsByName).map(([name, ms]) =>
      spawn(name, async () => void (observations[name] = await markAndMeasure(name, ms))),
    );
    await Promise.all(processes.map(({ done }) => done));
  });
  const commonResults = [true, [4, 6], ['since then', 'done']];
  expect(observations).toEqual({
    anna: [[1000, 1000, 7, 8], ...commonResults],
    ben: [[2000, 2000, 7, 8], ...commonResults],
  });
  expect(performance.getEntriesByName('start')).toEqual([]);
  performance.clearMarks('loaded');
});

test('each process has its own pid, which changes after a restart', async () => {
  const pidsByRun: number[][] = [];
  await simulate({ seeds: 1 }, async ({ spawn }) => {
    const pids: number[] = [];
    pidsByRun.push(pids);
    const server = async (): Promise<void> => void pids.push(process.pid);
    const anna = spawn('anna', server);
    await Promise.all([anna.done, spawn('ben', server).done]);
    anna.restart();
    await sleep(100);
  });
  expect(new Set(pidsByRun[0]).size).toBe(3);
  expect(pidsByRun[0]).toEqual(pidsByRun[1]);
  expect(pidsByRun[0]).not.toContain(process.pid);
});
