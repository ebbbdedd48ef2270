#!/usr/bin/env node
/** Starts `oxide-etcd`. npm links only files that exist, so this one is not built. Only a clone has setup.mjs. */
import { existsSync } from 'node:fs';

if (existsSync(new URL('setup.mjs', import.meta.url))) await import('./setup.mjs');
await import('../dist/bin/oxide-etcd.js');
