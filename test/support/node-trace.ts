/** Formats the responses, status, data and files that node scripts print, and compares them with expectations. */

import { unreachable } from '../../src/lib/assert.ts';
import { fromLatin1, toLatin1, decodeUtf8 } from '../../src/lib/bytes.ts';
import type { Reply } from '../../src/net/protocol.ts';
import type { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import type { InFlightMessage } from '../../src/sim/engine/in-flight-message.ts';
import { getEnvelopeKindName } from '../../src/sim/engine/selectors.ts';
import type { TestHost } from './node-network.ts';
import { getConditionFields, findFieldMismatch } from './script-parsing.ts';

export function formatReply(outcome: Reply | 'lost'): string {
  if (outcome === 'lost') return 'lost because the node crashed';
  switch (outcome.kind) {
    case 'ok':
      return `ok at ${outcome.index}`;
    case 'done': {
      const { result } = outcome;
      const existed = result.kind === 'deleteRange' ? `, existed: ${result.deleted > 0}` : '';
      return `ok at ${outcome.index}${existed}`;
    }
    case 'read': {
      const { result } = outcome;
      const [firstOfPage] = result.kind === 'page' ? result.keyValues : [];
      const keyValue = result.kind === 'get' ? result.keyValue : firstOfPage;
      return keyValue === undefined ? 'no such key' : `"${decodeUtf8(keyValue.value) ?? '?'}"`;
    }
    case 'session':
      return `session ${outcome.id}`;
    case 'leader':
      return `n${outcome.leader} leads`;
    case 'error':
      return `${outcome.code}: ${outcome.message}`;
    case 'status':
      return outcome.kind;
    default:
      return unreachable(outcome);
  }
}

export function formatEnvelope({ from, to, envelope }: InFlightMessage): string {
  const link = `n${from} → n${to} ${getEnvelopeKindName(envelope)}`;
  if (envelope.kind !== 'snapshotPart') return link;
  const { position, offset, bytes, totalBytes } = envelope;
  const part = bytes.length === 0 ? 'offer' : `${offset}–${offset + bytes.length}`;
  return `${link} of ${position.index}: ${part} of ${totalBytes}`;
}

/** Returns the single word by which expectations refer to a response. */
export function classifyReply(outcome: Reply | 'lost' | undefined): string {
  if (outcome === undefined) return 'pending';
  if (outcome === 'lost') return 'lost';
  if (outcome.kind === 'done') return 'ok';
  if (outcome.kind === 'read') return formatReply(outcome) === 'no such key' ? 'none' : 'value';
  return outcome.kind === 'error' ? outcome.code : outcome.kind;
}

/** Returns the fields of a running node that conditions can test. */
function getNodeFields(host: TestHost): ReadonlyMap<string, string> {
  const { raft, snapshotIndex, storage, members, revision } = host.runningNode.status();
  return getConditionFields(raft, {
    snapshot: snapshotIndex,
    revision,
    disk: storage,
    members: members.map(({ id }) => id),
  });
}

export function formatStatus(host: TestHost): string {
  if (!host.isUp) return `n${host.id} is down: it ${host.downReason}`;
  const fields = getNodeFields(host);
  const names = ['term', 'vote', 'first', 'last', 'commit', 'applied', 'snapshot', 'disk'];
  return `n${host.id} ${fields.get('role')} ${names.map((name) => `${name}=${fields.get(name)}`).join(' ')}`;
}

/** Formats all key-values in the store of a running node. */
export function formatData(host: TestHost): string {
  return host.isUp ? host.keyValueText : 'is down';
}

/** Lists the files in one directory of a node, with their sizes. */
export function listFiles(host: TestHost, directory: string): readonly string[] {
  const path = `data/${directory}`;
  return host.fs.list(path).map((name) => `${name} ${host.fs.peekFile(`${path}/${name}`).length}`);
}

/**
 * Finds the first file in `data/<directory>` that contains `text`, and the offset of `text` in it. If `text` is empty,
 * returns the last file.
 */
export function findFile(
  fs: CrashFileSystem,
  directory: string,
  text: string,
): { readonly path: string; readonly bytes: Uint8Array; readonly offset: number } {
  const path = `data/${directory}`;
  const names = fs.list(path);
  for (const name of text === '' ? names.toReversed() : names) {
    const bytes = fs.peekFile(`${path}/${name}`);
    const offset = toLatin1(bytes).indexOf(toLatin1(fromLatin1(text)));
    if (offset >= 0) return { path: `${path}/${name}`, bytes, offset };
  }
  throw new Error(`No file in ${path} holds "${text}"`);
}

/** Returns `actual` if it differs from `expected`, and otherwise undefined. */
export function findDifference(actual: string, expected: string): string | undefined {
  return actual === expected ? undefined : actual;
}

/**
 * Whether there is a leader, no membership change is in progress, and all running nodes with a good disk have caught
 * up.
 */
export function hasConverged(hosts: readonly TestHost[]): boolean {
  const members = hosts
    .map(({ runningNode }) => ({ running: runningNode, ...runningNode.inspector.getInvariantState() }))
    .filter(({ raft, storage }) => raft.config.voters.length > 0 && storage === 'ok');
  const leader = members.find(({ raft }) => raft.role === 'leader');
  if (leader === undefined) return false;
  const { last, config } = leader.raft;
  if (config.outgoing.length > 0 || config.promoting.length > 0) return false;
  return (
    members.every(
      ({ raft }) => raft.last.index === last.index && raft.last.term === last.term && raft.applied === last.index,
    ) && members.every(({ running }) => getDataHash(running) === getDataHash(leader.running))
  );
}

/**
 * Returns the hash of the data without the session count, since a script may show what happens after a node has lost
 * sessions.
 */
function getDataHash(node: TestHost['runningNode']): string {
  return node.inspector.stateHash.split('/')[0] ?? '';
}

/**
 * Compares a node with `field=value` pairs, or with `down`. Returns the actual state if it differs, and otherwise
 * undefined.
 */
export function findNodeMismatch(host: TestHost, expected: readonly string[]): string | undefined {
  const isDownExpected = expected[0] === 'down';
  if (!host.isUp) return isDownExpected ? undefined : 'a node that is down';
  if (isDownExpected) return 'a running node';
  return findFieldMismatch(getNodeFields(host), expected);
}
