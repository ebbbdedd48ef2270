/** Opens an address in the user's default browser. */
import { spawn } from 'node:child_process';
import type { Context } from './command.ts';

/**
 * Returns the program and arguments that open a URL, or undefined on a machine without a desktop. The program is run without a
 * shell, so the URL needs no quoting.
 */
export function getOpenCommand(
  url: string,
  platform: NodeJS.Platform,
  env: Context['env'],
): readonly [program: string, ...args: string[]] | undefined {
  if (platform === 'darwin') return ['open', url];
  if (platform === 'win32') return ['rundll32', 'url.dll,FileProtocolHandler', url];
  // Without a display, xdg-open would start a text browser.
  return env['DISPLAY'] || env['WAYLAND_DISPLAY'] ? ['xdg-open', url] : undefined;
}

/** Tries to open a URL. A failure is ignored, because the caller has printed the URL. */
export function openBrowser(url: string, env: Context['env']): void {
  const [program, ...args] = getOpenCommand(url, process.platform, env) ?? [];
  if (program === undefined) return;
  try {
    // The browser is detached, so that Ctrl-C stops only the server.
    spawn(program, args, { env, detached: true, stdio: 'ignore' })
      .on('error', () => undefined)
      .unref();
  } catch {
    // `spawn` throws some errors synchronously, for example if an argument is too long.
  }
}
