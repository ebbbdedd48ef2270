/** Runs the scripts in long-scripts/, which are too slow for scripts.test.ts. */
import { describe } from 'vitest';
import { testClusterScripts } from '../support/golden-scripts.ts';
import { createNodeScript } from '../support/node-script.ts';

describe('node scripts', () => {
  testClusterScripts(new URL('long-scripts', import.meta.url), createNodeScript);
});
