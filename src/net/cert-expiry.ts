/** Warns before a certificate expires, because clients reject an expired one. */
import { X509Certificate } from 'node:crypto';
import type { Certificates } from './tls.ts';

const DAY_MS = 86_400_000;
/**
 * How long before its expiry a certificate causes a warning. For a short-lived certificate, the period is capped at a
 * fifth of its lifetime.
 */
const WARNING_PERIOD_MS = 14 * DAY_MS;

/** Returns a warning if the node's certificate has expired or will expire soon, and undefined otherwise. */
export function describeCertExpiry({ cert }: Certificates, epochMs: number): string | undefined {
  if (cert === undefined) return undefined;
  const { validFrom, validTo } = new X509Certificate(cert);
  const expiryMs = Date.parse(validTo);
  if (epochMs < expiryMs - Math.min(WARNING_PERIOD_MS, (expiryMs - Date.parse(validFrom)) / 5)) return undefined;
  const expiryTime = new Date(expiryMs).toISOString();
  const state = epochMs < expiryMs ? `expires at ${expiryTime}` : `has expired at ${expiryTime}, and clients refuse it`;
  return `Its certificate for clients ${state}: renew it`;
}
