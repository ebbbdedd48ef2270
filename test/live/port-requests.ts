/** Sends single requests to a client port. These public protocols reach sessions, lease ids and old revisions. */

import { connect } from 'node:net';
import { createInterface } from 'node:readline';
import { expectObject } from '../../src/lib/validate.ts';

type Fields = Readonly<Record<string, unknown>>;

/** Sends a request of the JSON-lines protocol to `host:port`, and returns the reply. */
export async function sendJsonLine(endpoint: string, request: unknown): Promise<Fields> {
  const { hostname, port } = new URL(`http://${endpoint}`);
  const socket = connect(Number(port), hostname);
  try {
    socket.write(`${JSON.stringify(request)}\n`);
    for await (const line of createInterface(socket)) return expectObject(JSON.parse(line), 'reply');
    throw new Error(`${endpoint} closed the connection without a reply`);
  } finally {
    socket.destroy();
  }
}

/** Calls a method of etcd's HTTP API, such as `kv/range`, and returns the response or the error. */
export async function callEtcd(endpoint: string, method: string, request: Fields): Promise<Fields> {
  const response = await fetch(`http://${endpoint}/v3/${method}`, { method: 'POST', body: JSON.stringify(request) });
  return expectObject(await response.json(), 'response');
}
