/** The votes of an election in which several candidates compete (§5.2). */
import type { ReactNode } from 'react';
import type { ServerState, Trace } from '../../sim/time-travel/trace.ts';
import { Term, createTermStyle } from './glyphs.tsx';

/** The servers that have voted for one candidate in one term. Their replies may still be on the way. */
export interface Tally {
  readonly term: number;
  readonly candidate: number;
  readonly voters: Set<number>;
}

/**
 * Returns the tallies of the last two terms if the vote is split, which means that one of those terms has several candidates.
 * Otherwise it returns an empty list. A term is ignored if it or a later term has elected a leader.
 */
export function findSplitVote(trace: Trace, frameIndex: number): readonly Tally[] {
  const newestTerm = Math.max(...(trace[frameIndex]?.servers ?? []).map(({ currentTerm }) => currentTerm));
  const tallies = new Map<string, Tally>();
  let oldestTerm = Math.max(1, newestTerm - 1);
  for (let i = frameIndex; i >= 0; i--) {
    const servers = trace[i]?.servers.filter(({ currentTerm }) => currentTerm >= oldestTerm) ?? [];
    if (servers.length === 0) break;
    for (const { id, role, currentTerm: term, votedFor: candidate } of servers) {
      if (role === 'leader') oldestTerm = Math.max(oldestTerm, term + 1);
      if (candidate === undefined) continue;
      const tally = tallies.get(`${term}/${candidate}`) ?? { term, candidate, voters: new Set([candidate]) };
      tally.voters.add(id);
      tallies.set(`${term}/${candidate}`, tally);
    }
  }
  const undecidedTallies = [...tallies.values()]
    .filter(({ term }) => term >= oldestTerm)
    .toSorted((a, b) => a.term - b.term || a.candidate - b.candidate);
  return undecidedTallies.some(({ term }, i) => term === undecidedTallies[i - 1]?.term) ? undecidedTallies : [];
}

/** A group of voters of which a majority must agree, and those of them that do. */
interface Count {
  /** The name is empty unless there are two groups. */
  readonly name: string;
  readonly voters: readonly number[];
  readonly agreeing: readonly number[];
  readonly majority: number;
}

/**
 * Counts servers as a candidate or a leader does: by its own configuration, without learners, and separately for C-old and C-new
 * during joint consensus (§6).
 */
export function countAgreement(
  servers: readonly ServerState[],
  counterId: number,
  ids: readonly number[],
): readonly Count[] {
  const groups = servers.find(({ id }) => id === counterId)?.voterGroups ?? [servers.map(({ id }) => id)];
  return groups.map((voters, i) => ({
    name: groups.length === 1 ? '' : i === 0 ? 'C-old' : 'C-new',
    voters,
    agreeing: ids.filter((id) => voters.includes(id)),
    majority: Math.floor(voters.length / 2) + 1,
  }));
}

/**
 * Draws a table with one row for each candidate, or two during joint consensus, and one cell for each voter. A vertical line marks
 * how many votes make a majority.
 */
export function Votes(props: { tallies: readonly Tally[]; servers: readonly ServerState[] }): ReactNode {
  const rows = props.tallies.flatMap(({ term, candidate, voters }) =>
    countAgreement(props.servers, candidate, [...voters]).map((count) => ({ term, candidate, count })),
  );
  const majorities = new Set(rows.map(({ count }) => `${count.majority} of ${count.voters.length}`));
  return (
    <>
      <h2>
        Votes <small>{`who has voted for each candidate · majority: ${[...majorities].join(', ')}`}</small>
      </h2>
      <table className="votes" aria-label="Votes per term and candidate">
        <tbody>
          {rows.map(({ term, candidate, count: { name, voters, agreeing, majority } }, row) => (
            <tr key={row} style={createTermStyle(term)}>
              <td>{term !== rows[row - 1]?.term && <Term term={term} />}</td>
              <th scope="row">{`n${candidate} ${name}`.trim()}</th>
              {voters.map((_, column) => (
                <td key={column} className={column === majority - 1 ? 'majority' : undefined}>
                  <div>{column < agreeing.length && `n${agreeing[column]}`}</div>
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </>
  );
}
