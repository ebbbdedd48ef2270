/** Tests the explanations of why a server accepts or rejects a message. */

import { expect, test } from 'vitest';
import { previewDelivery } from '../../../src/learn/lessons/delivery-preview.ts';
import { defined } from '../../../src/lib/assert.ts';
import { runCommands, withExecutor } from '../../sim/trace/traced-executor.ts';
import { expectVariedPredictions } from './predictions.ts';

const LAGGING_LOG_SCRIPT =
  'run until leader n1; run 20ms; isolate n2; set x 1; run 20ms; heal; crash n1; timeout n2; run 1ms';
const OUTDATED_LOG_REASON =
  'The candidate’s log is less up-to-date: the last entries have the same term, and its last index is 1 versus 2';

test.each([
  [{}, LAGGING_LOG_SCRIPT, 'On delivery, n3 will move to term 2 and refuse its vote', OUTDATED_LOG_REASON],
  [
    { mutantName: 'any-log-wins' },
    LAGGING_LOG_SCRIPT,
    'On delivery, n3 will move to term 2 and grant its vote',
    `${OUTDATED_LOG_REASON}, but this rule is off`,
  ],
  [
    {},
    `${LAGGING_LOG_SCRIPT}; freeze n3`,
    'Once it is thawed, n3 will move to term 2 and refuse its vote',
    OUTDATED_LOG_REASON,
  ],
  [{}, `${LAGGING_LOG_SCRIPT}; crash n3`, 'n3 will not receive it', 'n3 is down'],
  [{}, `${LAGGING_LOG_SCRIPT}; cut n2>n3`, 'n3 will not receive it', 'The link from n2 to n3 is cut'],
])('explains a RequestVote: %j, %s', (ruleOptions, script, summary, text) => {
  const context = { ...ruleOptions, extensions: [] };
  return withExecutor({ ...context, timeoutOrder: [1] }, async (executor) => {
    await runCommands(executor, script);
    const frame = defined(executor.time.trace().at(-1), 'frame');
    const pending = frame.pending.find(({ selector }) => selector === 'next vote n2>n3');
    const reception = previewDelivery(defined(pending, 'request').message, frame, context);
    expect(reception.summary).toBe(summary);
    expect(reception.checks.filter(({ isMet }) => !isMet)).toMatchObject([{ isMet: false, text }]);
  });
});

test('predicts what the real nodes do, with {}', () => expectVariedPredictions({}));
