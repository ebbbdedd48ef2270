/** The help of `oxide-etcd`. Commander only formats it: the flags are read as etcd reads them. */
import { Command } from '@commander-js/extra-typings';
import { HELP_WIDTH, formatExamples, joinParagraphs } from '../help.ts';
import { HONOURED_FLAGS } from './flags.ts';

const DESCRIPTION = joinParagraphs([
  'Stands in for the etcd executable in tests. It runs three nodes behind one address, until SIGINT or SIGTERM. Data stay in memory: nothing is read from --data-dir or written there. POST /do on a client URL controls time and injects faults.',
  "Flags take one or two dashes, and may come from variables such as ETCD_LISTEN_CLIENT_URLS. etcd's other flags (peers, tuning, logging) are accepted, and the log lists them as ignored.",
  'These features are rejected: --config-file, discovery, proxies, a cluster of several processes, and checks of client certificates other than --trusted-ca-file. Low values of --max-txn-ops, --max-request-bytes and --quota-backend-bytes are rejected too, because the server would not enforce them. Higher limits, --auto-compaction-retention and --enable-v2 only cause a warning. The server compacts by itself only when the history exceeds 64 MiB.',
  'Exit codes: 0 stopped by a signal, 1 could not start, 2 unknown or malformed flag.',
]);

const EXAMPLES = {
  'oxide-etcd --listen-client-urls http://127.0.0.1:2379': 'Start it as you would start etcd',
  'TEST_ASSET_ETCD=$(command -v oxide-etcd) go test ./...': "Use it in controller-runtime's envtest",
  'ln -s "$(command -v oxide-etcd)" bin/etcd': 'For a fixture that looks for "etcd" in the PATH',
  "curl -d 'run 31m' 127.0.0.1:2379/do": 'Let a lease of half an hour expire',
  "curl -d 'help' 127.0.0.1:2379/do": 'List the commands for time and faults',
};

export function formatHelp(): string {
  const command = new Command('oxide-etcd')
    .usage('[flags]')
    .description(DESCRIPTION)
    .helpOption('-h, --help', 'Show this help')
    .configureHelp({ helpWidth: HELP_WIDTH });
  for (const [syntax, description] of Object.entries(HONOURED_FLAGS)) command.option(syntax, description);
  return `${command.helpInformation()}${formatExamples(EXAMPLES)}\n`;
}
