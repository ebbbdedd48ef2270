/**
 * Locks as people write them, each with what is true of it. Whoever adds one decides that by thinking, and not by what the program says.
 * Each counts in `n`, or does something that must happen only once.
 */
import { expect } from 'vitest';
import { LOCK_EXAMPLES } from '../../src/demo/old-web/lock-examples.ts';
import { hunt } from '../../src/lock-page/hunt.ts';

/** The first examples are wrong, and the last ones right. */
const WRONG_EXAMPLES = 3;

type Truth = 'broken' | 'holds' | 'unjudged';

/** What compares the lock with a token, and then acts on it. */
const RELEASE =
  '`if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end`';

const TAKE = `const me = crypto.randomUUID();
while (!(await redis.set('lock', me, { NX: true, PX: 5000 }))) await sleep(100);`;
const COUNT = `const n = Number(await redis.get('n'));
await sleep(20);
await redis.set('n', n + 1);`;

/** A holder that stood still writes after the next one: nothing but the lock protects `n`. */
const LOSING: readonly (readonly [what: string, text: string])[] = [
  [
    'ioredis, with a class',
    `import Redis from 'ioredis';
import { randomUUID } from 'node:crypto';
class RedisLock {
  #redis; #key; #token = randomUUID();
  constructor(redis, key) { this.#redis = redis; this.#key = key; }
  async acquire(ttl = 10000, retries = 200) {
    for (let i = 0; i < retries; i++) {
      if ((await this.#redis.set(this.#key, this.#token, 'PX', ttl, 'NX')) === 'OK') return true;
      await new Promise((resolve) => setTimeout(resolve, 100 + Math.random() * 50));
    }
    throw new Error('Could not acquire lock');
  }
  release() { return this.#redis.eval(${RELEASE}, 1, this.#key, this.#token); }
}
const redis = new Redis(process.env.REDIS_URL);
const lock = new RedisLock(redis, 'locks:n');
await lock.acquire();
try {
  const n = parseInt(await redis.get('n'), 10);
  await redis.set('n', n + 1);
} finally {
  await lock.release();
}
await redis.quit();`,
  ],
  [
    'node-redis 4, with a function around the work',
    `import { createClient } from 'redis';
const client = createClient({ url: process.env.REDIS_URL });
client.on('error', (err) => console.error(err));
await client.connect();
const withLock = async (key, fn) => {
  const token = Math.random().toString(36).slice(2);
  while (!(await client.set(key, token, { NX: true, PX: 5000 }))) await new Promise((r) => setTimeout(r, 50));
  try { return await fn(); }
  finally { await client.eval(${RELEASE}, { keys: [key], arguments: [token] }); }
};
await withLock('lock:n', async () => {
  const n = Number(await client.get('n'));
  await client.set('n', String(n + 1));
});
await client.disconnect();`,
  ],
  [
    'node-redis 5, exported',
    `import { createClient } from 'redis';
const client = await createClient().connect();
export default async function increment() {
  while ((await client.set('lock', 'me', { condition: 'NX', expiration: { type: 'EX', value: 8 } })) !== 'OK')
    await new Promise((r) => setTimeout(r, 100));
  const n = Number(await client.get('n'));
  await client.set('n', (n + 1).toString());
  await client.del('lock');
}`,
  ],
  [
    'SETNX and EXPIRE',
    `const acquired = await redis.setnx('my-lock', Date.now());
if (acquired === 1) {
  await redis.expire('my-lock', 10);
  const n = +(await redis.get('n'));
  await redis.set('n', n + 1);
  await redis.del('my-lock');
}`,
  ],
  [
    'the scripts of Redlock',
    `const ACQUIRE = \`
  -- Return 0 if an entry already exists.
  for i, key in ipairs(KEYS) do
    if redis.call("exists", key) == 1 then
      return 0
    end
  end
  -- Create an entry for each provided key.
  for i, key in ipairs(KEYS) do
    redis.call("set", key, ARGV[1], "PX", ARGV[2])
  end
  -- Return the number of entries added.
  return #KEYS
\`;
const RELEASE = \`
  local count = 0
  for i, key in ipairs(KEYS) do
    -- Only remove entries for *this* lock value.
    if redis.call("get", key) == ARGV[1] then
      redis.pcall("del", key)
      count = count + 1
    end
  end
  return count
\`;
const value = crypto.randomBytes(16).toString('hex');
while ((await redis.eval(ACQUIRE, 1, 'resource', value, 5000)) !== 1) await sleep(200);
const n = Number(await redis.get('n'));
await redis.set('n', n + 1);
await redis.eval(RELEASE, 1, 'resource', value);`,
  ],
  [
    'five minutes, with long pauses between the attempts',
    `const token = crypto.randomUUID();
while (!(await redis.set('report:lock', token, 'EX', 300, 'NX'))) await sleep(5000);
const n = Number(await redis.get('n'));
await sleep(1500);
await redis.set('n', n + 1);
if ((await redis.get('report:lock')) === token) await redis.del('report:lock');`,
  ],
  [
    'a watchdog that extends it by a script',
    `const EXTEND = 'if redis.call("get",KEYS[1])==ARGV[1] then return redis.call("pexpire",KEYS[1],ARGV[2]) else return 0 end';
const id = crypto.randomUUID();
while (!(await redis.set('lock', id, 'PX', 6000, 'NX'))) await sleep(100);
const watchdog = setInterval(() => redis.eval(EXTEND, 1, 'lock', id, 6000).catch(() => {}), 2000);
try {
  const n = Number(await redis.get('n'));
  await sleep(3000);
  await redis.set('n', n + 1);
} finally {
  clearInterval(watchdog);
  await redis.eval(${RELEASE}, 1, 'lock', id);
}`,
  ],
  [
    'a job that is skipped if another server does it',
    `async function job() {
  const locked = await redis.set('cron:lock', name, 'EX', 60, 'NX');
  if (!locked) return console.log('Another instance is running');
  const n = Number(await redis.get('n'));
  await redis.set('n', n + 1);
  await redis.del('cron:lock');
}
job().catch(console.error);`,
  ],
  [
    'callbacks',
    `const Redis = require('ioredis');
const redis = new Redis();
function tryLock() {
  redis.set('lock', 'x', 'PX', 4000, 'NX', (err, ok) => {
    if (err) throw err;
    if (!ok) return setTimeout(tryLock, 100);
    redis.get('n', (err, n) => {
      redis.set('n', Number(n) + 1, () => redis.del('lock'));
    });
  });
}
tryLock();`,
  ],
  [
    'promisify',
    `const { promisify } = require('util');
const client = require('redis').createClient();
const get = promisify(client.get).bind(client);
const set = promisify(client.set).bind(client);
const del = promisify(client.del).bind(client);
module.exports = async () => {
  while (!(await set('lock', '1', 'NX', 'EX', 5))) await sleep(100);
  await set('n', Number(await get('n')) + 1);
  await del('lock');
};`,
  ],
  [
    'GETSET with a time in the lock, as the manual of SETNX had it',
    `const TIMEOUT = 3000;
const expired = (time) => time !== null && Number(time) < Date.now();
for (;;) {
  const until = Date.now() + TIMEOUT + 1;
  if (await redis.setnx('lock.foo', until)) break;
  if (expired(await redis.get('lock.foo')) && expired(await redis.getset('lock.foo', Date.now() + TIMEOUT + 1))) break;
  await sleep(100);
}
const n = Number(await redis.get('n'));
await redis.set('n', n + 1);
await redis.del('lock.foo');`,
  ],
  [
    'Redlock on three instances',
    `import Redis from 'ioredis';
const clients = [6379, 6380, 6381].map((port) => new Redis({ port }));
const token = crypto.randomUUID();
const unlock = () => Promise.all(clients.map((each) => each.eval(${RELEASE}, 1, 'resource', token)));
for (;;) {
  const got = await Promise.all(clients.map((each) => each.set('resource', token, 'PX', 5000, 'NX')));
  if (got.filter(Boolean).length >= 2) break;
  await unlock();
  await sleep(100 + Math.random() * 100);
}
const n = Number(await clients[0].get('n'));
await clients[0].set('n', n + 1);
await unlock();`,
  ],
  [
    'pauses that grow',
    `let pause = 50;
while (!(await redis.set('lock', name, 'PX', 15000, 'NX'))) {
  await sleep(pause);
  pause *= 2;
}
const n = Number(await redis.get('n'));
await redis.set('n', n + 1);
await redis.del('lock');`,
  ],
  [
    'a pause until the lock expires',
    `while (!(await redis.set('lock', name, 'PX', 5000, 'NX'))) await sleep(Math.max(10, await redis.pttl('lock')));
const n = Number(await redis.get('n'));
await redis.mset({ n: n + 1, by: name });
await redis.del('lock');`,
  ],
  [
    'MULTI without WATCH',
    `const me = crypto.randomUUID();
while (!(await redis.set('lock', me, 'PX', 5000, 'NX'))) await sleep(50);
const n = Number(await redis.get('n'));
await redis.multi().set('n', n + 1).del('lock').exec();`,
  ],
  [
    'WATCH that begins after the read',
    `for (;;) {
  const n = Number(await redis.get('n'));
  await redis.watch('n');
  if (await redis.multi().set('n', n + 1).exec()) break;
}`,
  ],
  [
    'a fencing token that is never checked',
    `while (!(await redis.set('lock', name, 'PX', 5000, 'NX'))) await sleep(200);
const token = await redis.incr('lock:token');
const n = Number(await redis.get('n'));
await redis.set('n', n + 1);
console.log('written with token', token);
await redis.del('lock');`,
  ],
  [
    'a fencing token that is checked by writes alone: a late write comes between the read and the write of the next holder',
    `const WRITE = \`if tonumber(ARGV[1]) < tonumber(redis.call('get', KEYS[2]) or '0') then return 0 end
redis.call('set', KEYS[2], ARGV[1])
redis.call('set', KEYS[1], ARGV[2])
return 1\`;
const me = crypto.randomUUID();
while (!(await redis.set('lock', me, 'PX', 5000, 'NX'))) await sleep(200);
const token = await redis.incr('token');
const n = Number(await redis.get('n'));
await sleep(20);
await redis.eval(WRITE, 2, 'n', 'n:token', token, n + 1);
await redis.eval(${RELEASE}, 1, 'lock', me);`,
  ],
  [
    'a worker that never ends',
    `while (true) {
  if (await redis.set('lock', name, 'PX', 5000, 'NX')) {
    const n = Number(await redis.get('n'));
    await redis.set('n', n + 1);
    await redis.eval(${RELEASE}, 1, 'lock', name);
  }
  await sleep(1000);
}`,
  ],
  [
    'an interval',
    `setInterval(async () => {
  const lock = await redis.set('lock', name, 'EX', 5, 'NX');
  if (lock === null) return;
  const n = Number(await redis.get('n'));
  await redis.set('n', n + 1);
  await redis.del('lock');
}, 1000);`,
  ],
  [
    'a command of its own, and promises in a chain',
    `redis.defineCommand('unlock', { numberOfKeys: 1, lua: ${RELEASE} });
const take = () => redis.set('lock', name, 'PX', 5000, 'NX').then((ok) => ok || sleep(100).then(take));
take()
  .then(() => redis.get('n'))
  .then((n) => redis.set('n', Number(n) + 1))
  .then(() => redis.unlock('lock', name));`,
  ],
  [
    'a script by its hash, and a look at the time that is left',
    `const sha = await redis.script('LOAD', ${RELEASE});
const me = crypto.randomUUID();
while (!(await redis.set('lock', me, 'PX', 5000, 'NX'))) await sleep(100);
const until = Date.now() + 5000;
const n = Number(await redis.get('n'));
await sleep(20);
if (Date.now() < until) await redis.set('n', n + 1);
await redis.evalsha(sha, 1, 'lock', me);`,
  ],
  [
    'client.lock that looks at its signal',
    `await client.lock('job', async (signal) => {
  const n = Number(await client.getText('n'));
  await sleep(20);
  signal.throwIfAborted();
  await client.set('n', String(n + 1));
});`,
  ],
  ['no lock', COUNT],
  ['a lock that is freed without a look', `${TAKE}\n${COUNT}\nawait redis.del('lock');`],
  [
    'a lock that is looked at, and then taken',
    `while (await redis.get('lock')) await sleep(50);\nawait redis.set('lock', name, 'PX', 5000);\n${COUNT}\nawait redis.del('lock');`,
  ],
  [
    'a lock in the memory of one server',
    `while (globalThis.isBusy) await sleep(10);\nglobalThis.isBusy = true;\n${COUNT}\nglobalThis.isBusy = false;`,
  ],
  [
    'another look at the lock, just before the write',
    `${TAKE}
const n = Number(await redis.get('n'));
await sleep(20);
if ((await redis.get('lock')) !== me) throw new Error('The lock is lost');
await redis.set('n', n + 1);`,
  ],
  [
    'a lock that ends by the clock of the server',
    `for (let until = Infinity; until > Date.now(); await sleep(10)) until = Number(await redis.get('until'));
await redis.set('until', Date.now() + 5000);
${COUNT}
await redis.set('until', 0);`,
  ],
  [
    'a lock that a timer renews',
    `${TAKE}
const timer = setInterval(() => redis.set('lock', me, 'PX', 5000), 1000);
${COUNT}
clearInterval(timer);
await redis.del('lock');`,
  ],
  [
    'a server that does not wait for ever',
    `for (let i = 0; i < 20 && !(await redis.setnx('lock', name)); i++) await sleep(100);\n${COUNT}\nawait redis.del('lock');`,
  ],
  [
    'a transaction that begins too late',
    `const n = Number(await client.getText('n'));\nawait client.transaction((tx) => tx.set('n', String(n + 1)));`,
  ],
  [
    'something outside of the store, under a lock',
    `${TAKE}\nif (!(await redis.get('paid'))) {\n  await once('charge the card');\n  await redis.set('paid', 'yes');\n}\nawait redis.del('lock');`,
  ],
];

/** The store itself refuses whatever comes too late. */
const SOUND: readonly (readonly [what: string, text: string])[] = [
  [
    'WATCH and MULTI, ioredis',
    `for (;;) {
  await redis.watch('n');
  const n = Number(await redis.get('n'));
  if ((await redis.multi().set('n', n + 1).exec()) !== null) break;
}`,
  ],
  [
    'WATCH and MULTI, node-redis',
    `import { createClient, WatchError } from 'redis';
const client = createClient();
await client.connect();
for (let done = false; !done; ) {
  try {
    await client.watch('n');
    const n = Number(await client.get('n'));
    await client.multi().set('n', String(n + 1)).exec();
    done = true;
  } catch (error) {
    if (!(error instanceof WatchError)) throw error;
  }
}`,
  ],
  [
    'a lock that guards its write by a script',
    `const WRITE = 'if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("set", KEYS[2], ARGV[2]) end return nil';
const me = crypto.randomUUID();
while (!(await redis.set('lock', me, 'PX', 5000, 'NX'))) await sleep(200);
const n = Number(await redis.get('n'));
await sleep(20);
if ((await redis.eval(WRITE, 2, 'lock', 'n', me, n + 1)) === null) throw new Error('lost the lock');
await redis.eval(${RELEASE}, 1, 'lock', me);`,
  ],
  [
    'a lock that is watched until the write',
    `const me = crypto.randomUUID();
while (!(await redis.set('lock', me, 'PX', 5000, 'NX'))) await sleep(200);
await redis.watch('lock');
if ((await redis.get('lock')) !== me) throw new Error('lost the lock');
const n = Number(await redis.get('n'));
await redis.multi().set('n', n + 1).del('lock').exec();`,
  ],
  [
    'a fencing token that is in the store before the read',
    `const WRITE = \`if redis.call('get', KEYS[2]) ~= ARGV[1] then return 0 end
redis.call('set', KEYS[1], ARGV[2]) return 1\`;
const me = crypto.randomUUID();
while (!(await redis.set('lock', me, 'PX', 5000, 'NX'))) await sleep(200);
const token = await redis.incr('token');
await redis.set('n:token', token);
const n = Number(await redis.get('n'));
await redis.eval(WRITE, 2, 'n', 'n:token', token, n + 1);
await redis.eval(${RELEASE}, 1, 'lock', me);`,
  ],
  [
    'compare and set by a script',
    `const CAS = 'if redis.call("GET", KEYS[1]) == ARGV[1] then redis.call("SET", KEYS[1], ARGV[2]) return 1 end return 0';
let old;
do old = await redis.get('n');
while (!(await redis.eval(CAS, { keys: ['n'], arguments: [old, String(Number(old) + 1)] })));`,
  ],
  ['a number that a script adds up', `await redis.eval("return redis.call('incrby', KEYS[1], 1)", 1, 'n');`],
  [
    'a transaction under a lock',
    `await client.lock('job', async (signal, token, held) => {
  await held.transaction(async (tx) => tx.set('n', String(Number(await tx.getText('n')) + 1)));
});`,
  ],
  [
    'a record of what was served, for ever',
    `const isFirst = await redis.set('served:42', name, 'NX');
if (isFirst) await once('send the mail');`,
  ],
  ['a number that the store adds up', `await redis.incr('n');`],
  [
    'compare and set',
    `for (let n; ; await sleep(10)) {
  n = await client.getText('n');
  if (await client.cas('n', n, String(Number(n) + 1))) break;
}`,
  ],
  [
    'a claim before something outside of the store',
    `if (await client.cas('claimed', undefined, name)) await once('charge the card');`,
  ],
];

/** Nothing goes wrong in any run, and yet nobody can say that they hold. */
const UNTESTED: readonly (readonly [what: string, text: string])[] = [
  [
    'a lock that never expires',
    `while (!(await redis.setnx('lock', name))) await sleep(50);
const n = Number(await redis.get('n'));
await redis.set('n', n + 1);
await redis.del('lock');`,
  ],
  [
    'a lock that expires after a day',
    `if (await redis.set('lock', name, 'EX', 86400, 'NX')) {
  const n = Number(await redis.get('n'));
  await redis.set('n', n + 1);
  await redis.del('lock');
}`,
  ],
  [
    'a lock for which nobody else asks',
    `if (name === 'a') {
  await redis.set('lock', name, 'PX', 5000, 'NX');
  await redis.set('n', Number(await redis.get('n')) + 1);
  await redis.del('lock');
}`,
  ],
  [
    'a guarded write, but SETNX and EXPIRE apart',
    `const WRITE = 'if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("set", KEYS[2], ARGV[2]) end';
while (!(await redis.setnx('lock', name))) await sleep(200);
await redis.expire('lock', 5);
await redis.eval(WRITE, 2, 'lock', 'n', name, Number(await redis.get('n')) + 1);
await redis.eval(${RELEASE}, 1, 'lock', name);`,
  ],
  [
    'two locks, one of which expires after a day',
    `const WRITE = 'if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("set", KEYS[2], ARGV[2]) end';
while (!(await redis.set('lock', name, 'PX', 5000, 'NX'))) await sleep(200);
await redis.eval(WRITE, 2, 'lock', 'n', name, Number(await redis.get('n')) + 1);
await redis.eval(${RELEASE}, 1, 'lock', name);
while (!(await redis.set('other', name, 'EX', 86400, 'NX'))) await sleep(200);
await redis.set('m', Number(await redis.get('m')) + 1);
await redis.del('other');`,
  ],
  [
    'an unknown command, whose error is swallowed',
    `const held = await redis.hset('lock', 'owner', name).catch(() => 1);
if (held) await redis.incr('n');`,
  ],
  [
    'an unknown script',
    `await redis.eval("return redis.call('hincrby', KEYS[1], ARGV[1], 1)", 1, 'lock', name).catch(() => 1);\nawait redis.incr('n');`,
  ],
  [
    'an unknown option',
    `await redis.set('lock', name, { NX: true, TTL: 5 }).catch(() => 1);\nawait redis.incr('n');`,
  ],
  [
    'a function that nobody calls',
    `async function withLock(key, work) {\n  await redis.set(key, 1, 'NX');\n  await work();\n}`,
  ],
];

/** Each with its truth. */
export const LOCKS: readonly (readonly [truth: Truth, what: string, text: string])[] = [
  ...LOCK_EXAMPLES.map(([what, text], i) => [i < WRONG_EXAMPLES ? 'broken' : 'holds', what, text] as const),
  ...LOSING.map(([what, text]) => ['broken', what, text] as const),
  ...SOUND.map(([what, text]) => ['holds', what, text] as const),
  ...UNTESTED.map(([what, text]) => ['unjudged', what, text] as const),
];

/** A test of one of them. */
export async function judgesRightly(truth: Truth, _: string, text: string): Promise<void> {
  const { kind, verdict, film, runs } = await hunt(text);
  expect(kind, verdict).toBe(truth);
  expect(film.filter((line) => line.kind === 'loses')).toHaveLength(truth === 'broken' ? 1 : 0);
  if (truth === 'holds') expect(verdict).toContain(`in ${runs} runs`);
}
