/** The votes of an election in which several candidates compete (§5.2). */
import type { ReactNode } from 'react';
import type { ServerState, Trace } from '../../sim/time-travel/trace.ts';
import { Term, createTermStyle } from './glyphs.tsx';

/** The servers that have voted for one candidate in one term. Their replies may still be on the way. */
export interface Ballot {
  readonly term: number;
  readonly candidate: number;
  readonly voters: Set<number>;
}

/**
 * Returns the ballots of the last two terms if one of those terms has several candidates. Terms up to the latest one that elected
 * a leader are ignored. Returns an empty list if there is no split vote.
 */
export function findSplitVote(trace: Trace, frameIndex: number): readonly Ballot[] {
  const newestTerm = Math.max(...(trace[frameIndex]?.servers ?? []).map(({ currentTerm }) => currentTerm));
  const ballots = new Map<string, Ballot>();
  let oldestTerm = Math.max(1, newestTerm - 1);
  for (let i = frameIndex; i >= 0; i--) {
    const servers = trace[i]?.servers.filter(({ currentTerm }) => currentTerm >= oldestTerm) ?? [];
    if (servers.length === 0) break;
    for (const { id, role, currentTerm: term, votedFor: candidate } of servers) {
      if (role === 'leader') oldestTerm = Math.max(oldestTerm, term + 1);
      if (candidate === undefined) continue;
      const ballot = ballots.get(`${term}/${candidate}`) ?? { term, candidate, voters: new Set([candidate]) };
      ballot.voters.add(id);
      ballots.set(`${term}/${candidate}`, ballot);
    }
  }
  const openBallots = [...ballots.values()]
    .filter(({ term }) => term >= oldestTerm)
    .toSorted((a, b) => a.term - b.term || a.candidate - b.candidate);
  return openBallots.some(({ term }, i) => term === openBallots[i - 1]?.term) ? openBallots : [];
}

/** Draws one row for each candidate with one cell for each voting member, and a line after the cell that makes a majority. */
export function Votes(props: { ballots: readonly Ballot[]; servers: readonly ServerState[] }): ReactNode {
  const { ballots, servers } = props;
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
          {ballots.map(({ term, candidate, voters }, row) => (
            <tr key={`${term}/${candidate}`} style={createTermStyle(term)}>
              <td>{term !== ballots[row - 1]?.term && <Term term={term} />}</td>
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
