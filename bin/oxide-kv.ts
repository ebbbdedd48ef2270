#!/usr/bin/env node
/** Entry of the `oxide-kv` command: checks Node's version before anything newer is parsed, then starts the CLI. */
const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);

if (major < 20 || (major === 20 && minor < 19)) {
  process.stderr.write(
    `Oxide-KV needs Node.js 20.19 or newer; this is ${process.versions.node}. Get a newer one from https://nodejs.org\n`,
  );
  process.exitCode = 1;
} else {
  // https://no-color.org: any non-empty value. The colour library of the dashboard knows only FORCE_COLOR.
  if ((process.env['NO_COLOR'] ?? '') !== '') process.env['FORCE_COLOR'] = '0';
  // Traces name the sources, where their maps are: not in a published package.
  if (process.env['OXIDE_KV_DEBUG'] === '1') process.setSourceMapsEnabled(true);
  const { main } = await import('../src/cli/main.ts');
  await main();
}
