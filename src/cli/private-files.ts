/** Warns about secrets and private keys that other users of the machine can access. */
import { statSync } from 'node:fs';
import type { Args, Options } from './args.ts';
import { CLIENT_TLS_OPTIONS } from './certificates.ts';
import type { Context } from './command.ts';

/** The permissions to read and to write, for the group and for all others. */
const SHARED_MODE = 0o066;

/** Checks the files of `--secret`, `--key` and `$OXIDE_KV_KEY`, as far as a command with these `options` reads them. */
export function warnOfSharedSecrets(options: Options, args: Args, { env, err }: Context): void {
  // Windows uses access control lists, so the mode of a file has no meaning there.
  if (process.platform === 'win32') return;
  const isClient = Object.keys(CLIENT_TLS_OPTIONS).every((name) => name in options);
  const files = {
    secret: '--secret FILE' in options ? args.text('secret') : undefined,
    'private key':
      '--key FILE' in options
        ? (args.text('key') ?? (isClient ? env['OXIDE_KV_KEY'] : undefined))
        : undefined,
  };
  for (const [what, path] of Object.entries(files)) {
    if (path !== undefined && isShared(path))
      err.line(`Warning: other users can read or change the ${what} in "${path}". Run: chmod 600 ${path}`);
  }
}

function isShared(path: string): boolean {
  try {
    const stats = statSync(path);
    return stats.isFile() && (stats.mode & SHARED_MODE) !== 0;
  } catch {
    // The command reports the problem when it reads the file.
    return false;
  }
}
