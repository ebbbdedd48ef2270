/** A run of random acts on a cluster in virtual time, each view of it drawn: does the picture ever say that the store broke its word? */
import { expect } from 'vitest';
import { at, defined } from '../../../src/lib/assert.ts';
import { Random } from '../../../src/lib/random.ts';
import { breaker } from '../../../src/sim/mutants/index.ts';
import { parseCommand } from '../../../src/sim/script/commands.ts';
import { Stage } from '../../../src/sim/script/executor.ts';
import type { StageAnswer } from '../../../src/sim/script/action.ts';
import { FORMS } from '../../../src/demo/old-web/picture-shape.ts';
import { movesOf, pictureOf } from '../../../src/demo/old-web/picture.ts';
import { type ClientResult, screenView } from '../../../src/demo/old-tui/model.ts';
import { VirtualCluster } from '../../../src/sim/time-travel/virtual-cluster.ts';

const NODES = 5;
const ACTS = 9;
/** Long, in two alphabets, and nothing that XML or a pattern would leave alone. */
const STRANGE = '<a&b>"\'$&=…色'.repeat(9);

/** What was seen in a run. */
interface RandomRun {
  readonly viewCount: number;
  /** Writes that a client was told are safe. */
  readonly toldCount: number;
  /** Whether the picture said of one that it is lost. */
  readonly isLostSeen: boolean;
  /** Pictures that are no SVG, or have something else where a number belongs. */
  readonly badCount: number;
}

/** A cluster for many runs, with its disks in memory. @param broken the rule that its nodes break; by default none */
export async function newStage(broken?: string): Promise<Stage> {
  const cluster = await VirtualCluster.start({
    nodes: NODES,
    seed: 1,
    breaker,
    ...(broken === undefined ? {} : { broken }),
  });
  return new Stage(cluster);
}

/** Plays so many runs. @returns how many writes clients were told are safe */
export async function expectNoFalseAlarm(stage: Stage, runCount: number): Promise<number> {
  let toldCount = 0;
  for (let seed = 1; seed <= runCount; seed++) {
    const run = await randomRun(seed, stage);
    expect(run, `seed ${seed}`).toMatchObject({ isLostSeen: false, badCount: 0 });
    toldCount += run.toldCount;
  }
  expect(toldCount).toBeGreaterThan(0);
  return toldCount;
}

/** The same for the same seed. */
async function randomRun(seed: number, stage: Stage): Promise<RandomRun> {
  const random = new Random(`picture/${seed}`);
  await stage.time.restart({ nodes: NODES, seed, eager: [] });
  stage.resume();
  let [viewCount, badCount, isLostSeen] = [0, 0, false];
  let results: readonly ClientResult[] = [];
  const stopLooking = stage.cluster.onView((seen) => {
    const view = screenView(seen, false);
    const options = { form: at(FORMS, viewCount % FORMS.length), results, selected: 1 };
    const still = pictureOf(view, options);
    viewCount += 1;
    if (!isSvg(still) || !isSvg(movesOf(view, view.atMs + 0.5, options))) badCount += 1;
    isLostSeen ||= still.includes('told broken');
  });
  const told = ({ written }: StageAnswer): void => {
    if (written !== undefined) results = [resultOf(written, results.length), ...results];
  };
  await say(stage, 'run until leader');
  for (let i = 0; i < ACTS; i++) {
    // A request takes its time, while others follow.
    say(stage, actIn(random, i, stage.cluster.view().leader)).then(told, () => undefined);
    await say(stage, `run ${random.int(10, 300)}ms`);
  }
  stopLooking();
  return { viewCount, toldCount: results.length, isLostSeen, badCount };
}

/** Whether every element is closed, every sign escaped and no character cut in two. */
export function isSvg(text: string): boolean {
  const open: string[] = [];
  const rest = text.replace(/<(\/?)([a-z]+)(?: [\w-]+="[^"<>]*")*(\/?)>/gi, (_, end, name, isWhole) => {
    if (end === '/' && open.pop() !== name) return '<';
    if (end === '' && isWhole === '') open.push(name);
    return '';
  });
  const isClean = !/[<>]|&(?!#\d+;)|NaN|undefined|Infinity/.test(rest + text.replace(/<[^<>]*>/g, ''));
  return open.length === 0 && isClean && text.isWellFormed() && !/="(?:[^"]* )?(?:NaN|undefined)/.test(text);
}

/** Does what a command says. */
export function say(stage: Stage, text: string): Promise<StageAnswer> {
  const parsed = parseCommand(text);
  return stage.perform(defined(parsed.kind === 'ok' ? parsed.act : undefined, `command "${text}"`));
}

/** Writes half of the time; and old leaders that are frozen or cut off, which go on to believe that they lead. */
function actIn(random: Random, i: number, leader: number): string {
  const node = `n${random.int(1, 5)}`;
  const chief = leader === 0 ? node : `n${leader}`;
  const value = random.chance(0.3) ? STRANGE : `v${i}`;
  const acts = [
    `write k${random.int(0, 2)} ${value}`,
    `write k${random.int(0, 2)} ${value} via ${node}`,
    `write k${random.int(0, 2)} ${value} via ${chief}`,
    `write ${STRANGE} ${i}`,
    `crash ${chief}`,
    'restart all',
    `cut ${chief}`,
    'heal',
    `partition n1 ${random.chance(0.5) ? 'n2' : 'n3'} | n4 n5`,
    `freeze ${chief}`,
    `thaw ${node}`,
    random.chance(0.5) ? 'load on' : 'load off',
  ];
  return defined(acts[random.int(0, acts.length - 1)], 'an act');
}

/** What a client has heard of a write. */
export function resultOf(written: ClientResult['written'], id: number): ClientResult {
  return { id, request: 'write', verdict: 'ok', answer: '', written, node: 0, askedAtMs: 0, tookMs: 0 };
}
