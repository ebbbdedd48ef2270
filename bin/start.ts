/** Starts an executable. It checks the version of Node.js before any newer syntax is parsed, so it imports the rest on demand. */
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
  // Stack traces then name the source files, if source maps exist. The published package has none.
  if (process.env['OXIDE_KV_DEBUG'] === '1') process.setSourceMapsEnabled(true);
  const [{ runAndExit }, { run }] = await Promise.all([import('../src/cli/context.ts'), load()]);
  await runAndExit(run);
}
