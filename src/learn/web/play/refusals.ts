/**
 * Says in the page's terms why a command was refused. The servers give advice to an operator, who has a command line
 * and data directories.
 */

import { OxideError } from '../../../lib/errors.ts';
import type { Action } from '../../../script/action.ts';
import type { Frame } from '../../../sim/trace/trace.ts';

/**
 * Returns the error with the page's own words if a wipe or a disk is its cause, and otherwise unchanged. It names no
 * command, because a level may not offer that. The panel of the server names the repair.
 */
export function rewordRefusal(error: unknown, action: Action, frame: Frame): unknown {
  if (!(error instanceof OxideError)) return error;
  const reason = explainRefusal(error, action, frame);
  return reason === undefined ? error : new OxideError(error.code, reason, { cause: error });
}

function explainRefusal({ code }: OxideError, action: Action, { servers }: Frame): string | undefined {
  if (code === 'storage_full') return 'a disk that would have to store it is full';
  if (code === 'storage_failed') return 'the server has stopped, because its disk has failed';
  if (code !== 'unavailable') return undefined;

  const wiped = servers.filter(({ exclusion }) => exclusion !== undefined).map(({ id }) => id);
  const via = action.kind === 'request' ? action.via : undefined;
  if (via !== undefined && wiped.includes(via)) return `n${via} was wiped, so it serves no requests`;
  return undefined;
}
