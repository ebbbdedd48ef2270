/** Captures stack traces, and tells the user's code in them from ours. */

/** The number of stack frames that are searched for user code. */
const FRAMES_MAX = 60;

/**
 * Returns the present stack trace. Without source maps it is much cheaper, because test runners read them for each
 * frame.
 */
export function captureStack(usesSourceMaps = true): string {
  const original = {
    stackTraceLimit: Error.stackTraceLimit,
    prepareStackTrace: Reflect.get(Error, 'prepareStackTrace'),
  };
  Object.assign(Error, { stackTraceLimit: FRAMES_MAX }, usesSourceMaps ? {} : { prepareStackTrace: undefined });
  const { stack = '' } = new Error('stack trace');
  Object.assign(Error, original);
  return stack;
}

/**
 * The folders of our own code in a stack trace, with and without source maps. This file must run two levels below
 * dist/, as its bundle does.
 */
const OWN_FOLDERS = ['../../../src/', '../../../dist/'].map((path) => new URL(path, import.meta.url).pathname);

/** Whether a line of a stack trace is user code. */
export function isUserFrame(line: string): boolean {
  return (
    /^\s+at .*:\d+:\d+\)?$/.test(line) &&
    !/node:|node_modules/.test(line) &&
    !OWN_FOLDERS.some((folder) => line.includes(folder))
  );
}
