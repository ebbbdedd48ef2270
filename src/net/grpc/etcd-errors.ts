/**
 * The errors of etcd's API, for server and client. Each has a gRPC status and a message that clients compare literally.
 */

import { BUDGET_MESSAGES } from '../../kv/budget.ts';
import type { RejectionReason } from '../../kv/operation.ts';

/** The gRPC status codes in use, each with its HTTP status. */
export const STATUS_CODES = {
  unknown: { grpc: 2, http: 500 },
  invalidArgument: { grpc: 3, http: 400 },
  deadlineExceeded: { grpc: 4, http: 504 },
  notFound: { grpc: 5, http: 404 },
  permissionDenied: { grpc: 7, http: 403 },
  resourceExhausted: { grpc: 8, http: 429 },
  failedPrecondition: { grpc: 9, http: 400 },
  outOfRange: { grpc: 11, http: 400 },
  unimplemented: { grpc: 12, http: 501 },
  unavailable: { grpc: 14, http: 503 },
  unauthenticated: { grpc: 16, http: 401 },
} as const;

/** An error that ends a call. If etcd has the same error, the message is identical to etcd's. */
export class EtcdError extends Error {
  override readonly name = 'EtcdError';
  readonly code: keyof typeof STATUS_CODES;
  readonly httpStatus: number;

  constructor(code: keyof typeof STATUS_CODES, message: string, httpStatus: number = STATUS_CODES[code].http) {
    super(message);
    this.code = code;
    this.httpStatus = httpStatus;
  }
}

/** Maps each reason for which the store can reject an operation or a query to its etcd error. */
export const ETCD_ERROR_BY_REASON: Readonly<Record<RejectionReason, EtcdError>> = {
  valueProvided: new EtcdError('invalidArgument', 'etcdserver: value is provided'),
  leaseProvided: new EtcdError('invalidArgument', 'etcdserver: lease is provided'),
  tooManyOperations: new EtcdError('invalidArgument', 'etcdserver: too many operations in txn request'),
  duplicateKey: new EtcdError('invalidArgument', 'etcdserver: duplicate key given in txn request'),
  keyNotFound: new EtcdError('invalidArgument', 'etcdserver: key not found'),
  leaseNotFound: new EtcdError('notFound', 'etcdserver: requested lease not found'),
  leaseExists: new EtcdError('failedPrecondition', 'etcdserver: lease already exists'),
  ttlTooLarge: new EtcdError('outOfRange', 'etcdserver: too large lease TTL'),
  tooManyLeases: new EtcdError('resourceExhausted', 'etcdserver: too many leases'),
  compacted: new EtcdError('outOfRange', 'etcdserver: mvcc: required revision has been compacted'),
  futureRevision: new EtcdError('outOfRange', 'etcdserver: mvcc: required revision is a future revision'),
  rangeTooLarge: new EtcdError('resourceExhausted', 'etcdserver: response is too large'),
  tooManyVisits: new EtcdError('invalidArgument', `etcdserver: ${BUDGET_MESSAGES.tooManyVisits}`),
  tooManyChanges: new EtcdError('invalidArgument', `etcdserver: ${BUDGET_MESSAGES.tooManyChanges}`),
  leaseFull: new EtcdError('failedPrecondition', `etcdserver: ${BUDGET_MESSAGES.leaseFull}`),
};
