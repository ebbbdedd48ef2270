/** Tests that all clocks of Node.js show simulated code the same time. */
import { IncomingMessage, ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import { uptime } from 'node:os';
import { hrtime } from 'node:process';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { simulate } from '../../../src/simulate.ts';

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
  'a format': () => parseTimeMs(FORMAT.format()),
  'the parts of a format': () =>
    parseTimeMs(
      FORMAT.formatToParts()
        .map(({ value }) => value)
        .join(''),
    ),
  'performance.now()': () => performance.now(),
  'performance.timeOrigin': () => performance.timeOrigin + performance.now(),
  'a mark': () => performance.mark('a').startTime,
  'a measure': () => performance.measure('since the beginning').duration,
  'the event loop': () => performance.eventLoopUtilization().idle,
  'hrtime()': () => hrtime()[0] * 1000 + hrtime()[1] / 1e6,
  'hrtime.bigint()': () => Number(hrtime.bigint()) / 1e6,
  'process.uptime()': () => process.uptime() * 1000,
  'os.uptime()': () => uptime() * 1000,
  'the date of an answer': () => {
    const answer = new ServerResponse(new IncomingMessage(new Socket())).writeHead(200);
    return Date.parse(String(answer.getHeader('date')));
  },
};

/** Only newer versions of Node.js have `Temporal`. Its values print as dates, times or both. */
const TEMPORAL: unknown = Reflect.get(Object(Reflect.get(globalThis, 'Temporal')), 'Now');
const NEWER = ['instant', 'zonedDateTimeISO', 'plainDateTimeISO', 'plainTimeISO'].flatMap((name) => {
  const now = (): string => String(Reflect.apply(Reflect.get(Object(TEMPORAL), name), TEMPORAL, []));
  const clock = (): number =>
    Date.parse(
      now()
        .replace(/\[.*/, '')
        .replace(/^(?=\d\d:)/, '2026-01-01T'),
    );
  return TEMPORAL === undefined ? [] : [[`Temporal.Now.${name}()`, clock] as const];
});

test.each([...Object.entries(CLOCKS), ...NEWER])('%s returns simulated time', async (_, clock) => {
  const passed: number[] = [];
  await simulate({ seeds: 1 }, async ({ spawn }) => {
    await spawn('anna', async () => {
      const beganMs = clock();
      await sleep(300_000);
      passed.push(Math.round((clock() - beganMs) / 1000));
    }).done;
  });
  expect(passed).toEqual([300, 300]);
});

/** Uses the marks and measures of `performance`, and returns what it observed. */
async function markAndMeasure(name: string, ms: number): Promise<readonly unknown[]> {
  const begun = performance.mark('begun', { detail: name });
  await sleep(ms);
  performance.mark('done');
  const measures = [
    performance.measure('work', 'begun'),
    performance.measure('work', 'begun', 'done'),
    performance.measure('work', { start: 'begun', end: begun.startTime + 7 }),
    performance.measure('work', { start: 'begun', duration: 8 }),
  ].map(({ duration }) => duration);
  const isFound = performance.getEntriesByName('begun')[0] === begun;
  const counts = [performance.getEntriesByType('measure').length, performance.getEntries().length];
  performance.clearMarks('begun');
  performance.clearMeasures();
  expect(() => performance.measure('work', 'no mark')).toThrow('no mark');
  expect(performance.measure('since then', 'loaded').duration).toBeGreaterThan(0);
  return [measures, isFound, counts, performance.getEntries().map((entry) => entry.name)];
}

test('each process has its own performance marks and measures', async () => {
  performance.mark('loaded');
  const seen: Record<string, unknown> = {};
  await simulate({ seeds: 1 }, async ({ spawn }) => {
    const times = { anna: 1000, ben: 2000 };
    const processes = Object.entries(times).map(([name, ms]) =>
      spawn(name, async () => void (seen[name] = await markAndMeasure(name, ms))),
    );
    await Promise.all(processes.map(({ done }) => done));
  });
  const others = [true, [4, 6], ['since then', 'done']];
  expect(seen).toEqual({ anna: [[1000, 1000, 7, 8], ...others], ben: [[2000, 2000, 7, 8], ...others] });
  expect(performance.getEntriesByName('begun')).toEqual([]);
  performance.clearMarks('loaded');
});

test('each process has its own pid, which changes after a restart', async () => {
  const runs: number[][] = [];
  await simulate({ seeds: 1 }, async ({ spawn }) => {
    const numbers: number[] = [];
    runs.push(numbers);
    const server = async (): Promise<void> => void numbers.push(process.pid);
    const anna = spawn('anna', server);
    await Promise.all([anna.done, spawn('ben', server).done]);
    anna.restart();
    await sleep(100);
  });
  expect(new Set(runs[0]).size).toBe(3);
  expect(runs[0]).toEqual(runs[1]);
  expect(runs[0]).not.toContain(process.pid);
});
