/**
 * The text form of versions in a checkpoint: one JSON object a line, readable with any tool.
 *
 *   {"key":"color","value":"green","revision":9,"sub":0,"created":4,"version":3}
 *   {"key":"color","value":"blue","revision":4,"sub":1,"created":4,"version":1,"lease":"-17"}
 *   {"key":"size","deleted":true,"revision":7,"sub":0}
 *
 * Keys and values that are not UTF-8 are written as {"base64":"…"}; a lease id is text, because JSON numbers are exact only up
 * to 2^53. Each version has exactly one valid form.
 */
import { CorruptionError } from '../lib/errors.ts';
import { bytesOfJson, jsonOfBytes } from '../lib/codec/json-bytes.ts';
import { isNatural, isObject, parseJson } from '../lib/validate.ts';
import { type Version, compareVersions } from './version-engine.ts';

/** What {@link versionLine} writes for nearly all versions: plain text, and no lease. */
const PLAIN_LINE =
  /^\{"key":"[ !#-[\]-~]*","value":"[ !#-[\]-~]*","revision":[1-9]\d{0,14},"sub":(?:0|[1-9]\d{0,14}),"created":[1-9]\d{0,14},"version":[1-9]\d{0,14}\}$/;
/** Text that JSON writes as it is. */
const PLAIN = /^[ !#-[\]-~]*$/;

/** A version as a line, without a line end. */
export function versionLine({ key, value, revision, sub, created, version, lease }: Version): string {
  if (version === 0) return JSON.stringify({ key: jsonOfBytes(key), deleted: true, revision, sub });
  // The fast path for nearly all lines: a checkpoint has one for each key.
  const texts =
    PLAIN.test(key) && PLAIN.test(value)
      ? `"key":"${key}","value":"${value}"`
      : `"key":${JSON.stringify(jsonOfBytes(key))},"value":${JSON.stringify(jsonOfBytes(value))}`;
  const numbers = `"revision":${revision},"sub":${sub},"created":${created},"version":${version}`;
  return `{${texts},${numbers}${lease === 0n ? '' : `,"lease":"${lease}"`}}`;
}

/**
 * Reads the lines of a checkpoint: first those of the state, then versions, which it returns.
 *
 * @param stateLines number of state lines
 * @param state receives them
 * @throws CorruptionError for an invalid line or order
 */
export function* readVersions(
  lines: Iterable<string>,
  stateLines: number,
  state: string[],
): IterableIterator<Version> {
  let number = 0;
  let previous: Version | undefined;
  for (const line of lines) {
    number += 1;
    if (number <= stateLines) {
      state.push(line);
      continue;
    }
    const version = parseVersion(line, number);
    if (previous !== undefined && compareVersions(previous, version) >= 0)
      throw corrupt(number, 'it is out of order');
    yield version;
    previous = version;
  }
}

/** Parses a line. @param number its position, from 1 @throws CorruptionError unless it is exactly what {@link versionLine} writes */
export function parseVersion(line: string, number: number): Version {
  const fields = parseJson(line);
  if (!isObject(fields)) throw corrupt(number, 'it is not a JSON object');
  const key = bytesOfJson(fields['key']);
  const { revision, sub, created = 0, version = 0, lease = '0' } = fields;
  const value = version === 0 ? '' : bytesOfJson(fields['value']);
  const isWhole =
    isNatural(revision) && isNatural(sub) && isNatural(created) && isNatural(version) && isLease(lease);
  if (key === undefined || value === undefined || !isWhole) throw corrupt(number, 'it is not a version');
  const parsed = { key, revision, sub, created, version, lease: lease === '0' ? 0n : BigInt(lease), value };
  const isSane = revision > 0 && created <= revision && created > 0 === version > 0;
  // Formatting it again shows any other deviation: further fields, spacing, base64 in place of text. It takes several times as long.
  if (!isSane || !(PLAIN_LINE.test(line) || versionLine(parsed) === line))
    throw corrupt(number, 'it is not a version');
  return parsed;
}

function isLease(value: unknown): value is string {
  return (
    typeof value === 'string' &&
    /^-?\d{1,19}$/.test(value) &&
    BigInt(value) === BigInt.asIntN(64, BigInt(value))
  );
}

function corrupt(number: number, state: string): CorruptionError {
  return new CorruptionError(`Cannot restore checkpoint: line ${number}: ${state}`);
}
