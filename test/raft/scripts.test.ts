/** Runs the scripts in ./scripts, each of which is a scenario for a cluster of Raft cores. */
import { describe } from 'vitest';
import { runScript } from '../support/script-parsing.ts';
import { testScripts } from '../support/golden-scripts.ts';
import { createRaftScript } from '../support/raft-script.ts';

describe('raft scripts', () => {
  testScripts(new URL('scripts', import.meta.url), (source) => {
    const script = createRaftScript();
    return runScript(source, (command) => script.run(command));
  });
});
