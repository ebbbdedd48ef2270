/** Compares and words the fields that field-reader.ts has read, and the state that a node has persisted. */

import { clip, makePrintable } from '../../dashboard/terminal/text.ts';
import { at } from '../../lib/assert.ts';
import { isObject, parseJson } from '../../lib/validate.ts';
import { formatValue as formatJson } from '../report/report-text.ts';
import type { Item, Value } from './field-reader.ts';

const VALUE_COLUMNS_MAX = 60;
const SAVED_DEPTH_MAX = 4;
/** A list of objects that is too long for one value is listed item by item, if it has at most this many. */
const LISTED_ITEMS_MAX = 6;
const NUMBER_KEY_PATTERN = /\[(n?\d+)\]/;
/**
 * The indexes of Figure 2 that the lab does not check, as students name them. `next` and `match` count only as whole
 * names, because a deadline may be called `nextHeartbeat`.
 */
const INDEX_NAME_PATTERN =
  /(?<perPeer>(?:next|match)(?:index|indices|idx)|(?:^|\.)(?:next|match)(?:ed)?(?:\.|$))|lastapplied|prev(?:log)?(?:index|term)|leadercommit/;

/** A change of a field such as `nextIndex[n2]`. A field that is new lacks `before`, and one that is gone `after`. */
export interface FieldChange {
  readonly path: string;
  readonly before: string | undefined;
  readonly after: string | undefined;
  /** Whether a step leaves the change out, unless it has no other to show. */
  readonly isRoutine?: boolean;
}

/** The node whose fields these are, which tells whether the keys of a map are the ids of its peers. */
interface Owner {
  readonly peers: readonly number[];
}

/** Returns the field that a path belongs to, whatever its keys are: `progress.match` for `progress[n2].match`. */
export function stripKeys(path: string): string {
  return path.replaceAll(/\[[^\]]*\]|\d/g, '');
}

/** Unlike `stripKeys`, it keeps all that is needed to print the name of the field. */
export function removeKeys(path: string): string {
  return path.replaceAll(/(?!^)\[[^\]]*\]/g, '');
}

/** Spells the name of a field alike in all languages. */
export function normalizeName(name: string): string {
  return name.replaceAll('_', '').toLowerCase();
}

/** Tells whether a path names an index of Figure 2, and whether a leader has that index for each peer. */
export function classifyIndex(path: string): 'perPeer' | 'single' | undefined {
  const match = INDEX_NAME_PATTERN.exec(normalizeName(stripKeys(path)));
  if (match === null) return undefined;
  return match.groups?.['perPeer'] === undefined ? 'single' : 'perPeer';
}

export function listFieldChanges(beforeJson: string, afterJson: string, owner: Owner): readonly FieldChange[] {
  return beforeJson === afterJson ? [] : compareValues('', parseFields(beforeJson), parseFields(afterJson), owner);
}

/** Lists the fields with their printable values. The members of an object are listed one by one. */
export function listFields(json: string, owner: Owner): readonly (readonly [name: string, value: string])[] {
  const list = (path: string, value: Value): readonly (readonly [string, string])[] => {
    const items = getItems(value) ?? [];
    const hasPeerKeys = isKeyedByPeers(path, items, owner);
    const text = formatValue(value, hasPeerKeys);
    const isFlat = items.every(([key, item]) => /^\d+$/.test(key) && typeof item === 'string');
    const isListed = isKeyed(value) || (text.endsWith('…') && items.length <= LISTED_ITEMS_MAX);
    if (path !== '' && (isFlat || !isListed)) return [[makePrintable(path), text]];
    return items.flatMap(([key, item]) => list(joinPath(path, key, hasPeerKeys), item));
  };
  return list('', parseFields(json));
}

/** Words the changes of consecutive steps as one. Peers with the same change share it: `nextIndex[n2 n3] 1 → 2`. */
export function formatFieldChanges(changes: readonly FieldChange[]): readonly string[] {
  const netChanges = [...Map.groupBy(changes, ({ path }) => path).values()]
    .map((series) => ({ ...at(series, 0), after: series.at(-1)?.after }))
    .filter(({ before, after }) => before !== after);
  const groups = Map.groupBy(netChanges, ({ path, before, after }) =>
    JSON.stringify([path.replace(NUMBER_KEY_PATTERN, '[]'), before, after]),
  );
  return [...groups.values()].map((alike) => {
    const { path, before, after = 'removed' } = at(alike, 0);
    const keys = alike.map((each) => NUMBER_KEY_PATTERN.exec(each.path)?.[1] ?? '');
    // A map that is filled step by step shows only at the end that its keys are the peers.
    const arePeers = keys.some((key) => key.startsWith('n'));
    const keysText = keys.map((key) => (arePeers ? key.replace(/^n?/, 'n') : key)).toSorted();
    const name = makePrintable(path.replace(NUMBER_KEY_PATTERN, `[${keysText.join(' ')}]`));
    return before === undefined ? `${name} ${after}` : `${name} ${before} → ${after}`;
  });
}

/** Names the fields that have changed, without their keys and values. */
export function listChangedNames(changes: readonly FieldChange[]): readonly string[] {
  return [...new Set(changes.map(({ path }) => makePrintable(removeKeys(path))))];
}

/** Lists what differs on the disk, such as `votedFor=2` or `log[3…]=[a²]`. */
export function listSavedChanges(beforeJson: string | undefined, afterJson: string): readonly string[] {
  return beforeJson === afterJson ? [] : compareSaved('', parseSaved(beforeJson), parseSaved(afterJson), 0);
}

/** Lists the members of a persisted state with their printable values. */
export function listSaved(json: string): readonly (readonly [name: string, value: string])[] {
  const list = (path: string, value: unknown, depth: number): readonly (readonly [string, string])[] => {
    if (!hasMembers(value, depth)) return [[makePrintable(path), makePrintable(formatJson(value, 1))]];
    return Object.entries(value).flatMap(([key, member]) => list(joinPath(path, key, false), member, depth + 1));
  };
  return list('', parseSaved(json), 0);
}

function parseFields(json: string): Value {
  const items: readonly Item[] = JSON.parse(json);
  return ['object', items.length, items];
}

function getItems(value: Value | undefined): readonly Item[] | undefined {
  return typeof value === 'object' ? value[2] : undefined;
}

function isKeyed(value: Value | undefined): boolean {
  return getItems(value) !== undefined && (value?.[0] === 'map' || value?.[0] === 'object');
}

/** Small numbers may also be log indexes or positions, so they are called `n2` only if the keys or the name say so. */
function isKeyedByPeers(path: string, items: readonly Item[], { peers }: Owner): boolean {
  const ids = new Set(items.map(([key]) => Number(key)));
  const highestId = peers.length + 1;
  if (![...ids].every((id) => id >= 0 && id <= highestId) || (ids.has(0) && !ids.has(highestId))) return false;
  return peers.every((id) => ids.has(id)) || classifyIndex(path) === 'perPeer' || /vote|ballot/i.test(path);
}

function joinPath(path: string, key: string, isPeer: boolean): string {
  if (!/^[\p{L}_$][\p{L}\w$]*$/u.test(key)) return `${path}[${isPeer && key !== '0' ? 'n' : ''}${key}]`;
  return path === '' ? key : `${path}.${key}`;
}

function compareValues(
  path: string,
  before: Value | undefined,
  after: Value | undefined,
  owner: Owner,
): readonly FieldChange[] {
  if (JSON.stringify(before) === JSON.stringify(after)) return [];
  const oldItems = getItems(before) ?? [];
  const newItems = getItems(after) ?? [];
  const areLists = [before, after].every((value) => value?.[0] === 'list' && getItems(value) !== undefined);
  const wasEmpty = typeof before !== 'object' || before[1] === 0;
  const hasNewMembers = isKeyed(after) && (isKeyed(before) || (wasEmpty && newItems.length > 0));
  const [oldText, newText] = [before, after].map((value) => (value === undefined ? undefined : formatValue(value)));
  // The end of a long list is cut off, and that is where it usually changes.
  const isCut = [oldText, newText].some((text) => text?.endsWith('…'));

  if (hasNewMembers || (areLists && (isCut || oldItems.length === newItems.length))) {
    const hasPeerKeys = isKeyedByPeers(path, [...oldItems, ...newItems], owner);
    const oldValues = new Map(oldItems);
    const newValues = new Map(newItems);
    return [...new Set([...newValues.keys(), ...oldValues.keys()])].flatMap((key) =>
      compareValues(joinPath(path, key, hasPeerKeys), oldValues.get(key), newValues.get(key), owner),
    );
  }
  return [{ path, before: oldText, after: newText }];
}

function countEqualItems(a: readonly unknown[], b: readonly unknown[]): number {
  const position = a.findIndex((item, i) => JSON.stringify(item) !== JSON.stringify(b[i]));
  return position === -1 ? a.length : position;
}

function formatValue(value: Value, hasPeerKeys = false): string {
  if (typeof value === 'string') return makePrintable(value.replace(/^(-?[1-9]\d*\.\d\d)\d+$/, '$1'));
  const [kind, size, items] = value;
  const hasKeys = kind === 'map' || kind === 'object';
  const texts = items?.map(
    ([key, item]) => (hasKeys ? `${hasPeerKeys ? 'n' : ''}${makePrintable(key)}=` : '') + formatValue(item),
  );
  const text = (kind === 'set' ? texts?.toSorted() : texts)?.join(' ') ?? `${size} items`;
  return clip(kind === 'list' ? `[${text}]` : `{${text}}`, VALUE_COLUMNS_MAX);
}

/** Some nodes encode their state themselves, and persist that text. */
function parseSaved(json: string | undefined): unknown {
  const saved = json === undefined ? undefined : parseJson(json);
  return typeof saved === 'string' ? (parseJson(saved) ?? saved) : saved;
}

/** An array at the top is a tuple such as `[term, vote, log]`. Any other array is taken for a log. */
function hasMembers(value: unknown, depth: number): value is object {
  return depth < SAVED_DEPTH_MAX && (isObject(value) || (depth === 0 && Array.isArray(value)));
}

function compareSaved(path: string, before: unknown, after: unknown, depth: number): readonly string[] {
  if (hasMembers(after, depth)) {
    const oldMembers = new Map(hasMembers(before, depth) ? Object.entries(before) : []);
    const newMembers = new Map(Object.entries(after));
    return [...new Set([...newMembers.keys(), ...oldMembers.keys()])].flatMap((key) =>
      compareSaved(joinPath(path, key, false), oldMembers.get(key), newMembers.get(key), depth + 1),
    );
  }
  if (JSON.stringify(before) === JSON.stringify(after)) return [];
  if (after === undefined) return [`no ${makePrintable(path)}`];

  const start = Array.isArray(before) && Array.isArray(after) ? countEqualItems(before, after) : 0;
  const name = makePrintable(start === 0 ? path : `${path}[${start}…]`);
  const text = makePrintable(formatJson(Array.isArray(after) ? after.slice(start) : after, 1));
  return [`${name}${name === '' ? '' : '='}${clip(text, VALUE_COLUMNS_MAX)}`];
}
