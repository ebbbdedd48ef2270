/** The JSON of manifests and checkpoint headers, in which some fields have shorter names than in the code. */
import { isObject } from '../../lib/validate.ts';

/** The JSON keys are part of the format, and must not change. */
const JSON_KEYS_BY_FIELD: ReadonlyMap<string, string> = new Map([
  ['compactedRevision', 'horizon'],
  ['fileNumber', 'number'],
  ['firstKey', 'first'],
  ['lastKey', 'last'],
  ['nextFileNumber', 'nextNumber'],
  ['obsoleteCount', 'obsolete'],
  ['stateFile', 'state'],
  ['versionCount', 'versions'],
]);
const FIELDS_BY_JSON_KEY = new Map(Array.from(JSON_KEYS_BY_FIELD, ([field, jsonKey]) => [jsonKey, field]));

export function formatTreeJson(fields: object): string {
  return JSON.stringify(fields, (_key, value: unknown) => renameKeys(value, JSON_KEYS_BY_FIELD));
}

/** Parses the output of {@link formatTreeJson}. Returns undefined if the text is not JSON. */
export function parseTreeJson(json: string | undefined): unknown {
  try {
    return JSON.parse(json ?? '', (_key, value: unknown) => renameKeys(value, FIELDS_BY_JSON_KEY));
  } catch {
    return undefined;
  }
}

/** Renames the keys of an object, and keeps their order. Other values are returned as they are. */
function renameKeys(value: unknown, newKeys: ReadonlyMap<string, string>): unknown {
  if (!isObject(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, field]) => [newKeys.get(key) ?? key, field]));
}
