/**
 * Makes writes take effect only while a lock is held. Each write becomes a transaction that compares the lock's token,
 * so the store itself rejects a stale holder that still believes it has the lock.
 */
import { OxideError } from '../lib/errors.ts';
import type { Compare, Operation, TxnStep } from '../kv/operation.ts';
import type { Dispatcher } from './dispatcher.ts';

/** The part of the dispatcher that is needed to read and write keys. */
export type RequestSender = Pick<Dispatcher, 'sendRequest' | 'write' | 'abandon' | 'isClosed'>;

/**
 * Wraps `sender` so that every write is conditional on `lockCompare`. If that comparison fails, the write has no effect
 * and throws the error that `markLockLost` returns.
 */
export function fenceWrites(
  sender: RequestSender,
  lockCompare: Compare,
  markLockLost: () => OxideError,
): RequestSender {
  return {
    sendRequest: (buildRequest, parseResponse, options) => sender.sendRequest(buildRequest, parseResponse, options),
    abandon: (owner) => sender.abandon(owner),
    get isClosed() {
      return sender.isClosed;
    },
    write: (buildOperation, parseResponse) =>
      sender.write(
        () => ({ kind: 'txn', compares: [lockCompare], success: [toTxnStep(buildOperation())], failure: [] }),
        (response) => {
          if (response.result.kind !== 'txn') return parseResponse(response);
          if (!response.result.succeeded) throw markLockLost();

          const [result] = response.result.responses;
          if (result === undefined || result.kind === 'range') throw new OxideError('unknown', 'The response is empty');
          return parseResponse({ ...response, result });
        },
      ),
  };
}

function toTxnStep(operation: Operation): TxnStep {
  if (operation.kind === 'put' || operation.kind === 'deleteRange' || operation.kind === 'txn') return operation;
  throw new OxideError('bad_request', `The operation ${operation.kind} is not supported within a lock`);
}
