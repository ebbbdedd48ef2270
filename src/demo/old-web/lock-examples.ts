/** An example for the lock page. */
type Example = readonly [name: string, text: string];

/** The usual lock comes first, and a transaction, which holds, last. */
export const LOCK_EXAMPLES: readonly [Example, ...Example[]] = [
  [
    'The usual Redis lock',
    `// Two servers do this, each of them twice. n begins at 0.
const me = crypto.randomUUID();
while (!(await redis.set('lock', me, 'PX', 10_000, 'NX'))) await sleep(100);

const n = Number(await redis.get('n'));
await sleep(20);
await redis.set('n', n + 1);

await redis.eval(\`if redis.call("get", KEYS[1]) == ARGV[1]
  then return redis.call("del", KEYS[1]) else return 0 end\`, 1, 'lock', me);
`,
  ],
  [
    'A card that is charged',
    `// once() reports an effect outside of the store that must not happen twice.
const me = crypto.randomUUID();
while (!(await client.cas('lock', undefined, me, { ttlMs: 10_000 }))) await sleep(100);

if ((await client.getText('paid')) !== 'yes') {
  await once('charge the card');
  await client.set('paid', 'yes');
}

if ((await client.getText('lock')) === me) await client.delete('lock');
`,
  ],
  [
    'client.lock, and a write beside it',
    `import { connect } from 'oxide-kv';
import { setTimeout as sleep } from 'node:timers/promises';

const client = await connect('127.0.0.1:7000');
await client.lock('job', async () => {
  const n = Number(await client.getText('n'));
  await sleep(20);
  await client.set('n', String(n + 1));
});
`,
  ],
  [
    'client.lock, and its own client',
    `// Writes of this client count only while the lock is held.
await client.lock('job', async (signal, token, held) => {
  const n = Number(await held.getText('n'));
  await sleep(20);
  await held.set('n', String(n + 1));
});
`,
  ],
  [
    'A transaction',
    `await client.transaction(async (tx) => {
  const n = Number(await tx.getText('n'));
  await sleep(20);
  tx.set('n', String(n + 1));
});
`,
  ],
];
