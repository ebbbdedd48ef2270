/** Fakes `performance` for simulated processes, so that marks and measures use the clock of the calling process. */
import { isObject, getValueAtPath } from '../../lib/validate.ts';
import type { ProcessEnvironment, Fake, Fakes } from './fakes.ts';

type TimelineEntry = ReturnType<typeof performance.getEntries>[number];

/**
 * The performance timeline (marks and measures) of each process. As in Node.js, a process does not see the entries of
 * another.
 */
const timelines: WeakMap<ProcessEnvironment, readonly TimelineEntry[]> = new WeakMap();

function getTimeline(env: ProcessEnvironment): readonly TimelineEntry[] {
  return timelines.get(env) ?? [];
}

function addEntry(env: ProcessEnvironment, entry: unknown): unknown {
  if (entry instanceof PerformanceEntry) timelines.set(env, [...getTimeline(env), entry]);
  return entry;
}

const mark: Fake = (env, [name, options]) => {
  const startTime = Number(getValueAtPath(options, 'startTime') ?? env.nowMs());
  return addEntry(
    env,
    Reflect.construct(PerformanceMark, [name, { detail: getValueAtPath(options, 'detail'), startTime }]),
  );
};

/** Resolves the name of a mark to its time. A number is returned unchanged. */
function resolveMarkTime(env: ProcessEnvironment, nameOrTime: unknown): unknown {
  if (typeof nameOrTime !== 'string') return nameOrTime;
  const ownMark = getTimeline(env).findLast(({ name, entryType }) => entryType === 'mark' && name === nameOrTime);
  if (ownMark !== undefined) return ownMark.startTime;
  // A mark that a module set before the simulation counts as time 0. Any other unknown name is returned unchanged, so
  // that the real `performance.measure()` throws its usual error.
  const realGetEntriesByName: unknown = Reflect.get(Reflect.getPrototypeOf(performance) ?? {}, 'getEntriesByName');
  const realMarks: unknown =
    typeof realGetEntriesByName === 'function' &&
    Reflect.apply(realGetEntriesByName, performance, [nameOrTime, 'mark']);
  return Array.isArray(realMarks) && realMarks.length > 0 ? 0 : nameOrTime;
}

const measure: Fake = (env, [name, startOrOptions, endMark], real) => {
  const { start, end, duration, detail } = isObject(startOrOptions)
    ? startOrOptions
    : { start: startOrOptions, end: endMark };
  const hasEnd = end !== undefined || (start !== undefined && duration !== undefined);
  const times = { start: resolveMarkTime(env, start), end: hasEnd ? resolveMarkTime(env, end) : env.nowMs() };
  return addEntry(env, real(name, { ...times, duration, detail }));
};

function findEntries(env: ProcessEnvironment, name: unknown, type: unknown): readonly TimelineEntry[] {
  return getTimeline(env)
    .filter((entry) => (name ?? entry.name) === entry.name && (type ?? entry.entryType) === entry.entryType)
    .toSorted((a, b) => a.startTime - b.startTime);
}

const createClearFake =
  (type: string): Fake =>
  (env, [name]) => {
    const removedEntries = new Set(findEntries(env, name, type));
    timelines.set(
      env,
      getTimeline(env).filter((entry) => !removedEntries.has(entry)),
    );
  };

export const PERFORMANCE_FAKES: Fakes = {
  now: (env) => env.nowMs(),
  mark,
  measure,
  getEntries: (env) => findEntries(env, undefined, undefined),
  getEntriesByName: (env, [name, type]) => findEntries(env, name, type),
  getEntriesByType: (env, [type]) => findEntries(env, undefined, type),
  clearMarks: createClearFake('mark'),
  clearMeasures: createClearFake('measure'),
  // The event loop is reported as idle, so that a server that measures its own load never considers itself overloaded.
  eventLoopUtilization: (env) => ({ idle: env.nowMs(), active: 0, utilization: 0 }),
};
