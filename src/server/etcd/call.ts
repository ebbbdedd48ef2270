/** One call of a method, by gRPC or by the JSON gateway: its request goes through the client's gate, and its errors become answers. */
import { type Gates, Pass } from '../gate.ts';
import { type Context, type Input, type Method, type Output, isOpenEnded } from './context.ts';
import { EtcdError } from '../../net/etcd-errors.ts';
import { type CallOutcome, TOO_MANY_CLIENTS, TOO_MANY_REQUESTS, errorFor } from './errors.ts';

const NO_REQUEST = new EtcdError('invalidArgument', 'the call ended without a request');

/** The output of a call, with its outcome. */
export interface CallOutput extends Output<unknown> {
  readonly outcome: CallOutcome;
}

/** The client of a call. All calls of one connection share it. */
export interface Client {
  readonly context: Context;
  readonly gates: Gates;
  /** See `FairSocket.runInTurn`. */
  readonly runInTurn: (task: () => void) => void;
  /** See {@link ConnectionHost.nowMs}. */
  readonly nowMs: () => number;
}

/** The error for a request beyond the memory limits. */
export function overloadIn({ budget }: Gates): EtcdError {
  return budget.isFull ? TOO_MANY_CLIENTS : TOO_MANY_REQUESTS;
}

/** Opens a call. The returned input never throws. Call its `close` once the response is handed to the connection. */
export function openCall(
  method: Method<unknown, unknown>,
  { context, gates }: Client,
  output: CallOutput,
): Required<Input<unknown>> {
  const tally = context.figures.callsOf(method);
  tally.begun += 1;
  const input = method.open(context, output);
  if (isOpenEnded(method)) gates.openStream(output);
  let hasRequest = false;
  let pass: Pass | undefined;
  const take = (request: unknown): void => {
    try {
      if (!output.isOver) input.take(request);
    } catch (error) {
      output.fail(errorFor(error));
    }
  };
  return {
    take(request) {
      if (method.isStream) return take(request);
      // There is one answer, so there is one request.
      if (hasRequest) return;
      hasRequest = true;
      if (isOpenEnded(method)) return take(request);
      pass = new Pass(() => take(request));
      gates.requests.enter(pass);
    },
    end() {
      if (!method.isStream && !hasRequest) output.fail(NO_REQUEST);
      else input.end?.();
    },
    close() {
      if (pass !== undefined) gates.requests.leave(pass);
      input.close?.();
      gates.closeStream(output);
      tally.end(output.outcome);
    },
  };
}
