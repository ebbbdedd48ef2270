/**
 * Exits unless Node.js has a version that package.json allows. Old versions must get as far as this message, so this
 * file has no imports and no recent syntax. npm's scripts run it by itself, because those versions cannot parse the
 * files that import it.
 */
const [major, minor] = process.versions.node.split('.').map(Number);
if (!(major > 22 || (major === 22 && minor >= 12) || (major === 20 && minor >= 19))) {
  process.stderr.write(
    `Oxide-KV needs Node.js 20.19, 22.12 or newer; this is ${process.versions.node}. Get a newer one from https://nodejs.org\n`,
  );
  process.exit(1);
}
