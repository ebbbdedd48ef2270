/** The option `--transport`, shared by the commands that run the nodes of a cluster as threads. */
import type { ClusterOptions } from '../cluster/api.ts';
import type { Args, Options } from './args.ts';
import { UsageError } from './failure.ts';

export const TRANSPORT_OPTION: Options = {
  '--transport KIND':
    'How the threads of the nodes reach each other: channel (MessageChannel) or tcp (gRPC on free ports of 127.0.0.1) (default channel)',
};

export function parseTransport(args: Args): Pick<ClusterOptions, 'transport'> {
  const transport = args.text('transport');
  if (transport === undefined) return {};
  if (transport !== 'channel' && transport !== 'tcp') {
    throw new UsageError(`Option --transport is "${transport}", expected channel or tcp`);
  }
  return { transport };
}
