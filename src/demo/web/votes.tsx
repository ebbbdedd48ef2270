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

/**
 * Draws a table with one row for each candidate and one cell for each voting member. A vertical line marks how many votes make a
 * majority.
 */
export function Votes(props: { tallies: readonly Tally[]; servers: readonly ServerState[] }): ReactNode {
  const { tallies, servers } = props;
  const votingMembers = servers.filter(({ membership }) => membership !== 'learner' && membership !== 'none');
  const majority = Math.floor(votingMembers.length / 2) + 1;
  // Joint consensus needs two majorities (§6), which one line cannot show.
  if (votingMembers.some(({ membership }) => membership !== 'voter')) return undefined;
  return (
    <>
      <h2>
        Votes <small>{`who has voted for each candidate · majority: ${majority} of ${votingMembers.length}`}</small>
      </h2>
      <table className="votes" aria-label="Votes per term and candidate">
        <tbody>
          {tallies.map(({ term, candidate, voters }, row) => (
            <tr key={`${term}/${candidate}`} style={createTermStyle(term)}>
              <td>{term !== tallies[row - 1]?.term && <Term term={term} />}</td>
              <th scope="row">{`n${candidate}`}</th>
              {votingMembers.map((_, column) => (
                <td key={column} className={column === majority - 1 ? 'majority' : undefined}>
                  <div>{column < voters.size && `n${[...voters][column]}`}</div>
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </>
  );
}
