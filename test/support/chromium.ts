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

/**
 * Each browser context has a window, and even without a screen Chromium renders the pop-ups of its address bar as web
 * pages. That takes about a second of CPU time for each context.
 */
const ADDRESS_BAR_FEATURES = ['WebUIOmniboxPopup', 'WebUIOmniboxAimPopup'];

/**
 * Playwright disables these features of Chromium, and does not export the list. Only the last `--disable-features`
 * counts, so ours has to repeat them.
 */
const PLAYWRIGHT_FEATURES = [
  'AimEnabled',
  'AvoidCorsURLLoaderRestartOnRedirect',
  'AvoidUnnecessaryBeforeUnloadCheckSync',
  'DestroyProfileOnBrowserClose',
  'HttpsFirstBalancedModeAutoEnable',
  'HttpsUpgrades',
  'LensOverlay',
  'MediaRouter',
  'NetworkTimeServiceQuerying',
  'OptimizationHints',
  'PaintHolding',
  'PreconnectToSearch',
  'SuppressFullscreenFromUnfocusedView',
  'TcpPortRandomizationWin',
  'ThirdPartyStoragePartitioning',
];

const FLAGS = [
  '--disable-gpu',
  '--disable-quic',
  `--disable-features=${[...ADDRESS_BAR_FEATURES, ...PLAYWRIGHT_FEATURES].join()}`,
];

/** Starts a browser without pages. The caller closes it. */
export function launchChromium(): Promise<Browser> {
  assert(CHROMIUM_PATH !== undefined, 'Chromium is not installed');
  return chromium.launch({ executablePath: CHROMIUM_PATH, args: FLAGS });
}
