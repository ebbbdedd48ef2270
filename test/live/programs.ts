/** Implements `npm run tool -- programs`, which the help text below describes. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Random } from '../../src/lib/random.ts';
import { getErrorMessage } from '../../src/lib/errors.ts';
import { NodeProcesses } from './nodes.ts';
import { KUBERNETES } from './programs/kubernetes.ts';
import { ETCD3, KEYV } from './programs/npm-clients.ts';
import { PATRONI } from './programs/patroni.ts';
import { findMissingCommands } from './programs/program.ts';
import { printProgress, readArguments } from './report.ts';

const DESCRIPTION = `Has programs that need an etcd work with a cluster of three processes, whose leader is killed meanwhile. What is missing
on this machine is named, and how to get it. Exit code 1 when one of the others has failed.`;

const args = readArguments('programs', DESCRIPTION, {
  only: { help: 'a part of the name of the one to run', value: '' },
});
for (const program of [ETCD3, KEYV, KUBERNETES, PATRONI]) {
  if (!program.name.includes(args.text('only'))) continue;
  const missing = findMissingCommands(program);
  if (missing.length > 0) {
    printProgress(`LEFT OUT  ${program.name}: there is no ${missing.join(', ')} here (${program.hint})`);
    continue;
  }
  const directory = mkdtempSync(join(tmpdir(), 'oxide-kv-programs-'));
  const random = new Random('programs');
  const nodes = await NodeProcesses.start({ nodeCount: 3, directory, snapshotEntries: 10_000, random });
  try {
    printProgress(
      `ok        ${program.name}: ${await program.run(nodes, mkdtempSync(join(directory, 'program-')))}`,
    );
  } catch (error) {
    process.exitCode = 1;
    printProgress(`FAILED    ${program.name}: ${getErrorMessage(error)}`);
  } finally {
    await nodes.close();
    rmSync(directory, { recursive: true, force: true });
  }
}
