#!/usr/bin/env node
/** Entry of the `oxide-kv` command. */
import { start } from './start.ts';

await start(() => import('../src/cli/main.ts'));
