/** `oxide-etcd`: the test server with the command line, the log and the exit codes of etcd. */
import { appendFileSync } from 'node:fs';
import { at } from '../../lib/assert.ts';
import { getErrorCode } from '../../lib/errors.ts';
import { hideSecrets } from '../../lib/text.ts';
import { ETCD_VERSION, VERSION } from '../../lib/version.ts';
import type { TestServerOptions } from '../../sim/script/test-server.ts';
import { retryWhileHeld } from '../../storage/fs.ts';
import type { Context } from '../command.ts';
import { EXIT, explainError } from '../failure.ts';
import { rejectDirectory } from '../io/input-file.ts';
import { formatSafeJson } from '../io/output.ts';
import { isTimeStopped, runTestServer } from '../run/test-server.ts';
import { type EtcdArgs, type EtcdFlags, parseFlags } from './flags.ts';
import { checkUnsupportedFlags } from './limits.ts';
import { readAdvertisedUrls, readListeners } from './listeners.ts';

/** Runs one command line, reports every error, and returns the exit code. */
export async function run(argv: readonly string[], context: Context): Promise<number> {
  try {
    const flags = parseFlags(argv, context.env);
    if (flags.args.has('help')) await printHelp(context);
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

/** The help is imported on demand, so that the server starts without loading commander. */
async function printHelp({ out }: Context): Promise<void> {
  const { formatHelp } = await import('./help.ts');
  out.write(formatHelp());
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
    isTimeStopped: isTimeStopped(args.text('time'), context.env),
  };

  const log = createLogger(args, context);
  log('info', `Oxide-KV ${VERSION} stands in for etcd: data stay in memory, and are lost when it stops`);
  if (ignoredFlags.length > 0) log('info', `ignored flags: ${ignoredFlags.join(' ')}`);
  for (const variable of unknownVariables) log('warn', `unrecognized environment variable ${variable}`);
  for (const warning of warnings) log('warn', hideSecrets(warning));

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
function readProgressIntervalMs(args: EtcdArgs): number | undefined {
  const flag = 'watch-progress-notify-interval';
  const ms = args.text(flag) === '0' ? 0 : (args.durationMs(flag) ?? 0);
  return ms === 0 ? undefined : Math.max(ms, 100);
}

/** Returns a function that writes a line of JSON, in the format of etcd 3.5, to each target of `--log-outputs`. */
function createLogger(
  args: EtcdArgs,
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
