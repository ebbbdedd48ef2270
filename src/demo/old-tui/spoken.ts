/** The demo in sentences, for screen readers: changes as they happen, and the present state on request. Pure. */
import { eventText } from '../../cluster/view.ts';
import type { NodeState, NodeView } from '../../cluster/view.ts';
import { COMMANDS } from '../../sim/script/commands.ts';
import { eventsSoFar } from './events.ts';
import type { ClientResult, ScreenEvent, ScreenView } from './model.ts';
import { majoritiesOf, majorityRuns, marksOf, namesOf, roleOf, seconds, subjectOf } from './panels/format.ts';
import { lessonSentences } from './spoken-lesson.ts';
import type { State } from './state.ts';

/** New events that are read out at once. The command `events` lists more. */
const EVENTS_AT_ONCE = 5;
const EVENTS_ON_REQUEST = 10;
const TOUR_ENDS =
  'The tour is over: "run" and "stop" control time, "help" lists all commands, "tour" leads back.';
const LIVES: Readonly<Record<NodeState, string>> = {
  starting: 'starts',
  running: 'runs',
  frozen: 'is frozen',
  crashed: 'has crashed',
  stopped: 'has stopped',
};

/** What has happened between two states, in sentences. In real time changes of the state, in virtual time every event. */
export function newsOf(before: State, after: State): readonly string[] {
  const lesson = lessonNews(before, after);
  // Events before a position begins are no news.
  if (after.lesson?.lesson.isGuided === true || after.coming !== undefined) return lesson;
  if (before.lesson?.lesson.isGuided === true && after.view !== undefined)
    return [TOUR_ENDS, ...summaryOf(after.view), ...lesson];
  const answers = after.results.filter(
    (result) => result.verdict !== 'waiting' && !before.results.some((each) => isSameAnswer(each, result)),
  );
  const { toast, view, sharedRun } = after;
  const asked = after.results.filter(({ id }) => !before.results.some((each) => each.id === id));
  const waiting = view?.time?.isRunning === false ? asked.filter(({ verdict }) => verdict === 'waiting') : [];
  // A failed change is among the answers already.
  const isNew = toast !== undefined && toast !== before.toast;
  const isTold = answers.some(({ request }) => toast?.text.startsWith(request) === true);
  return [
    ...lesson,
    ...(isNew && !isTold ? [sentence(typed(toast.text))] : []),
    ...waiting.map(({ request }) => `${request}: no answer yet, since time is stopped: type run.`),
    ...answers.map(answerSentence),
    ...(sharedRun === before.sharedRun ? [] : ['This command plays the run again up to here:', sharedRun]),
    ...(view === undefined || !after.isReady
      ? []
      : !before.isReady || before.view === undefined
        ? ['The cluster is ready.', ...summaryOf(view)]
        : view.time === undefined
          ? changesOf(before.view, view)
          : freshEvents(before, after)),
  ];
}

/** The sentences of a lesson that were not read out before. */
function lessonNews(before: State, after: State): readonly string[] {
  const sentences = lessonSentences(after);
  const heard = lessonSentences(before);
  if (sentences.join() === heard.join()) return [];
  // In a level most of the text stays the same after each act.
  return after.lesson?.lesson.isGuided === true
    ? sentences
    : sentences.filter((each) => !heard.includes(each));
}

/** The present state: of the cluster, then of each node. */
export function statusSentences({ view }: Pick<State, 'view'>): readonly string[] {
  if (view === undefined) return ['The cluster is still starting.'];
  return [...summaryOf(view), ...view.nodes.map(nodeSentence), ...messageSentences(view)];
}

/** The messages in flight, grouped by kind. */
export function messageSentences({ time }: Pick<ScreenView, 'time'>): readonly string[] {
  return (time?.messageGroups ?? []).map(
    ({ from, what, to }) => `In flight from ${namesOf(from)} to ${namesOf(to)}: ${sentence(what)}`,
  );
}

/** The newest events, the oldest of them first. */
export function storyOf(state: Pick<State, 'events' | 'view'>): readonly string[] {
  const events = eventsSoFar(state)
    .filter(({ level }) => level <= 1)
    .slice(-EVENTS_ON_REQUEST);
  if (events.length === 0) return ['Nothing has happened yet.'];
  return events.map((event) => `At ${seconds(event.atMs)} seconds, ${eventSentence(event)}`);
}

/** Every command that can be typed, with its effect. */
export function commandsOf(): readonly string[] {
  return [
    'status: the present state.',
    'events: the last events.',
    'quit: end the demo.',
    ...COMMANDS.map(({ form, does }) => `${form}: ${does}.`),
  ];
}

/** Replaces keys in a sentence by the commands to type. */
function typed(text: string): string {
  return text
    .replace(/^(n\d+)(.*): \S (restart|thaw|crash|rejoin)e?s it$/, '$1$2: type $3 $1')
    .replace(/: h heals every link$/, ': type heal')
    .replace(/: press \. to step one turn$/, ': type step');
}

function isSameAnswer(a: ClientResult, b: ClientResult): boolean {
  return a.id === b.id && a.verdict === b.verdict;
}

function answerSentence({ request, verdict, answer }: ClientResult): string {
  return sentence(verdict === 'ok' ? `${request}: ${answer}` : `${request}: ${verdict}. ${answer}`);
}

function summaryOf(view: ScreenView): readonly string[] {
  const majority = majoritiesOf(view.nodes)
    .map(({ upCount, voterCount, needed }) => `${upCount} of ${voterCount} voters run, ${needed} are needed`)
    .join('; ');
  return [
    `Time ${view.time?.isRunning === false ? 'is stopped' : 'runs'} at ${seconds(view.atMs)} seconds.`,
    leaderSentence(view),
    `${majority}.`,
  ];
}

/** The leader and its term. */
export function leaderSentence({ leader, term }: Pick<ScreenView, 'leader' | 'term'>): string {
  return leader === 0 ? 'No node leads.' : `n${leader} leads term ${term}.`;
}

/** {@link nodeText}, and the time until the node's election timeout. */
export function nodeSentence(node: NodeView): string {
  const { state, standing, status } = node;
  const isWaiting = state === 'running' && standing === 'voter' && status?.raft.role === 'follower';
  const soon = isWaiting ? `, asks for votes in ${Math.round(status.local.timerMs)} milliseconds` : '';
  return `${nodeText(node)}${soon}.`;
}

/** The role, term and log of a node: all that changes only with an event. */
export function nodeText(node: NodeView): string {
  const { status, id } = node;
  const role = roleOf(node)[0].slice(2).toLowerCase();
  if (status === undefined) return `n${id}: ${role}`;
  const { term, last, commit, votes } = status.raft;
  const faults = marksOf(node, undefined).map(([mark]) =>
    mark === 'lease' ? '' : `, ${mark.toLowerCase()}`,
  );
  const isAsking = status.raft.role === 'candidate' || status.raft.role === 'preCandidate';
  const asks = node.state === 'running' && isAsking ? `, has the votes of ${namesOf(votes)}` : '';
  return `n${id}: ${role}${faults.join('')}, term ${term}${asks}, log up to ${last.index}, committed up to ${commit}`;
}

function changesOf(before: ScreenView, after: ScreenView): readonly string[] {
  const known = new Map(before.nodes.map((node) => [node.id, node]));
  const lines: string[] = [];
  for (const node of after.nodes) {
    const old = known.get(node.id);
    if (old === undefined) lines.push(`n${node.id} is new.`);
    else if (old.state !== node.state) lines.push(`n${node.id} ${LIVES[node.state]}.`);
    known.delete(node.id);
  }
  for (const id of known.keys()) lines.push(`n${id} is gone.`);
  if (before.leader !== after.leader) lines.push(leaderSentence(after));
  const hasMajority = majorityRuns(after.nodes);
  if (majorityRuns(before.nodes) !== hasMajority)
    lines.push(hasMajority ? 'A majority runs again.' : 'No majority runs: nothing can be written.');
  const areWhole = after.links.length === 0;
  if ((before.links.length === 0) !== areWhole)
    lines.push(areWhole ? 'All links are up.' : 'Some links are cut or disturbed.');
  return lines;
}

function freshEvents(before: State, after: State): readonly string[] {
  const fresh = after.events.filter(
    ({ seq, level, node }) => seq >= before.nextSeq && level <= 1 && node > 0,
  );
  const missing = fresh.length - EVENTS_AT_ONCE;
  const sentences = fresh.slice(-EVENTS_AT_ONCE).map(eventSentence);
  return missing > 0 ? [`${missing} events before these: "events" lists more.`, ...sentences] : sentences;
}

/** Screen readers read arrows as signs, or skip them. */
function eventSentence(event: ScreenEvent): string {
  const text = eventText(event)
    .replace(/(\S+) ⇒ (\S+)/, 'goes from $1 to $2')
    .replaceAll(' → ', ' to ');
  return sentence(`${subjectOf(event)} ${text}`.replace(/^- /, ''));
}

function sentence(text: string): string {
  return /[.?!]$/.test(text) ? text : `${text}.`;
}
