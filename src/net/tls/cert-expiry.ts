/** Checks the period in which a certificate is valid, because the other end rejects it at any other time. */

import type { X509Certificate } from 'node:crypto';
import { type Certificates, parseCertificateChain } from './tls.ts';

const DAY_MS = 86_400_000;
/**
 * How long before its expiry a certificate causes a warning. For a short-lived certificate, the period is capped at a
 * fifth of its lifetime.
 */
const WARNING_PERIOD_MS = 14 * DAY_MS;

/** Returns a warning if the node's certificate is not valid or will expire soon, and undefined otherwise. */
export function describeCertExpiry({ cert = '' }: Certificates, epochMs: number): string | undefined {
  const [leaf] = parseCertificateChain(cert);
  if (leaf === undefined) return undefined;
  const problem = findValidityProblem({ cert }, epochMs);
  if (problem !== undefined) return `Its certificate for clients ${problem}, and clients refuse it: renew it`;

  const { validFrom, validTo } = leaf;
  const expiryMs = Date.parse(validTo);
  if (epochMs < expiryMs - Math.min(WARNING_PERIOD_MS, (expiryMs - Date.parse(validFrom)) / 5)) return undefined;
  return `Its certificate for clients expires at ${new Date(expiryMs).toISOString()}: renew it`;
}

/**
 * Returns why a certificate is not valid at a time, such as "has expired at …", or undefined if it is valid. If the
 * chain includes its issuer, that must be valid too. The rest of the chain may be an alternative path that nobody
 * needs.
 */
export function findValidityProblem({ cert = '' }: Certificates, epochMs: number): string | undefined {
  const [leaf, ...others] = parseCertificateChain(cert);
  if (leaf === undefined) return undefined;
  const leafProblem = checkPeriod(leaf, epochMs);
  if (leafProblem !== undefined) return leafProblem;

  // A chain may have both the old and the renewed certificate of an issuer.
  const issuers = others.filter((other) => leaf.checkIssued(other) && !isRoot(other));
  const issuerProblems = issuers.map((issuer) => checkPeriod(issuer, epochMs));
  const isIssuerInvalid = issuerProblems.length > 0 && !issuerProblems.includes(undefined);
  return isIssuerInvalid ? `has an issuer whose certificate ${issuerProblems[0]}` : undefined;
}

/** A root in the chain does not count, because the other end uses its own copy. */
function isRoot(certificate: X509Certificate): boolean {
  return certificate.checkIssued(certificate);
}

function checkPeriod({ validFrom, validTo }: X509Certificate, epochMs: number): string | undefined {
  if (epochMs < Date.parse(validFrom)) return `is not valid before ${new Date(validFrom).toISOString()}`;
  if (epochMs >= Date.parse(validTo)) return `has expired at ${new Date(validTo).toISOString()}`;
  return undefined;
}
