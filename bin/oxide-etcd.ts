#!/usr/bin/env node
/** The entry point of the `oxide-etcd` command. */
import { start } from './start.ts';

await start(() => import('../src/cli/etcd/main.ts'));
