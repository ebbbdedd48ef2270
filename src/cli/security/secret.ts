/** Reads the shared secret of a cluster's nodes from a file. */

import { createReadStream, existsSync } from 'node:fs';
import { getErrorMessage } from '../../lib/errors.ts';
import { SECRET_BYTES_MIN } from '../../net/tls/secret.ts';
import { UsageError } from '../failure.ts';
import { isEvidentPath, readAll } from '../io/input-file.ts';
import { quotePathForShell } from '../io/shell.ts';

/** A longer file cannot be a secret, so the user must have given the wrong path. */
const SECRET_BYTES_MAX = 65_536;

/** Reads the file of `--secret`. Returns undefined if the option is absent. */
export async function readSecret(path: string | undefined): Promise<Uint8Array | undefined> {
  if (path === undefined) return undefined;
  const canQuotePath = isEvidentPath(path);
  const secret = await readAll(createReadStream(path), SECRET_BYTES_MAX).catch((error: unknown) => {
    const reason = canQuotePath ? getErrorMessage(error) : 'no such file. --secret takes a path, not the secret itself';
    // A file that is too long, or that this user may not read, is not to be overwritten.
    const hint = formatHint(canQuotePath && !existsSync(path) ? quotePathForShell(path) : 'FILE');
    throw new UsageError(`Cannot read the secret: ${reason}`, hint);
  });
  if (secret.length >= SECRET_BYTES_MIN) return secret;
  throw new UsageError(
    `The secret in "${path}" has ${secret.length} bytes, expected at least ${SECRET_BYTES_MIN}`,
    formatHint(quotePathForShell(path)),
  );
}

function formatHint(file: string): string {
  return `Make one with: (umask 077; head -c ${SECRET_BYTES_MIN} /dev/urandom > ${file}), and copy it to all nodes`;
}
