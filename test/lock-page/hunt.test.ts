/** Pasted locks on two simulated servers: wrong ones are broken, right ones are never blamed, and what was not tested is not praised. */
import { expect, test } from 'vitest';
import { LOCK_EXAMPLES } from '../../src/demo/old-web/lock-examples.ts';
import { hunt, repairOf } from '../../src/lock-page/hunt.ts';
import { LOCKS, judgesRightly } from './pasted-texts.ts';

/** Those with many runs, and second forms of others: hunt.long.test.ts has all. */
const LONG: ReadonlySet<string> = new Set([
  'a fencing token that is checked by writes alone: a late write comes between the read and the write of the next holder',
  'a fencing token that is in the store before the read',
  'a lock that is watched until the write',
  'a guarded write, but SETNX and EXPIRE apart',
  'a lock that never expires',
  'a worker that never ends',
  'an interval',
  'client.lock, and its own client',
  'a lock that guards its write by a script',
  'a lock that expires after a day',
  'two locks, one of which expires after a day',
  'another look at the lock, just before the write',
  'a lock for which nobody else asks',
  'a claim before something outside of the store',
  'a number that the store adds up',
  'a number that a script adds up',
  'five minutes, with long pauses between the attempts',
  'node-redis 4, with a function around the work',
  'WATCH and MULTI, ioredis',
  'pauses that grow',
]);

test.each(LOCKS.filter(([, what]) => !LONG.has(what)))('%s: %s', judgesRightly);

test('a failure is told in a sentence, and is the same one again from its fault', async () => {
  const [, text] = LOCK_EXAMPLES[0];
  const found = await hunt(text);
  expect(found.verdict).toBe(
    'Server a reads n = 0, and is paused for 16 s. Meanwhile b writes n = 2. Then a continues and writes n = 1: what b wrote is lost.',
  );
  expect(found.runs).toBe(2);
  expect(await hunt(text, found.fault)).toEqual({ ...found, runs: 1 });
});

test.each([
  ['a lock that is looked at, and then taken', 'lock'],
  ['a lock that ends by the clock of the server', undefined],
])('%s: what it should have protected is told, and not the lock itself', async (name, lock) => {
  const [, , text = ''] = LOCKS.find(([, what]) => what === name) ?? [];
  const { harm, verdict } = await hunt(text);
  expect(harm).toEqual({ key: 'n', effect: undefined, lock });
  expect(verdict).toContain('reads n = 0');
});

test('a browser without https has no randomUUID(), and locks have it all the same', async () => {
  const owner = Object.getPrototypeOf(crypto);
  const own = Object.getOwnPropertyDescriptor(owner, 'randomUUID') ?? {};
  Reflect.deleteProperty(owner, 'randomUUID');
  try {
    expect((await hunt(LOCK_EXAMPLES[0][1])).kind).toBe('broken');
  } finally {
    Object.defineProperty(owner, 'randomUUID', own);
  }
});

test('the film has the order of the store: each read finds what was written last', async () => {
  // Nothing but its requests: a server is paused after the store has answered its read, and before it gets the answer.
  const { kind, film } =
    await hunt(`while (!(await redis.set('lock', name, 'NX', 'PX', 10_000))) await sleep(100);
const n = Number(await redis.get('n'));
await redis.set('n', n + 1);
if ((await redis.get('lock')) === name) await redis.del('lock');`);
  expect(kind).toBe('broken');
  let n = '0';
  const reads = film.flatMap(({ text }) => {
    n = /^n=(\d+)/.exec(text)?.[1] ?? n;
    return text.startsWith('get n → ') ? [[text, `get n → ${n}`]] : [];
  });
  expect(reads.length).toBeGreaterThan(1);
  for (const [told, written] of reads) expect(told).toBe(written);
});

test.each([
  ['a claim', LOCK_EXAMPLES[1], "await client.cas('charge the card', undefined, 'begun')"],
  ['the client of the lock', LOCK_EXAMPLES[2], "await held.set('n', String(n + 1));"],
])('for a broken lock there is code that holds, in its own names: %s', async (_, example, words) => {
  const [, text] = example ?? ['', ''];
  const repair = await repairOf(text, await hunt(text));
  expect(repair?.text).toContain(words);
});

test.each([
  ['what nobody watches', `await redis.set('lock', 1, 'NX', 'EX', 10);`, 'there is nothing to watch'],
  ['what is not simulated', `await fetch('http://127.0.0.1/').catch(() => 1);`, 'fetch is not simulated'],
  ['modules', `import pg from 'pg';`, 'module "pg" is not simulated'],
  ['an unknown command', `await redis.hset('a', 'b').catch(() => 1);`, 'HSET'],
  ['an unknown option', `await redis.set('a', 'b', { NX: true, TTL: 5 }).catch(() => 1);`, '"TTL"'],
  ['an unknown script', `await redis.eval('return cjson.encode({})', 0).catch(() => 1);`, '"cjson.encode"'],
  ['half a text', `while (`, 'this is not valid JavaScript'],
  ['a text that never ends', `for (;;) await sleep(1000);`, 'does one of them hang?'],
  [
    'a text that defines something',
    `async function job() { await redis.incr('n'); }`,
    'the text does nothing',
  ],
])('%s: is named', async (_, text, words) => {
  const { kind, verdict } = await hunt(text);
  expect(kind, verdict).toBe('unjudged');
  expect(verdict).toContain('Not judged: ');
  expect(verdict).toContain(words);
});
