/** Executes a client's requests on an etcd member. */
import { PAGE_BYTES_MAX } from '../../kv/operation.ts';
import { unreachable } from '../../lib/assert.ts';
import { OxideError } from '../../lib/errors.ts';
import { type ReadRequest, type Request, type WriteRequest, createErrorReply } from '../../net/protocol.ts';
import type { EtcdCalls, CallResult } from './calls.ts';
import { MEMBERS, STATUS, operationOf, readCall, writeCall } from './codec.ts';
import { failureOf } from './failures.ts';
import { leasesLeft, withLeases } from './leases.ts';
import { documentOf } from './status.ts';
import type { Answer, Ending } from '../link.ts';
import type { StatusDocument } from '../status-document.ts';

/**
 * The largest page, in keys. etcd does not limit the bytes of a page, so the client asks for fewer keys when values are large.
 */
const PAGE_ROWS_MAX = 1024;

export async function statusBy(calls: EtcdCalls): Promise<CallResult<StatusDocument>> {
  const [members, status] = await Promise.all([calls.ask(MEMBERS), calls.ask(STATUS)]);
  if (members.kind !== 'answered') return members;
  if (status.kind !== 'answered') return status;
  return { kind: 'answered', answer: documentOf(members.answer, status.answer) };
}

export class EtcdRequests {
  readonly #calls: EtcdCalls;
  #pageRows = PAGE_ROWS_MAX;

  constructor(calls: EtcdCalls) {
    this.#calls = calls;
  }

  /** @throws OxideError `bad_request` if the request cannot be sent to etcd */
  async answerTo(request: Request): Promise<Ending> {
    switch (request.kind) {
      case 'query':
        return request.query.kind === 'page'
          ? await this.#readPage(request)
          : endingOf(await this.#calls.ask(readCall(request)), 'read');
      case 'write':
        return await this.#write(request);
      case 'status':
      case 'ready':
        return await this.#look(request.kind);
      case 'changeMembers':
      case 'transferLeader':
      case 'compact':
        throw new OxideError(
          'bad_request',
          'This is an etcd: use etcdctl for its members, its leader and its snapshots',
        );
      default:
        return unreachable(request);
    }
  }

  async #look(kind: 'status' | 'ready'): Promise<Ending> {
    const status = await statusBy(this.#calls);
    if (status.kind !== 'answered') return endingOf(status, 'read');
    const document = status.answer;
    if (kind === 'status') return answered({ kind: 'document', document });
    return answered(
      document['leader'] === null
        ? createErrorReply('unavailable', 'No leader is known')
        : { kind: 'ok', index: 0 },
    );
  }

  async #readPage(request: ReadRequest): Promise<Ending> {
    for (;;) {
      const rowsMax = this.#pageRows;
      const ending = endingOf(await this.#calls.ask(readCall(request, rowsMax)), 'read');
      const result =
        ending.kind === 'answered' && 'result' in ending.answer ? ending.answer.result : undefined;
      if (result?.kind === 'refused' && result.reason === 'rangeTooLarge' && rowsMax > 1) {
        this.#pageRows = Math.ceil(rowsMax / 8);
        continue;
      }
      if (result?.kind === 'page') {
        const bytes = result.rows.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
        if (bytes < PAGE_BYTES_MAX) this.#pageRows = Math.min(PAGE_ROWS_MAX, 2 * rowsMax);
      }
      return ending;
    }
  }

  async #write(request: WriteRequest): Promise<Ending> {
    const leased = withLeases(operationOf(request));
    const grants = await Promise.all(leased.grants.map((grant) => this.#calls.ask(writeCall(grant))));
    const missing = grants.find(({ kind }) => kind !== 'answered');
    // Nothing has been written yet, so the failure is as harmless as that of a read.
    if (missing?.kind === 'failed') return endingOf(missing, 'read');
    if (missing !== undefined) return { kind: 'unsent', cause: new Error('the etcd has granted no lease') };
    const ending = endingOf(await this.#calls.ask(writeCall(leased.operation)), 'done');
    if (ending.kind === 'answered' && ending.answer.kind === 'done')
      for (const id of leasesLeft(leased, ending.answer.result))
        void this.#calls.ask(writeCall({ kind: 'leaseRevoke', id }));
    return ending;
  }
}

function answered(answer: Answer): Ending {
  return { kind: 'answered', answer };
}

/** Converts the result of a call to the outcome of an attempt. A `read` has no side effects, so it can always be retried. */
function endingOf(outcome: CallResult<Answer>, kind: 'read' | 'done'): Ending {
  if (outcome.kind === 'answered') return answered(outcome.answer);
  if (outcome.kind !== 'failed') return { kind: outcome.kind, cause: new Error('the etcd has not answered') };
  const failure = failureOf(outcome, kind === 'read');
  if (typeof failure !== 'string') return answered(failure);
  const result = { kind: 'refused', reason: failure, revision: 0, compactedRevision: 0 } as const;
  return answered({ kind, index: 0, result });
}
