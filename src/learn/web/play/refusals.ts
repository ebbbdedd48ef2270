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

function explainRefusal(error: OxideError, action: Action, { servers }: Frame): string | undefined {
  if (error.code === 'unknown') return undefined;
  // A client that has retried until its timeout repeats the last response of a server.
  const { code } = error.cause instanceof OxideError ? error.cause : error;
  if (code === 'storage_full') return 'a disk that would have to store it is full';
  if (code === 'storage_failed') return 'the server has stopped, because its disk has failed';
  if (code !== 'unavailable') return undefined;
  if (action.kind === 'reset') return 'the cluster cannot be repaired. The button “Reset” begins a new run';

  const wipedIds = servers.filter(({ exclusion }) => exclusion !== undefined).map(({ id }) => id);
  const receiver = findReceiver(action);
  if (receiver !== undefined) {
    return wipedIds.includes(receiver) ? `n${receiver} was wiped, so it serves no requests` : undefined;
  }
  if (wipedIds.length === 0 || error.cause === undefined) return undefined;
  return `no leader has responded in time, and a wiped server takes no part (n${wipedIds.join(', n')})`;
}

/** Returns the only server to which a command is sent, unless its client looks for the leader. */
function findReceiver(action: Action): number | undefined {
  if (action.kind === 'request') return action.via;
  return action.kind === 'change' && action.change.kind === 'snapshot' ? action.change.node : undefined;
}
