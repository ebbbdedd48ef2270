/** Defines the interface of a command, its context, and the options that several commands share. */
import type { Args, Options, CommandSyntax } from './args.ts';
import { CLIENT_TLS_OPTIONS } from './certificates.ts';
import { EXIT } from './failure.ts';
import type { CliOutput } from './output.ts';

/** The environment in which a command runs. Tests pass a fake. */
export interface Context {
  readonly out: CliOutput;
  readonly err: CliOutput;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly isStdinTty: boolean;
  /**
   * Whether the process is in a background process group of its terminal, as after `&` or under `timeout` in a script.
   */
  isInBackground(): boolean;
  /** Reads all of standard input. Rejects with `too_large` if the input is longer than `bytesMax`. */
  readStdin(bytesMax: number): Promise<Uint8Array>;
  /** Handles SIGINT, SIGTERM and SIGHUP from now on. */
  watchSignals(): StopSignal;
}

export interface StopSignal {
  /** Resolves at the first signal. A second signal ends the process at once with exit code 130. */
  readonly stopped: Promise<void>;
  readonly isStopped: boolean;
  /** Removes the signal handlers, which restores the default behavior. */
  release(): void;
}

/** A subcommand of `oxide-kv`. The table in main.ts lists them all. */
export interface CliCommand extends CommandSyntax {
  readonly description: readonly string[];
  /** Maps each example command line to a short explanation. */
  readonly examples: Readonly<Record<string, string>>;
  /** Returns the exit code. May throw a UsageError, a CommandError or an OxideError. Any other error is a bug. */
  run(args: Args, context: Context): Promise<number>;
}

/** The connection and output options of client commands. */
export const CLIENT_OPTIONS: Options = {
  '-e, --endpoint HOST:PORT':
    'A node to connect to. For several nodes, repeat the option or use commas; + separates the clusters of a sharded store. etcd://HOST:PORT connects to a real etcd (default $OXIDE_KV_ENDPOINT or the store at 127.0.0.1:9001)',
  '--timeout MS': 'Give up after this many milliseconds (default 10000)',
  ...CLIENT_TLS_OPTIONS,
  '--user NAME:PASSWORD': 'Credentials for an etcd with authentication (default $OXIDE_KV_USER)',
  '--json': 'Print JSON, errors included',
};

export const BASE64_KEY_OPTION: Options = { '--base64-key': 'Keys are base64, as arguments and in the output' };

export const BASE64_OPTIONS: Options = {
  '--base64': 'Values are base64, as arguments and in the output',
  ...BASE64_KEY_OPTION,
};

/** Prints `message`, or `json` if `--json` is given, and returns the exit code for success. */
export function reportSuccess(args: Args, { out }: Context, json: object, message: string): number {
  if (args.has('json')) out.json({ ok: true, ...json });
  else out.line(message);
  return EXIT.ok;
}
