/**
 * Validates a request to add a member, so that a mistyped address is reported at once, rather than later when the new
 * member cannot be reached.
 */

import { tryParseAddress, formatAddress, quoteAddress } from '../../net/address.ts';
import { type MemberChange, listMembers } from '../../raft/membership.ts';
import type { Raft } from '../../raft/raft.ts';
import type { NodeOptions } from '../env.ts';
import type { Handshakes } from '../peers/handshakes.ts';
import type { Peers } from '../peers/peers.ts';
import { formatMebibytes } from '../space/disk-quota.ts';
import type { MemoryQuota } from '../space/memory-quota.ts';

type MemberAddition = Extract<MemberChange, { readonly address: string }>;

/** What a node knows about its members and about the nodes that have connected to it. */
export interface AdditionContext {
  readonly options: Pick<NodeOptions, 'id' | 'memberAddressPolicy'>;
  readonly handshakes: Pick<Handshakes, 'getCurrentHello' | 'getRejectReason'>;
  readonly raft: Pick<Raft, 'log'>;
  readonly peers: Pick<Peers, 'getClientAddress'>;
  readonly memoryQuota: Pick<MemoryQuota, 'usage'>;
}

/**
 * Returns the reason why an addition is invalid, or undefined if all additions are valid. The reason includes the
 * corrected command line if that is known.
 */
export function validateAdditions(node: AdditionContext, changes: readonly MemberChange[]): string | undefined {
  const additions = changes.filter((change) => 'address' in change);
  for (const addition of additions) {
    const problem = validateAddressFormat(node, addition) ?? findAdditionConflict(node, addition, additions);
    if (problem !== undefined) return `Cannot add n${addition.node}: ${problem}`;
  }
  return undefined;
}

function validateAddressFormat({ options }: AdditionContext, { address }: MemberAddition): string | undefined {
  const { memberAddressPolicy: policy = 'any' } = options;
  if (policy === 'none' && address !== '') {
    return 'it must not have an address, because the nodes of this cluster are threads of one process';
  }
  if (policy === 'needed' && tryParseAddress(address) === undefined) {
    return `its address is "${address}", expected host:port`;
  }
  return undefined;
}

/**
 * Checks an addition against the existing members, and against the new node's hello if that node has already connected.
 */
function findAdditionConflict(
  { options, raft, peers, handshakes, memoryQuota }: AdditionContext,
  { node, address }: MemberAddition,
  additions: readonly MemberAddition[],
): string | undefined {
  const members = listMembers(raft.log.config);
  if (members.includes(node)) return undefined;
  const rejection = handshakes.getRejectReason(node);
  if (rejection !== undefined) return rejection;

  const hello = handshakes.getCurrentHello(node);
  const { usedBytes } = memoryQuota.usage;
  if (hello?.memoryBytesMax !== undefined && hello.memoryBytesMax < usedBytes) {
    const quota = formatMebibytes(hello.memoryBytesMax);
    const problem = `its memory quota is ${quota}, but the data take ${formatMebibytes(usedBytes)}`;
    return `${problem}; restart it with a higher --max-old-space-size in NODE_OPTIONS`;
  }

  const formatCommand = (peerAddress: string): string =>
    `run "oxide-kv member add ${node} ${quoteAddress(peerAddress)}"`;
  const announcedAddress = hello?.peerAddress ?? '';
  const remedy =
    announcedAddress === '' ? `${formatCommand('ADDR')} with the --addr of that node` : formatCommand(announcedAddress);

  const { addresses } = raft.log.config;
  const owner =
    members.find((id) => isSameAddress(addresses.get(id), address)) ??
    additions.find((other) => other.node !== node && isSameAddress(other.address, address))?.node;
  if (owner !== undefined) return `${address} is the address of n${owner}; ${remedy}`;

  const clientPortOwner = isSameAddress(hello?.clientAddress, address)
    ? node
    : [options.id, ...members].find((id) => isSameAddress(peers.getClientAddress(id), address));
  return clientPortOwner === undefined
    ? undefined
    : `${address} is the client port of n${clientPortOwner}, not a peer address; ${remedy}`;
}

/** Returns whether two addresses have the same host and port. An invalid address equals nothing. */
function isSameAddress(first: string | undefined, second: string): boolean {
  const a = tryParseAddress(first ?? '');
  const b = tryParseAddress(second);
  return a !== undefined && b !== undefined && formatAddress(a) === formatAddress(b);
}
