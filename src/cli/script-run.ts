/** `oxide-kv demo --script FILE`: runs a script without a screen, and prints its lines and events. */
import { createReadStream } from 'node:fs';
import type { ShownCluster } from '../sim/time-travel/api.ts';
import { shouldPrintEvent } from '../cluster/event-stream.ts';
import type { ClusterEvent, EventLevel } from '../cluster/view.ts';
import { getErrorMessage } from '../lib/errors.ts';
import { parseScript, runScript, ScriptFailure, type ScriptLine } from '../sim/script/script.ts';
import { formatJsonLine, formatPlainLine } from '../demo/tui/plain.ts';
import type { Context } from './command.ts';
import { readAll } from './context.ts';
import { CommandError, UsageError } from './failure.ts';

const SCRIPT_BYTES_MAX = 1024 * 1024;
/** This level includes elections, commits and log truncations. Only the JSON output also has rejections and pre-votes. */
const PRINTED_LEVEL_MAX: EventLevel = 2;

/** Reads and parses a script. @throws UsageError if the script cannot be read or has an invalid line */
export async function openScript(path: string, context: Context): Promise<readonly ScriptLine[]> {
  return await readSource('script', path, parseScript, context);
}

/**
 * Reads and parses a text of commands: a file, or standard input for `-`.
 *
 * @param read throws a ScriptFailure for an invalid line
 * @throws UsageError with the file and the line
 */
export async function readSource<T>(
  what: string,
  path: string,
  read: (source: string) => T,
  context: Context,
): Promise<T> {
  try {
    const bytes = await (path === '-'
      ? context.readStdin(SCRIPT_BYTES_MAX)
      : readAll(createReadStream(path), SCRIPT_BYTES_MAX));
    return read(new TextDecoder().decode(bytes));
  } catch (error) {
    const why = error instanceof ScriptFailure ? `${path}, ${error.message}` : getErrorMessage(error);
    throw new UsageError(`Cannot read the ${what}: ${why}`);
  }
}

/** Runs a script. @throws CommandError if a line fails, or if `stopped` resolves first */
export async function playScript(options: {
  readonly script: readonly ScriptLine[];
  readonly cluster: Promise<ShownCluster>;
  readonly stopped: Promise<void>;
  readonly json: boolean;
  readonly context: Context;
}): Promise<void> {
  const { script, json, context } = options;
  const cluster = await options.cluster;
  const scriptRun = runScript(script, cluster, (what) => print(what, json, context));
  try {
    await Promise.race([
      scriptRun,
      options.stopped.then(() => Promise.reject(new CommandError('stopped', 'The script was stopped'))),
    ]);
  } catch (error) {
    if (!(error instanceof ScriptFailure)) throw error;
    throw new CommandError('script_failed', `The script failed in ${error.message}`);
  }
  const count = script.filter(({ action }) => action?.kind === 'expect').length;
  const atMs = cluster.time?.nowMs() ?? 0;
  if (json) context.out.json({ ok: true, expectations: count, atMs });
  else context.err.line(`The script completed in ${(atMs / 1000).toFixed(3)} s, and all expectations held`);
}

function print(item: ScriptLine | ClusterEvent, json: boolean, { out }: Context): void {
  if ('number' in item) {
    if (!json) out.line(item.text);
    else if (item.action !== undefined) out.json({ line: item.number, command: item.text });
  } else if (shouldPrintEvent(item)) {
    if (json) out.write(`${formatJsonLine(item)}\n`);
    else if (item.level <= PRINTED_LEVEL_MAX) out.line(`  ${formatPlainLine(item)}`);
  }
}
