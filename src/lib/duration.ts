/** Parses the durations in command-line options and script commands. */

const UNITS_MS: ReadonlyMap<string, number> = new Map([
  ['ms', 1],
  ['s', 1000],
  ['m', 60_000],
  ['h', 3_600_000],
  ['d', 86_400_000],
  ['w', 604_800_000],
]);
const PART = /([0-9]{1,9}(?:\.[0-9]{1,9})?)(ms|[smhdw])/g;

/** Parses `300ms`, `7d`, or Go's `1h30m` and `1.5s` to whole milliseconds. Returns undefined for invalid text. */
export function parseDuration(text: string): number | undefined {
  const parts = [...text.matchAll(PART)];
  if (parts.length === 0 || parts.map(([part]) => part).join('') !== text) return undefined;
  return Math.round(parts.reduce((ms, [, count, unit = '']) => ms + Number(count) * (UNITS_MS.get(unit) ?? 0), 0));
}
