// A pure reducer over a frozen state, after the pseudocode of Kleppmann's lecture notes: lengths instead of indexes, a vote
// that is undefined when there is none, and a timer with a new name for each timeout, so that no timer is ever cleared.

import type { Entry, Io } from './types.ts';

const INITIAL = {
  role: 'follower',
  term: 0,
  vote: undefined as number | undefined,
  log: [] as Entry[],
  commitLength: 0,
  votesReceived: [] as number[],
  sentLength: {} as Record<number, number>,
  ackedLength: {} as Record<number, number>,
  generation: 0,
  outbox: [] as [number, any][],
};
type State = typeof INITIAL;

const lastTerm = (log: Entry[]) => (log.length > 0 ? log[log.length - 1].term : 0);
const isQuorum = (io: Io, count: number) => count >= Math.ceil((io.peers.length + 2) / 2);
const rearm = (s: State): State => ({ ...s, generation: s.generation + 1 });
const post = (s: State, to: number, message: object): State => ({
  ...s,
  outbox: [...s.outbox, [to, { ...message, term: s.term }]],
});

function replicateLog(s: State, follower: number): State {
  const prefixLength = s.sentLength[follower];
  const prefixTerm = lastTerm(s.log.slice(0, prefixLength));
  const suffix = s.log.slice(prefixLength);
  return post(s, follower, {
    type: 'log_request',
    prefixLength,
    prefixTerm,
    suffix,
    leaderCommit: s.commitLength,
  });
}

function timeOut(s: State, io: Io): State {
  if (s.role === 'leader') return io.peers.reduce(replicateLog, rearm(s));
  const candidate = rearm({ ...s, role: 'candidate', term: s.term + 1, vote: io.id, votesReceived: [io.id] });
  const request = { type: 'vote_request', logLength: s.log.length, logTerm: lastTerm(s.log) };
  return io.peers.reduce((next, peer) => post(next, peer, request), candidate);
}

const HANDLERS: Record<string, (s: State, from: number, m: any, io: Io) => State> = {
  vote_request(s, from, m) {
    const isLogOk = m.logTerm > lastTerm(s.log) || (m.logTerm === lastTerm(s.log) && m.logLength >= s.log.length);
    const granted = m.term === s.term && isLogOk && [undefined, from].includes(s.vote);
    return post(granted ? rearm({ ...s, vote: from }) : s, from, { type: 'vote_response', granted });
  },

  vote_response(s, from, m, io) {
    if (s.role !== 'candidate' || m.term !== s.term || !m.granted) return s;
    const votesReceived = [...new Set([...s.votesReceived, from])];
    if (!isQuorum(io, votesReceived.length)) return { ...s, votesReceived };
    const fill = (length: number) => Object.fromEntries(io.peers.map((peer) => [peer, length]));
    return timeOut({ ...s, role: 'leader', sentLength: fill(s.log.length), ackedLength: fill(0) }, io);
  },

  log_request(s, from, m) {
    if (m.term === s.term) s = rearm({ ...s, role: 'follower' });
    const isLogOk = s.log.length >= m.prefixLength && lastTerm(s.log.slice(0, m.prefixLength)) === m.prefixTerm;
    if (m.term !== s.term || !isLogOk) return post(s, from, { type: 'log_response', ack: 0, success: false });
    const ack = m.prefixLength + m.suffix.length;
    const isKnown = m.suffix.every((entry: Entry, i: number) => s.log[m.prefixLength + i]?.term === entry.term);
    const log = isKnown ? s.log : [...s.log.slice(0, m.prefixLength), ...m.suffix];
    const commitLength = Math.max(s.commitLength, m.leaderCommit);
    return post({ ...s, log, commitLength }, from, { type: 'log_response', ack, success: true });
  },

  log_response(s, from, m, io) {
    if (m.term !== s.term || s.role !== 'leader') return s;
    if (!m.success || m.ack < s.ackedLength[from]) {
      if (s.sentLength[from] === 0) return s;
      return replicateLog({ ...s, sentLength: { ...s.sentLength, [from]: s.sentLength[from] - 1 } }, from);
    }
    const ackedLength = { ...s.ackedLength, [from]: m.ack };
    const acks = 1 + io.peers.filter((peer) => ackedLength[peer] >= m.ack).length;
    const isReady = m.ack > s.commitLength && isQuorum(io, acks) && s.log[m.ack - 1].term === s.term;
    const commitLength = isReady ? m.ack : s.commitLength;
    return { ...s, ackedLength, commitLength, sentLength: { ...s.sentLength, [from]: m.ack } };
  },
};

export default class Raft {
  private state = INITIAL;

  constructor(
    private io: Io,
    saved?: object,
  ) {
    this.dispatch(rearm({ ...INITIAL, ...saved }));
  }

  get role() {
    return this.state.role;
  }

  get currentTerm() {
    return this.state.term;
  }

  get votedFor() {
    return this.state.vote;
  }

  get log() {
    return this.state.log;
  }

  get commitIndex() {
    return this.state.commitLength;
  }

  onTimer = (name: string) => {
    if (name === `timeout ${this.state.generation}`) this.dispatch(timeOut(this.state, this.io));
  };

  onCommand = (command: string) => {
    const log = [...this.state.log, { term: this.state.term, command }];
    this.dispatch(this.io.peers.reduce(replicateLog, { ...this.state, log }));
  };

  onMessage = (from: number, m: any) => {
    let s = this.state;
    if (m.term > s.term)
      s = { ...(s.role === 'leader' ? rearm(s) : s), role: 'follower', term: m.term, vote: undefined };
    this.dispatch(HANDLERS[m.type](s, from, m, this.io));
  };

  /** Performs the side effects that lead from the current state to the next one. */
  private dispatch(next: State) {
    const { io, state } = this;
    const { term, vote, log, generation } = next;
    this.state = Object.freeze({ ...next, outbox: [] });
    if (term !== state.term || vote !== state.vote || log !== state.log) io.persist({ term, vote, log });
    if (generation !== state.generation) {
      io.setTimer(`timeout ${generation}`, next.role === 'leader' ? 75 : 250 * (1 + io.random()));
    }
    next.outbox.forEach(([to, message]) => io.send(to, message));
    log.slice(state.commitLength, next.commitLength).forEach(({ command }) => io.apply(command));
  }
}
