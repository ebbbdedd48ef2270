/**
 * The name of a cluster that was given none. It lists the initial members, as in `1=10.0.0.1:8001,2=10.0.0.2:8001`. A
 * name that a user has chosen contains no "=", so it cannot equal a derived name.
 */

/** A message names at most this many addresses of one list, so that it fits on a screen. */
const SHOWN_ADDRESSES_MAX = 2;

/** The address of each initial member, by id. */
export type MemberAddresses = ReadonlyMap<number, string>;

/** @param members the initial members, in the order of their ids */
export function deriveClusterName(members: readonly { readonly id: number; readonly addr: string }[]): string {
  return members.map(({ id, addr }) => `${id}=${addr}`).join(',');
}

/** Returns the members that a derived name lists, or undefined for any other text. The name may come from a stranger. */
export function parseClusterMembers(name: string): MemberAddresses | undefined {
  const members = new Map<number, string>();
  for (const item of name.split(',')) {
    const [, id, address] = /^(\d{1,10})=([!-~]{1,260})$/.exec(item) ?? [];
    if (address === undefined) return undefined;
    members.set(Number(id), address);
  }
  return members;
}

/** Returns the addresses of `members` that `others` lacks. */
export function listExtraAddresses(members: MemberAddresses, others: MemberAddresses): readonly string[] {
  const otherAddresses = new Set(others.values());
  return [...members.values()].filter((address) => !otherAddresses.has(address));
}

/**
 * Says in one clause how two different lists differ. Each list comes with the subject that stands for it, as in "n3
 * lists A where n1 lists B".
 */
export function describeListDifference(
  [subject, members]: readonly [string, MemberAddresses],
  [otherSubject, others]: readonly [string, MemberAddresses],
): string {
  const extra = formatAddresses(listExtraAddresses(members, others));
  const missing = formatAddresses(listExtraAddresses(others, members));
  if (extra !== '' && missing !== '') return `${subject} lists ${extra} where ${otherSubject} lists ${missing}`;
  if (extra !== '') return `${subject} lists ${extra}, but ${otherSubject} does not`;
  if (missing !== '') return `${subject} does not list ${missing}, but ${otherSubject} does`;

  const renumbered = [...members].filter(([id, address]) => others.get(id) !== address).map(([, address]) => address);
  return `${subject} and ${otherSubject} give different ids to ${formatAddresses(renumbered) || 'the same addresses'}`;
}

function formatAddresses(addresses: readonly string[]): string {
  const shown = addresses.slice(0, SHOWN_ADDRESSES_MAX);
  const hiddenCount = addresses.length - shown.length;
  return hiddenCount === 0 ? shown.join(' and ') : `${shown.join(', ')} and ${hiddenCount} more`;
}
