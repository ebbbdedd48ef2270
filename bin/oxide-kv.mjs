#!/usr/bin/env node
/** Starts `oxide-kv`. npm links only files that exist, so this one is not built. Only a clone has setup.mjs. */

import './check-node.mjs';

// An `import` would also load the streams, watchers and promises of this module.
const { existsSync } = process.getBuiltinModule('node:fs');

// With source maps, stack traces name the TypeScript files. The published package has no source maps.
if (process.env.OXIDE_KV_DEBUG === '1') process.setSourceMapsEnabled(true);

// Node.js 12 cannot parse a top-level `await`, and so would not reach the version check.
const setup = existsSync(new URL('setup.mjs', import.meta.url)) ? import('./setup.mjs') : Promise.resolve();
void setup.then(() => import('../dist/bin/oxide-kv.js'));
