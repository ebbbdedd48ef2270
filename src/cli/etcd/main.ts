/** `oxide-etcd`: the test server with the command line, the log and the exit codes of etcd. */
import { appendFileSync } from 'node:fs';
import { at } from '../../lib/assert.ts';
import { getErrorCode } from '../../lib/errors.ts';
import { ETCD_VERSION, VERSION } from '../../lib/version.ts';
import type { TestServerOptions } from '../../sim/script/test-server.ts';
import { retryWhileHeld } from '../../storage/fs.ts';
import { type Args, rejectDirectory } from '../args.ts';
import type { CliCommand, Context } from '../command.ts';
import { EXIT, explainError } from '../failure.ts';
import { formatCommandHelp } from '../help.ts';
import { formatSafeJson } from '../output.ts';
import { isTimeStopped, runTestServer } from '../test-server.ts';
import { type EtcdFlags, HONOURED_FLAGS, parseFlags } from './flags.ts';
import { checkUnsupportedFlags } from './limits.ts';
import { readAdvertisedUrls, readListeners } from './listeners.ts';

const HELP: Omit<CliCommand, 'run'> = {
  name: 'oxide-etcd',
  positionals: [],
  description: [
    'Stands in for the etcd executable in tests. It runs three nodes behind one address, until SIGINT or SIGTERM. Data stay in memory: nothing is read from --data-dir or written there. POST /do on a client URL controls time and injects faults.',
    "Flags take one or two dashes, and may come from variables such as ETCD_LISTEN_CLIENT_URLS. etcd's other flags (peers, tuning, logging) are accepted, and the log lists them as ignored.",
    'These features are rejected: --config-file, discovery, proxies, a cluster of several processes, and checks of client certificates other than --trusted-ca-file. Low values of --max-txn-ops, --max-request-bytes and --quota-backend-bytes are rejected too, because the server would not enforce them. Higher limits, --auto-compaction-retention and --enable-v2 only cause a warning. The server compacts by itself only when the history exceeds 64 MiB.',
    'Exit codes: 0 stopped by a signal, 1 could not start, 2 unknown or malformed flag.',
  ],
  options: HONOURED_FLAGS,
  examples: {
    'oxide-etcd --listen-client-urls http://127.0.0.1:2379': 'Start it as you would start etcd',
    'TEST_ASSET_ETCD=$(command -v oxide-etcd) go test ./...': "Use it in controller-runtime's envtest",
    'ln -s "$(command -v oxide-etcd)" bin/etcd': 'For a fixture that looks for "etcd" in the PATH',
    "curl -d 'run 31m' 127.0.0.1:2379/do": 'Let a lease of half an hour expire',
    "curl -d 'help' 127.0.0.1:2379/do": 'List the commands for time and faults',
  },
};

/** Runs one command line, reports every error, and returns the exit code. */
export async function run(argv: readonly string[], context: Context): Promise<number> {
  try {
    const flags = parseFlags(argv, context.env);
    if (flags.args.has('help')) context.out.write(formatCommandHelp(HELP, 'oxide-etcd [flags]'));
    else if (flags.args.has('version')) context.out.write(formatVersion());
    else return await serve(flags, context);
    return EXIT.ok;
  } catch (error) {
    const { message, exitCode } = explainError(error);
    // Test fixtures look for Go's error message, and then try another port.
    const isPortInUse = error instanceof Error && getErrorCode(error.cause) === 'EADDRINUSE';
    context.err.line(`oxide-etcd: ${message}${isPortInUse ? ' (bind: address already in use)' : ''}`);
    return exitCode === EXIT.usage ? EXIT.failed : exitCode;
  }
}

/**
 * Formats the output of `--version` as etcd does. Test fixtures parse the first line, and some expect all four lines.
 */
function formatVersion(): string {
  const platform = `${process.platform}/${process.arch === 'x64' ? 'amd64' : process.arch}`;
  return `etcd Version: ${ETCD_VERSION}\nGit SHA: oxide-kv-${VERSION}\nGo Version: none\nGo OS/Arch: ${platform}\n`;
}

async function serve({ args, ignoredFlags, unknownVariables }: EtcdFlags, context: Context): Promise<number> {
  const warnings = checkUnsupportedFlags(args);
  const listen = await readListeners(args);
  const options: TestServerOptions = {
    nodes: 3,
    seed: 1,
    listen,
    name: args.text('name') ?? 'default',
    advertisedUrls: readAdvertisedUrls(args),
    progressIntervalMs: readProgressIntervalMs(args),
    isTimeStopped: isTimeStopped(args, context.env),
  };

  const log = createLogger(args, context);
  log('info', `Oxide-KV ${VERSION} stands in for etcd: data stay in memory, and are lost when it stops`);
  if (ignoredFlags.length > 0) log('info', `ignored flags: ${ignoredFlags.join(' ')}`);
  for (const variable of unknownVariables) log('warn', `unrecognized environment variable ${variable}`);
  for (const warning of warnings) log('warn', warning);

  return await runTestServer(options, context, ({ addresses }) => {
    log('info', `time is ${options.isTimeStopped ? 'stopped' : 'running'}; POST "help" to /do for the commands`);
    // Fixtures wait for one of these messages, depending on the version of etcd that they were written for.
    for (const [i, address] of addresses.entries()) {
      log('info', `listening for client requests on ${address}`);
      log('info', `serving client traffic ${at(listen, i).tls ? 'securely' : 'insecurely'}`, { address });
    }
    log('info', 'grpc service status changed', { service: '', status: 'SERVING' });
    log('info', 'ready to serve client requests');
  });
}

/** As in etcd, zero means the default, and the shortest interval is 100 ms. */
function readProgressIntervalMs(args: Args): number | undefined {
  const flag = 'watch-progress-notify-interval';
  const ms = args.text(flag) === '0' ? 0 : (args.durationMs(flag) ?? 0);
  return ms === 0 ? undefined : Math.max(ms, 100);
}

/** Returns a function that writes a line of JSON, in the format of etcd 3.5, to each target of `--log-outputs`. */
function createLogger(
  args: Args,
  { out, err }: Context,
): (level: 'info' | 'warn', msg: string, fields?: object) => void {
  const targets = args.has('log-outputs') ? args.list('log-outputs') : ['stderr'];
  return (level, msg, fields) => {
    const line = `${formatSafeJson({ level, ts: new Date().toISOString(), msg, ...fields })}\n`;
    for (const target of targets) {
      if (target === 'stdout') {
        out.write(line);
      } else if (['stderr', 'default', 'systemd/journal'].includes(target)) {
        err.write(line);
      } else {
        rejectDirectory(target);
        retryWhileHeld(() => appendFileSync(target, line));
      }
    }
  };
}
