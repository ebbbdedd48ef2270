/** Reads the shared secret of a cluster's nodes from a file. */
import { createReadStream } from 'node:fs';
import { getErrorMessage } from '../lib/errors.ts';
import { SECRET_BYTES_MIN } from '../net/secret.ts';
import type { Args, Options } from './args.ts';
import { readAll } from './context.ts';
import { UsageError } from './failure.ts';

/** A longer file cannot be a secret, so the user must have given the wrong path. */
const SECRET_BYTES_MAX = 65_536;

export const SECRET_OPTION: Options = {
  '--secret FILE': `A file of at least ${SECRET_BYTES_MIN} random bytes, the same on all nodes. They use it to encrypt their traffic, and reject peers that do not have it`,
};

/** Reads the file named by {@link SECRET_OPTION}. Returns undefined if the option is absent. */
export async function readSecret(args: Args): Promise<Uint8Array | undefined> {
  const path = args.text('secret');
  if (path === undefined) return undefined;
  const hint = `Make one with: (umask 077; head -c ${SECRET_BYTES_MIN} /dev/urandom > ${path}), and copy it to all nodes`;
  const secret = await readAll(createReadStream(path), SECRET_BYTES_MAX).catch((error: unknown) => {
    throw new UsageError(`Cannot read the secret: ${getErrorMessage(error)}`, hint);
  });
  if (secret.length >= SECRET_BYTES_MIN) return secret;
  throw new UsageError(
    `The secret in "${path}" has ${secret.length} bytes, expected at least ${SECRET_BYTES_MIN}`,
    hint,
  );
}
