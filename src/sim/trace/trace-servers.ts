/** Reads the state of each server of a traced run. A state or log that has not changed keeps its object identity. */

import type { NodeInspector } from '../../node/inspector.ts';
import { type Config, listMembers, getMemberRole } from '../../raft/membership.ts';
import { RULES } from '../../raft/rules.ts';
import type { InProcessHost } from '../engine/in-process-host.ts';
import type { ScheduledNode } from '../engine/scheduled-node.ts';
import type { Scheduler } from '../engine/scheduler.ts';
import { isSameEntry } from './safety.ts';
import { describeEntry, omitOldConfiguration } from './trace-messages.ts';
import type { LogEntry, Message, ServerState } from './trace.ts';

interface CachedState {
  readonly state: ServerState;
  /** The state is read again only if one of these values has changed. */
  readonly dependencies: readonly unknown[];
  /**
   * The node's report from which the state was read. Unlike `state`, it gives the election deadline on the node's own
   * clock.
   */
  readonly lastObservation: ScheduledNode['observation'];
}

const STATE_MACHINE_KEYS_MAX = 8;
const EMPTY_RAFT_STATE = {
  role: 'follower',
  currentTerm: 0,
  votedFor: undefined,
  votes: [],
  snapshot: undefined,
  commitIndex: 0,
  lastApplied: 0,
  progress: [],
} as const;

export class ServerTracer {
  readonly #scheduler: Scheduler;
  readonly #host: InProcessHost;
  /** The minimum election timeout. */
  readonly #electionMs: number;
  readonly #hasJointConsensus: boolean;
  readonly #cachedStates: Map<number, CachedState> = new Map();
  /** When each follower last heard from its current leader, measured on the follower's clock. */
  readonly #leaderContactMs: Map<number, number> = new Map();

  constructor(scheduler: Scheduler, host: InProcessHost, electionMs: number, hasJointConsensus: boolean) {
    this.#scheduler = scheduler;
    this.#host = host;
    this.#electionMs = electionMs;
    this.#hasJointConsensus = hasJointConsensus;
  }

  /** Must be called after every turn, because an observation contains only the log changes of that turn. */
  readStates(received: readonly Message[]): readonly ServerState[] {
    const { nodes, config, nowMs } = this.#scheduler;
    return nodes.map((node) => {
      const { id, observation, clock, syncMs, pausedUntilMs } = node;
      const statusIfUp = pausedUntilMs > nowMs ? 'frozen' : 'running';
      const status = observation === undefined ? 'crashed' : statusIfUp;
      const membership = findMembership(config ?? node.config, id);

      const dependencies = [observation ?? this.#host.node(id).fs, status, membership, clock.rate, syncMs];
      const cached = this.#cachedStates.get(id);
      if (cached?.dependencies.every((dependency, i) => dependency === dependencies[i]) === true) return cached.state;

      const raftState = this.#readRaftState(node, cached, received);
      const newState = {
        id,
        status,
        membership,
        faults: listFaults(node),
        stateMachine: this.#host.node(id).peekKeyValues(STATE_MACHINE_KEYS_MAX),
        ...raftState,
        ...(node.wasWiped && { isWiped: raftState.currentTerm === 0 }),
      } as const;
      const state = reuseUnchanged(cached?.state, this.#hasJointConsensus ? newState : keepNewConfiguration(newState));
      this.#cachedStates.set(id, { state, dependencies, lastObservation: observation });
      return state;
    });
  }

  #readRaftState(
    { id, observation, clock, wasWiped }: ScheduledNode,
    cached: CachedState | undefined,
    received: readonly Message[],
  ): Omit<ServerState, 'id' | 'status' | 'membership' | 'faults'> {
    const { nowMs } = this.#scheduler;
    const simNode = this.#host.node(id);
    const previousState = cached?.state;
    if (observation === undefined || simNode.node === undefined) {
      // The node is down, so its state is recovered from a copy of its disk.
      const recoveredNode = simNode.recoverCopy();
      if (recoveredNode === undefined) {
        return { ...EMPTY_RAFT_STATE, log: previousState?.log ?? [], electionTimer: undefined };
      }
      const log = recoveredNode.inspector.getLogTail(Infinity).map(describeEntry);
      return {
        ...convertRaftState(recoveredNode.inspector.getInvariantState()),
        lastApplied: 0,
        log,
        electionTimer: undefined,
      };
    }

    const { role, term, deadlineMs, config, last } = observation.raft;
    const isVoter = config.voters.includes(id) || config.outgoing.includes(id);
    const isSameTimer = cached?.lastObservation?.raft.deadlineMs === deadlineMs;
    const startMs = (isSameTimer ? previousState?.electionTimer?.startMs : undefined) ?? nowMs;
    const exclusion = wasWiped ? simNode.node.inspector.exclusion : undefined;
    const hasTimer = role !== 'leader' && isVoter && exclusion === undefined && Number.isFinite(deadlineMs);

    const hasHeardFromLeader = received.some(
      (message) => message.to === id && message.term === term && isFromLeader(message),
    );
    if (previousState?.currentTerm !== term || previousState.status === 'crashed' || role !== 'follower') {
      this.#leaderContactMs.delete(id);
    }
    if (hasHeardFromLeader && role === 'follower') this.#leaderContactMs.set(id, clock.read(nowMs));
    const leaderContactMs = this.#leaderContactMs.get(id);

    const changedEntries =
      observation === cached?.lastObservation
        ? []
        : simNode.node.inspector.getLogTail(observation.appendedEntries.length).map(describeEntry);
    return {
      ...convertRaftState(observation),
      log: updateLog(previousState?.log ?? [], observation.base.index, last.index, changedEntries),
      electionTimer: hasTimer ? { startMs, deadlineMs: clock.toTrueTime(deadlineMs) } : undefined,
      trustsLeaderUntilMs:
        leaderContactMs === undefined ? undefined : clock.toTrueTime(leaderContactMs + this.#electionMs),
      lostLog: observation.lostLog,
      exclusion,
    };
  }
}

function keepNewConfiguration(server: ServerState): ServerState {
  return { ...server, voterGroups: server.voterGroups?.slice(-1) ?? [], log: server.log.map(omitOldConfiguration) };
}

function convertRaftState({
  raft,
  base,
}: ReturnType<NodeInspector['getInvariantState']>): Pick<ServerState, keyof typeof EMPTY_RAFT_STATE | 'voterGroups'> {
  return {
    role: raft.role,
    voterGroups: RULES.quorums(raft.config),
    currentTerm: raft.term,
    votedFor: raft.vote === 0 ? undefined : raft.vote,
    votes: raft.votes,
    snapshot: base.index === 0 ? undefined : { lastIncludedIndex: base.index, lastIncludedTerm: base.term },
    commitIndex: raft.commit,
    lastApplied: raft.applied,
    progress: raft.peers.map(({ id, next, match }) => ({ id, nextIndex: next, matchIndex: match })),
  };
}

/**
 * Returns the entries of `log` after `baseIndex` and up to `lastIndex`, with `changedEntries` replacing the tail of
 * that range.
 */
function updateLog(
  log: readonly LogEntry[],
  baseIndex: number,
  lastIndex: number,
  changedEntries: readonly LogEntry[],
): readonly LogEntry[] {
  const hasSameBounds = log.length === lastIndex - baseIndex && (log.at(-1)?.index ?? lastIndex) === lastIndex;
  if (changedEntries.length === 0 && hasSameBounds) {
    return log;
  }
  return [
    ...log.filter(({ index }) => index > baseIndex && index <= lastIndex - changedEntries.length),
    ...changedEntries,
  ];
}

/**
 * Returns `previous` if the new state equals it. If only the logs are equal, returns the new state with the previous
 * log object.
 */
function reuseUnchanged(previous: ServerState | undefined, state: ServerState): ServerState {
  if (previous === undefined) return state;
  const isSameLog =
    previous.log === state.log ||
    (previous.log.length === state.log.length &&
      previous.log.every((entry, i) => entry.index === state.log[i]?.index && isSameEntry(entry, state.log[i])));
  if (!isSameLog) return state;
  const isSame = JSON.stringify({ ...previous, log: 0 }) === JSON.stringify({ ...state, log: 0 });
  return isSame ? previous : { ...state, log: previous.log };
}

function findMembership(config: Config | undefined, id: number): ServerState['membership'] {
  if (config === undefined || !listMembers(config).includes(id)) return 'none';
  const memberRole = getMemberRole(config, id);
  return memberRole === 'promoting' ? 'learner' : memberRole;
}

const STORAGE_FAULTS = { full: 'full disk', exhausted: 'full disk', failed: 'failed disk', conflict: 'conflict' };

function listFaults({ observation, syncMs, clock }: ScheduledNode): readonly string[] {
  const storage = observation?.storage ?? 'ok';
  return [
    ...(storage === 'ok' ? [] : [STORAGE_FAULTS[storage]]),
    ...(syncMs > 0 ? ['slow disk'] : []),
    ...(clock.rate === 1 ? [] : [clock.rate > 1 ? 'fast clock' : 'slow clock']),
  ];
}

function isFromLeader({ rpc, kind }: Message): boolean {
  return kind === 'request' && (rpc === 'AppendEntries' || rpc === 'heartbeat' || rpc === 'InstallSnapshot');
}
