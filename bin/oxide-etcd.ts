#!/usr/bin/env node
/** Entry of the `oxide-etcd` command. */
import { start } from './start.ts';

await start(() => import('../src/cli/etcd/main.ts'));
