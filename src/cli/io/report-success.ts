/** Prints the result of a command that has changed something. */

import type { Context } from '../command.ts';
import type { JsonFlags } from '../options/client-options.ts';

/** Prints `message`, or `json` if `--json` is given. */
export function reportSuccess(flags: JsonFlags, { out }: Context, json: object, message: string): void {
  if (flags.json) out.json({ ok: true, ...json });
  else out.line(message);
}
