/**
 * Formats messages for the scripts that test etcd's API. Field names have no quotes, bytes are text, and numbers that
 * vary between runs become placeholders. `@0` is the revision at which a script begins, and `@1` the next one. `L1` and
 * `H1` are the first lease and the first hash that appear. `~` stands for any time, size or id.
 */

import { assert, at } from '../../../src/lib/assert.ts';
import { METHODS } from '../../../src/server/etcd/methods.ts';
import type { GrpcClient } from './grpc-client.ts';

export const BYTES_FIELDS: ReadonlySet<string> = new Set(['key', 'value', 'range_end', 'keys', 'name']);
const LEASE_FIELDS: ReadonlySet<string> = new Set(['lease', 'ID', 'id']);
/** These fields are omitted because they differ between clusters. */
const HIDDEN_FIELDS: ReadonlySet<string> = new Set(['cluster_id', 'member_id', 'raft_term']);
const VARYING_FIELDS = /^(?:Endpoint|leader|took|ttl|dbSize(?:InUse)?|raft.*)$/;
const ALL_KEYS = { key: 'AA==', range_end: 'AA==' };

type Fields = Readonly<Record<string, unknown>>;

export class Placeholders {
  readonly #leases: bigint[] = [];
  readonly #hashes: string[] = [];
  #firstRevision = 0;

  /**
   * Deletes all keys and leases, and makes the resulting revision `@0`. No other test may use the cluster at the same
   * time.
   */
  async reset(client: GrpcClient): Promise<void> {
    const { leases = [] } = asFields(await callMethod(client, 'LeaseLeases'));
    assert(Array.isArray(leases), 'Expected a list of leases');
    // Errors are ignored, because a lease may expire meanwhile.
    await Promise.all(leases.map((lease) => client.call(findMethodPath('LeaseRevoke'), lease)));
    const { header } = asFields(await callMethod(client, 'DeleteRange', ALL_KEYS));
    this.#firstRevision = Number(asFields(header)['revision']);
    this.#leases.length = 0;
    this.#hashes.length = 0;
  }

  /** Returns the placeholder for a revision. A value of 0 or less means no revision, and is shown as it is. */
  formatRevision(revision: number): string {
    return revision <= 0 ? String(revision) : `@${revision - this.#firstRevision}`;
  }

  /** Returns the placeholder for a lease id. The id 0 means no lease, and is shown as it is. */
  formatLease(id: bigint): string {
    if (id === 0n) return '0';
    if (!this.#leases.includes(id)) this.#leases.push(id);
    return `L${this.#leases.indexOf(id) + 1}`;
  }

  /** Formats a part of a JSON message as scripts show it. `name` is the field that holds the value. */
  formatValue(value: unknown, name = ''): string {
    if (Array.isArray(value)) return `[${value.map((item) => this.formatValue(item, name)).join(', ')}]`;
    if (typeof value === 'object' && value !== null) {
      const visibleEntries = Object.entries(value).filter(([field]) => !HIDDEN_FIELDS.has(field));
      return `{${visibleEntries.map(([field, item]) => `${field}: ${this.formatValue(item, field)}`).join(', ')}}`;
    }
    if (/rev(?:ision)?$/i.test(name)) return this.formatRevision(Number(value));
    if (LEASE_FIELDS.has(name)) return this.formatLease(BigInt(String(value)));
    if (name === 'hash') return this.#formatHash(String(value));
    if (VARYING_FIELDS.test(name) || /^\d+\.\d+\.\d+$/.test(String(value))) return '~';
    if (typeof value !== 'string') return String(value);
    if (!BYTES_FIELDS.has(name)) return /^-?\d+$/.test(value) ? value : JSON.stringify(value);
    const text = Buffer.from(value, 'base64').toString('latin1');
    return JSON.stringify(text.replace(/^(.)\1{99,}$/s, (match, char: string) => `${char}*${match.length}`));
  }

  #formatHash(hash: string): string {
    if (!this.#hashes.includes(hash)) this.#hashes.push(hash);
    return `H${this.#hashes.indexOf(hash) + 1}`;
  }

  /** Returns the number that a placeholder stands for, or undefined for any other text. */
  resolve(placeholder: string): bigint | undefined {
    const [, kind, number = ''] = /^([@L])(\d+)$/.exec(placeholder) ?? [];
    if (kind === undefined) return undefined;
    return kind === '@' ? BigInt(this.#firstRevision + Number(number)) : at(this.#leases, Number(number) - 1);
  }
}

/** Returns `/etcdserverpb.KV/Put` for `Put`. A full path is returned unchanged. */
export function findMethodPath(method: string): string {
  return [...METHODS.keys()].find((path) => path.endsWith(`/${method}`)) ?? method;
}

/** Makes a call that must succeed, and returns its response in the form of etcd's JSON gateway. */
export async function callMethod(client: GrpcClient, method: string, request: unknown = {}): Promise<unknown> {
  const { responses, code = 0, message } = await client.call(findMethodPath(method), request);
  assert(code === 0, message);
  return at(responses, 0);
}

export function asFields(message: unknown): Fields {
  assert(typeof message === 'object' && message !== null, 'Expected a message object');
  return { ...message };
}

/** Encodes a Latin-1 string as the gateway encodes bytes. */
export function base64(text: string): string {
  return Buffer.from(text, 'latin1').toString('base64');
}
