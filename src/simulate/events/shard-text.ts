/** Describes the requests of a sharded client in terms of the program's keys, without the client's bookkeeping. */
import { LOCK_PREFIX, LOCK_QUEUE_PREFIX, isReservedKey } from '../../client/sharding/reserved-keys.ts';
import type { Txn, TxnStep } from '../../kv/operation.ts';
import type { Reply, Request } from '../../net/protocol.ts';
import { decodeWriteOperation } from '../../net/request-kinds.ts';
import { formatData, formatList, formatRange, formatReadResult, formatTxnStep } from './event-log.ts';

/** Returns whether a key belongs to the bookkeeping of a sharded client. */
function isShardKey(key: string): boolean {
  return isReservedKey(key) && !key.startsWith(LOCK_QUEUE_PREFIX);
}

/**
 * Returns the line of a request that uses keys of the bookkeeping, which is empty if it uses no others. Returns
 * undefined for any other request.
 */
export function formatShardRequest(request: Request, reply: Reply): string | undefined {
  const step = request.kind === 'query' ? request.query : decodeWriteOperation(request)?.operation;
  if (step?.kind === 'range' || step?.kind === 'page') return isShardKey(step.range.start) ? '' : undefined;
  if (step?.kind !== 'txn' || !usesShardKey(step)) return undefined;

  const isRead = request.kind === 'query';
  const text = isRead ? formatList(step.success.filter(isProgramStep), formatTxnStep) : formatWrites(step);
  if (text === '') return '';
  if (reply.kind === 'error') return `${text} → ${reply.message}`;
  if (reply.kind !== 'read' && reply.kind !== 'done') return text;

  const { result } = reply;
  if (result.kind !== 'txn') return text;
  if (!result.succeeded) return `${text} → refused: the condition does not hold`;
  if (!isRead) return text;
  const values = result.responses.flatMap((response, i) => {
    const read = step.success[i];
    return read !== undefined && isProgramStep(read) ? [formatReadResult(read, response)] : [];
  });
  return `${text} → ${formatList(values, String)}`;
}

/** Describes one phase of a two-phase commit: it either reserves keys, or writes them. */
function formatWrites(txn: Txn): string {
  const texts = listSteps(txn).flatMap((step) => {
    if (isProgramStep(step)) return [formatTxnStep(step)];
    const isReservation = step.kind === 'put' && step.key.startsWith(LOCK_PREFIX);
    const key = getKey(step).slice(LOCK_PREFIX.length);
    return isReservation && !isShardKey(key) ? [`reserves ${formatData(key)}`] : [];
  });
  if (texts.length === 0) return '';

  const readRanges = txn.compares.map(({ range }) => range).filter(({ start }) => !isShardKey(start));
  const verb = readRanges.length === 1 ? 'is' : 'are';
  const conditionText = readRanges.length === 0 ? '' : ` if ${formatList(readRanges, formatRange)} ${verb} unchanged`;
  return `transaction: ${formatList(texts, String)}${conditionText}`;
}

type SimpleStep = Exclude<TxnStep, Txn>;

function listSteps(step: TxnStep): readonly SimpleStep[] {
  return step.kind === 'txn' ? step.success.flatMap(listSteps) : [step];
}

function getKey(step: SimpleStep): string {
  return step.kind === 'put' ? step.key : step.range.start;
}

function usesShardKey(step: TxnStep): boolean {
  return listSteps(step).map(getKey).some(isShardKey);
}

function isProgramStep(step: TxnStep): boolean {
  return !usesShardKey(step);
}
