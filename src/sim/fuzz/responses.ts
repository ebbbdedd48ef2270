/**
 * Checks the responses to clients. Each request gets at most one response, and each error has a known code. No two
 * writes are acknowledged with the same log index. If a client retries a command in a session, it gets the same
 * response as before.
 */

import type { CommandSession } from '../../kv/command.ts';
import { isErrorCode } from '../../lib/errors.ts';
import type { Reply, Request } from '../../net/protocol.ts';
import { decodeWriteOperation } from '../../net/request-kinds.ts';
import type { LogIndex } from '../../raft/entry.ts';
import { fail } from './violation.ts';

/**
 * Maps each kind of request to the kind of its successful response. `operation` stands for a write that changes keys.
 */
const RESPONSE_KINDS: Readonly<Record<Request['kind'] | 'operation', Reply['kind']>> = {
  operation: 'done',
  /** Any other write opens a session. */
  write: 'session',
  query: 'read',
  changeMembers: 'ok',
  transferLeader: 'leader',
  status: 'status',
  ready: 'ok',
  compact: 'ok',
};

export class ResponseChecker {
  readonly #requests: Map<number, Request> = new Map();
  /**
   * The serialized responses, by session id and then by sequence number. Each is kept until the client has acknowledged
   * it.
   */
  readonly #responsesBySession: Map<number, Map<number, string>> = new Map();
  /** Maps each log index to a description of the write that was acknowledged with that index. */
  readonly #writesByIndex: Map<LogIndex, string> = new Map();

  /** Records that a node received a request. Each `id` must be unique within the run. */
  recordRequest(id: number, request: Request): void {
    this.#requests.set(id, request);
    const session = decodeWriteOperation(request)?.session;
    if (session === undefined) return;
    const responses = this.#responsesBySession.get(session.id);
    if (responses === undefined) return;
    for (const seq of responses.keys()) if (seq < session.ackedBelow) responses.delete(seq);
  }

  /** Forgets a request whose node crashed before it responded. */
  forgetRequest(id: number): void {
    this.#requests.delete(id);
  }

  /** Forgets the acknowledged writes, because the cluster has gone back in time, and will use their indexes again. */
  forgetWrites(): void {
    this.#writesByIndex.clear();
  }

  /** Checks a node's response to a request. */
  checkResponse(id: number, reply: Reply): void {
    const request = this.#requests.get(id);
    if (request === undefined) fail('one response', `request ${id} was answered twice, or was never sent`);
    this.#requests.delete(id);

    if (reply.kind === 'error') {
      if (!isErrorCode(reply.code)) {
        fail('classified errors', `request ${id} ended with "${String(reply.code)}": ${reply.message}`);
      }
      return;
    }

    const command = decodeWriteOperation(request);
    const kind = command?.kind ?? request.kind;
    if (reply.kind !== RESPONSE_KINDS[kind]) {
      fail('one response', `a request of kind ${kind} got a response of kind ${reply.kind}`);
    }
    if (reply.kind !== 'done') return;

    const session = command?.session;
    const write = session === undefined ? `request ${id}` : describeCommand(session);
    const earlierWrite = this.#writesByIndex.get(reply.index);
    if (earlierWrite !== undefined && earlierWrite !== write) {
      fail(
        'exactly once',
        `${write} was acknowledged with index ${reply.index}, which already belongs to ${earlierWrite}`,
      );
    }
    this.#writesByIndex.set(reply.index, write);
    if (session !== undefined) this.#checkSameResponse(session, reply);
  }

  #checkSameResponse(session: CommandSession, reply: Reply): void {
    const responses = this.#responsesBySession.getOrInsertComputed(session.id, () => new Map());
    const text = JSON.stringify(reply, (_, value: unknown) => {
      if (typeof value === 'bigint') return String(value);
      return value instanceof Uint8Array ? Buffer.from(value).toString('latin1') : value;
    });
    const earlierResponse = responses.get(session.seq);
    if (earlierResponse === undefined) {
      responses.set(session.seq, text);
    } else if (earlierResponse !== text) {
      fail('exactly once', `${describeCommand(session)} was answered with ${earlierResponse}, then with ${text}`);
    }
  }
}

function describeCommand(session: CommandSession): string {
  return `command ${session.seq} of session ${session.id}`;
}
