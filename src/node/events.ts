/** The events of a node as sentences, for people and for the simulator. */
import { unreachable } from '../lib/assert.ts';
import type { Event, Role } from '../raft/messages.ts';

/** 0: user actions. 1: roles, terms and crashes. 2: commits and truncations. 3: pre-votes, rejections and dropped messages. */
export type EventLevel = 0 | 1 | 2 | 3;

/** An event in one sentence. Not sanitized. */
export interface NodeEvent {
  /** On the node's monotonic clock. */
  readonly atMs: number;
  readonly level: EventLevel;
  readonly kind: string;
  readonly text: string;
}

/** Where the parts of a node log their events. */
export interface EventSink {
  /** @param text a sentence without its subject, which is the node */
  logEvent(level: EventLevel, kind: string, text: string): void;
}

/** Events kept until they are read; further ones are only counted. */
const EVENTS_MAX = 512;

/** A bounded queue of events: the least important are dropped first, and counted. */
export class EventLog {
  #events: NodeEvent[] = [];
  #lost = 0;

  add(event: NodeEvent): void {
    const isFull = this.#events.length >= EVENTS_MAX;
    if ((isFull && event.level > 1) || this.#events.length >= EVENTS_MAX * 2) this.#lost += 1;
    else this.#events.push(event);
  }

  /** Takes the events since the last call, and the number of those dropped. */
  take(): { readonly events: readonly NodeEvent[]; readonly lost: number } {
    const taken = { events: this.#events, lost: this.#lost };
    this.#events = [];
    this.#lost = 0;
    return taken;
  }
}

/** Roles as the screen names them. */
const ROLE_WORDS: Readonly<Record<Role, string>> = {
  follower: 'follower',
  preCandidate: 'pre-vote',
  candidate: 'candidate',
  leader: 'leader',
};

const LEVELS: Readonly<Record<Event['kind'], EventLevel>> = {
  role: 1,
  term: 1,
  unelected: 1,
  vote: 1,
  commit: 2,
  config: 2,
  transfer: 1,
  quiesce: 2,
  stall: 1,
  loss: 1,
  contradiction: 1,
  whole: 1,
  truncate: 2,
  reject: 3,
  snapshot: 2,
  drop: 3,
};

/**
 * The level of an event of the core.
 * @param isLeader whether it happened on the leader, which reports membership changes for the whole cluster
 */
export function levelOf(event: Event, isLeader: boolean): EventLevel {
  if (event.kind === 'config' && isLeader) return 1;
  // A pre-vote is not binding, and the candidate reports its result.
  return event.kind === 'vote' && event.pre ? 3 : LEVELS[event.kind];
}

/** An event of the core in words. @param isLeader whether it happened on a leader */
export function describeEvent(event: Event, isLeader: boolean): string {
  switch (event.kind) {
    case 'role':
      return `${ROLE_WORDS[event.from]} ⇒ ${ROLE_WORDS[event.to]} in term ${event.term}: ${event.why}`;
    case 'term':
      return `moves to term ${event.term}: ${event.why}`;
    case 'unelected':
      return `${namesOf(event.by)} cannot elect anybody: ${event.why}`;
    case 'vote': {
      const verb = event.granted ? 'grants' : 'refuses';
      const what = event.pre ? 'pre-vote' : 'vote';
      return `${verb} n${event.candidate} its ${what} for term ${event.term}: ${event.why}`;
    }
    case 'commit':
      return `commits up to ${event.index}: ${event.why}`;
    case 'config':
      return `configuration at ${event.index} ${CONFIG_PHASES[event.phase]}: ${event.why}`;
    case 'transfer':
      return `leadership to n${event.to}: ${event.why}`;
    case 'quiesce':
      return `${event.isQuiesced ? 'falls asleep' : 'wakes'}: ${event.why}`;
    case 'stall':
    case 'contradiction':
      return event.why;
    case 'loss': {
      const who = isLeader ? `finds that n${event.node} ` : '';
      return `${who}has lost log entries up to ${event.index} that it had acknowledged: ${event.why}`;
    }
    case 'whole':
      return `votes again: ${event.why}`;
    case 'truncate':
      return `drops its log after ${event.after}: ${event.why}`;
    case 'reject':
      return `rejects entries of n${event.peer}: ${event.why}`;
    case 'snapshot':
      return `snapshot at ${event.index} with n${event.peer}: ${event.why}`;
    case 'drop':
      return `ignores ${event.message.kind} of n${event.message.from}: ${event.why}`;
    default:
      return unreachable(event);
  }
}

/** Without ids it is the node itself, whose vote is not on its disk yet. */
function namesOf(ids: readonly number[]): string {
  return ids.length === 0 ? 'it' : ids.map((id) => `n${id}`).join(' ');
}

const CONFIG_PHASES = {
  appended: 'takes effect',
  committed: 'is committed',
  rolledBack: 'is in effect again',
} as const;
