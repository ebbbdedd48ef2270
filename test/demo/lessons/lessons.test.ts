/** Every page of the tour, on a real cluster in virtual time: its solution reaches its goals, and its texts say what is so. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { NodeView } from '../../../src/cluster/view.ts';
import { defined } from '../../../src/lib/assert.ts';
import { parseCommand } from '../../../src/sim/script/commands.ts';
import { leadersOf } from '../../../src/sim/script/conditions.ts';
import { goalsOf, takePosition } from '../../../src/demo/lessons/lesson.ts';
import { LESSONS } from '../../../src/demo/lessons/lessons.ts';
import { nextLineAfter } from '../../../src/sim/script/script.ts';
import { Stage } from '../../../src/sim/script/executor.ts';
import { standingOf } from '../../../src/sim/script/write-fate.ts';
import { VirtualCluster } from '../../../src/sim/time-travel/virtual-cluster.ts';
import type { ShownView } from '../../../src/sim/time-travel/view.ts';

let cluster: VirtualCluster;
let stage: Stage;

beforeAll(async () => {
  cluster = await VirtualCluster.start({ nodes: 3, seed: 1 });
  stage = new Stage(cluster);
});

afterAll(async () => {
  await stage.close();
  await cluster.stop();
});

const POSITIONS = LESSONS[0].positions.map((position, i) => ({ name: `page ${i + 1}`, position }));

const COUNT: Readonly<Record<string, number>> = { one: 1, two: 2, three: 3, four: 4, five: 5 };

function nodeIn(view: ShownView, name: string): NodeView {
  return defined(
    view.nodes.find(({ id }) => `n${id}` === name),
    name,
  );
}

function isLeader(view: ShownView, name: string): boolean {
  return leadersOf(view).includes(nodeIn(view, name).id);
}

function hasValue(view: ShownView, name: string, value: string): boolean {
  return nodeIn(view, name).status?.local.log.some(({ summary }) => summary === `color=${value}`) === true;
}

/** `n1 n3`: the nodes that have a value. */
function holdersOf(view: ShownView, value: string): string {
  const names = view.nodes.map(({ id }) => `n${id}`);
  return names.filter((name) => hasValue(view, name, value)).join(' ');
}

/** What becomes of a value, wherever it is. */
function standingIn({ nodes }: ShownView, value: string): string {
  const log = nodes.flatMap(({ status }) => status?.local.log ?? []);
  const entry = log.find(({ summary }) => summary === `color=${value}`);
  return entry === undefined ? 'gone' : standingOf(entry, nodes);
}

/** What texts say of nodes and values, and whether it is so. */
const CLAIMS: readonly (readonly [says: RegExp, isSo: (view: ShownView, a: string, b: string) => boolean])[] =
  [
    [/safe: (n\d), (n\d) and n3 have it/g, (view, a, b) => holdersOf(view, 'red') === `${a} ${b} n3`],
    [
      /(n\d) and (n\d) were cut off for a moment, and lack it/g,
      (view, a, b) => [a, b].every((name) => !hasValue(view, name, 'red') && !nodeIn(view, name).cut),
    ],
    [/(n\d) and (n\d) have red/g, (view, a, b) => hasValue(view, a, 'red') && hasValue(view, b, 'red')],
    [/(n\d) (?:leads|still led)/g, isLeader],
    [/\b(?:elected|follows|enough for|here|you crash) (n\d)/g, isLeader],
    [/cable of (n\d)\. It leads/g, (view, node) => isLeader(view, node) && nodeIn(view, node).cut],
    [/(n\d) (?:hears from nobody|was cut off)/g, (view, node) => nodeIn(view, node).cut],
    [
      /(n\d) (?:leads|.*) ?term (\d) now/g,
      (view, node, term) => nodeIn(view, node).status?.raft.term === Number(term),
    ],
    [
      /(n\d) (?:had the shortest wait|has one vote)/g,
      (view, node) => nodeIn(view, node).status?.raft.role === 'candidate',
    ],
    [/(n\d)(?: leads now, and| still)? has (red|blue)/g, hasValue],
    [
      /(n\d) and (n\d) are far away/g,
      ({ links }, ...names) =>
        links.map(({ to, delayMs }) => `n${to} ${delayMs > 0}`).join() ===
        names.map((name) => `${name} true`).join(),
    ],
    [/Three of five have it/g, (view) => holdersOf(view, 'red').split(' ').length === 3],
    [
      /(n\d)\. It never heard of blue, and has an empty entry in its place/g,
      (view, node) => {
        const { raft, local } = nodeIn(view, node).status ?? {};
        const last = local?.log.at(-1);
        return last?.summary === 'no-op' && last.term === raft?.term;
      },
    ],
    [/(n\d) took the write.* (blue)/g, hasValue],
    [/Now two nodes believe that they lead/g, (view) => leadersOf(view).length === 2],
    [
      /(n\d) and (n\d) are no majority/g,
      ({ nodes, leader }, a, b) => leader === 0 && up(nodes) === `${a} ${b}`,
    ],
    [
      /With (n\d) there are three of five/g,
      ({ nodes }, node) => up(nodes).split(' ').length === 3 && up(nodes).includes(node),
    ],
    [/(red|green|gold|pink) is safe/gi, (view, value) => standingIn(view, value.toLowerCase()) === 'safe'],
    [/(red) is not safe yet/gi, (view, value) => standingIn(view, value) === 'open'],
    [
      /(blue) is on (one) node/gi,
      (view, value, count) =>
        standingIn(view, value.toLowerCase()) === 'open' &&
        holdersOf(view, value.toLowerCase()).split(' ').length === COUNT[count],
    ],
    [/(blue) is lost/gi, (view, value) => standingIn(view, value.toLowerCase()) === 'gone'],
  ];

function up(nodes: readonly NodeView[]): string {
  return nodes.flatMap(({ id, state }) => (state === 'running' ? [`n${id}`] : [])).join(' ');
}

/** Checks every claim of a text. One that names a node must have one that can be checked. */
function expectTrue(text: string, view: ShownView): void {
  const claims = CLAIMS.flatMap(([says, isSo]) =>
    [...text.matchAll(says)].map(([claim, a = '', b = '']) => ({ claim, isSo: isSo(view, a, b) })),
  );
  expect(
    claims.filter((claim) => !claim.isSo),
    text,
  ).toEqual([]);
  if (/\bn\d/.test(text)) expect(claims.length, text).toBeGreaterThan(0);
}

test.each(POSITIONS)('$name is solved by its solution, and says what is so', async ({ position }) => {
  const { text, why, solution, question } = position;
  await takePosition(position, stage);
  expectTrue(text, cluster.view());
  const goals = goalsOf(position);
  const missing = (): readonly string[] => goals.flatMap((goal) => stage.mismatch(goal) ?? []);
  if (goals.length > 0) expect(missing()).not.toEqual([]);
  for (const line of solution) {
    const parsed = parseCommand(line);
    if (parsed.kind === 'error') throw new Error(parsed.why);
    await nextLineAfter(parsed.act, stage.perform(parsed.act));
  }
  expect(missing()).toEqual([]);
  expectTrue(why, cluster.view());
  if (question !== undefined) expect([...question.choices.keys()]).toContain(question.right);
  // A learner who is led has one thing to do.
  expect(solution.filter((line) => !line.startsWith('run')).length).toBeLessThanOrEqual(1);
});
