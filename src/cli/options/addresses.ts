/** Parses the addresses on the command line, rejects unprotected public ports, and assigns ids to the nodes. */

import { REPLACEMENT_ADVICE, getErrorCode } from '../../lib/errors.ts';
import { formatCount } from '../../lib/units.ts';
import {
  type Address,
  tryParseAddress,
  formatAddress,
  hideCredentials,
  isLoopback,
  isWildcardHost,
} from '../../net/address.ts';
import { LIMITS } from '../../net/protocol.ts';
import { UsageError } from '../failure.ts';
import type { CliOutput } from '../io/output.ts';

const RESOLVE_INTERVAL_MS = 500;
const JOIN_ID_HINT = `A new member does not list its own address in --peers. ${REPLACEMENT_ADVICE}`;

/** Parses a node id such as `4` or `n4`. */
export function parseNodeId(text: string): number {
  const digits = /^n?([1-9]\d{0,9})$/.exec(text)?.[1];
  const id = Number(digits);
  if (digits !== undefined && id <= LIMITS.nodeIdMax) return id;
  throw new UsageError(`"${text}" is not a node id`, 'Ids start at 1; "oxide-kv member list" shows them');
}

interface Member {
  readonly id: number;
  /** The `host:port` at which the other nodes reach this member. */
  readonly addr: string;
}

/** Parses `host:port` or `[ipv6]:port`. `label` names the option or argument in the {@link UsageError}. */
export function parseAddress(text: string, label: string): Address {
  const address = tryParseAddress(text);
  if (address !== undefined) return address;
  throw new UsageError(`${label} is "${hideCredentials(text)}", expected HOST:PORT with a port from 1 to 65535`);
}

/**
 * Parses `HOST` or `HOST:PORT`. Missing parts are taken from `defaults`. An IPv6 host without a port needs no brackets.
 */
export function parseListenAddress(text: string | undefined, defaults: Address, label: string): Address {
  if (text === undefined) return defaults;
  const address = tryParseAddress(text) ?? createAddress(text, defaults.port);
  if (address !== undefined) return address;
  throw new UsageError(
    `${label} is "${hideCredentials(text)}", expected HOST or HOST:PORT with a port from 1 to 65535`,
  );
}

/** Parses a `HOST` without a port. */
export function parseHost(text: string, label: string): string {
  const address = createAddress(text, 1);
  if (address !== undefined) return address.host;
  throw new UsageError(`${label} is "${hideCredentials(text)}", expected a name or an address without a port`);
}

function createAddress(text: string, port: number): Address | undefined {
  return tryParseAddress(formatAddress({ host: text.replace(/^\[(.*)\]$/, '$1'), port }));
}

/**
 * Throws a {@link UsageError} if one of `hosts` is reachable from other machines, unless `allowsPublicHosts` is set.
 *
 * @param hint tells the user how to resolve the error
 */
export function checkListenHost(
  host: string,
  allowsPublicHosts: boolean,
  hint = 'Add --insecure-listen if the network is private',
): void {
  if (isLoopback(host) || allowsPublicHosts) return;
  throw new UsageError(`Refused to listen on ${host}: everyone who can reach it could read and change all data`, hint);
}

/**
 * Waits until a host name resolves, which takes a moment in a new container. Returns false if the command is stopped
 * first.
 */
export async function waitUntilResolvable(host: string, err: CliOutput, stopped: Promise<void>): Promise<boolean> {
  const { lookup } = await import('node:dns/promises');
  for (let attempt = 0; ; attempt++) {
    const code = await lookup(host).then(() => undefined, getErrorCode);
    // The node reports any other error when it starts to listen.
    if (code !== 'ENOTFOUND' && code !== 'EAI_AGAIN') return true;
    if (attempt === 0) {
      err.line(`Waiting until the name "${host}" can be resolved; to avoid the wait, listen on 0.0.0.0`);
    }
    const pause = new Promise<boolean>((resolve) => void setTimeout(resolve, RESOLVE_INTERVAL_MS, true));
    if (!(await Promise.race([pause, stopped.then(() => false)]))) return false;
  }
}

/**
 * Assigns ids to all nodes. There are three ways, and all nodes of the cluster must use the same one:
 *
 * - Without ids, all addresses, including that of this node, are sorted by host and port, and numbered from 1.
 * - With only `ownId`, the peers are sorted in the same way, and numbered from 1, skipping `ownId`.
 * - With every peer written as `ID=HOST:PORT`, those ids are used. This node's id is `ownId`, or its id in the list.
 *
 * @param ownAddr the address of this node. It may also be in `peers`, so that all nodes can be given the same list.
 * @param wrongIdHint tells the user what to do if `ownId` contradicts `peers`
 */
export function assignIds(
  ownAddr: string,
  peers: readonly string[],
  ownId: number | undefined,
  wrongIdHint?: string,
): { readonly self: Member; readonly peers: readonly Member[] } {
  const ownAddress = parseAddress(ownAddr, 'Option --addr');
  const normalizedOwnAddr = formatAddress(ownAddress);
  const listedPeers = checkDistinct(peers.map(parsePeer));
  const otherPeers = listedPeers.filter((peer) => formatAddress(peer.address) !== normalizedOwnAddr);
  if (otherPeers.length > 0 && isWildcardHost(ownAddress.host)) {
    // The peers would reject this node: the set of all addresses identifies the cluster, and their sets have a real
    // address in place of the wildcard.
    throw new UsageError(
      `Address ${normalizedOwnAddr} does not distinguish this node from its peers`,
      'Set --addr to the address that the peers use, and --listen to the address to listen on',
    );
  }

  const explicitIdCount = otherPeers.filter((peer) => peer.id !== undefined).length;
  if (explicitIdCount > 0) {
    const listedId = listedPeers.find((peer) => formatAddress(peer.address) === normalizedOwnAddr)?.id;
    if (listedId !== undefined && ownId !== undefined && ownId !== listedId) {
      const problem = `Option --id is ${ownId}, but --peers lists ${normalizedOwnAddr} with id ${listedId}`;
      throw new UsageError(problem, wrongIdHint);
    }
    return useExplicitIds(normalizedOwnAddr, otherPeers, ownId ?? listedId);
  }

  const earlierPeers = otherPeers.filter((peer) => compareAddresses(peer.address, ownAddress) < 0);
  const id = ownId ?? earlierPeers.length + 1;
  if (id > otherPeers.length + 1) {
    throw new UsageError(
      `Option --id is ${id}, but the addresses name only ${formatCount(otherPeers.length + 1, 'node')}`,
      wrongIdHint ?? 'Write the peers as ID=HOST:PORT',
    );
  }
  return { self: { id, addr: normalizedOwnAddr }, peers: numberPeers(otherPeers, id) };
}

/**
 * Assigns the ids for `--join`. An initial member that rejoins is started with its original options, so it gets its ids
 * from {@link assignIds}. A node counts as an initial member in two cases:
 *
 * - Its address is in `peers`.
 * - The peers have no ids, and its `--id` is missing or at most the number of peers.
 *
 * Any other node is a new member, and its id is skipped when the peers are numbered.
 */
export function assignJoinIds(
  ownAddr: string,
  peers: readonly string[],
  ownId: number | undefined,
): { readonly self: Member; readonly peers: readonly Member[]; readonly wasInitialMember?: boolean } {
  const normalizedOwnAddr = formatAddress(parseAddress(ownAddr, 'Option --addr'));
  const listedPeers = peers.map(parsePeer);
  const hasIds = listedPeers.some((peer) => peer.id !== undefined);
  const isListed = listedPeers.some((peer) => formatAddress(peer.address) === normalizedOwnAddr);
  // The initial member of a single-node cluster has no peers.
  const hasInitialId = !hasIds && (ownId ?? 1) <= Math.max(1, listedPeers.length);
  if (isListed || hasInitialId) return { ...assignIds(ownAddr, peers, ownId, JOIN_ID_HINT), wasInitialMember: true };
  if (listedPeers.length === 0) {
    throw new UsageError('Option --join needs --peers', 'List nodes of the cluster to join');
  }
  const otherPeers = checkDistinct(listedPeers);
  if (hasIds || ownId === undefined) return useExplicitIds(normalizedOwnAddr, otherPeers, ownId);
  return { self: { id: ownId, addr: normalizedOwnAddr }, peers: numberPeers(otherPeers, ownId) };
}

interface ParsedPeer {
  readonly id: number | undefined;
  readonly address: Address;
}

/** Numbers the peers from 1 in the order of their addresses, skipping the id `skippedId`. */
function numberPeers(peers: readonly ParsedPeer[], skippedId: number): readonly Member[] {
  return peers
    .map((peer) => peer.address)
    .toSorted(compareAddresses)
    .map((address, i) => ({ id: i + 1 < skippedId ? i + 1 : i + 2, addr: formatAddress(address) }));
}

/** Returns the peers unchanged, or throws if an address occurs twice. */
function checkDistinct(peers: readonly ParsedPeer[]): readonly ParsedPeer[] {
  const seenAddresses = new Set<string>();
  for (const { address } of peers) {
    const text = formatAddress(address);
    if (seenAddresses.has(text)) throw new UsageError(`Peer ${text} is given twice`);
    seenAddresses.add(text);
  }
  return peers;
}

function parsePeer(text: string): ParsedPeer {
  const match = /^([0-9]{1,9})=(.*)$/.exec(text);
  if (match === null) return { id: undefined, address: parseAddress(text, 'A peer') };
  return { id: Number(match[1]), address: parseAddress(match[2] ?? '', 'A peer') };
}

function useExplicitIds(
  normalizedOwnAddr: string,
  otherPeers: readonly ParsedPeer[],
  ownId: number | undefined,
): { readonly self: Member; readonly peers: readonly Member[] } {
  if (ownId === undefined) throw new UsageError('Option --id is required if the peers have ids');
  const usedIds = new Set([ownId]);
  const peers = otherPeers.map((peer) => {
    const addr = formatAddress(peer.address);
    if (peer.id === undefined) {
      throw new UsageError(`Peer ${addr} has no id, but others have one`, 'Write ID=HOST:PORT');
    }
    if (peer.id < 1) throw new UsageError(`Peer ${addr} has id ${peer.id}, expected 1 or more`);
    if (usedIds.has(peer.id)) throw new UsageError(`Id ${peer.id} is given twice`);
    usedIds.add(peer.id);
    return { id: peer.id, addr };
  });
  return { self: { id: ownId, addr: normalizedOwnAddr }, peers: peers.toSorted((a, b) => a.id - b.id) };
}

function compareAddresses(a: Address, b: Address): number {
  if (a.host !== b.host) return a.host < b.host ? -1 : 1;
  return a.port - b.port;
}
