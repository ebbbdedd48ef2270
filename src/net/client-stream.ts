/**
 * The protocol between clients and nodes in different processes: one gRPC call a connection, `Clients.Talk`, with a stream of messages each
 * way. It is private to this store. The client begins with the name of its cluster, and a node of another cluster rejects the call.
 */
import { isErrorCode } from '../lib/errors.ts';
import type { HeaderField } from './http2/frames.ts';
import { type Layout, natural, orOneOf, text, via } from '../lib/codec/schema.ts';
import { type ProtobufListCodec, protobufListOf } from '../lib/codec/protobuf.ts';
import { isObject, parseJson } from '../lib/validate.ts';
import { type ClientItem, type NodeItem, answer, clientItem, eventItem } from './client-messages.ts';
import { PREFIX_BYTES, endFields, endIn, setPrefix, encodeRequestHeaders } from './grpc-frames.ts';
import { type ErrorReply, LIMITS, type Reply, failed } from './protocol.ts';

/** The path of the call. */
export const TALK = '/oxide_kv.Clients/Talk';
const CLUSTER = 'oxide-kv-cluster';
const CODE = 'oxide-kv-error';
/** `FAILED_PRECONDITION` */
const REFUSED = 9;

/** Items of a message. */
const ITEMS_MAX = 4_096;
/** No item is added to a message of this size. */
const FULL_BYTES = 1_048_576;
/** The longest message of a client: one that is almost full, and a request as large as it may be. */
export const CLIENT_MESSAGE_BYTES_MAX: number = FULL_BYTES + 2 * LIMITS.requestBytesMax;
/** The longest message of a node: one that is almost full, and the largest result. */
export const NODE_MESSAGE_BYTES_MAX: number = FULL_BYTES + 2 * LIMITS.resultBytesMax;
const STATUS_CHARS_MAX = 1_048_576;

/** The status of a node as a JSON document, since later versions add fields. */
export interface DocumentReply {
  readonly kind: 'document';
  readonly document: Readonly<Record<string, unknown>>;
}

/** A reply as a client in another process gets it. */
export type RemoteReply = Exclude<Reply, { readonly kind: 'status' }> | DocumentReply;

const document: Layout<DocumentReply['document']> = via(text(STATUS_CHARS_MAX), JSON.stringify, (json) => {
  const read = parseJson(json);
  return isObject(read) ? read : undefined;
});
const reply: Layout<RemoteReply> = orOneOf(answer, { document: [10, { document }] });
const CLIENT_ITEMS = protobufListOf(clientItem, ITEMS_MAX);
const NODE_ITEMS = protobufListOf(orOneOf(eventItem, { reply: [2, { id: natural(), reply }] }), ITEMS_MAX);

/** What a client sends, as messages with their prefixes. */
export function encodeClientItems(items: readonly ClientItem[]): readonly Uint8Array[] {
  return framed(CLIENT_ITEMS, items);
}

/** What a node sends, as messages with their prefixes. */
export function encodeNodeItems(items: readonly NodeItem<RemoteReply>[]): readonly Uint8Array[] {
  return framed(NODE_ITEMS, items);
}

/** Reads a message of a client, without its prefix. The bytes must not change any more. @throws OxideError `bad_request` */
export function decodeClientItems(message: Uint8Array): readonly ClientItem[] {
  return CLIENT_ITEMS.decode(message);
}

/** Reads a message of a node, like {@link decodeClientItems}. */
export function decodeNodeItems(message: Uint8Array): readonly NodeItem<RemoteReply>[] {
  return NODE_ITEMS.decode(message);
}

function framed<T>(codec: ProtobufListCodec<T>, items: readonly T[]): readonly Uint8Array[] {
  const messages = codec.encode(items, FULL_BYTES, PREFIX_BYTES);
  for (const message of messages) setPrefix(message, message.length - PREFIX_BYTES);
  return messages;
}

/** The header fields with which a client calls. @param cluster undefined: a node of any cluster may answer */
export function callFields(cluster: string | undefined): Uint8Array {
  return encodeRequestHeaders(
    TALK,
    cluster === undefined ? [] : [{ name: CLUSTER, value: nameText(cluster) }],
  );
}

/** Whether a client may call a node of `cluster`. @param valueOf the value of a header field of its call, if there is one */
export function acceptsCluster(cluster: string, valueOf: (name: string) => string | undefined): boolean {
  const wanted = valueOf(CLUSTER);
  return wanted === undefined || wanted === nameText(cluster);
}

function nameText(cluster: string): string {
  return encodeURIComponent(cluster.toWellFormed());
}

/** The fields that reject a call: none of its requests had an effect. */
export function refusalFields({ code, message }: ErrorReply): readonly HeaderField[] {
  return [...endFields(REFUSED, message), { name: CODE, value: code }];
}

/** Why a node has rejected a call; undefined if it has not, or if the server is not a node of this store. */
export function refusalIn(fields: readonly HeaderField[]): ErrorReply | undefined {
  const code = fields.find(({ name }) => name === CODE)?.value;
  return isErrorCode(code) ? failed(code, endIn(fields)?.message ?? '') : undefined;
}
