import { type ConnectOptions, type RemoteClient, connect } from '../../src/client/connect.ts';
import { getErrorCode } from '../../src/lib/errors.ts';

const CONNECT_MS_MAX = 20_000;

/**
 * Connects a client whose requests have a short timeout. `connect()` applies that timeout to the connection too, and a
 * busy machine may need longer for it, so this function tries again.
 */
export async function connectWithRetries(
  endpoints: readonly string[] | string,
  options: ConnectOptions,
): Promise<RemoteClient> {
  const deadlineMs = performance.now() + CONNECT_MS_MAX;
  for (;;) {
    try {
      return await connect(endpoints, options);
    } catch (error) {
      if (getErrorCode(error) !== 'unavailable' || performance.now() > deadlineMs) throw error;
    }
  }
}
