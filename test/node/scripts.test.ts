/** Runs the scripts in scripts/ and long-scripts/, each of which tests one scenario on complete nodes. */

import { describe } from 'vitest';
import { testClusterScripts } from '../support/golden-scripts.ts';
import { createNodeScript } from '../support/node-script.ts';
import { LONG } from '../support/tags.ts';

describe('node scripts', () => {
  testClusterScripts(new URL('scripts', import.meta.url), createNodeScript);
});

describe('node scripts', LONG, () => {
  testClusterScripts(new URL('long-scripts', import.meta.url), createNodeScript);
});
