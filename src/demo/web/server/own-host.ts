/** Checks host names against this machine. Pure. */

/** An IP address as `URL` normalizes it: in brackets, or four decimal numbers. */
const ADDRESS = /^(?:\[.*\]|[\d.]+)$/;

/**
 * Whether the `Host` header of a request names this server. In a DNS rebinding attack, a page of another site sends that site's name. IP
 * addresses and the machine's own names are safe, since no attacker controls them.
 *
 * @param names in lower case
 */
export function isOwnHost(host: string | undefined, names: ReadonlySet<string>): boolean {
  const url = `http://${host ?? ''}`;
  const name = URL.canParse(url) ? new URL(url).hostname : '';
  return ADDRESS.test(name) || names.has(name);
}
