/** The votes of an election in which several candidates compete (§5.2). */

import type { ReactNode } from 'react';
import type { ServerState, Trace } from '../../../sim/trace/trace.ts';
import { Term, createTermStyle } from '../common/glyphs.tsx';
import { wrapText } from '../common/prose.tsx';

/** The servers that have voted for one candidate in one term. Their replies may still be on the way. */
interface Tally {
  readonly term: number;
  readonly candidate: number;
  readonly voters: Set<number>;
}

/**
 * Returns the tallies of the last two terms if the vote is split, which means that one of those terms has several
 * candidates. Otherwise it returns an empty list. A term is ignored if it or a later term has elected a leader.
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
 * Returns the groups of voters in which a server needs a majority, by name. Only those of joint consensus (§6) have a
 * name.
 */
export function listVoterGroups(servers: readonly ServerState[], id: number): [string, readonly number[]][] {
  const groups = servers.find((each) => each.id === id)?.voterGroups ?? [servers.map((each) => each.id)];
  if (groups.length === 1) return groups.map((members) => ['', members]);
  return groups.map((members, i) => [i === 0 ? 'C-old' : 'C-new', members]);
}

/**
 * Draws a table with one row for each candidate, or two during joint consensus, and one cell for each voter. A vertical
 * line marks how many votes make a majority.
 */
export function Votes(props: { tallies: readonly Tally[]; servers: readonly ServerState[] }): ReactNode {
  const rows = props.tallies.flatMap(({ term, candidate, voters }) =>
    listVoterGroups(props.servers, candidate).map(([name, members]) => {
      const votes = [...voters].filter((id) => members.includes(id));
      return { term, candidate, name, members, votes, majority: Math.floor(members.length / 2) + 1 };
    }),
  );
  const majorities = new Set(rows.map(({ majority, members }) => `${majority} of ${members.length}`));

  return (
    <>
      <h2>
        Votes <small>{wrapText(`cast, but perhaps not received · majority: ${[...majorities].join(', ')}`)}</small>
      </h2>
      <table className="votes" aria-label="Votes per term and candidate" translate="no">
        <tbody>
          {rows.map(({ term, candidate, name, members, votes, majority }, row) => (
            <tr key={row} style={createTermStyle(term)}>
              <td>{term !== rows[row - 1]?.term && <Term term={term} />}</td>
              <th scope="row">{`n${candidate} ${name}`.trim()}</th>
              {members.map((_, column) => (
                <td key={column} className={column === majority - 1 ? 'majority' : undefined}>
                  <div>{column < votes.length && `n${votes[column]}`}</div>
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </>
  );
}
