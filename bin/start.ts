/**
 * Starts an executable. The rest of the program is imported dynamically, so that the Node.js version is checked before any newer
 * syntax is parsed.
 */
import type { Program } from '../src/cli/context.ts';

/** Loads a program and runs it until the process exits. */
export async function start(load: () => Promise<{ readonly run: Program }>): Promise<void> {
  const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
  if (major < 20 || (major === 20 && minor < 19)) {
    process.stderr.write(
      `Oxide-KV needs Node.js 20.19 or newer; this is ${process.versions.node}. Get a newer one from https://nodejs.org\n`,
    );
    process.exitCode = 1;
    return;
  }
  // Any non-empty NO_COLOR disables colour (https://no-color.org), but the dashboard's colour library knows only FORCE_COLOR.
  if ((process.env['NO_COLOR'] ?? '') !== '') process.env['FORCE_COLOR'] = '0';
  // With source maps, stack traces name the TypeScript files. The published package has no source maps.
  if (process.env['OXIDE_KV_DEBUG'] === '1') process.setSourceMapsEnabled(true);
  const [{ runAndExit }, { run }] = await Promise.all([import('../src/cli/context.ts'), load()]);
  await runAndExit(run);
}
