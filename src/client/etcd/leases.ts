/**
 * Implements keys with a time to live on etcd, where a lease must be granted before a key can be attached to it. Each
 * key gets its own lease. When a key gets a new lease, its old lease is revoked. Otherwise the old lease would remain
 * until it expires, and a key that is set often would leave thousands of leases behind.
 */

import {
  type LeaseGrant,
  type Operation,
  type OperationResult,
  type TxnStep,
  type TxnStepResult,
} from '../../kv/operation.ts';

/**
 * The upper 32 bits of the lease ids that this client chooses. The client never revokes a lease without this prefix,
 * because the program that granted that lease may still need it.
 */
const OWN_LEASE_PREFIX = 0x4f78_4b56n;

function generateLeaseId(): bigint {
  const [random = 0] = crypto.getRandomValues(new Uint32Array(1));
  return (OWN_LEASE_PREFIX << 32n) | BigInt(random);
}

/** A write, together with the leases that must be granted before it is sent. */
interface LeasedWrite<O> {
  readonly grants: readonly LeaseGrant[];
  readonly operation: O;
}

/**
 * Assigns a new lease to each key that has a time to live. The time is rounded up, because etcd's TTLs are whole
 * seconds.
 */
export function assignLeases<O extends Operation | TxnStep>(operation: O): LeasedWrite<O> {
  if (operation.kind === 'txn') {
    const success = operation.success.map(assignLeases);
    const failure = operation.failure.map(assignLeases);
    return {
      grants: [...success, ...failure].flatMap(({ grants }) => grants),
      operation: {
        ...operation,
        success: success.map((each) => each.operation),
        failure: failure.map((each) => each.operation),
      },
    };
  }
  if (operation.kind !== 'put' || operation.ttlMs === undefined) return { grants: [], operation };

  const id = generateLeaseId();
  const grant = { kind: 'leaseGrant', id, ttlSeconds: Math.ceil(operation.ttlMs / 1000) } as const;
  // `prevKv` makes etcd return the key's old lease, so that the old lease can be revoked.
  return { grants: [grant], operation: { ...operation, lease: id, ttlMs: undefined, prevKv: true } };
}

/**
 * Lists the leases that a write leaves unused: those granted for branches that did not run, and the keys' previous
 * leases.
 */
export function findUnusedLeases(
  { grants, operation }: LeasedWrite<Operation>,
  result: OperationResult,
): readonly bigint[] {
  if (grants.length === 0) return [];
  const unusedLeases = new Set(grants.map(({ id }) => id));
  trackLeaseUse(operation, result, unusedLeases);
  return [...unusedLeases];
}

function trackLeaseUse(
  step: Operation | TxnStep,
  result: OperationResult | TxnStepResult,
  unusedLeases: Set<bigint>,
): void {
  if (step.kind === 'txn' && result.kind === 'txn') {
    for (const [i, nestedStep] of (result.succeeded ? step.success : step.failure).entries()) {
      const response = result.responses[i];
      if (response !== undefined) trackLeaseUse(nestedStep, response, unusedLeases);
    }
  } else if (step.kind === 'put' && result.kind === 'put' && result.isConditionUnmet !== true) {
    unusedLeases.delete(step.lease);
    const { lease = 0n } = result.previous ?? {};
    if (lease >> 32n === OWN_LEASE_PREFIX && !step.ignoreLease) unusedLeases.add(lease);
  }
}
