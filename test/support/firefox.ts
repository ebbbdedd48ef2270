/** Drives Debian's Firefox through its Marionette protocol. Playwright needs a patched build of Firefox. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { assert } from '../../src/lib/assert.ts';
import { temporaryDirectory } from './directories.ts';

/** Firefox chooses a free port. The proxy leads nowhere, so that the browser reaches no other machine. */
const PREFERENCES = `
user_pref("marionette.port", 0);
user_pref("network.proxy.type", 1);
user_pref("network.proxy.socks", "127.0.0.1");
user_pref("network.proxy.socks_port", 1);
user_pref("network.proxy.failover_direct", false);
`;

/** Starts a browser for the current test. The returned function runs a WebDriver command, and returns its value. */
export async function openFirefox(
  preferences: Readonly<Record<string, number>> = {},
): Promise<(command: string, parameters: object) => Promise<unknown>> {
  const profile = temporaryDirectory();
  const lines = Object.entries(preferences).map(([name, value]) => `user_pref("${name}", ${value});\n`);
  writeFileSync(join(profile, 'user.js'), PREFERENCES + lines.join(''));
  // With system access, a script can start the browser's translator.
  const flags = ['--headless', '--marionette', '--remote-allow-system-access', '--no-remote', '--profile', profile];
  const child = spawn('firefox-esr', flags, { stdio: 'ignore', env: { ...process.env, HOME: profile } });
  const exited = once(child, 'exit');
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await exited;
  });

  const readPort = (): number => Number(readFileSync(join(profile, 'MarionetteActivePort'), 'utf8'));
  await expect.poll(readPort, { timeout: 90_000 }).toBeGreaterThan(0);
  const socket = connect(readPort(), '127.0.0.1').setEncoding('latin1');
  const chunks = socket[Symbol.asyncIterator]();
  // Firefox begins with a greeting.
  await readMessage(chunks);

  const call = async (command: string, parameters: object): Promise<unknown> => {
    const request = JSON.stringify([0, 1, `WebDriver:${command}`, parameters]);
    socket.write(`${Buffer.byteLength(request)}:${request}`);
    const [, , error, result] = JSON.parse(await readMessage(chunks));
    assert(error === null, JSON.stringify(error));
    return result.value;
  };
  await call('NewSession', {});
  return call;
}

/** A message is its length in bytes, a colon, and JSON. */
async function readMessage(chunks: AsyncIterator<string>): Promise<string> {
  let bytes = '';
  while (!bytes.includes(':') || bytes.length <= bytes.indexOf(':') + Number.parseInt(bytes)) {
    const chunk = await chunks.next();
    assert(chunk.done !== true, 'Firefox has closed the connection');
    bytes += chunk.value;
  }
  return Buffer.from(bytes.slice(bytes.indexOf(':') + 1), 'latin1').toString();
}
