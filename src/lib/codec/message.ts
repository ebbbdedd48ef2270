/** Declares messages that are exchanged with programs in other languages. */
import type { Fields } from './declaration.ts';
import { type JsonCodec, jsonOf } from './json.ts';
import { type Layout, type RecordOf, objectOf } from './schema.ts';
import { type ProtobufCodec, protobufOf } from './protobuf.ts';

/** A schema together with its Protobuf and JSON codecs. */
export type Message<T> = Layout<T> & ProtobufCodec<T> & JsonCodec<T>;

export function message<F extends Fields>(fields: F): Message<RecordOf<F>> {
  const layout = objectOf(fields);
  return { ...layout, ...protobufOf(layout), ...jsonOf(layout) };
}
