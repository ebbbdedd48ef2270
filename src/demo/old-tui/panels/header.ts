/** The first lines: time, leader and quorum of the cluster, then the messages in flight or the addresses for clients. */
import { wayIn } from '../audience.ts';
import { lineWidth, packed, spread, type Line, type Part } from '../look.ts';
import type { MessageGroup, TimeView } from '../../../sim/time-travel/view.ts';
import type { ScreenView } from '../model.ts';
import type { State } from '../state.ts';
import {
  namesOf,
  seconds,
  duration,
  majoritiesOf,
  majorityRuns,
  nodeIn,
  nodeName,
  type Majority,
} from './format.ts';
import { isLearner } from '../../../net/protocol.ts';

/** The state of the cluster; below it the messages in flight, or the addresses for clients. */
export function headerLines(
  { view, nodeCount, detail, lesson, room }: Pick<State, 'view' | 'nodeCount' | 'detail' | 'lesson' | 'room'>,
  cells: number,
): readonly Line[] {
  const count = ` ${nodeCount} ${nodeCount === 1 ? 'node' : 'nodes'}`;
  // Latecomers always find the address here.
  const name: Line = [' ', [wayIn(room) ?? 'OXIDE-KV', 'bold'], ' '];
  if (view === undefined) return [spread(cells, [...name, count], ['starting '])];
  const facts = new Map<string, Line>([['count', [`${count}  `]], ...factsOf(view)]);
  // The small view names the majority only when there is none.
  if (detail !== 'all' && majorityRuns(view.nodes))
    for (const fact of ['quorum', 'running', 'learners']) facts.delete(fact);
  // The tour asks how many nodes are missing.
  if (lesson?.lesson.isGuided === true) facts.delete('running');
  // Drops the least important facts until the line fits.
  for (const least of ['count', 'up', 'learners', 'running', 'live', 'links']) {
    if (lineWidth([...name, ...[...facts.values()].flat()]) <= cells) break;
    facts.delete(least);
  }
  const left = [...name, ...(facts.get('count') ?? [])];
  facts.delete('count');
  const [arrows] = messageLines(view.time?.messageGroups ?? [], cells);
  return [spread(cells, left, [...facts.values()].flat()), arrows ?? [' ', ...outside(view, cells - 1)]];
}

type Fact = readonly [name: string, parts: Line];

function factsOf(view: ScreenView): readonly Fact[] {
  const majorities = majoritiesOf(view.nodes);
  const hasQuorum = majorityRuns(view.nodes);
  const both = (text: (majority: Majority) => string): string => majorities.map(text).join(' and ');
  const links = view.links.some(({ blocked }) => blocked) ? 'LINKS CUT' : 'LINKS POOR';
  const learners = view.nodes.filter(({ standing }) => isLearner(standing));
  return [
    ['links', view.links.length === 0 ? [] : [[links, 'warn'], '  ']],
    ...timeFacts(view),
    ['term', [`term ${view.term}  `]],
    ['leader', ['leader ', ...leaderParts(view), '  ']],
    [
      'quorum',
      hasQuorum
        ? [`quorum ${both(({ needed, voterCount }) => `${needed}/${voterCount}`)}`]
        : [['NO MAJORITY', 'bad']],
    ],
    [
      'running',
      hasQuorum
        ? [`, ${votersUp(view)} up`]
        : [`: ${both(({ upCount, needed }) => `${upCount} up, ${needed} needed`)}`],
    ],
    [
      'learners',
      learners.length === 0 ? [] : [`, ${learners.length} ${learners.length === 1 ? 'learner' : 'learners'}`],
    ],
    ['end', [' ']],
  ];
}

/** The leader, with its term if a newer one has begun already. */
function leaderParts(view: ScreenView): Line {
  const { leader, term } = view;
  if (leader === 0) return [['none', 'bad']];
  const own = nodeIn(view, leader)?.status?.raft.term ?? term;
  return [[nodeName(leader), 'bold'], own === term ? '' : ` of term ${own}`];
}

/** The time. Whether virtual time runs is shown on the narrowest screen, too. */
function timeFacts({ atMs, time }: ScreenView): readonly Fact[] {
  if (time === undefined)
    return [
      ['live', [['▶ LIVE', 'good'], '  ']],
      ['up', [`up ${duration(atMs)}  `]],
    ];
  const pace = time.speed === Infinity ? 'full speed' : `×${time.speed}`;
  const doing: Part = time.isRunning ? [`▶ ${pace}`, 'good'] : [stillText(time), 'warn'];
  return [
    ['time', [doing, '  ']],
    ['up', [`at ${seconds(atMs)}  `]],
  ];
}

function stillText({ isPast, repeated }: TimeView): string {
  if (repeated === undefined) return isPast ? 'LOOKING BACK' : 'TIME STOPPED';
  return `${isPast ? 'GOING BACK' : 'REPLAY'} ${Math.floor(100 * repeated)} %`;
}

function votersUp(view: ScreenView): number {
  const voting = new Set(['voter', 'joining', 'leaving']);
  return view.nodes.filter(({ standing, state }) => voting.has(standing) && state === 'running').length;
}

/** `n1 n2 n4 ──yes──▶ n5`: the next to arrive first, in lines of `cells`. */
export function messageLines(messages: readonly MessageGroup[], cells: number): readonly Line[] {
  const arrows = messages.map(({ from, what, to }) => `${namesOf(from)} ──${what}──▶ ${namesOf(to)}`);
  return packed(arrows, cells - 1, '   ').map((line) => [' ', ...line]);
}

const TIME_KEYS: Line = [
  ['Space runs and stops time', 'dim'],
  ['> next event', 'dim'],
  ['. one turn', 'dim'],
  ['< , back', 'dim'],
  ['[ ] speed', 'dim'],
];

/** The keys for time while it is stopped; the addresses for clients while it runs. */
function outside({ time, nodes }: ScreenView, cells: number): Line {
  if (time?.isRunning === false) return packed(TIME_KEYS, cells - 1, '   ')[0] ?? [];
  const open = nodes.filter((node) => node.client !== '');
  const [first] = open;
  if (first === undefined) return [['no client ports: clients connect from within this process only', 'dim']];
  const all = open.map(({ id, client }): Part => [`n${id} ${client}`, 'dim']);
  const [line = [], ...others] = packed([['clients connect to ', 'dim'], ...all], cells, '   ');
  if (others.length === 0) return line;
  // If the line is too long, all but the first are ports only.
  const host = first.client.slice(0, first.client.lastIndexOf(':') + 1);
  const short = open.map(({ id, client }): Part => [
    `n${id} ${id === first.id ? client : client.replace(host, ':')}`,
    'dim',
  ]);
  return packed([['clients:', 'dim'], ...short], cells, '  ')[0] ?? [];
}
