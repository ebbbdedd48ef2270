/** Drives the Chromium on the PATH with Playwright. */
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { type Browser, chromium } from 'playwright-core';
import { assert } from '../../src/lib/assert.ts';
import { skipBecause } from './requirements.ts';

const EXECUTABLE_NAMES = ['chromium', 'chromium-browser', 'google-chrome', 'chrome'];

/** This is undefined if Chromium is not installed. */
const CHROMIUM_PATH: string | undefined = (process.env['PATH'] ?? '')
  .split(delimiter)
  .flatMap((folder) => EXECUTABLE_NAMES.map((name) => join(folder, name)))
  .find((path) => existsSync(path));

/** Options that skip a suite on a machine without Chromium. */
export const NEEDS_CHROMIUM = skipBecause(CHROMIUM_PATH === undefined ? 'not installed: chromium' : undefined);

const FLAGS = ['--disable-gpu', '--disable-quic'];

/** Starts a browser without pages. The caller closes it. */
export function launchChromium(): Promise<Browser> {
  assert(CHROMIUM_PATH !== undefined, 'Chromium is not installed');
  return chromium.launch({ executablePath: CHROMIUM_PATH, args: FLAGS });
}
