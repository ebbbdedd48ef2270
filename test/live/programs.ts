/** Implements `npm run tool -- programs`, which the help text below describes. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { getErrorMessage } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import { NodeProcesses } from './nodes.ts';
import { KUBERNETES } from './programs/kubernetes.ts';
import { ETCD3, KEYV } from './programs/npm-clients.ts';
import { PATRONI } from './programs/patroni.ts';
import { findMissingCommands } from './programs/program.ts';
import { printProgress, readArguments } from './report.ts';

const DESCRIPTION = `Runs programs that need etcd against a cluster of three processes, and kills the leader while they run. A program that is
not installed is skipped, with a hint on how to get it. Exit code 1 when a program has failed.`;

const args = readArguments('programs', DESCRIPTION, {
  only: { help: 'run only the programs whose name contains this text', value: '' },
});
let runCount = 0;
for (const program of [ETCD3, KEYV, KUBERNETES, PATRONI]) {
  if (!program.name.includes(args.text('only'))) continue;
  const missingCommands = findMissingCommands(program);
  if (missingCommands.length > 0) {
    printProgress(`SKIPPED   ${program.name}: cannot find ${missingCommands.join(', ')} (${program.installHint})`);
    continue;
  }
  runCount += 1;
  const directory = mkdtempSync(join(tmpdir(), 'oxide-kv-programs-'));
  const random = new Random('programs');
  const nodes = await NodeProcesses.start({ nodeCount: 3, directory, snapshotEntries: 10_000, random });
  try {
    printProgress(`ok        ${program.name}: ${await program.run(nodes, mkdtempSync(join(directory, 'program-')))}`);
  } catch (error) {
    process.exitCode = 1;
    printProgress(`FAILED    ${program.name}: ${getErrorMessage(error)}`);
  } finally {
    await nodes.close();
    rmSync(directory, { recursive: true, force: true });
  }
}
if (runCount === 0) {
  process.exitCode = 1;
  printProgress('FAILED    No program was run');
}
