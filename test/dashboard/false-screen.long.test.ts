/**
 * Sends every hotkey and command to the demo's clusters in random order, and checks that the dashboard shows only what
 * is true. Each frame must obey the rules in oracle/frame-rules.ts. After each action, the screen must come to agree
 * with independent sources (oracle/sources.ts). That includes the outcome line, whose writes the test reads back for
 * itself (oracle/outcome.ts).
 *
 * The episodes alternate between `demo` and `demo --paper`, and the next seed swaps their modes.
 *
 * A seed determines the clusters, the order of the inputs and the random choices, but not the timing of the threads.
 * `SEED=7` in the environment runs that seed, and `EVERYTHING=1` runs eight seeds instead of one.
 */

import { expect, test } from 'vitest';
import { HOTKEYS } from '../../src/dashboard/input/actions.ts';
import { at, defined } from '../../src/lib/assert.ts';
import { Random } from '../../src/lib/random.ts';
import { findLeader } from './oracle/comparison.ts';
import { type Counters, Episode, type EpisodeOptions } from './oracle/episode.ts';
import { FREQUENT_INPUTS, type Input, listInputs, typeCommand, USER_KEYS } from './oracle/inputs.ts';
import type { Observation } from './oracle/sources.ts';

const SEED_COUNT = process.env['EVERYTHING'] === '1' ? 8 : 1;
const SEEDS = process.env['SEED']?.split(',').map(Number) ?? Array.from({ length: SEED_COUNT }, (_, i) => i + 1);
/** An episode mostly waits, so several run at once. */
const CONCURRENT_EPISODES = 3;
/** The share of the actions that the next input follows at once. */
const HASTE_CHANCE = 0.3;
/** A busy machine makes fewer comparisons in an episode, so further episodes are played, up to this many rounds. */
const ROUNDS_MAX = 4;

/** A run goes on until it has compared each subject this often. One round usually has at least twice as many. */
const COUNTS_MIN: Readonly<Record<Parameters<Counters['get']>[0], number>> = {
  frame: 250,
  'frame with a starting node': 2,
  header: 200,
  'header without a leader': 2,
  'healthy header': 9,
  'joint header': 2,
  'side of a joint configuration': 2,
  'entry of a configuration': 4,
  outcome: 9,
  'outcome after a snapshot': 1,
  'election of an outcome': 9,
  'cause of a requested election': 4,
  'learner of an outcome': 1,
  'writes of an outcome': 9,
  members: 500,
  'node that is no member': 1,
  'refused node': 1,
  'node that knows no leader': 1,
  role: 500,
  term: 500,
  index: 1000,
  'frozen node': 1,
  'data directory': 10,
  'list of keys': 300,
  value: 500,
  'value of a stale replica': 1,
  'value of a silent replica': 1,
};

/**
 * A comparison is abandoned if the cluster keeps changing, and the screen neither agrees with it nor stays false. This
 * limit is for one round.
 */
const ABANDONED_COMPARISONS_MAX = 3;

type Opening = (episode: Episode, leader: number, followers: readonly number[]) => Promise<void>;

/**
 * Each episode begins with one of these, and goes on with random inputs. They reach situations that take several
 * particular steps, and that a short random sequence would seldom reach.
 */
const OPENINGS: Readonly<Record<string, Opening>> = {
  async 'the leader crashes and restarts'(episode, leader) {
    await episode.press([`${leader}`, 'c']);
    await episode.awaitSituation('a new leader', hasLeader);
    await episode.press(['r']);
  },
  async 'a wiped node returns'(episode, _, followers) {
    await episode.type(`wipe n${at(followers, 0)}`);
    await episode.type(`restart n${at(followers, 0)}`);
    await episode.awaitSituation('a refused node', ({ nodes }) =>
      nodes.some(({ status }) => status?.problems.some((text) => text.startsWith('It refuses'))),
    );
  },
  async 'a node is added without a majority'(episode, _, followers) {
    await episode.press(followers.flatMap((id) => [`${id}`, 'c']));
    await episode.press(['m', 'a']);
    await episode.awaitSituation('a new node', ({ nodes }) => nodes[followers.length + 1]?.port === 'responding');
    await episode.type('restart all');
  },
  async 'a crashed node misses writes'(episode, _, followers) {
    await episode.type(`crash n${at(followers, 0)}`);
    await episode.type('set apple missed');
    await episode.type('del zebra');
  },
  async 'a frozen leader misses writes'(episode, leader) {
    await episode.press([`${leader}`, 'z']);
    await episode.type('set zebra missed');
    await episode.press(['z']);
  },
  async 'an isolated node misses writes'(episode, _, followers) {
    await episode.press([`${at(followers, 0)}`, 'x']);
    await episode.type('set apple missed');
    await episode.awaitSituation('a write', hasMissedWrite);
  },
  async 'the leader is removed'(episode, leader) {
    await episode.type('add learner');
    await episode.type(`remove n${leader}`);
  },
  async 'a member is replaced in steps'(episode, leader, followers) {
    const newId = followers.length + 2;
    await episode.type('load off');
    await episode.type('pause');
    await episode.type(`replace n${at(followers, 0)}`);
    await episode.awaitSituation('a new member', (now) => findLeader(now)?.members.length === newId);
    await episode.type('run until joint consensus');
    await episode.awaitSituation('C-old,new', () => episode.screen.summary.pause === 'paused');
    await episode.type('step');
    // These nodes are the smallest majority of C-old, and so no majority of C-new.
    const side = [leader, ...followers].slice(0, Math.floor((followers.length + 1) / 2) + 1);
    const others = [...followers, newId].filter((id) => !side.includes(id));
    await episode.type(`partition n${side.join(' n')} | n${others.join(' n')}`);
    await episode.awaitSituation(
      'a shortage',
      () => episode.screen.summary.outcome?.text.includes('no majority') === true,
    );
    await episode.awaitSituation('a comparison of that shortage', () => true);
    await episode.type('heal');
    for (let i = 0; i < 3; i++) await episode.type('step');
    await episode.type('resume');
  },
  async 'the new member wins an election during its change'(episode, leader, followers) {
    const newId = followers.length + 2;
    const [oldId, ...others] = followers;
    await episode.type('load off');
    // The remaining voters must be no majority without the new member.
    for (const id of others.slice(2)) await episode.type(`crash n${id}`);
    await episode.type('pause');
    await episode.type(`replace n${oldId}`);
    await episode.awaitSituation('a new member', (now) => findLeader(now)?.members.length === newId);
    await episode.type('run until joint consensus');
    await episode.awaitSituation('C-old,new', () => episode.screen.summary.pause === 'paused');
    for (let i = 0; i < 2; i++) await episode.type('step');
    // Only the new member gets C-new, so it refuses its vote to all others.
    await episode.type(`partition n${leader} n${newId} | n${followers.join(' n')}`);
    for (const command of ['step', `crash n${leader}`, 'heal', 'resume']) await episode.type(command);
    await episode.awaitSituation('the end of the change', ({ nodes }) => nodes.every(({ id }) => id !== oldId));
  },
  async 'a snapshot replaces the whole log of an idle leader'(episode, leader, followers) {
    await episode.type('load off');
    await episode.type(`crash n${at(followers, 0)}`);
    await episode.type('set apple missed');
    await episode.awaitSituation('a write', hasMissedWrite);
    await episode.type(`snapshot n${leader}`);
    await episode.type(`restart n${at(followers, 0)}`);
  },
  async 'all nodes crash'(episode, leader, followers) {
    await episode.press([leader, ...followers].flatMap((id) => [`${id}`, 'c']));
    await episode.type(`restart n${leader}`);
    await episode.type('restart all');
  },
  async 'a removal follows a transfer'(episode, leader, followers) {
    episode.pressHastily(typeCommand(`transfer n${at(followers, 0)}`));
    // A busy machine can abort a transfer.
    await episode.awaitSituation('the end of the transfer', () => episode.screen.uiState.notice?.isWaiting !== true);
    await episode.type(`remove n${followers.length > 2 ? at(followers, 1) : leader}`);
  },
  async 'a timeout is forced on healthy links'(episode, _, followers) {
    await episode.type('session cas apple 1 2');
    for (const command of ['pause', `timeout n${at(followers, 0)}`, 'step', 'step', 'resume']) {
      await episode.type(command);
    }
  },
  async 'the demo starts'(episode) {
    await episode.press(['w']);
  },
};

/**
 * These openings need `--paper`. Otherwise a leader steps down when it is cut off, and a forced timeout deposes no
 * leader.
 */
const PAPER_OPENINGS: Readonly<Record<string, Opening>> = {
  async 'a deposed leader outlives its successor'(episode, leader) {
    await episode.press([`${leader}`, 'p']);
    await episode.awaitSituation('a successor', (now) => (findLeader(now)?.id ?? leader) !== leader);
    await episode.type('set apple missed');
    await episode.awaitSituation('a write', hasMissedWrite);
    await episode.press(['l', 'c']);
  },
  async 'a follower crashes after a forced election'(episode, _, followers) {
    const [winner, victim] = followers;
    for (const command of [
      'pause',
      `timeout n${winner}`,
      `run until leader n${winner}`,
      `crash n${victim}`,
      'resume',
    ]) {
      await episode.type(command);
    }
  },
  async 'a follower crashes before a forced election'(episode, _, followers) {
    const [winner, victim] = followers;
    for (const command of ['pause', `crash n${victim}`, `timeout n${winner}`, 'resume']) await episode.type(command);
  },
  async 'a pause keeps a long but conflicting log'(episode, leader) {
    await episode.type('load off');
    await episode.type(`isolate n${leader}`);
    for (const value of [1, 2, 3, 4, 5, 6, 7, 8]) await episode.type(`set zebra lost${value} via n${leader}`);
    await episode.awaitSituation('a successor', (now) => (findLeader(now)?.id ?? leader) !== leader);
    await episode.type('pause');
    await episode.type('heal');
    for (let i = 0; i < 4; i++) await episode.type('step');
    await episode.type('resume');
  },
};

function hasMissedWrite({ nodes }: Observation): boolean {
  return nodes.some(({ keyValues }) => keyValues?.get('apple')?.value === 'missed');
}

function hasLeader(observation: Observation): boolean {
  return findLeader(observation) !== undefined;
}

function chooseOptions(random: Random, mode: EpisodeOptions['mode']): EpisodeOptions {
  return {
    mode,
    nodes: random.pick([3, 3, 4, 5]),
    engine: random.pick(['memory', 'lsm'] as const),
    transport: random.pick(['channel', 'channel', 'tcp'] as const),
    seed: random.uint32(),
    rowCount: random.pick([4, 20, 20]),
  };
}

async function playEpisode(
  episode: Episode,
  opening: Opening,
  inputs: readonly Input[],
  random: Random,
): Promise<void> {
  // A crashed replica may be shown in any state that it was seen to have, so its first state must be seen too.
  await episode.awaitSituation('empty replicas', ({ nodes }) => nodes.every(({ keyValues }) => keyValues?.size === 0));
  await episode.press(Array.from(':set apple 1\r:set zebra 2\r', (key) => (key === '\r' ? 'return' : key)));
  const observation = await episode.awaitSituation('two keys on all nodes, and a leader', (current) => {
    return hasLeader(current) && current.nodes.every(({ keyValues }) => keyValues?.size === 2);
  });
  const leader = defined(findLeader(observation), 'a leader').id;
  await opening(
    episode,
    leader,
    random.toShuffled(observation.nodes.map(({ id }) => id).filter((id) => id !== leader)),
  );
  // Most random inputs follow each other too quickly for an outcome.
  await episode.awaitSituation('an outcome', () => episode.screen.summary.outcome?.tone !== 'muted');
  await episode.awaitSituation('a comparison of that outcome', () => true);
  for (const [i, { chooseKeys, isEffective }] of inputs.entries()) {
    if (isEffective && i < inputs.length - 1 && random.chance(HASTE_CHANCE)) {
      episode.pressHastily(chooseKeys(episode.screen, random));
      continue;
    }
    await episode.press(chooseKeys(episode.screen, random), isEffective);
    if (!isEffective) continue;
    // A pause refuses transfers and repairs, so it should not last for the rest of the episode.
    if (episode.screen.summary.pause !== undefined && random.chance(0.3)) await episode.type('resume');
    // Without repairs, most inputs would meet a cluster that can do nothing.
    if (episode.screen.header.leader === 0 && random.chance(0.5)) await episode.type('reset');
    if (random.chance(0.3)) await episode.writeFromOutside(`${random.pick(USER_KEYS)}2`, `w${random.uint32()}`);
  }
}

function listNeglectedSubjects(counters: Counters): readonly string[] {
  const counts: Partial<Record<string, number>> = Object.fromEntries(counters);
  return Object.entries(COUNTS_MIN).flatMap(([subject, min]) => ((counts[subject] ?? 0) < min ? subject : []));
}

async function listAllInputs(options: EpisodeOptions): Promise<readonly Input[]> {
  const episode = await Episode.start(options, new Map());
  await episode.stop();
  return listInputs(episode.screen);
}

test.for(SEEDS)('the dashboard shows only what is true, with seed %i', { timeout: 1_200_000 }, async (seed) => {
  const random = new Random(seed);
  const counters: Counters = new Map();
  const inputs = await listAllInputs(chooseOptions(random, 'demo'));
  const hotkeyNames = HOTKEYS.map(({ key }) => `key ${key}`);
  expect(inputs.map(({ name }) => name)).toEqual(expect.arrayContaining(hotkeyNames));

  // The inputs are dealt to the episodes like cards, so that each is used.
  const deck = random.toShuffled(inputs).toSorted((a, b) => Number(a.isEffective) - Number(b.isEffective));
  const plans = Object.entries({ ...OPENINGS, ...PAPER_OPENINGS }).map(([name, opening], position, { length }) => {
    const hand = random.toShuffled([...deck.filter((_, card) => card % length === position), ...FREQUENT_INPUTS]);
    const followsPaper = name in PAPER_OPENINGS || (position + seed) % 2 === 0;
    const options = chooseOptions(random, followsPaper ? 'paperDemo' : 'demo');
    return { name, opening, hand, options, choices: random.fork(name) };
  });
  const failures: string[] = [];
  const abandonedComparisons: string[] = [];
  let playedCount = 0;
  const needsEpisode = (): boolean => {
    if (playedCount < plans.length) return true;
    return (
      failures.length === 0 && listNeglectedSubjects(counters).length > 0 && playedCount < ROUNDS_MAX * plans.length
    );
  };
  const playRemainingPlans = async (): Promise<void> => {
    while (needsEpisode()) {
      const { name, opening, hand, options, choices } = at(plans, playedCount % plans.length);
      playedCount += 1;
      const episode = await Episode.start(options, counters);
      const failure = await playEpisode(episode, opening, hand, choices).catch((error: unknown) => String(error));
      await episode.stop();
      abandonedComparisons.push(...episode.abandonedComparisons);
      for (const text of [episode.frameFailure, failure]) {
        if (text !== undefined) failures.push(`SEED=${seed}, episode "${name}": ${text}`);
      }
    }
  };
  await Promise.all(Array.from({ length: CONCURRENT_EPISODES }, playRemainingPlans));
  if (failures.length > 0) throw new Error(failures.join('\n\n'));

  expect(listNeglectedSubjects(counters), `Too few comparisons: ${JSON.stringify([...counters])}`).toEqual([]);
  const abandonedCountMax = ABANDONED_COMPARISONS_MAX * Math.ceil(playedCount / plans.length);
  expect(abandonedComparisons.length, abandonedComparisons.join('\n\n')).toBeLessThanOrEqual(abandonedCountMax);
});
