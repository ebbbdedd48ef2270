/**
 * Replication to witnesses: they get the log without its commands, and a position instead of a snapshot. They get an entry only
 * after the copies (the other voters that keep data) have acknowledged it, except copies that lag.
 *
 * This order serves availability, not safety. A witness votes only for candidates whose log is as long as its own. If only the
 * witness had the leader's last entry, only the leader could be elected. Losing the leader would then make the cluster
 * unavailable, although a copy and the witness are a majority. If the copies get each entry first, one of them can be elected. A
 * copy counts as lagging only when it is an election timeout behind, so one slow write or one resent message does no harm. A new
 * leader has no acknowledgements yet: it waits an election timeout for a copy that answers, and two heartbeats for one that does
 * not. An entry that only a witness has, because the leader's disk was slower or the leader was being removed, would block every
 * election.
 */
import type { Core } from './core.ts';
import { ENTRY_HEADER_BYTES, type Entry, type LogIndex, type NodeId, stubsOf } from './entry.ts';
import type { Round } from './messages.ts';
import type { Progress } from './progress.ts';

/** A copy that has answered none of so many heartbeats counts as down. */
const MISSED_HEARTBEATS = 2;

export class LeaderWitnesses {
  readonly #core: Core;
  readonly #progress: ReadonlyMap<NodeId, Progress>;
  /** The end of the log at each heartbeat of the last election timeout, oldest first. */
  readonly #ends: LogIndex[];
  /** The end of the log before those: a copy that has not acknowledged it lags. At first none does. */
  #overdueIndex: LogIndex = 0;

  /** @param progress kept by the leader */
  constructor(core: Core, progress: ReadonlyMap<NodeId, Progress>) {
    this.#core = core;
    this.#progress = progress;
    this.#ends = [core.log.last.index];
  }

  /** The witnesses, including those whose removal is not committed yet. */
  get ids(): readonly NodeId[] {
    const { log } = this.#core;
    const { witnesses } = log.config;
    return log.configIndex > log.commit ? [...witnesses, ...log.configAt(log.commit).witnesses] : witnesses;
  }

  /** A heartbeat is due. */
  heartbeat(): void {
    const { log, config } = this.#core;
    this.#ends.push(log.last.index);
    if (this.#ends.length > config.electionMs / config.heartbeatMs)
      this.#overdueIndex = Math.max(1, this.#ends.shift() ?? 0);
  }

  /** The last entry that may be sent to the witnesses now. @param witnesses the value of {@link ids} */
  endFor(witnesses: readonly NodeId[]): LogIndex {
    const { log, rules, id } = this.#core;
    const { voters, outgoing } = log.config;
    const isLate = this.#ends.length > MISSED_HEARTBEATS;
    const held = (ids: readonly NodeId[]): readonly LogIndex[] =>
      ids
        .filter((voter) => voter !== id && !witnesses.includes(voter))
        .map((voter) => this.#progress.get(voter))
        .filter((progress) => !isLate || (progress?.heardMs ?? -Infinity) > -Infinity)
        .map((progress) => progress?.match ?? 0);
    const staying = held(voters);
    const own = voters.includes(id) ? [log.durable] : [];
    const copies = [...staying, ...held(outgoing)];
    return rules.witnessEnd({
      last: log.last.index,
      overdue: this.#overdueIndex,
      copies,
      staying: [...staying, ...own],
    });
  }

  /** The entries from `from` to `end` as a witness gets them: at most `bytesMax` bytes, but always the first entry. */
  entries(from: LogIndex, end: LogIndex, bytesMax: number): readonly Entry[] {
    const { log } = this.#core;
    const countMax = Math.max(1, Math.floor(bytesMax / ENTRY_HEADER_BYTES));
    return stubsOf(log.slice(from, Math.min(end, from + countMax - 1), Infinity), bytesMax);
  }

  /** Sends a witness the position at which the log begins; repeated like a probe until it answers. */
  rebase(progress: Progress, round: Round): void {
    const { log, nowMs } = this.#core;
    const { base: position } = log;
    if (progress.mode !== 'probe') progress.probeFrom(progress.next, nowMs);
    if (progress.unanswered === 0) {
      const why = `entry ${progress.next} is compacted, and a witness needs no more than where the log begins`;
      this.#core.event({ kind: 'snapshot', peer: progress.id, index: position.index, why });
    }
    progress.paused = true;
    progress.unanswered += 1;
    this.#core.send(progress.id, { kind: 'rebase', position, config: log.configAt(position.index), round });
  }
}
