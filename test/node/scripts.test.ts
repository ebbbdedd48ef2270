/** Runs the scripts in scripts/, each of which tests one scenario on complete nodes. */
import { describe } from 'vitest';
import { testClusterScripts } from '../support/golden-scripts.ts';
import { createNodeScript } from '../support/node-script.ts';

describe('node scripts', () => {
  testClusterScripts(new URL('scripts', import.meta.url), createNodeScript);
});
