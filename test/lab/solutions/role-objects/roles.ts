import type Raft from './raft.ts';

export abstract class Role {
  abstract readonly name: string;
  constructor(protected readonly node: Raft) {}
  enter() {}
  leave() {}
  propose(_command: string | null) {}
  timeOut() {
    this.node.become(new Candidate(this.node));
  }
  abstract receive(from: number, type: string, body: any): void;
}

export class Follower extends Role {
  readonly name = 'follower';

  receive(from: number, type: string, body: any) {
    const { node } = this;
    const { entries } = node;
    switch (type) {
      case 'MsgVote': {
        const isBehind = (body.logTerm - entries.lastTerm || body.index - entries.lastIndex) < 0;
        if (isBehind || (node.votedFor ?? from) !== from) return;
        node.setHardState(node.currentTerm, from);
        node.restartElectionTimer();
        return node.send(from, 'MsgVoteResp');
      }
      case 'MsgHeartbeat':
        node.restartElectionTimer();
        node.commitTo(body.commit);
        return node.send(from, 'MsgHeartbeatResp');
      case 'MsgApp': {
        node.restartElectionTimer();
        if (entries.termAt(body.index) !== body.logTerm) {
          return node.send(from, 'MsgAppResp', {
            reject: true,
            index: Math.min(body.index - 1, entries.lastIndex),
          });
        }
        for (const [offset, entry] of body.entries.entries()) entries.put(body.index + 1 + offset, entry);
        node.sync();
        return node.send(from, 'MsgAppResp', { index: body.index + body.entries.length });
      }
    }
  }
}

class Candidate extends Role {
  readonly name = 'candidate';
  #voters: number[] = [];

  enter() {
    const { node } = this;
    node.setHardState(node.currentTerm + 1, node.io.id);
    node.restartElectionTimer();
    for (const peer of node.io.peers) {
      node.send(peer, 'MsgVote', { index: node.entries.lastIndex, logTerm: node.entries.lastTerm });
    }
  }

  receive(from: number, type: string) {
    if (type !== 'MsgVoteResp' || this.#voters.includes(from)) return;
    this.#voters.push(from);
    if (this.#voters.length + 1 >= this.node.quorum) this.node.become(new Leader(this.node));
  }
}

class Leader extends Role {
  readonly name = 'leader';
  #progress = new Map<number, { match: number; probe: number }>();

  enter() {
    const { io, entries } = this.node;
    for (const peer of io.peers) this.#progress.set(peer, { match: 0, probe: entries.lastIndex });
    io.clearTimer('campaign');
    io.setTimer('beat', 60);
    this.propose(null);
  }

  leave() {
    this.node.io.clearTimer('beat');
    this.node.restartElectionTimer();
  }

  timeOut() {
    this.node.io.setTimer('beat', 60);
    for (const [peer, { match }] of this.#progress) {
      this.node.send(peer, 'MsgHeartbeat', { commit: Math.min(match, this.node.commitIndex) });
    }
  }

  propose(command: string | null) {
    const { entries, currentTerm } = this.node;
    entries.put(entries.lastIndex + 1, { term: currentTerm, command });
    this.node.sync();
    for (const peer of this.#progress.keys()) this.#sendAppend(peer);
  }

  receive(from: number, type: string, body: any) {
    const { entries, quorum, currentTerm } = this.node;
    const progress = this.#progress.get(from)!;
    if (type === 'MsgHeartbeatResp' && progress.match < entries.lastIndex) this.#sendAppend(from);
    if (type !== 'MsgAppResp') return;
    if (body.reject) {
      if (body.index >= progress.probe || body.index < progress.match) return;
      progress.probe = body.index;
      return this.#sendAppend(from);
    }
    progress.probe = progress.match = Math.max(progress.match, body.index);
    const matches = Array.from(this.#progress.values(), ({ match }) => match).sort((a, b) => b - a);
    const index = matches[quorum - 2];
    if (entries.termAt(index) === currentTerm) this.node.commitTo(index);
  }

  #sendAppend(peer: number) {
    const { entries } = this.node;
    const index = this.#progress.get(peer)!.probe;
    this.node.send(peer, 'MsgApp', { index, logTerm: entries.termAt(index), entries: entries.after(index) });
  }
}
