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

/** Returns the ballots of the last two terms, if one of them has several candidates and no leader has ended the contest. */
export function findSplitVote(trace: Trace, frameIndex: number): readonly Ballot[] {
  const newest = Math.max(...(trace[frameIndex]?.servers ?? []).map(({ currentTerm }) => currentTerm));
  const ballots = new Map<string, Ballot>();
  let oldest = Math.max(1, newest - 1);
  for (let i = frameIndex; i >= 0; i--) {
    const servers = trace[i]?.servers.filter(({ currentTerm }) => currentTerm >= oldest) ?? [];
    if (servers.length === 0) break;
    for (const { id, role, currentTerm: term, votedFor: candidate } of servers) {
      if (role === 'leader') oldest = Math.max(oldest, term + 1);
      if (candidate === undefined) continue;
      const ballot = ballots.get(`${term}/${candidate}`) ?? { term, candidate, voters: new Set([candidate]) };
      ballot.voters.add(id);
      ballots.set(`${term}/${candidate}`, ballot);
    }
  }
  const open = [...ballots.values()]
    .filter(({ term }) => term >= oldest)
    .toSorted((a, b) => a.term - b.term || a.candidate - b.candidate);
  return open.some(({ term }, i) => term === open[i - 1]?.term) ? open : [];
}

/** Draws one row of seats for each candidate, and a line after the seat that makes a majority. */
export function Votes(props: { ballots: readonly Ballot[]; servers: readonly ServerState[] }): ReactNode {
  const { ballots, servers } = props;
  const seats = servers.filter(({ membership }) => membership !== 'learner' && membership !== 'none');
  const majority = Math.floor(seats.length / 2) + 1;
  // Joint consensus needs two majorities (§6), which one line cannot show.
  if (seats.some(({ membership }) => membership !== 'voter')) return undefined;
  return (
    <>
      <h2>
        Votes <small>{`who has voted for each candidate · majority: ${majority} of ${seats.length}`}</small>
      </h2>
      <table className="votes" aria-label="Votes per term and candidate">
        <tbody>
          {ballots.map(({ term, candidate, voters }, row) => (
            <tr key={`${term}/${candidate}`} style={createTermStyle(term)}>
              <td>{term !== ballots[row - 1]?.term && <Term term={term} />}</td>
              <th scope="row">{`n${candidate}`}</th>
              {seats.map((_, seat) => (
                <td key={seat} className={seat === majority - 1 ? 'majority' : undefined}>
                  <div>{seat < voters.size && `n${[...voters][seat]}`}</div>
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </>
  );
}
