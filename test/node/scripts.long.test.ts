/** Runs the scripts in long-scripts/, which are too slow for scripts.test.ts. */
import { describe } from 'vitest';
import { runScript } from '../support/script-parsing.ts';
import { testScripts } from '../support/golden-scripts.ts';
import { createNodeScript } from '../support/node-script.ts';

describe('node scripts', () => {
  testScripts(new URL('long-scripts', import.meta.url), (source) => {
    const script = createNodeScript();
    return runScript(source, (command) => script.run(command));
  });
});
