/** `oxide-kv proto`: prints the messages between nodes as a .proto file. */

import type { Command } from '@commander-js/extra-typings';
import { generateProtoFile } from '../../lib/codec/protobuf-text.ts';
import { batch } from '../../net/peers/peer-messages.ts';
import type { CommandContext } from '../command.ts';
import { formatExamples, joinParagraphs } from '../help.ts';

const SERVICE_DEFINITION = `
// The protocol between nodes on several machines. Each connection carries one call. Both ends identify themselves in the
// header field "oxide-kv-peer": protocol number, node id, a random id of the process, and version. The first field of a batch
// is the CRC-32 of the rest. A ping and its answer are both empty batches.
service Peers {
  rpc Stream(stream Batch) returns (stream Batch);
}
`;

const DESCRIPTION = joinParagraphs([
  'Prints the file raft.proto: the gRPC service between nodes, and all its messages. With it, a program in any language can decode their traffic, or test a node. Clients of the store use the etcd API instead; its .proto files come with etcd.',
]);

const EXAMPLES = { 'oxide-kv proto > raft.proto': 'For protoc, or grpcurl -proto raft.proto' };

export function defineCommand(command: Command, context: CommandContext): void {
  command
    .description(DESCRIPTION)
    .addHelpText('after', formatExamples(EXAMPLES))
    .action(() => {
      context.out.write(generateProtoFile('oxide_kv', 'Batch', batch) + SERVICE_DEFINITION);
    });
}
