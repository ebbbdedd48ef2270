/**
 * Compares what `previewDelivery()` predicts for a message with what the real node then does, in runs with random
 * faults.
 */

import { expect } from 'vitest';
import { previewDelivery } from '../../../src/learn/lessons/delivery-preview.ts';
import { at } from '../../../src/lib/assert.ts';
import type { Frame, Message, ServerState } from '../../../src/sim/trace/trace.ts';
import type { RunSetup } from '../../../src/sim/virtual/api.ts';
import { runRandomCommands, withExecutor } from '../../sim/trace/traced-executor.ts';

interface Delivery {
  readonly message: Message;
  readonly before: ServerState;
  readonly after: ServerState;
  /** The kind of the receiver's reply, if it sent one in the same frame. */
  readonly reply: Message['kind'] | undefined;
}

function findMatchIndex({ progress }: ServerState, { from }: Message): number | undefined {
  return progress.find(({ id }) => id === from)?.matchIndex;
}

/**
 * Each pattern matches the end of a prediction's summary. The function next to it checks that the prediction came true,
 * and receives the number at the end of the summary, if there is one.
 */
const PREDICTION_CHECKS: readonly (readonly [RegExp, (delivery: Delivery, trailingNumber: number) => boolean])[] = [
  [/grant (its vote|the pre-vote)$/, ({ reply }) => reply === 'accepted'],
  [/refuse (its vote|the pre-vote)$|reject it$/, ({ reply }) => reply === 'rejected'],
  [
    /ignore the request$/,
    ({ reply, before, after }) => reply === undefined && after.currentTerm === before.currentTerm,
  ],
  [
    /ignore the reply$/,
    ({ before, after, message }) =>
      after.votes.length === before.votes.length && findMatchIndex(after, message) === findMatchIndex(before, message),
  ],
  [
    /append (the entry|\d+ entries)$/,
    ({ reply, before, after }) => reply === 'accepted' && after.log.length > before.log.length,
  ],
  [
    /replace its entries from index \d+ on$/,
    ({ after, message }) => after.log.at(-1)?.index === message.entries.at(-1)?.index,
  ],
  [/leave its log as it is$/, ({ reply, before, after }) => reply === 'accepted' && after.log === before.log],
  [/reset its election timer$/, ({ reply, after }) => reply !== 'rejected' && after.role === 'follower'],
  [/raise its commitIndex to \d+$/, ({ after }, index) => after.commitIndex === index],
  [/become the leader$/, ({ after }) => after.role === 'leader'],
  [/become a candidate$/, ({ after }) => after.role === 'candidate'],
  [/commit index \d+$/, ({ after }, index) => after.commitIndex === index],
  [
    /set matchIndex of n\d+ to \d+$/,
    ({ after, message }, index) => after.role !== 'leader' || findMatchIndex(after, message) === index,
  ],
  [/(move to|follower in) term \d+$/, ({ after }, term) => after.role === 'follower' && after.currentTerm === term],
  [/install the snapshot$/, ({ after }) => after.snapshot !== undefined],
];

/**
 * Returns the delivery in a frame if the frame delivered exactly one message, and nothing else could have changed the
 * state of its receiver.
 */
function findSingleDelivery(previous: Frame, { atMs, received, sent, servers }: Frame): Delivery | undefined {
  const [message, ...others] = received;
  const before = previous.servers.find(({ id }) => id === message?.to);
  const after = servers.find(({ id }) => id === message?.to);
  if (message === undefined || others.length > 0 || before === undefined || after === undefined) return undefined;
  // Skip the frame if a disk fault may have delayed the reply, or if the receiver's election timer may have fired too.
  const hasDiskFault = [...before.faults, ...after.faults].some((fault) => fault.endsWith('disk'));
  if (hasDiskFault || (before.electionTimer?.deadlineMs ?? Infinity) <= atMs) return undefined;
  const reply = sent.find(({ to, kind, rpc }) => to === message.from && kind !== 'request' && rpc !== 'other')?.kind;
  return { message, before, after, reply };
}

/**
 * Runs random commands, checks the predictions for the delivered messages, and returns the patterns that matched a
 * prediction. If no Raft rule is disabled, it also checks that no safety property is violated.
 */
export function expectTruePredictions(
  seed: number,
  context: Pick<RunSetup, 'mutantName' | 'extensions'>,
): Promise<ReadonlySet<RegExp>> {
  return withExecutor({ nodes: 5, seed, ...context }, async (executor) => {
    await runRandomCommands(executor, seed, 30);
    if (context.mutantName === undefined) expect(executor.time.violation(), `seed ${seed}`).toBeUndefined();
    const trace = executor.time.trace();
    const checkedPatterns = new Set<RegExp>();
    for (let i = 1; i < trace.length; i++) {
      const [previous, frame] = [at(trace, i - 1), at(trace, i)];
      const delivery = findSingleDelivery(previous, frame);
      if (delivery === undefined) continue;
      const { summary } = previewDelivery(delivery.message, { ...previous, links: [], atMs: frame.atMs }, context);
      const [pattern, hasComeTrue] = PREDICTION_CHECKS.find(([each]) => each.test(summary)) ?? [];
      if (pattern === undefined || hasComeTrue === undefined) continue;
      checkedPatterns.add(pattern);
      if (!hasComeTrue(delivery, Number(/\d+$/.exec(summary)?.[0]))) {
        expect.fail(`Seed ${seed}: "${summary}", but ${JSON.stringify(delivery)}`);
      }
    }
    return checkedPatterns;
  });
}

/** Checks that the predictions come true in one run with a fixed seed. */
export async function expectVariedPredictions(context: Pick<RunSetup, 'extensions'>): Promise<void> {
  // The run must have exercised more than four kinds of prediction.
  expect((await expectTruePredictions(7, context)).size).toBeGreaterThan(4);
}
