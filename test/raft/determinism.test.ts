/** The outputs of the core depend only on its inputs, and no message from a peer can make the core throw. */

import { describe, expect, it } from 'vitest';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import { Random } from '../../src/lib/random.ts';
import { describeEvent } from '../../src/node/event-text.ts';
import { type Entry, makeEntry } from '../../src/raft/entry.ts';
import { bootstrapConfig } from '../../src/raft/membership.ts';
import type { Input, LogPosition, Message, Output } from '../../src/raft/messages.ts';
import { Raft } from '../../src/raft/raft.ts';
import { scaleIterations } from '../support/iterations.ts';

const VOTERS = [1, 2, 3, 4, 5];

describe('determinism', () => {
  it('replaying the inputs of a core gives the same outputs', () => {
    const inputs = recordInputs(new Random('inputs'), scaleIterations(10_000));
    expect(replayInputs(inputs)).toEqual(replayInputs(inputs));
  });
});

describe('step() never throws on input from a peer', () => {
  it('handles random messages from members in every role', () => {
    const random = new Random('any message');
    const seenRoles = new Set<string>();
    let dropCount = 0;
    const runCount = scaleIterations(500);
    for (let run = 0; run < runCount; run++) {
      const driver = new CoreDriver(random);
      for (let i = 0; i < 500; i++) {
        const message = generateMessage(random, driver.raft);
        try {
          driver.step({ kind: 'message', message });
          if (random.chance(0.1)) driver.step({ kind: 'tick' });
          if (random.chance(0.1)) driver.step({ kind: 'propose', proposals: [{ id: i, payload: encodeUtf8(`${i}`) }] });
          if (random.chance(0.02)) driver.step({ kind: 'compact', index: driver.raft.status.applied });
        } catch (error) {
          throw new Error(`run ${run}, message ${i}: ${JSON.stringify(message)}`, { cause: error });
        }
        seenRoles.add(driver.raft.status.role);
      }
      dropCount += driver.dropCount;
    }
    expect([...seenRoles].toSorted()).toEqual(['candidate', 'follower', 'leader', 'preCandidate']);
    expect(dropCount).toBeGreaterThan(10 * runCount);
  });

  it('handles random snapshots from members', () => {
    const random = new Random('any snapshot');
    for (let run = 0; run < scaleIterations(400); run++) {
      const driver = new CoreDriver(random);
      for (let i = 0; i < 50; i++) {
        const term = Math.max(0, driver.raft.status.term + random.int(-1, 1));
        const position = { index: random.int(0, 12), term: random.int(0, 9) };
        driver.step({
          kind: 'snapshotArrived',
          snapshot: { from: random.int(0, 6), term, position, config: bootstrapConfig([1, 2, 3]) },
        });
        driver.step({ kind: 'message', message: generateMessage(random, driver.raft) });
      }
      expect(driver.raft.status.commit).toBeLessThanOrEqual(driver.raft.status.last.index);
    }
  });

  it.each([
    [2, 'entry 2 of term 3 in the log of n2 conflicts with a committed entry of term 1 on this node'],
    // Entry 1 is covered by a snapshot, so its term is no longer known.
    [1, 'entry 1 of term 3 in the log of n2 conflicts with a committed entry on this node'],
  ])("stops permanently when the leader's entry at index %i conflicts with a committed entry", (index, reason) => {
    const raft = createFollower([createEntry(1, 1), createEntry(2, 1), createEntry(3, 1)], 3);
    raft.step(0, { kind: 'applied', index: 3 });
    raft.step(0, { kind: 'compact', index: index === 1 ? 2 : 0 });
    const message: Message = {
      kind: 'append',
      from: 2,
      to: 1,
      term: 3,
      prev: { index: index - 1, term: index - 1 },
      entries: [createEntry(index, 3)],
      commit: 3,
      round: 1,
    };
    raft.step(0, { kind: 'message', message });
    const events = drainAll(raft).flatMap((output) => output.events);
    const corruptions = events.filter(({ kind }) => kind === 'corruption');
    expect(corruptions.map((event) => describeEvent(event, false))).toEqual([reason]);
    expect(raft.status.last).toEqual({ index: 3, term: 1 });
    expect(raft.deadlineMs).toBe(Infinity);
  });

  it('drops non-consecutive entries with a reason', () => {
    const collectDropReasons = (prev: LogPosition, entries: readonly Entry[]): readonly string[] => {
      const raft = createFollower([createEntry(1, 1)], 0);
      const message: Message = {
        kind: 'append',
        from: 2,
        to: 1,
        term: 3,
        prev,
        entries,
        commit: 0,
        round: 1,
      };
      raft.step(0, { kind: 'message', message });
      return listDropReasons(drainAll(raft));
    };
    const expectedReasons = ['ignores append of n2: the entries have invalid indexes or terms'];
    expect(collectDropReasons({ index: 1, term: 1 }, [createEntry(3, 3)])).toEqual(expectedReasons);
    expect(collectDropReasons({ index: 1, term: 1 }, [createEntry(2, 3), createEntry(3, 2)])).toEqual(expectedReasons);
    expect(collectDropReasons({ index: 1, term: 1 }, [createEntry(2, 4)])).toEqual(expectedReasons);
    expect(collectDropReasons({ index: 1, term: 1 }, [createEntry(2, 3), createEntry(3, 3)])).toEqual([]);
  });

  it('drops a message that claims to come from this node itself', () => {
    const raft = createFollower([], 0);
    raft.step(0, { kind: 'message', message: { kind: 'heartbeatReply', from: 1, to: 1, term: 0, round: 1 } });
    expect(listDropReasons(drainAll(raft))).toEqual([
      'ignores heartbeatReply of n1: it is addressed to another node, or claims to come from this node',
    ]);
  });
});

/** Drives a core as a node would, except that it persists and applies every output immediately. */
class CoreDriver {
  readonly raft: Raft;
  dropCount = 0;
  #nowMs = 0;
  readonly #random: Random;

  constructor(random: Random) {
    this.#random = random;
    const terms = Array.from({ length: random.int(0, 6) }, () => random.int(1, 4)).toSorted((a, b) => a - b);
    const entries = terms.map((term, i) => createEntry(i + 1, term));
    this.raft = createCore(entries, random.int(0, terms.length), random);
    // Half of the cores start as a candidate or a leader, so that those roles receive the messages too.
    if (!random.chance(0.5)) return;
    this.step({ kind: 'campaign' });
    for (const isPreVote of random.chance(0.3) ? [true] : [true, false]) {
      for (const from of [2, 3]) {
        const { term } = this.raft.status;
        const reply = {
          kind: 'voteReply',
          from,
          to: 1,
          term: isPreVote ? term + 1 : term,
          isPreVote,
          granted: true,
        } as const;
        this.step({ kind: 'message', message: reply });
      }
    }
  }

  step(input: Input): void {
    if (this.#random.chance(0.3)) this.#nowMs += this.#random.int(0, 100);
    this.raft.step(this.#nowMs, input);
    for (let output = this.raft.drain(); output !== undefined; output = this.raft.drain()) {
      this.dropCount += listDropReasons([output]).length;
      if (output.write !== undefined) this.raft.step(this.#nowMs, { kind: 'persisted', seq: output.write.seq });
      if (output.write?.snapshot !== undefined) {
        this.raft.step(this.#nowMs, { kind: 'applied', index: output.write.snapshot.position.index });
      }
      const last = output.apply.at(-1);
      if (last !== undefined) this.raft.step(this.#nowMs, { kind: 'applied', index: last.index });
    }
  }
}

function createCore(entries: readonly Entry[], commit: number, random: Random): Raft {
  const term = entries.at(-1)?.term ?? 0;
  return new Raft({
    id: 1,
    voters: VOTERS,
    nowMs: 0,
    hardState: { term, vote: 0, commit },
    base: { index: 0, term: 0 },
    entries,
    random: random.fork('core'),
    ids: new Random(1),
  });
}

function createFollower(entries: readonly Entry[], commit: number): Raft {
  const raft = createCore(entries, commit, new Random(1));
  drainAll(raft);
  return raft;
}

function createEntry(index: number, term: number): Entry {
  return makeEntry({ index, term, kind: 'command', payload: encodeUtf8(`${index}@${term}`) });
}

function drainAll(raft: Raft): readonly Output[] {
  const outputs: Output[] = [];
  for (let output = raft.drain(); output !== undefined; output = raft.drain()) outputs.push(output);
  return outputs;
}

function listDropReasons(outputs: readonly Output[]): readonly string[] {
  const drops = outputs.flatMap((output) => output.events).filter(({ kind }) => kind === 'drop');
  return drops.map((event) => describeEvent(event, false));
}

/**
 * Generates a random message. Its terms and indexes are close to those of the core, so that the core does not simply
 * discard it.
 */
function generateMessage(random: Random, raft: Raft): Message {
  const { term, last, commit } = raft.status;
  const randomIndex = (): number => random.int(0, last.index + 3);
  const randomPosition = (): LogPosition => {
    const i = randomIndex();
    const localTerm = raft.log.term(i);
    return {
      index: i,
      term: localTerm !== undefined && random.chance(0.7) ? localTerm : random.int(0, term + 2),
    };
  };
  const header = {
    from: random.chance(0.05) ? 1 : random.int(2, 5),
    to: random.chance(0.02) ? 2 : 1,
    // Most messages have the core's own term, so that the core does not keep becoming a follower.
    term: random.chance(0.9) ? term : Math.max(0, term + random.int(-2, 2)),
  };
  const round = random.int(0, 40);
  switch (random.int(0, 6)) {
    case 0:
      return { ...header, kind: 'vote', isPreVote: random.chance(0.5), last: randomPosition() };
    case 1:
      return { ...header, kind: 'voteReply', isPreVote: random.chance(0.5), granted: random.chance(0.5) };
    case 2:
      return {
        ...header,
        kind: 'append',
        prev: randomPosition(),
        entries: generateEntries(random, randomIndex(), term),
        commit: randomIndex(),
        round,
      };
    case 3:
      return { ...header, kind: 'appendReply', match: randomIndex(), round };
    case 4:
      return { ...header, kind: 'appendReject', rejectedIndex: randomIndex(), hint: randomPosition(), round };
    case 5:
      return { ...header, kind: 'heartbeat', commit: random.chance(0.5) ? commit : randomIndex(), round };
    default:
      return { ...header, kind: 'heartbeatReply', round };
  }
}

function generateEntries(random: Random, from: number, term: number): readonly Entry[] {
  let index = from;
  return Array.from({ length: random.int(0, 4) }, () => {
    index += random.chance(0.95) ? 1 : random.int(-1, 3);
    return createEntry(Math.max(1, index), Math.max(1, term + (random.chance(0.8) ? 0 : random.int(-2, 1))));
  });
}

function recordInputs(random: Random, count: number): readonly { readonly nowMs: number; readonly input: Input }[] {
  const raft = createCore([], 0, new Random('model'));
  let nowMs = 0;
  return Array.from({ length: count }, () => {
    nowMs += random.int(0, 20);
    const input: Input = random.chance(0.2)
      ? { kind: 'tick' }
      : random.chance(0.05)
        ? { kind: 'campaign' }
        : { kind: 'message', message: generateMessage(random, raft) };
    raft.step(nowMs, input);
    drainAndPersist(raft, nowMs);
    return { nowMs, input };
  });
}

function replayInputs(inputs: readonly { readonly nowMs: number; readonly input: Input }[]): readonly Output[] {
  const raft = createCore([], 0, new Random('model'));
  return inputs.flatMap(({ nowMs, input }) => {
    raft.step(nowMs, input);
    return drainAndPersist(raft, nowMs);
  });
}

function drainAndPersist(raft: Raft, nowMs: number): readonly Output[] {
  const outputs: Output[] = [];
  for (let output = raft.drain(); output !== undefined; output = raft.drain()) {
    outputs.push(output);
    if (output.write !== undefined) raft.step(nowMs, { kind: 'persisted', seq: output.write.seq });
  }
  expect(outputs.length).toBeLessThan(1_000);
  return outputs;
}
