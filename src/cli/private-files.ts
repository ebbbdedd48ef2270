/** Warns about secrets and private keys that other users of the machine can access. */
import { statSync } from 'node:fs';
import type { Args, Options } from './args.ts';
import { CLIENT_TLS_OPTIONS } from './certificates.ts';
import type { Context } from './command.ts';

/** The read and write permission bits for the group and for other users. */
const SHARED_MODE_BITS = 0o066;

/**
 * Warns if other users can access the file named by `--secret`, `--key` or `$OXIDE_KV_KEY`. `options` are the options
 * that the command declares; a file is checked only if the command would read it.
 */
export function warnAboutExposedSecrets(options: Options, args: Args, { env, err }: Context): void {
  // Windows uses access control lists, so the mode of a file has no meaning there.
  if (process.platform === 'win32') return;
  const isClient = Object.keys(CLIENT_TLS_OPTIONS).every((name) => name in options);
  const files = {
    secret: '--secret FILE' in options ? args.text('secret') : undefined,
    'private key':
      '--key FILE' in options ? (args.text('key') ?? (isClient ? env['OXIDE_KV_KEY'] : undefined)) : undefined,
  };
  for (const [label, path] of Object.entries(files)) {
    if (path !== undefined && isAccessibleToOthers(path)) {
      err.line(`Warning: other users can read or change the ${label} in "${path}". Run: chmod 600 ${path}`);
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
