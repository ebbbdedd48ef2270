/** Declares messages that are exchanged with programs in other languages. */

import { type JsonCodec, createJsonCodec } from './json.ts';
import { type ProtobufCodec, createProtobufCodec } from './protobuf.ts';
import type { Fields } from './schema-node.ts';
import { type Schema, type RecordOf, struct } from './schema.ts';

/** A schema together with its Protobuf and JSON codecs. */
type Message<T> = Schema<T> & ProtobufCodec<T> & JsonCodec<T>;

export function message<F extends Fields>(fields: F): Message<RecordOf<F>> {
  const schema = struct(fields);
  return { ...schema, ...createProtobufCodec(schema), ...createJsonCodec(schema) };
}
