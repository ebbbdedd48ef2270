/** Tests what the built command does with a standard input that it cannot read. */

import { expect, test } from 'vitest';
import { temporaryDirectory } from '../support/directories.ts';
import { requireLinux } from '../support/requirements.ts';
import { BIN, CliProcess } from './processes.ts';

/** Nothing listens there, because the input is read first. */
const ENDPOINT = '127.0.0.1:1';

test.for([`set key - -e ${ENDPOINT}`, `import - -e ${ENDPOINT}`, 'check -', 'demo --script -'])(
  '"%s" does not take a directory for empty input',
  requireLinux('bash'),
  async (command) => {
    const script = `'${process.execPath}' '${BIN}' ${command} < '${temporaryDirectory()}'`;
    const { exitStatus, err } = await new CliProcess(['-c', script], { program: 'bash' }).finished;
    expect(err).toContain('Standard input is a directory');
    expect(exitStatus).toBeGreaterThan(0);
  },
);
