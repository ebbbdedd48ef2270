/**
 * Formats the calls of services and callbacks for a failure report. It runs none of the program's code, such as a
 * getter or `toString()`, because that could change the run.
 */
import { types } from 'node:util';
import { isBytes } from '../../lib/bytes.ts';
import { formatList, formatText, formatValue } from './event-log.ts';

/** Objects that are nested more deeply are not shown, which also ends cycles. */
const DEPTH_MAX = 2;

export function formatCall(name: string, args: readonly unknown[]): string {
  return `${formatText(name)}(${formatList(args, (arg) => formatArgument(arg))})`;
}

export function formatResult(result: unknown): string {
  return result === undefined ? 'done' : formatArgument(result);
}

export function formatThrown(error: unknown): string {
  return `throws ${formatArgument(error)}`;
}

/** Returns the name of a function, or an empty text. */
export function getFunctionName(value: unknown): string {
  const name = readDataProperty(value, 'name');
  return typeof name === 'string' ? name : '';
}

/** Returns the name of an object's class, or an empty text for a plain object. */
export function getClassName(object: object): string {
  const prototype: unknown = types.isProxy(object) ? undefined : Object.getPrototypeOf(object);
  const name = getFunctionName(readDataProperty(prototype, 'constructor'));
  return name === 'Object' ? '' : name;
}

function readDataProperty(object: unknown, key: string): unknown {
  const hasProperties = typeof object === 'function' || (typeof object === 'object' && object !== null);
  return hasProperties && !types.isProxy(object) ? Object.getOwnPropertyDescriptor(object, key)?.value : undefined;
}

function formatArgument(value: unknown, depth = 0): string {
  if (typeof value === 'string') return `"${formatText(value)}"`;
  if (typeof value === 'function') return 'a function';
  if (typeof value !== 'object' || value === null) return formatText(String(value));
  if (types.isProxy(value) || depth >= DEPTH_MAX) return '…';
  if (isBytes(value)) return `"${formatValue(value)}"`;
  if (types.isDate(value)) return `Date ${Date.prototype.getTime.call(value)}`;
  if (types.isNativeError(value)) return formatArgument(readDataProperty(value, 'message') ?? '', depth + 1);

  const formatItem = (item: unknown): string => formatArgument(item, depth + 1);
  if (types.isSet(value)) return `Set [${formatList([...Set.prototype.values.call(value)], formatItem)}]`;
  if (types.isMap(value)) {
    const entries: readonly (readonly unknown[])[] = [...Map.prototype.entries.call(value)];
    return `Map {${formatList(entries, (entry) => entry.map(formatItem).join(': '))}}`;
  }
  if (Array.isArray(value)) return `[${formatList(Object.keys(value), (key) => formatProperty(value, key, depth))}]`;

  const fields = formatList(Object.keys(value), (key) => `${formatText(key)}: ${formatProperty(value, key, depth)}`);
  return `${formatText(getClassName(value))} {${fields}}`.trimStart();
}

function formatProperty(object: object, key: string, depth: number): string {
  const descriptor = Object.getOwnPropertyDescriptor(object, key);
  return descriptor?.get === undefined ? formatArgument(descriptor?.value, depth + 1) : 'a getter';
}
