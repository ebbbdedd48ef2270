/** A peer is believed when it is of this cluster and on the data directory that it always had. */
import { describe, expect, test } from 'vitest';
import { textOf } from '../../src/lib/bytes.ts';
import { CorruptionError, StorageError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import type { Envelope, Life } from '../../src/net/protocol.ts';
import { Handshakes } from '../../src/node/handshakes.ts';
import {
  type Config,
  type MemberChange,
  bootstrapConfig,
  configAfter,
  configAfterJoint,
} from '../../src/raft/membership.ts';
import type { FileSystem } from '../../src/storage/fs.ts';
import { writeSealedJson } from '../../src/storage/sealed-json.ts';
import type { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import { stride } from '../support/often.ts';
import { helloOf, newDisk } from './solo.ts';

type Hello = Extract<Envelope, { readonly kind: 'hello' }>;

const THREE = bootstrapConfig([1, 2, 3]);

/** Handshakes of node 1, which know that the members are these. */
function open(
  fs: FileSystem,
  options: { readonly voters?: readonly number[]; readonly config?: Config; readonly index?: number } = {},
): Handshakes {
  const handshakes = new Handshakes({
    fs,
    directory: 'data',
    id: 1,
    cluster: 'test',
    incarnation: 'one',
    run: 5,
    voters: options.voters ?? [1, 2, 3],
    heartbeatMs: 50,
    engine: () => 'memory',
  });
  handshakes.follow(options.config ?? THREE, options.index ?? 0, true);
  return handshakes;
}

/** The configuration after some changes, each committed before the next. */
function after(changes: readonly (readonly [number, MemberChange])[]): Config {
  let config = THREE;
  for (const [index, change] of changes) {
    const next = configAfter(config, [change], index);
    if (!next.ok) throw new Error(next.problem);
    config = configAfterJoint(next.config);
  }
  return config;
}

function add(node: number): MemberChange {
  return { kind: 'add', node, address: '' };
}

function remove(node: number): MemberChange {
  return { kind: 'remove', node };
}

/** The lives of a directory whose starts drew these numbers. */
function livesOf(...runs: readonly number[]): readonly Life[] {
  return runs.map((run, i) => ({ generation: i + 1, age: 0, run }));
}

/** Why a hello is refused; undefined when there is nothing against it. */
function why(handshakes: Handshakes, from: number, hello: Hello): string | undefined {
  return handshakes.receive(from, hello).refusal?.why;
}

/** The disk after the worst power cut. */
function worst(fs: CrashFileSystem): CrashFileSystem {
  return fs.crash(new Random(0), 'worst');
}

function durableDisk(): CrashFileSystem {
  const fs = newDisk();
  for (const directory of ['.', 'data']) fs.syncDirectory(directory);
  return fs;
}

describe('a founder that lost its disk', () => {
  test('is refused also by nodes that never met it before', () => {
    const joining = { ...helloOf(2), founders: [] };
    expect(why(open(durableDisk()), 2, joining)).toMatch(/^n2 is on a new data directory/);
    const again = after([
      [5, remove(2)],
      [9, add(2)],
    ]);
    expect(why(open(durableDisk(), { config: again, index: 9 }), 2, joining)).toBeUndefined();
  });

  test('is told that it was removed, and when it was added again', () => {
    const handshakes = open(durableDisk());
    expect(handshakes.hello(2, '').yours).toBe(0);
    const without = after([[5, remove(2)]]);
    handshakes.follow(without, 5, false);
    expect(handshakes.hello(2, '').yours, 'the removal may be taken back').toBe(0);
    handshakes.follow(without, 5, true);
    expect(handshakes.hello(2, '').yours).toBe(5);
    const again = after([
      [5, remove(2)],
      [9, add(2)],
    ]);
    handshakes.follow(again, 9, false);
    expect(handshakes.hello(2, '').yours).toBe(9);
  });
});

describe('Handshakes', () => {
  test('say hello to every peer until hellos have gone both ways', () => {
    const handshakes = open(durableDisk());
    expect(handshakes.due(0)).toEqual([2, 3]);
    expect(handshakes.isKnown(2)).toBe(false);
    const hello = handshakes.hello(2, 'here:1');
    expect(hello).toEqual({
      kind: 'hello',
      cluster: 'test',
      founders: [1, 2, 3],
      incarnation: 'one',
      lives: [{ generation: 1, age: 0, run: 5 }],
      since: 0,
      client: 'here:1',
      address: '',
      engine: 'memory',
      greeted: 0,
      settled: false,
      yours: 0,
    });
    const first = { ...helloOf(2), client: 'there:2', greeted: 0 };
    expect(why(handshakes, 2, first)).toBeUndefined();
    expect(handshakes.isKnown(2)).toBe(true);
    expect(handshakes.helloOf(2)?.client).toBe('there:2');
    expect(handshakes.hello(2, '')).toMatchObject({ greeted: 7, settled: false });
    expect(handshakes.due(1000)).toEqual([2, 3]);
    expect(why(handshakes, 2, { ...first, greeted: 5 })).toBeUndefined();
    expect(handshakes.hello(2, '')).toMatchObject({ greeted: 7, settled: true });
    expect(handshakes.due(2000)).toEqual([3]);
  });

  test('say hello again after a heartbeat, then more rarely', () => {
    const handshakes = open(durableDisk());
    const times: number[] = [];
    for (let nowMs = 0; nowMs < 1000; nowMs++) if (handshakes.due(nowMs).includes(2)) times.push(nowMs);
    expect(times).toEqual([0, 50, 150, 350, 550, 750, 950]);
    expect(handshakes.deadlineMs).toBe(1150);
    handshakes.connected(2);
    expect(handshakes.due(1000)).toEqual([2]);
  });

  test('start over on a new connection', () => {
    const handshakes = open(durableDisk());
    handshakes.receive(2, helloOf(2));
    const before = handshakes.connectionOf(2);
    handshakes.connected(2);
    expect(handshakes.isKnown(2)).toBe(false);
    expect(handshakes.due(0)).toEqual([3, 2]);
    expect(handshakes.connectionOf(2)).not.toBe(before);
  });

  test('tell people once why a node is refused, however often it calls', () => {
    const handshakes = open(durableDisk());
    const news = [1, 2, 3].map((time) => {
      handshakes.connected(2);
      const cluster = time === 3 ? 'third' : 'other';
      return handshakes.receive(2, { ...helloOf(2), cluster }).isNews;
    });
    expect(news).toEqual([true, false, true]);
  });

  test.each<[string, Partial<Hello>, string]>([
    ['of another cluster', { cluster: 'other' }, 'n2 belongs to another cluster: to "other", not to "test"'],
    [
      'that was started to join another cluster',
      { cluster: 'other', founders: [] },
      'n2 belongs to another cluster: to "other", not to "test"; a node that joins needs an empty directory, ' +
        'an --id of its own, and --peers with the addresses of all initial members',
    ],
    [
      'that was told of other founders',
      { founders: [2, 3] },
      'n2 was started as one of n2 n3, but this cluster began with n1 n2 n3',
    ],
    [
      'with another engine',
      { engine: 'lsm' },
      'n2 uses the storage engine "lsm", but n1 uses "memory": start n2 with --engine memory on an empty directory',
    ],
  ])('refuse a node %s, and remember nothing of it', (_name, odd, says) => {
    const fs = durableDisk();
    const handshakes = open(fs);
    const { calls } = fs;
    expect(why(handshakes, 2, { ...helloOf(2), ...odd })).toBe(says);
    expect(handshakes.isKnown(2)).toBe(false);
    expect(fs.calls).toBe(calls);
  });

  test('refuse a peer on a new data directory, also after a restart, and take the old one again', () => {
    const fs = durableDisk();
    open(fs).receive(2, helloOf(2, 'first'));
    const disk = worst(fs);
    for (let life = 0; life < 3; life++) {
      const handshakes = open(disk);
      expect(why(handshakes, 2, helloOf(2, 'second'))).toBe(
        'n2 is on a new data directory, so it has lost its votes and acknowledgements: remove n2 and add it again, with "oxide-kv member remove 2" and "oxide-kv member add 2 ADDR"',
      );
      expect(handshakes.isKnown(2)).toBe(false);
    }
    const config = bootstrapConfig([1, 2, 3], new Map([[2, '10.0.0.2:8001']]));
    expect(why(open(disk, { config }), 2, helloOf(2, 'second'))).toContain(
      ': remove n2 and add it again, with "oxide-kv member remove 2" and "oxide-kv member add 2 10.0.0.2:8001"',
    );
    const handshakes = open(disk);
    expect(why(handshakes, 2, helloOf(2, 'first'))).toBeUndefined();
    expect(handshakes.isKnown(2)).toBe(true);
    // Wiped while it was known.
    expect(why(handshakes, 2, helloOf(2, 'second'))).toBeDefined();
    expect(handshakes.isKnown(2)).toBe(false);
  });

  test('refuse a peer on an old copy of its directory, however often either starts again', () => {
    const fs = durableDisk();
    const handshakes = open(fs);
    for (const lives of [livesOf(3), livesOf(3, 4), livesOf(3, 4, 5, 6)])
      expect(why(handshakes, 2, { ...helloOf(2), lives })).toBeUndefined();
    // Copied in the second life.
    for (const lives of [livesOf(3, 4), livesOf(3, 4, 7), livesOf(3, 4, 7, 8, 9, 10, 11)])
      for (const each of [handshakes, open(fs.copy())]) {
        each.connected(2);
        expect(why(each, 2, { ...helloOf(2), lives })).toBe(
          'n2 runs on an old copy of its data directory, or twice. An old copy lacks its latest votes and acknowledgements: ' +
            'stop it, and if there is no newer one, remove n2 and add it again, with "oxide-kv member remove 2" and "oxide-kv member add 2 ADDR"',
        );
        expect(each.isKnown(2)).toBe(false);
        expect(each.problems(0)).toEqual([expect.stringMatching(/^It refuses n2: n2 runs on an old copy/)]);
      }
    expect(why(handshakes, 2, { ...helloOf(2), lives: livesOf(3, 4, 5, 6, 12) })).toBeUndefined();
    // Of an earlier process, and late.
    expect(why(handshakes, 2, { ...helloOf(2), lives: livesOf(3, 4, 5) })).toBeUndefined();
    expect(handshakes.isKnown(2)).toBe(true);
    expect(handshakes.problems(0)).toEqual([]);
  });

  test('refuse a copy of a directory that was in use and has grown older since', () => {
    const handshakes = open(durableDisk());
    handshakes.receive(2, { ...helloOf(2), lives: [{ generation: 1, age: 3, run: 7 }] });
    handshakes.connected(2);
    const copied = { generation: 1, age: 2, run: 7 };
    expect(why(handshakes, 2, { ...helloOf(2), lives: [copied] })).toBeDefined();
    const next = { generation: 2, age: 0, run: 8 };
    expect(why(handshakes, 2, { ...helloOf(2), lives: [copied, next] })).toBeDefined();
    expect(why(handshakes, 2, { ...helloOf(2), lives: [{ ...copied, age: 3 }, next] })).toBeUndefined();
  });

  test('believe a peer whose directory has forgotten the lives in which it was known', () => {
    const handshakes = open(durableDisk());
    handshakes.receive(2, { ...helloOf(2), lives: livesOf(3, 4) });
    const lives = livesOf(3, 4, 5, 6).slice(2);
    expect(why(handshakes, 2, { ...helloOf(2), lives })).toBeUndefined();
  });

  test('a full disk keeps no peer out that has started again, and what it shows is remembered once there is room', () => {
    const fs = durableDisk();
    const handshakes = open(fs);
    handshakes.receive(2, { ...helloOf(2), lives: livesOf(3) });
    fs.capacityBytes = fs.usedBytes;
    expect(why(handshakes, 2, { ...helloOf(2), lives: livesOf(3, 4) })).toBeUndefined();
    handshakes.connected(2);
    expect(why(handshakes, 2, { ...helloOf(2), lives: livesOf(3) })).toBeDefined();
    fs.capacityBytes = Infinity;
    handshakes.receive(3, helloOf(3));
    expect(why(open(worst(fs)), 2, { ...helloOf(2), lives: livesOf(3, 5) })).toBeDefined();
  });

  test('say for a while that a second process calls as a node that is there', () => {
    const handshakes = open(durableDisk());
    handshakes.receive(2, helloOf(2));
    expect(handshakes.refuseDuplicate(2, 9, 1000)).toMatchObject({ isNews: true });
    expect(handshakes.refuseDuplicate(2, 9, 2000)).toMatchObject({ isNews: false });
    expect(handshakes.isKnown(2)).toBe(true);
    expect(handshakes.problems(3000)).toEqual([
      'It refuses a second n2: n2 runs twice: stop the one on a copy of the data directory, or give it an id of its own',
    ]);
    expect(handshakes.problems(20_000)).toEqual([]);
  });

  test('remembers each peer before it believes it', () => {
    const fs = durableDisk();
    const handshakes = open(fs);
    handshakes.receive(2, helloOf(2, 'a'));
    handshakes.receive(3, helloOf(3, 'b'));
    const again = open(worst(fs));
    expect(why(again, 2, helloOf(2, 'x'))).toBeDefined();
    expect(why(again, 3, helloOf(3, 'x'))).toBeDefined();
  });

  test('writes nothing for a peer that it remembers', () => {
    const fs = durableDisk();
    const handshakes = open(fs);
    handshakes.receive(2, helloOf(2));
    const { calls } = fs;
    handshakes.receive(2, helloOf(2));
    expect(fs.calls).toBe(calls);
  });

  test.each(['EIO', 'ENOSPC'] as const)('does not believe a peer that it could not remember: %s', (errno) => {
    const fs = durableDisk();
    const handshakes = open(fs);
    fs.intercept = (call) => (call.kind === 'sync' ? { kind: 'error', errno } : undefined);
    expect(() => handshakes.receive(2, helloOf(2))).toThrow(StorageError);
    expect(handshakes.isKnown(2)).toBe(false);
  });

  test.each(['', 'null', '7', '{', '{}', '\u00ff\u00fe', '{"format":3,"founders":[],"peers":[]}'])(
    'refuse a damaged peers.json: %j',
    (text) => {
      const fs = durableDisk();
      fs.poke(
        'data/peers.json',
        Uint8Array.from(text, (c) => c.charCodeAt(0)),
      );
      expect(() => open(fs)).toThrow(CorruptionError);
    },
  );

  const pin = { id: 2, since: 0, incarnation: 'x', generation: 1, age: 0, run: 0 };
  test.each([
    { founders: [0], peers: [] },
    { founders: ['1'], peers: [] },
    { founders: [1] },
    { founders: [1], peers: {} },
    { founders: [1], peers: [null] },
    { founders: [1], peers: [{ ...pin, id: 0 }] },
    { founders: [1], peers: [{ ...pin, since: -1 }] },
    { founders: [1], peers: [{ ...pin, incarnation: 7 }] },
    { founders: [1], peers: [{ ...pin, generation: 0 }] },
    { founders: [1], peers: [{ ...pin, run: undefined }] },
  ])('refuse a peers.json that says what cannot be: %j', (fields) => {
    const fs = durableDisk();
    writeSealedJson(fs, 'data', 'peers.json', fields);
    expect(() => open(fs)).toThrow(CorruptionError);
  });

  test('notice a single bit of peers.json that flips', () => {
    const fs = durableDisk();
    open(fs).receive(2, helloOf(2, 'first'));
    const whole = fs.peek('data/peers.json');
    expect(textOf(whole)).toContain('"first"');
    for (let bit = 0; bit < 8 * whole.length; bit += stride()) {
      const bytes = whole.slice();
      bytes[bit >> 3] = (bytes[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      fs.poke('data/peers.json', bytes);
      expect(() => open(fs), `bit ${bit}`).toThrow(CorruptionError);
      expect(() => open(fs), `bit ${bit}`).toThrow(/^Cannot read "data\/peers.json": /);
    }
    fs.poke('data/peers.json', whole);
    expect(why(open(fs), 2, helloOf(2, 'second'))).toContain('is on a new data directory');
  });

  test('take an id with more digits than there are nodes', () => {
    const fs = durableDisk();
    open(fs, { config: after([[10, add(2_000_000_000)]]) }).receive(2_000_000_000, helloOf(2_000_000_000));
    expect(() => open(fs)).not.toThrow();
  });
});

describe('Handshakes and changes of members', () => {
  const joining = { ...helloOf(4, 'new'), founders: [] };

  test('accept a node that waits to be added, remember nothing of it, and have nothing against it', () => {
    const fs = durableDisk();
    const handshakes = open(fs);
    const { calls } = fs;
    expect(handshakes.receive(4, joining)).toEqual({
      refusal: undefined,
      isAccepted: true,
      isNews: false,
    });
    expect(handshakes.isKnown(4)).toBe(true);
    expect(handshakes.members).toEqual([2, 3]);
    expect(fs.calls).toBe(calls);
  });

  test('ask a node that was added for another hello, and remember its directory then', () => {
    const fs = durableDisk();
    const handshakes = open(fs);
    handshakes.receive(4, joining);
    handshakes.follow(after([[10, add(4)]]), 10, false);
    expect(handshakes.isKnown(4)).toBe(false);
    expect(handshakes.due(0)).toContain(4);
    handshakes.receive(4, joining);
    const again = open(worst(fs), { config: after([[10, add(4)]]), index: 10 });
    expect(why(again, 4, { ...joining, incarnation: 'other' })).toContain('a new data directory');
    expect(why(again, 4, joining)).toBeUndefined();
  });

  test('take late words of a replaced machine for no sign of the new one', () => {
    const config = after([
      [10, remove(2)],
      [20, { kind: 'addLearner', node: 2, address: '' }],
    ]);
    const handshakes = open(durableDisk(), { config, index: 20 });
    handshakes.receive(2, helloOf(2, 'old'));
    handshakes.connected(2);
    expect(why(handshakes, 2, { ...helloOf(2, 'new'), founders: [] })).toBeUndefined();
    // From now on the new one is known.
    expect(why(handshakes, 2, { ...helloOf(2, 'third'), founders: [] })).toContain('a new data directory');
  });

  test('forget a directory only with the addition that it belonged to', () => {
    const fs = durableDisk();
    open(fs).receive(2, helloOf(2, 'first'));
    // Whoever slept through removal and addition sees only that the member is another.
    const again = open(fs, {
      config: after([
        [10, remove(2)],
        [20, add(2)],
      ]),
      index: 20,
    });
    expect(why(again, 2, { ...helloOf(2, 'second'), founders: [] })).toBeUndefined();
    expect(why(again, 2, helloOf(2, 'first'))).toContain('a new data directory');
  });

  test('hold on to a directory while the removal may be taken back', () => {
    const handshakes = open(durableDisk());
    handshakes.receive(2, helloOf(2, 'first'));
    handshakes.follow(after([[10, remove(2)]]), 11, false);
    expect(handshakes.isKnown(2)).toBe(true);
    handshakes.follow(THREE, 0, true);
    expect(why(handshakes, 2, helloOf(2, 'second'))).toContain('a new data directory');
  });

  test('tell a removed node so, once, and only when that is certain', () => {
    const handshakes = open(durableDisk());
    handshakes.receive(2, helloOf(2));
    handshakes.follow(after([[10, remove(2)]]), 11, false);
    expect(why(handshakes, 2, helloOf(2))).toBeUndefined();
    handshakes.follow(after([[10, remove(2)]]), 11, true);
    expect(handshakes.isKnown(2)).toBe(false);
    expect(handshakes.members).toEqual([3]);
    const told = { kind: 'refusal', why: 'n2 is no longer a member of this cluster', index: 11, run: 7 };
    expect(handshakes.receive(2, helloOf(2))).toEqual({ refusal: told, isAccepted: true, isNews: true });
    expect(handshakes.receive(2, helloOf(2))).toEqual({ refusal: told, isAccepted: true, isNews: false });
  });

  test('tell nobody that it is no member by a configuration that may be taken back', () => {
    const handshakes = open(durableDisk());
    // Another leader may have committed another configuration at the same place.
    handshakes.follow(after([[10, add(5)]]), 10, false);
    expect(why(handshakes, 4, { ...joining, since: 10 })).toBeUndefined();
    handshakes.follow(after([[10, add(5)]]), 10, true);
    expect(why(handshakes, 4, { ...joining, since: 10 })).toContain('no longer a member');
    // People wanted it so.
    expect(handshakes.problems(0)).toEqual([]);
    expect(why(handshakes, 4, { ...joining, since: 11 })).toBeUndefined();
  });

  test('believe a node that knows of an addition which is news here, and pin nothing', () => {
    const handshakes = open(durableDisk());
    handshakes.receive(2, helloOf(2, 'first'));
    expect(why(handshakes, 2, { ...helloOf(2, 'second'), since: 20 })).toBeUndefined();
    expect(handshakes.isKnown(2)).toBe(true);
    expect(why(handshakes, 4, { ...joining, since: 30 })).toBeUndefined();
    expect(why(handshakes, 2, helloOf(2, 'first'))).toBeUndefined();
  });

  test('are unwanted when a member knows better, and not when it knows less', () => {
    const refusal = { kind: 'refusal', why: 'go', index: 5, run: 5 } as const;
    const behind = open(durableDisk(), { index: 4 });
    expect(behind.refusedBy(2, refusal)).toBe(true);
    // Of another cluster, for all that is known.
    expect(behind.isRefused).toBe(false);
    behind.receive(2, helloOf(2));
    expect(behind.isRefused).toBe(true);
    expect(behind.refusedBy(2, refusal)).toBe(false);
    behind.follow(THREE, 6, true);
    expect(behind.isRefused).toBe(false);
    const ahead = open(durableDisk(), { index: 6 });
    ahead.receive(2, helloOf(2));
    expect(ahead.refusedBy(2, refusal)).toBe(false);
    expect(ahead.isRefused).toBe(false);
  });

  test('begin again with a stranger that talks without a hello, a little later', () => {
    const handshakes = open(durableDisk());
    handshakes.connected(7);
    for (let nowMs = 0; nowMs < 10_000; nowMs++) handshakes.due(nowMs);
    expect(handshakes.due(20_000)).toEqual([2, 3]);
    handshakes.skippedHandshake(7, 20_000);
    handshakes.skippedHandshake(7, 20_500);
    expect(handshakes.due(20_900)).not.toContain(7);
    expect(handshakes.due(21_000)).toContain(7);
  });

  test('remember a bounded number of strangers, and every member', () => {
    const handshakes = open(durableDisk());
    handshakes.receive(2, helloOf(2));
    for (let id = 100; id < 300; id++) handshakes.receive(id, { ...helloOf(id), founders: [] });
    expect([handshakes.isKnown(100), handshakes.isKnown(299), handshakes.isKnown(2)]).toEqual([
      false,
      true,
      true,
    ]);
  });

  test('keep the founders of a directory, whatever they are told later', () => {
    const fs = durableDisk();
    open(fs);
    expect(open(worst(fs), { voters: [1, 2, 3, 4] }).founders).toEqual([1, 2, 3]);
    const joined = durableDisk();
    open(joined, { voters: [] });
    expect(open(joined).founders).toEqual([]);
  });
});
