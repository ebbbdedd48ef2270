/** Warns about secrets and private keys that other users of the machine can access. */

import { statSync } from 'node:fs';
import type { CommandUnknownOpts } from '@commander-js/extra-typings';
import type { Context } from '../command.ts';
import { quotePathForShell } from '../io/shell.ts';
import { CLIENT_KEY_OPTION, SECRET_OPTION, SERVER_KEY_OPTION } from '../options/security-options.ts';

/** The read and write permission bits for the group and for other users. */
const SHARED_MODE_BITS = 0o066;

/**
 * Warns if other users can access the file named by `--secret`, `--key` or `$OXIDE_KV_KEY`. A file is checked only if
 * `command` would read it.
 */
export function warnAboutExposedSecrets(command: CommandUnknownOpts, { env, err }: Context): void {
  // Windows uses access control lists, so the mode of a file has no meaning there.
  if (process.platform === 'win32') return;
  const files = [
    { option: SECRET_OPTION, label: 'secret' },
    { option: SERVER_KEY_OPTION, label: 'private key' },
    { option: CLIENT_KEY_OPTION, label: 'private key', defaultPath: env['OXIDE_KV_KEY'] },
  ];
  for (const { option, label, defaultPath } of files) {
    if (!command.options.includes(option)) continue;
    const path = command.getOptionValue(option.attributeName()) ?? defaultPath;
    if (typeof path === 'string' && isAccessibleToOthers(path)) {
      const remedy = `chmod 600 ${quotePathForShell(path)}`;
      err.line(`Warning: other users can read or change the ${label} in "${path}". Run: ${remedy}`);
    }
  }
}

function isAccessibleToOthers(path: string): boolean {
  try {
    const stats = statSync(path);
    return stats.isFile() && (stats.mode & SHARED_MODE_BITS) !== 0;
  } catch {
    // The command reports the problem when it reads the file.
    return false;
  }
}
