/** The two configurations of a membership change, beside the logs: who belongs to each, and who counts at present. */

import type { ReactNode } from 'react';
import type { Frame, ServerState, Trace } from '../../../sim/trace/trace.ts';
import { findLogEnd, hasEntry } from '../../lessons/run-history.ts';
import { Icon } from '../common/glyphs.tsx';

export interface Configuration {
  readonly name: 'C-old' | 'C-new';
  readonly voters: readonly number[];
}

interface CountingProps {
  readonly configurations: readonly Configuration[];
  readonly frame: Frame;
  /** Whether the figure counts votes. Otherwise it counts the copies of the leader's last entry. */
  readonly countsVotes: boolean;
}

/** Returns C-old and C-new, or nothing if no server of the trace ever has a configuration besides the first. */
export function findConfigurations(trace: Trace): readonly Configuration[] {
  const groups = trace.flatMap(({ servers }) => servers.flatMap(({ voterGroups = [] }) => voterGroups));
  const oldVoters = groups.find(({ length }) => length > 0);
  const newVoters = groups.findLast((voters) => voters.length > 0 && voters.join() !== oldVoters?.join());
  if (oldVoters === undefined || newVoters === undefined) return [];
  return [
    { name: 'C-old', voters: oldVoters },
    { name: 'C-new', voters: newVoters },
  ];
}

function listContenders({ servers }: Frame): readonly ServerState[] {
  return servers.filter(({ role, status }) => role !== 'follower' && status === 'running');
}

/** Whether a server has voted for a candidate or leader, or else stores the last entry of that leader. */
function supports(server: ServerState, contender: ServerState, countsVotes: boolean): boolean {
  if (countsVotes) return server.currentTerm === contender.currentTerm && server.votedFor === contender.id;
  const lastEntry = contender.log.at(-1);
  return lastEntry !== undefined && hasEntry(server, lastEntry);
}

function uses({ voterGroups = [] }: ServerState, { voters }: Configuration): boolean {
  return voterGroups.some((group) => group.join() === voters.join());
}

/** Says for each candidate and leader how far it has come in each configuration that it uses. */
export function listTallies({ configurations, frame, countsVotes }: CountingProps): readonly string[] {
  return listContenders(frame).map((contender) => {
    const supporters = frame.servers.filter((server) => supports(server, contender, countsVotes));
    const counts = configurations
      .filter((configuration) => uses(contender, configuration))
      .map(({ name, voters }) => {
        const count = supporters.filter(({ id }) => voters.includes(id)).length;
        return `${count} of ${voters.length} in ${name}`;
      });
    const subject = countsVotes ? `Votes for n${contender.id}` : `Copies of entry ${findLogEnd(contender).index}`;
    return `${subject}: ${counts.join(', ')}`;
  });
}

/** Draws the cells of one row. A voter has a box, which shows its support if that counts in this configuration. */
export function VoterCells(props: CountingProps & { server: ServerState }): ReactNode {
  const { configurations, frame, countsVotes, server } = props;
  const contender = listContenders(frame).find((each) => supports(server, each, countsVotes));
  const mark = countsVotes ? `for n${contender?.id}` : <Icon name="check" />;
  return configurations.map((configuration) => {
    const isCounted = contender !== undefined && uses(contender, configuration);
    return (
      <td key={configuration.name} className="configuration">
        {configuration.voters.includes(server.id) && <div data-counted={isCounted}>{isCounted ? mark : 'voter'}</div>}
      </td>
    );
  });
}
