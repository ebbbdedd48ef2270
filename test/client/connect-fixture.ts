/** A real server that is backed by an in-memory node, for the tests of the remote client. */

import { beforeEach } from 'vitest';
import { type ConnectOptions, type RemoteClient, connect } from '../../src/client/connect.ts';
import type { NodeServer } from '../../src/server/node-server.ts';
import { FakeService, STATUS as FULL_STATUS } from '../server/fake-service.ts';
import { LONG_TIMEOUT } from '../support/client-timeouts.ts';
import { type UnaryService, getServerEndpoint, closeLater, openServer } from './servers.ts';

export let service: FakeService;
export let server: NodeServer;

/** Opens a new server for each test of a file. */
export function useServer(): void {
  beforeEach(async () => {
    service = new FakeService();
    service.status = STATUS;
    server = await openServer(service);
  });
}

export async function connectClient(
  endpoints: readonly string[] = [getServerEndpoint(server)],
  options: ConnectOptions = {},
): Promise<RemoteClient> {
  const client = await connect(endpoints, { ...LONG_TIMEOUT, ...options });
  closeLater(client);
  return client;
}

/** The members have no client addresses, so that the client does not try to connect to them. */
export const STATUS = { ...FULL_STATUS, members: FULL_STATUS.members.map((member) => ({ ...member, client: '' })) };

/** A node that responds to the initial status request and to nothing else. */
export const NODE_HUNG_AFTER_HANDSHAKE: UnaryService = {
  submit: (request, _options, done) =>
    request.kind === 'status' ? done({ kind: 'status', status: STATUS }) : undefined,
};
