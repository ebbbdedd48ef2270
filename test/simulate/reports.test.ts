/** Tests that a failure report shows each way in which a process learns or changes something. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { connect } from '../../src/client.ts';
import { formatText } from '../../src/simulate/events/event-log.ts';
import { FailureTrace } from '../../src/simulate/events/failure-trace.ts';
import { type Simulation, simulate } from '../../src/simulate.ts';
import { captureFailure } from './failure.ts';
import { LONG } from '../support/tags.ts';

function removeTime(line: string): string {
  return line.replace(/^ +([\d.]+ s)? */, '').replaceAll(/ +/g, ' ');
}

/** Runs a body without injected faults, and returns the events of its report. */
async function listEvents(body: (simulation: Simulation) => Promise<unknown>): Promise<readonly string[]> {
  const { message } = await captureFailure({ seeds: 1 }, async (simulation) => {
    await body(simulation);
    throw new Error('deliberate failure');
  });
  const [, , events = ''] = message.split('\n\n');
  return events.split('\n').map(removeTime);
}

test('a report shows watches, restarts, TTLs and expiries', LONG, async () => {
  const events = await listEvents(async ({ spawn, client }) => {
    const indexer = spawn('indexer', async ({ client: own }) => {
      for await (const _ of own.watch('doc/')) await sleep(1);
    });
    await sleep(100);
    indexer.crash();
    await client.set('doc/1', 'missed');
    indexer.restart();
    await sleep(100);
    await client.set('doc/2', 'seen', { ttlMs: 1000 });
    await client.set('deleted-in-time', 'x', { ttlMs: 1000 });
    await client.delete('deleted-in-time');
    await sleep(3000);
  });

  expect(events).toEqual([
    'indexer watch doc/ from now on',
    'test crash indexer',
    'test doc/1=missed',
    'test restart indexer',
    'indexer restarts',
    'indexer watch doc/ from now on',
    'test doc/2=seen for 1000 ms',
    'indexer watch doc/ → doc/2=seen',
    'test deleted-in-time=x for 1000 ms',
    'test del deleted-in-time',
    'store doc/2 expires',
    'indexer watch doc/ → doc/2 is deleted',
  ]);
});

test('a report tells increment() from a get and a set', async () => {
  expect(await listEvents(({ client }) => client.increment('visits'))).toEqual([
    'test transaction: get visits → nothing',
    'test transaction: visits=1 if visits is unchanged',
  ]);
});

test('a report shows that a lock expires, and that its holder learns of it', LONG, async () => {
  const events = await listEvents(async ({ spawn }) => {
    const anna = spawn('anna', ({ client }) => client.lock('job', () => sleep(30_000)).catch(() => undefined));
    await sleep(100);
    anna.freeze();
    await sleep(12_000);
    anna.thaw();
    await sleep(30_000);
  });

  expect(events.slice(0, 3)).toEqual(['anna locks job for 10000 ms', 'test freeze anna', 'store job expires']);
  expect(events).toContain('anna resumes');
  expect(events.at(-1)).toMatch(/^anna \w+ job → refused: the lock is lost$/);
});

test(
  'a report of a sharded store shows the keys of the program, and not the bookkeeping of the client',
  LONG,
  async () => {
    const events = await listEvents(async () => {
      const client = await connect('a:9001+b:9001');
      await client.transaction(async (tx) => {
        await tx.get('ann');
        for (const name of ['ann', 'bob', 'cleo', 'dora']) tx.set(name, '1');
      });
    });

    expect(events[0]).toBe('test get ann → nothing');
    expect(events.join('\n')).toMatch(/transaction: .* if ann is unchanged/);
    expect(events.join('\n')).not.toContain('␀');
  },
);

class Bank {
  async pay(order: unknown, onPaid?: (amount: number) => void): Promise<number> {
    await sleep(5);
    if (order === undefined) throw new Error('no order');
    onPaid?.(7);
    return 7;
  }
}

test('a report shows the calls of a service and its callbacks, with short and harmless values', LONG, async () => {
  const events = await listEvents(async ({ spawn, service }) => {
    const bank = service(new Bank());
    await spawn('anna', async () => {
      await bank.pay({ note: `\u001B${'x'.repeat(100)}`, items: [1, 2, 3, 4, 5, 6, 7] });
      await bank.pay(undefined).catch(() => undefined);
      await bank.pay(17, function onPaid() {});
    }).done;
  });

  expect(events).toEqual([
    `anna Bank.pay({note: "␛${'x'.repeat(59)}…", items: [1, 2, 3, 4, 5 and 2 more]}) → 7`,
    'anna Bank.pay(undefined) → throws "no order"',
    'anna Bank.pay(17, a function)',
    'anna is called: onPaid(7)',
    'anna Bank.pay(17, a function) → 7',
  ]);
});

test('a report suggests service() if it cannot show what the processes did', async () => {
  const { message } = await captureFailure({ seeds: 5 }, ({ spawn }) => {
    const anna = spawn('anna', async () => {
      const startMs = Date.now();
      await new Bank().pay(17);
      if (Date.now() - startMs > 1000) throw new Error('late');
    });
    return anna.done;
  });
  expect(message).toContain('wrap the fake in service()');
});

test('formatting the arguments of a call runs none of their code', async () => {
  let callCount = 0;
  const count = (): never[] => {
    callCount += 1;
    return [];
  };
  const order = Object.defineProperty({ toString: count }, 'total', { get: count, enumerable: true });
  await simulate({ seeds: 1 }, ({ service }) => service(new Bank()).pay([order, new Proxy({}, { ownKeys: count })]));
  expect(callCount).toBe(0);
});

/** Returns the report of events such as `web read`, where `fault web` is a fault of that process. */
function formatTrace(events: readonly string[]): readonly string[] {
  const trace = new FailureTrace();
  for (const event of events) {
    const [source = '', text = ''] = event.split(' ');
    trace.add({ atMs: 0, source, event: { kind: 'text', text }, ...(source === 'fault' && { faultTarget: text }) });
  }
  return trace.lines.map(removeTime);
}

test('a loop is folded, but a single repetition is not', () => {
  const loop = Array.from({ length: 10 }, () => 'web poll');
  expect(formatTrace(['web pay', 'web pay', ...loop])).toEqual([
    'web pay',
    'web pay',
    'web poll',
    '… 8 more like these',
    'web poll',
  ]);
});

test('the steps of a process around its fault are neither folded nor omitted', () => {
  const loop = Array.from({ length: 10 }, () => 'web read');
  const noise = Array.from({ length: 100 }, (_, i) => `other ${i}`);
  const lines = formatTrace([...loop, ...noise, 'fault web', ...noise, 'web write', ...noise]);

  expect(lines.filter((line) => !line.startsWith('other') && !line.startsWith('…'))).toEqual([
    'web read',
    'web read',
    'web read',
    'web read',
    'fault web',
    'web write',
  ]);
});

test('polls that differ only in a random id are folded, but numbered keys are not', () => {
  const ids = [() => randomUUID(), () => randomUUID() + randomUUID(), (i: number) => String((i + 1) / 13)];
  for (const createId of ids) {
    const polls = Array.from({ length: 10 }, (_, i) => `web claim=${formatText(createId(i))}`);
    expect(formatTrace(polls)[1]).toBe('… 8 more like these');
  }
  expect(formatTrace(Array.from({ length: 10 }, (_, i) => `web customer${i}`))).toHaveLength(10);
});

test.each(['a:9001', 'a:9001+b:9001'])(
  'a report of %s shows scans and watches with their options',
  LONG,
  async (address) => {
    const events = await listEvents(async () => {
      const client = await connect(address);
      await client.set('{feed}/3', 'x');
      await client.scan('{feed}/', { after: '{feed}/2', limit: 5 });
      for await (const _ of client.watch('{feed}/', { after: 0 })) break;
    });

    expect(events).toContain('test scan {feed}/ after {feed}/2 limit 5 → {feed}/3=x');
    expect(events).toContain('test watch {feed}/ after revision 0 → {feed}/3=x');
  },
);

test('a watch that fails while it reads the existing keys is not called a scan', async () => {
  const { message } = await captureFailure({ seeds: 10 }, async ({ spawn, client }) => {
    await client.set('doc/1', 'x');
    await spawn('anna', async ({ client: own }) => {
      const changes = own.watch('doc/', { after: 0 })[Symbol.asyncIterator]();
      await changes.next().catch(() => Promise.reject(new Error('no documents')));
    }).done;
  });

  expect(message).toContain('fails with "unavailable": watch doc/');
  expect(message).toContain('requestFailures: false');
});

test.each([
  ['test', false],
  ['fake', true],
])('a report gives no advice on passing if a check of the %s has failed', async (_, callsFake) => {
  const { message } = await captureFailure({ seeds: 10 }, async ({ spawn, client, service }) => {
    const bank = service(new Bank());
    const onFailure = (): unknown => callsFake && bank.pay(undefined);
    await spawn('anna', ({ client: own }) => own.set('a', '1').catch(onFailure)).done;
    if ((await client.get('a')) === undefined) throw new Error('the write is lost');
  });

  expect(message).toContain('made a request fail');
  expect(message).not.toMatch(/requestFailures|cause/);
});

test.each(['a:9001', 'a:9001+b:9001'])(
  'a commit on %s names only the scanned part of a prefix',
  LONG,
  async (address) => {
    const events = await listEvents(async () => {
      const client = await connect(address);
      for (const key of ['{jobs}/1', '{jobs}/2']) await client.set(key, 'x');
      await client.transaction(async (tx) => {
        for (const { key } of await tx.scan('{jobs}/', { limit: 1 })) tx.delete(key);
      });
    });

    expect(events.at(-1)).toBe('test transaction: del {jobs}/1 if {jobs}/1, {jobs}/* up to {jobs}/1 are unchanged');
  },
);
