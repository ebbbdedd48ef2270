/** What simulated clients of Redis answer: as Redis does, or with an error that it is not simulated. Never a guess. */
import { expect, test } from 'vitest';
import { redisOn } from '../../src/lock-page/redis.ts';
import { play } from '../../src/sim/harness/run.ts';
import { EventLog } from '../../src/sim/harness/event-log.ts';
import { programOf } from '../support/readme.ts';

const NOT_KNOWN: unknown = expect.stringContaining('is not simulated');
const NO_NUMBER: unknown = expect.stringContaining('not an integer');

/** Calls of `redis` on a store where `n` is 1 and stays. */
const CALLS: readonly (readonly [what: string, call: string, reply: unknown])[] = [
  ['the time to live of no key', `ttl('none')`, -2],
  ['that of a key that stays', `ttl('n')`, -1],
  ['a time that is no number', `expire('n', 'soon')`, NO_NUMBER],
  ['an unknown hash', `evalsha('${'e0'.repeat(20)}', 0)`, expect.stringContaining('NOSCRIPT')],
  [
    'a hash of another connection',
    `script('LOAD', 'return 7').then((sha) => redis.duplicate().evalsha(sha, 0))`,
    7,
  ],
  ['whether a script is there', `script('EXISTS', 'x')`, NOT_KNOWN],
  ['a list of commands', `multi([['incr', 'n'], ['get', 'n']]).exec()`, [2, '2'].map((each) => [null, each])],
  ['a pipeline of node-redis', `multi().incr('n').execAsPipeline()`, [[null, 2]]],
  ['a name in a block', `eval('local i = 1 if i == 1 then local i = 2 end return i', 0)`, 1],
  ['a name that a block changes', `eval('local i = 1 if i == 1 then i = 2 end return i', 0)`, 2],
  ['a name in a loop', `eval('local i = 5 for i = 1, 3 do end return i', 0)`, 5],
  ['a control character', String.raw`eval('return "a\\nb"', 0)`, NOT_KNOWN],
  ['a number in another base', `eval('return tonumber("ff", 16)', 0)`, NOT_KNOWN],
];

test('simulated clients of Redis answer as Redis does, or refuse', async () => {
  const replies = new Map<string, unknown>();
  const choice = {
    seed: 1,
    nodes: 1,
    faults: { kind: 'none' },
    limitMs: 60_000,
    log: new EventLog(),
  } as const;
  await play(choice, async ({ client }) => {
    const redis = redisOn(client, { isNodeRedis: false, space: '', refuse: () => undefined });
    for (const [what, call] of CALLS) {
      await client.set('n', '1');
      const reply = programOf(`return await redis.${call};`)({ redis });
      replies.set(what, await Promise.resolve(reply).catch(String));
    }
  });
  expect(replies).toEqual(new Map(CALLS.map(([what, , reply]) => [what, reply])));
});
