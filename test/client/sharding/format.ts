/** Formats and hashes the requests, responses and key-values of the model in model.ts. */

import type { KeyValue, Txn, TxnResult } from '../../../src/kv/operation.ts';
import { toLatin1 } from '../../../src/lib/bytes.ts';

/** Formats a value as JSON, with dots for the zero bytes in keys. */
export function formatJson(value: unknown): string {
  const text = JSON.stringify(value, (_, item: unknown) => {
    if (typeof item === 'bigint') return String(item);
    return item instanceof Uint8Array ? Buffer.from(item).toString('latin1') : item;
  });
  return text.replaceAll('\\u0000', '·');
}

export function formatTxn({ compares, success }: Txn): string {
  const conditions = compares.map(({ kind, range, operand }) => `${range.start} ${kind} ${operand}`);
  const steps = success.map((step) => {
    if (step.kind === 'txn') return `(${formatTxn(step)})`;
    if (step.kind === 'put') return `${step.key} = ${step.value}`;
    return `${step.kind === 'range' ? 'read' : 'delete'} ${step.range.start}`;
  });
  const text = `${conditions.length > 0 ? 'if ' : ''}${conditions.join(' & ')} ${steps.join(', ')}`;
  return text.replaceAll('\0', '·').replaceAll('\n', '|');
}

const ID_CACHE = new WeakMap<KeyValue, string>();

/**
 * Returns a string that identifies a key-value by its content, so that the states of different runs can be compared.
 */
export function identifyKeyValue(keyValue: KeyValue): string {
  const id = ID_CACHE.get(keyValue) ?? `${keyValue.key}@${keyValue.modRevision}=${toLatin1(keyValue.value)}`;
  ID_CACHE.set(keyValue, id);
  return id;
}

/** Returns a string that identifies a response. */
export function identifyResponse({ succeeded, revision, responses }: TxnResult): string {
  const parts = responses.map((response) =>
    response.kind === 'range' ? response.keyValues.map(identifyKeyValue).join() : response.kind,
  );
  return `${succeeded}${revision}:${parts.join('|')}`;
}

/** Computes a 53-bit hash. */
export function hash(seed: number, text: string): number {
  let a = 0xdeadbeef ^ seed;
  let b = 0x41c6ce57 ^ (seed / 0x200000);
  for (let i = 0; i < text.length; i++) {
    a = Math.imul(a ^ text.charCodeAt(i), 2654435761);
    b = Math.imul(b ^ text.charCodeAt(i), 1597334677);
  }
  a = Math.imul(a ^ (a >>> 16), 2246822507) ^ Math.imul(b ^ (b >>> 13), 3266489909);
  b = Math.imul(b ^ (b >>> 16), 2246822507) ^ Math.imul(a ^ (a >>> 13), 3266489909);
  return 4294967296 * (2097151 & b) + (a >>> 0);
}
