/** Opens an address in the user's browser. */

import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import type { Context } from '../command.ts';

/**
 * Returns the program and arguments that open a URL, or undefined if no browser is to be opened. The variable `BROWSER`
 * comes first. It is `none`, or a program with optional arguments, in which `%s` stands for the URL. The program is run
 * without a shell, so the URL needs no quoting.
 */
export function getOpenCommand(
  url: string,
  platform: NodeJS.Platform,
  env: Context['env'],
): readonly [program: string, ...args: string[]] | undefined {
  const browser = env['BROWSER']?.trim() ?? '';
  if (browser.toLowerCase() === 'none') return undefined;
  // The path of an existing program may contain spaces without being quoted.
  const words = existsSync(browser) ? [browser] : (browser.match(/(?:"[^"]*"|'[^']*'|\S)+/g) ?? []);
  const [program, ...args] = words.map((word) => word.replaceAll(/(["'])(.*?)\1/g, '$2').replaceAll('%s', () => url));
  if (program !== undefined) return browser.includes('%s') ? [program, ...args] : [program, ...args, url];
  if (platform === 'darwin') return ['open', url];
  if (platform === 'win32') return ['rundll32', 'url.dll,FileProtocolHandler', url];
  // Without a display, xdg-open would start a text browser.
  return env['DISPLAY'] || env['WAYLAND_DISPLAY'] ? ['xdg-open', url] : undefined;
}

/** Tries to open a URL, which the caller has printed. A failure is reported, and does not end the command. */
export function openBrowser(url: string, { env, err }: Context): void {
  const [program, ...args] = getOpenCommand(url, process.platform, env) ?? [];
  if (program === undefined) return;
  const reportFailure = (): void => err.line(`"${program}" could not open the page. Open the link above yourself.`);
  try {
    // The browser is detached, so that Ctrl-C stops only the server.
    spawn(program, args, { env, detached: true, stdio: 'ignore' })
      .on('error', reportFailure)
      .on('exit', (exitCode) => exitCode === 0 || reportFailure())
      .unref();
  } catch {
    // `spawn` throws some errors synchronously, for example if an argument is too long.
    reportFailure();
  }
}
