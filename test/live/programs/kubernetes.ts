/** Runs the Kubernetes API server, which keeps its state in etcd, and creates objects while the leader is killed. */

import { generateKeyPairSync } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { join } from 'node:path';
import { CliProcess } from '../../cli/processes.ts';
import { findFreePorts } from '../../support/ports.ts';
import { type Program, killLeader, waitUntil } from './program.ts';

const OBJECT_COUNT = 240;
const START_MS_MAX = 60_000;
const OBJECTS_PATH = '/api/v1/namespaces/default/configmaps';
const TOKEN = 'token';

/** The API server's certificate is self-signed, so it is not verified. */
function sendRequest(port: number, method: string, path: string, body?: unknown): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const headers = { authorization: `Bearer ${TOKEN}`, 'content-type': 'application/json' };
    const options = { host: '127.0.0.1', port, method, path, headers, rejectUnauthorized: false };
    request(options, resolve)
      .on('error', reject)
      .end(body === undefined ? undefined : JSON.stringify(body));
  });
}

async function readBody(message: IncomingMessage): Promise<string> {
  return Buffer.concat(await message.toArray()).toString('utf8');
}

export const KUBERNETES: Program = {
  name: 'kube-apiserver',
  requiredCommands: ['kube-apiserver'],
  installHint: 'micromamba create -n kubernetes -c conda-forge kubernetes-server',

  async run(nodes, directory) {
    const { privateKey, publicKey } = generateKeyPairSync('rsa', {
      modulusLength: 2048,
      publicKeyEncoding: { type: 'spki', format: 'pem' },
      privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
    });
    const createFile = (name: string, text: string): string => {
      writeFileSync(join(directory, name), text);
      return join(directory, name);
    };
    const port = await findFreePorts(1);
    const publicKeyPath = createFile('accounts.pub', publicKey);
    const server = new CliProcess(
      [
        `--etcd-servers=${nodes.endpoints.map((endpoint) => `http://${endpoint}`).join(',')}`,
        '--service-account-issuer=https://kubernetes.default.svc',
        `--service-account-signing-key-file=${createFile('accounts.key', privateKey)}`,
        `--service-account-key-file=${publicKeyPath}`,
        `--token-auth-file=${createFile('tokens.csv', `${TOKEN},admin,1,"system:masters"\n`)}`,
        `--cert-dir=${directory}`,
        '--bind-address=127.0.0.1',
        `--secure-port=${port}`,
        '--authorization-mode=AlwaysAllow',
        '--service-cluster-ip-range=10.0.0.0/24',
        '--disable-admission-plugins=ServiceAccount',
      ],
      { program: 'kube-apiserver' },
    );
    try {
      const startMs = performance.now();
      const isReady = async (): Promise<boolean> =>
        (await readBody(await sendRequest(port, 'GET', '/readyz'))) === 'ok';
      await waitUntil('the API server is ready', isReady, START_MS_MAX);
      const readyMs = performance.now() - startMs;
      const watchedNames: string[] = [];
      const watch = await sendRequest(port, 'GET', `${OBJECTS_PATH}?watch=1`);
      let partialLine = '';
      watch.setEncoding('utf8').on('data', (chunk: string) => {
        const lines = (partialLine + chunk).split('\n');
        partialLine = lines.pop() ?? '';
        watchedNames.push(...lines.flatMap((line) => /"name":"(x\d+)"/.exec(line)?.[1] ?? []));
      });
      const longestMs = await createObjects(port, () => killLeader(nodes));
      const expectedNames = Array.from({ length: OBJECT_COUNT }, (_, i) => `x${i}`);
      await waitUntil('the watch has reported all objects', () => watchedNames.length >= OBJECT_COUNT, 5_000);
      watch.destroy();
      if (watchedNames.join() !== expectedNames.join()) {
        throw new Error(`The watch reported unexpected objects: ${watchedNames.join()}`);
      }
      return `ready after ${Math.round(readyMs)} ms; ${OBJECT_COUNT} objects created and watched, the slowest request took ${Math.round(longestMs)} ms`;
    } finally {
      await server.stop('SIGKILL');
    }
  },
};

/**
 * Creates the objects, and calls `injectFault` after a third of them. Returns the duration of the slowest request in
 * milliseconds.
 */
async function createObjects(port: number, injectFault: () => Promise<void>): Promise<number> {
  let longestMs = 0;
  let pendingFault: Promise<void> | undefined;
  for (let i = 0; i < OBJECT_COUNT; i++) {
    if (i === OBJECT_COUNT / 3) pendingFault = injectFault();
    const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: `x${i}` } };
    const startMs = performance.now();
    const response = await sendRequest(port, 'POST', OBJECTS_PATH, object);
    const text = await readBody(response);
    if (response.statusCode !== 201) throw new Error(`Object ${i}: ${response.statusCode} ${text}`);
    longestMs = Math.max(longestMs, performance.now() - startMs);
  }
  await pendingFault;
  return longestMs;
}
