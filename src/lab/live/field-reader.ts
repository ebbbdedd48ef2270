/**
 * Reads all fields of a student's node, without running any of its code: no getter, no proxy and no `toString`. The
 * adapters for Python and Go have readers of their own, with the same result and the same limits.
 */

import { types } from 'node:util';

/**
 * A value of the student's. Anything but a container is the text that its language writes for it. A container that is
 * too large or too deep has only its size. The keys of a list and of a set are the positions of their items.
 */
export type Value = string | readonly [kind: 'list' | 'set' | 'map' | 'object', size: number, items?: readonly Item[]];
export type Item = readonly [key: string, value: Value];

const FIELDS_MAX = 50;
/** The items of a container share its allowance of values equally, so that a large one cannot hide its neighbours. */
const VALUES_PER_FIELD_MAX = 400;
const ITEMS_MAX = 32;
const DEPTH_MAX = 5;
const CHARACTERS_MAX = 60;

/** Leaves out `io`, functions, and the log, which the lab reads anyway. */
export function readFields(node: object): readonly Item[] {
  if (types.isProxy(node)) return [];
  const names = Object.keys(node).filter((name) => name !== 'log');
  return readItems(listMembers(node, names.slice(0, FIELDS_MAX)), VALUES_PER_FIELD_MAX, [node]);
}

function listMembers(object: object, keys: readonly string[]): readonly (readonly [string, unknown])[] {
  const members: [string, unknown][] = [];
  for (const key of keys) {
    const descriptor = Object.getOwnPropertyDescriptor(object, key);
    if (key !== 'io' && descriptor !== undefined && 'value' in descriptor) members.push([key, descriptor.value]);
  }
  return members;
}

/** @param parents the objects that contain the members. A reference back to one of them is left out. */
function readItems(
  members: Iterable<readonly [unknown, unknown]>,
  allowance: number,
  parents: readonly unknown[],
): readonly Item[] {
  const items: Item[] = [];
  for (const [key, value] of members) {
    if (typeof value === 'function' || parents.includes(value)) continue;
    const name = typeof key === 'string' ? key.slice(0, CHARACTERS_MAX) : formatScalar(key);
    items.push([name, readValue(value, allowance, parents)]);
  }
  return items;
}

function readValue(value: unknown, allowance: number, parents: readonly unknown[]): Value {
  if (typeof value !== 'object' || value === null || types.isProxy(value)) return formatScalar(value);
  const [kind, size, list] = openContainer(value);
  if (size > Math.min(ITEMS_MAX, allowance) || parents.length > DEPTH_MAX) return [kind, size];
  return [kind, size, readItems(list(), allowance / size, [...parents, value])];
}

/** The methods come from the built-in prototypes, because a subclass may have replaced them. */
function openContainer(
  value: object,
): readonly [kind: Exclude<Value, string>[0], size: number, list: () => Iterable<readonly [unknown, unknown]>] {
  if (types.isMap(value)) {
    return ['map', Reflect.get(Map.prototype, 'size', value), () => Map.prototype.entries.call(value)];
  }
  if (types.isSet(value)) {
    return ['set', Reflect.get(Set.prototype, 'size', value), () => [...Set.prototype.values.call(value)].entries()];
  }

  let length: number | undefined;
  if (Array.isArray(value)) length = value.length;
  else if (types.isTypedArray(value)) length = Reflect.get(Uint8Array.prototype, 'length', value);
  if (length !== undefined && length > ITEMS_MAX) return ['list', length, () => []];

  // An array with holes is indexed by the ids of the peers, like a map.
  const keys = Object.keys(value);
  const arrayKind = keys.length === length ? 'list' : 'map';
  return [length === undefined ? 'object' : arrayKind, keys.length, () => listMembers(value, keys)];
}

function formatScalar(value: unknown): string {
  if (typeof value === 'string') {
    return `"${value.slice(0, CHARACTERS_MAX)}${value.length > CHARACTERS_MAX ? '…' : ''}"`;
  }
  const isNumeric = typeof value === 'number' || typeof value === 'bigint' || typeof value === 'boolean';
  const isPrimitive = isNumeric || typeof value === 'symbol' || value === null || value === undefined;
  return isPrimitive ? String(value).slice(0, CHARACTERS_MAX) : '{…}';
}
