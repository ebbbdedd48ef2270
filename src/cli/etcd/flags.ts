/**
 * The flags of etcd 3.4 to 3.6, and a parser that reads them as etcd does: with Go's flag package, and from `ETCD_*`
 * variables.
 */
import { findNearestWord } from '../../lib/nearest.ts';
import type { Context } from '../command.ts';
import { CommandError, UsageError } from '../failure.ts';
import { TIME_DESCRIPTION } from '../run/test-server.ts';
import { FlagValues } from './flag-values.ts';

/** The flags that take effect, as the help shows them. */
export const HONOURED_FLAGS = {
  '--listen-client-urls <URLS>':
    'Where to serve clients: http://HOST:PORT, https://HOST:PORT or unix://PATH, separated by commas. Port 0 is any free port (default http://localhost:2379)',
  '--listen-client-http-urls <URLS>': 'More client URLs, as for --listen-client-urls',
  '--advertise-client-urls <URLS>':
    'The client URLs in the member list (default: the URL that the client connected to)',
  '--listen-metrics-urls <URLS>': 'Where to serve only /health, /livez, /readyz and /metrics',
  '--name <NAME>': 'The name in the member list (default "default")',
  '--cert-file <FILE>': 'The server certificate for https URLs',
  '--key-file <FILE>': 'The private key for --cert-file',
  '--trusted-ca-file <FILE>': 'Require client certificates signed by this CA',
  '--client-cert-auth': 'Require client certificates; needs --trusted-ca-file',
  '--auto-tls': 'Generate a self-signed server certificate',
  '--watch-progress-notify-interval <TIME>': 'How often idle watches get a progress notification (default 10m)',
  '--log-outputs <TARGETS>': 'Where to log: stderr, stdout or files (default stderr)',
  '--time <MODE>': TIME_DESCRIPTION,
  '--version': "Print the version in etcd's format",
};

/** The ignored flags that take no value, or take one only after `=`. */
const IGNORED_BOOLEAN_FLAGS = `
  compact-hash-check-enabled debug discovery-insecure-skip-tls-verify discovery-insecure-transport enable-distributed-tracing
  enable-grpc-gateway enable-lease-checkpoint enable-lease-checkpoint-persist enable-log-rotation enable-pprof enable-v2
  force-new-cluster initial-corrupt-check initial-election-tick-advance memory-mlock peer-auto-tls peer-client-cert-auth
  peer-skip-client-san-verification pre-vote socket-reuse-address socket-reuse-port stop-grpc-service-on-defrag
  strict-reconfig-check txn-mode-write-with-shared-buffer unsafe-no-fsync`;

/**
 * The flags that take a value and have no effect. limits.ts rejects some of them, because a user's test could pass
 * wrongly if they were silently ignored.
 */
const IGNORED_VALUE_FLAGS = `
  auth-token auth-token-ttl auto-compaction-mode auto-compaction-retention backend-batch-interval backend-batch-limit
  backend-bbolt-freelist-type bcrypt-cost bootstrap-defrag-threshold-megabytes cipher-suites client-cert-allowed-hostname
  client-cert-file client-crl-file client-key-file compact-hash-check-time compaction-batch-limit compaction-sleep-interval
  config-file corrupt-check-time cors data-dir discovery discovery-cacert discovery-cert discovery-dial-timeout
  discovery-endpoints discovery-fallback discovery-keepalive-time discovery-keepalive-timeout discovery-key discovery-password
  discovery-proxy discovery-request-timeout discovery-srv discovery-srv-name discovery-token discovery-user
  distributed-tracing-address distributed-tracing-instance-id distributed-tracing-sampling-rate distributed-tracing-service-name
  downgrade-check-time election-timeout enable-v2v3 feature-gates grpc-keepalive-interval grpc-keepalive-min-time
  grpc-keepalive-timeout heartbeat-interval host-whitelist initial-advertise-peer-urls initial-cluster initial-cluster-state
  initial-cluster-token listen-peer-urls log-format log-level log-output log-package-levels log-rotation-config-json logger
  max-concurrent-streams max-learners max-request-bytes max-snapshots max-txn-ops max-wals metrics peer-cert-allowed-cn
  peer-cert-allowed-hostname peer-cert-file peer-client-cert-file peer-client-key-file peer-crl-file peer-key-file
  peer-trusted-ca-file proxy proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval proxy-write-timeout
  quota-backend-bytes raft-read-timeout raft-write-timeout self-signed-cert-validity snapshot-catchup-entries snapshot-count
  tls-max-version tls-min-version v2-deprecation wait-cluster-ready-timeout wal-dir warning-apply-duration
  warning-unary-request-duration`;

const splitWords = (text: string): string[] => text.trim().split(/\s+/);
/**
 * The syntax of each honoured flag, split into `[name]` for a boolean flag or `[name, placeholder]` for a flag with a
 * value.
 */
const honouredFlagWords = Object.keys(HONOURED_FLAGS).map((flagSyntax) => splitWords(flagSyntax.slice(2)));
const BOOLEAN_FLAGS = new Set([
  ...honouredFlagWords.filter(({ length }) => length === 1).flat(),
  ...splitWords(IGNORED_BOOLEAN_FLAGS),
]);
const IGNORED_FLAGS = splitWords(IGNORED_BOOLEAN_FLAGS + IGNORED_VALUE_FLAGS);
const KNOWN_FLAGS = [...honouredFlagWords.map(([name = '']) => name), ...IGNORED_FLAGS];

type NameOf<Syntax> = Syntax extends `--${infer Name} ${string}`
  ? Name
  : Syntax extends `--${infer Name}`
    ? Name
    : never;
type WordsOf<Text, Words = never> = Text extends `${infer Word} ${infer Rest}`
  ? WordsOf<Rest, Words | (Word extends `${infer Name}\n` ? Name : Word)>
  : Words | Text;
/** The names are taken from the lists above, so that a misspelled one is a compile error. */
export type FlagName =
  | 'help'
  | NameOf<keyof typeof HONOURED_FLAGS>
  | WordsOf<typeof IGNORED_BOOLEAN_FLAGS | typeof IGNORED_VALUE_FLAGS>;
export type EtcdArgs = FlagValues<FlagName>;

/** Go's flag package exits with this code. */
const EXIT_BAD_FLAG = 2;

/** A parsed etcd command line. `args` omits boolean flags that are false, and flags whose value is empty. */
export interface EtcdFlags {
  readonly args: EtcdArgs;
  /** The flags that were given but have no effect. */
  readonly ignoredFlags: readonly string[];
  /** The `ETCD_*` variables that do not correspond to any flag. */
  readonly unknownVariables: readonly string[];
}

/**
 * Parses the command line and the `ETCD_*` variables. As in etcd, the variables are not read if `--help` or `--version`
 * is given.
 */
export function parseFlags(argv: readonly string[], env: Context['env']): EtcdFlags {
  const values = parseCommandLine(argv);
  const commandLineFlags = new Set(values.keys());

  const unknownVariables: string[] = [];
  const variables = values.has('help') || values.get('version') === 'true' ? [] : Object.entries(env);
  for (const [variable, value = ''] of variables.filter(([each]) => each.startsWith('ETCD_'))) {
    const name = normalizeName(variable.slice('ETCD_'.length).toLowerCase().replaceAll('_', '-'));
    // Install scripts often export ETCD_VERSION.
    if (!KNOWN_FLAGS.includes(name) || name === 'version') {
      unknownVariables.push(variable);
    } else if (commandLineFlags.has(name)) {
      throw new UsageError(
        `conflicting environment variable ${variable} is shadowed by the flag --${name}: remove one of them`,
      );
    } else if (value !== '') {
      values.set(name, normalizeValue(name, value));
    }
  }

  // An empty list is an error, because falling back to the default would open a port that the user did not ask for.
  if (values.get('listen-client-urls')?.replaceAll(/[\s,]/g, '') === '') {
    throw new UsageError('Option --listen-client-urls needs a URL');
  }

  const activeFlags = [...values].filter(([name, value]) => value !== (BOOLEAN_FLAGS.has(name) ? 'false' : ''));
  return {
    args: new FlagValues(new Map(activeFlags)),
    ignoredFlags: [...values.keys()].filter((name) => IGNORED_FLAGS.includes(name)).map((name) => `--${name}`),
    unknownVariables,
  };
}

/**
 * As in Go's flag package, one dash means the same as two, a value may begin with a dash, and the last value of a flag
 * wins.
 */
function parseCommandLine(argv: readonly string[]): Map<string, string> {
  const values = new Map<string, string>();
  const remainingArgs = argv.at(-1) === '--' ? argv.slice(0, -1) : [...argv];
  for (let arg = remainingArgs.shift(); arg !== undefined; arg = remainingArgs.shift()) {
    const [, rawName, inlineValue] = /^--?([^-=][^=]*)(?:=(.*))?$/s.exec(arg) ?? [];
    if (rawName === undefined) {
      const hint = 'There are no subcommands, and the value of a boolean flag must follow "=", as in --flag=false';
      throw new UsageError(`'${arg}' is not a valid flag. ${hint}`);
    }
    if (rawName === 'help' || rawName === 'h') return new Map([['help', 'true']]);

    const name = normalizeName(rawName);
    if (!KNOWN_FLAGS.includes(name)) {
      const suggestion = findNearestWord(name, KNOWN_FLAGS);
      const hint = suggestion ? `Did you mean --${suggestion}?` : 'See: oxide-etcd --help';
      throw createFlagError(`flag provided but not defined: -${rawName}. ${hint}`);
    }

    const value = inlineValue ?? (BOOLEAN_FLAGS.has(name) ? 'true' : remainingArgs.shift());
    if (value === undefined) throw createFlagError(`flag needs an argument: -${rawName}`);
    values.set(name, normalizeValue(name, value));
  }
  return values;
}

/** Removes the prefix `experimental-`, which etcd 3.6 has dropped from many flags of 3.5. */
function normalizeName(name: string): string {
  return name.replace(/^experimental-/, '');
}

/** Turns the spellings of Go's `strconv.ParseBool` into `true` and `false`. */
function normalizeValue(name: string, value: string): string {
  if (!BOOLEAN_FLAGS.has(name)) return value;
  if (/^(?:1|t|T|true|True|TRUE)$/.test(value)) return 'true';
  if (/^(?:0|f|F|false|False|FALSE)$/.test(value)) return 'false';
  throw createFlagError(`invalid boolean value "${value}" for -${name}: expected true or false`);
}

function createFlagError(message: string): CommandError {
  return new CommandError('bad_request', message, { exitCode: EXIT_BAD_FLAG });
}
