/**
 * Checks the flags of etcd that the test server cannot honour. A flag is rejected if ignoring it could let a faulty
 * test pass, or would split a cluster into separate stores. Other flags only cause a warning, because a test that
 * depends on them fails visibly anyway.
 */
import { TXN_OPERATIONS_MAX } from '../../kv/operation.ts';
import { LIMITS } from '../../net/protocol.ts';
import { UsageError } from '../failure.ts';
import type { EtcdArgs, FlagName } from './flags.ts';

/** A test that sets a smaller quota than this presumably intends to exceed it, so such a quota is rejected. */
const QUOTA_BYTES_MIN = 64 * 1024 * 1024;
const ONE_PROCESS_REASON = 'the whole cluster runs in this process. Start it once, and give all clients its address';
const CLIENT_CERT_REASON = 'client certificates are checked only against --trusted-ca-file';

/**
 * Checks the flags, and returns the warnings to log.
 *
 * @throws UsageError for the first flag that is rejected
 */
export function checkUnsupportedFlags(args: EtcdArgs): readonly string[] {
  const readNumber = (name: FlagName): number => args.limit(name) ?? 0;
  const isBelow = (name: FlagName, limit: number): boolean => readNumber(name) > 0 && readNumber(name) < limit;
  const members = new Set(args.list('initial-cluster').map((member) => member.split('=')[0]));
  const operationsReason = `a transaction has at most ${TXN_OPERATIONS_MAX} operations`;
  const bytesReason = `a request has at most ${LIMITS.requestBytesMax} bytes`;

  const rejectionRules: readonly Rule[] = [
    ['config-file', true, 'pass its settings as flags or as ETCD_* variables'],
    ['initial-cluster', members.size > 1, ONE_PROCESS_REASON],
    ['initial-cluster-state', args.text('initial-cluster-state') !== 'new', ONE_PROCESS_REASON],
    ['discovery', true, ONE_PROCESS_REASON],
    ['discovery-srv', true, ONE_PROCESS_REASON],
    ['discovery-endpoints', true, ONE_PROCESS_REASON],
    ['proxy', args.text('proxy') !== 'off', ONE_PROCESS_REASON],
    ['client-crl-file', true, CLIENT_CERT_REASON],
    ['client-cert-allowed-hostname', true, CLIENT_CERT_REASON],
    ['max-txn-ops', isBelow('max-txn-ops', TXN_OPERATIONS_MAX), operationsReason],
    ['max-request-bytes', isBelow('max-request-bytes', LIMITS.requestBytesMax), bytesReason],
    [
      'quota-backend-bytes',
      isBelow('quota-backend-bytes', QUOTA_BYTES_MIN),
      'there is no quota. To simulate a full disk, POST "disk n1 full" to /do',
    ],
  ];

  const warningRules: readonly Rule[] = [
    ['max-txn-ops', readNumber('max-txn-ops') > TXN_OPERATIONS_MAX, operationsReason],
    ['max-request-bytes', readNumber('max-request-bytes') > LIMITS.requestBytesMax, bytesReason],
    [
      'auto-compaction-retention',
      args.text('auto-compaction-retention') !== '0',
      'nothing is compacted on a schedule. To compact, POST "compact" to /do',
    ],
    ['enable-v2', true, 'only the v3 API is served'],
  ];

  const describeMatchingRules = (rules: readonly Rule[]): readonly string[] =>
    rules
      .filter(([name, applies]) => applies && args.has(name))
      .map(([name, , reason]) => `Cannot honour --${name}=${args.text(name)}: ${reason}`);
  const [rejection] = describeMatchingRules(rejectionRules);
  if (rejection !== undefined) throw new UsageError(rejection);
  return describeMatchingRules(warningRules);
}

type Rule = readonly [flag: FlagName, applies: boolean, reason: string];
