/**
 * Throws unless Node.js has a version that package.json allows. Every command and every entry point of the library
 * runs this file first, so it is CommonJS without recent syntax, which all versions can load.
 */
const { node, bun, deno } = process.versions;
const [major, minor] = node.split('.').map(Number);
// Bun and Deno report a version of Node.js that says little about their features.
const isNode = bun === undefined && deno === undefined;

if (isNode && (major < 26 || (major === 26 && minor < 1))) {
  throw new Error(`Oxide-KV needs Node.js 26.1 or newer; this is ${node}. Get a newer one from https://nodejs.org`);
}
