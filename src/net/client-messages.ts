/**
 * The messages between clients and nodes: lists of requests, of replies, and of events of watches. codec.ts has their form between
 * threads, and client-stream.ts between processes. Client-only programs load this file, so it must not import Raft.
 */
import { type Layout, bytes, listOf, mark, natural, optional, text, variants } from '../lib/codec/schema.ts';
import { operationResult, query, queryResult } from '../kv/operation-codec.ts';
import type { MemberChange } from '../raft/membership.ts';
import {
  COMMAND_BYTES_MAX,
  LIMITS,
  type Reply,
  type Request,
  type WatchEvent,
  type WatchRequest,
} from './protocol.ts';
import { errorCode, event, leader, watch, words } from './watch-codec.ts';

/** What a client sends. `id` is its number for a request or a watch, from 0 on. */
export type ClientItem =
  | { readonly kind: 'request'; readonly id: number; readonly request: Request }
  /** Opens a watch. */
  | { readonly kind: 'watch'; readonly id: number; readonly watch: WatchRequest }
  /** The client has processed the last changes of a watch, and requests the next. */
  | { readonly kind: 'more'; readonly id: number }
  /** Ends a watch. */
  | { readonly kind: 'cancel'; readonly id: number };

/** What a node sends: the reply to a request, or an event of a watch, with the client's number for it. */
export type NodeItem<R = Reply> =
  | { readonly kind: 'reply'; readonly id: number; readonly reply: R }
  | { readonly kind: 'event'; readonly id: number; readonly event: WatchEvent };

const any = natural();
const id = natural(1);
const node = natural(1, LIMITS.nodeIdMax);
/** `host:port` of a member. */
export const address: Layout<string> = text(LIMITS.addressCharsMax);
const change: Layout<MemberChange> = variants({
  add: [1, { node, address }],
  addLearner: [2, { node, address }],
  promote: [3, { node }],
  remove: [4, { node }],
});
/** Client requests; the recording of a run uses it too. */
export const request: Layout<Request> = variants(
  {
    write: [1, { command: bytes(COMMAND_BYTES_MAX) }],
    query: [3, { query, serializable: optional(mark) }],
    status: [4, {}],
    compact: [5, {}],
    changeMembers: [6, { changes: listOf(change, LIMITS.memberChangesMax) }],
    transferLeader: [7, { to: natural(0, LIMITS.nodeIdMax) }],
    ready: [8, {}],
  },
  { write: ({ command }, reader) => ({ kind: 'write', command: command.read(reader) }) },
);

/** All replies but a status, which has parts of Raft in it. */
export const answer: Layout<Exclude<Reply, { readonly kind: 'status' }>> = variants(
  {
    ok: [1, { index: any }],
    session: [3, { id }],
    done: [4, { index: any, result: operationResult }],
    read: [9, { index: any, result: queryResult }],
    leader: [5, { leader: id }],
    error: [8, { code: errorCode, message: words, leader: optional(leader) }],
  },
  {
    done: ({ index, result }, reader) => ({
      kind: 'done',
      index: index.read(reader),
      result: result.read(reader),
    }),
    read: ({ index, result }, reader) => ({
      kind: 'read',
      index: index.read(reader),
      result: result.read(reader),
    }),
  },
);

/** What a client sends, item by item. */
export const clientItem: Layout<ClientItem> = variants(
  {
    request: [1, { id: any, request }],
    watch: [2, { id: any, watch }],
    more: [3, { id: any }],
    cancel: [4, { id: any }],
  },
  {
    request: (of, reader) => ({
      kind: 'request',
      id: of.id.read(reader),
      request: of.request.read(reader),
    }),
  },
);
/** An event of a watch, as an item of a node's message. */
export const eventItem: Layout<Extract<NodeItem, { readonly kind: 'event' }>> = variants({
  event: [1, { id: any, event }],
});
