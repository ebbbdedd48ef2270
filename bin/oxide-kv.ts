#!/usr/bin/env node
/** The entry point of the `oxide-kv` command. */
import { start } from './start.ts';

await start(() => import('../src/cli/main.ts'));
