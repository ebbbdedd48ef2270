/** The selected server or message, with its fields as Figure 2 of the paper names them. */

import { type ReactNode, useState } from 'react';
import type { Frame, PendingMessage, DeliveryPreview, ServerState } from '../../../sim/trace/trace.ts';
import { describeCrash } from '../../lessons/rules.ts';
import { findLogEnd } from '../../lessons/run-history.ts';
import { RpcGlyph, Icon, InlineSvg, type Selection, Term } from '../common/glyphs.tsx';
import { formatText, wrapText } from '../common/prose.tsx';
import { chooseTranslateAttribute, type ToolAction } from '../common/tool-action.ts';
import { describeRole } from './cluster-picture.tsx';
import { MoreButton } from './more-button.tsx';
import { listVoterGroups } from './votes.tsx';

interface InspectorProps {
  readonly frame: Frame;
  readonly selection: Selection;
  /** What the receiver will do with the selected message. */
  readonly deliveryPreview?: DeliveryPreview | undefined;
  readonly actions?: readonly ToolAction[];
  /** The actions that wait behind "More". */
  readonly moreActions?: readonly ToolAction[];
  readonly onCommand?: (command: string) => void;
  /**
   * Whether the servers run a student's code. If so, the inspector does not predict their behaviour, and `lastApplied`
   * is unknown.
   */
  readonly isStudentCode?: boolean;
  readonly hasPreVote?: boolean;
  /** Names the rule that is switched off, if one is. */
  readonly mutantName?: string | undefined;
}

/** Shows the selection, and the actions that are possible on it. */
export function Inspector(props: InspectorProps): ReactNode {
  const { frame, selection, deliveryPreview, actions = [], moreActions = [], onCommand, isStudentCode = false } = props;
  const server = frame.servers.find(({ id }) => selection?.kind === 'server' && id === selection.id);
  const pending = frame.pending.find(({ message }) => selection?.kind === 'message' && message.id === selection.id);
  const advice = `Select a server or a message to see its fields${isStudentCode ? '' : ' and to act on it'}.`;

  const [isExpanded, setExpanded] = useState(false);
  const drawButton = ({ label, command, key }: ToolAction): ReactNode => (
    <button
      key={label}
      title={command}
      translate={chooseTranslateAttribute({ label, command })}
      onClick={() => onCommand?.(command)}
    >
      {wrapText(label)}
      {key !== undefined && (
        <kbd aria-hidden="true" translate="no">
          {key === 'Enter' ? '↵' : key}
        </kbd>
      )}
    </button>
  );

  return (
    <>
      {server !== undefined && <ServerDetails {...props} server={server} />}
      {pending !== undefined && <MessageDetails pending={pending} deliveryPreview={deliveryPreview} />}
      {server === undefined && pending === undefined && (
        <p className="muted">
          {wrapText(selection?.kind === 'message' ? `That message is no longer on its way. ${advice}` : advice)}
        </p>
      )}
      <div className="actions inspector-actions">
        {actions.map(drawButton)}
        {moreActions.length > 0 && <MoreButton label="More actions" isExpanded={isExpanded} onChange={setExpanded} />}
        {isExpanded && moreActions.map(drawButton)}
      </div>
    </>
  );
}

function Fields({ fields }: { fields: readonly (readonly [name: string, value: ReactNode])[] }): ReactNode {
  return (
    <dl className="fields" translate="no">
      {fields.map(([name, value]) => (
        <div key={name} className={typeof value === 'string' && value.length > 20 ? 'long' : undefined}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

function ServerDetails(props: InspectorProps & { server: ServerState }): ReactNode {
  const { server, isStudentCode = false } = props;
  const { id, status, currentTerm, votedFor, commitIndex, lastApplied, snapshot, faults } = server;
  const logEnd = findLogEnd(server);
  const state = {
    currentTerm,
    votedFor: votedFor === undefined ? 'none' : `n${votedFor}`,
    commitIndex: status === 'crashed' ? 'lost' : commitIndex,
    ...(!isStudentCode && { lastApplied: status === 'crashed' ? 'lost' : lastApplied }),
    lastLogIndex: logEnd.index,
    lastLogTerm: logEnd.term,
    ...snapshot,
  };

  return (
    <>
      <h2 translate="no">
        {`n${id}`}
        <span className="muted">
          {status === 'frozen' && 'frozen '}
          {describeRole(server)} in <Term term={currentTerm} />
        </span>
        <small>{faults.length > 0 ? faults.join(', ') : 'Server state'}</small>
      </h2>
      <Fields fields={Object.entries(state)} />
      {!isStudentCode && <p>{formatText(describeSituation(server, props))}</p>}
    </>
  );
}

/** Describes what a server is doing or waiting for. */
function describeSituation(server: ServerState, props: InspectorProps): string {
  const { frame, actions = [], hasPreVote = false, mutantName } = props;
  const { id, status, role, membership, votes, commitIndex, progress, exclusion } = server;
  if (status === 'crashed' && server.isWiped === true) {
    return 'Its disk was wiped, so it has also lost `currentTerm`, `votedFor` and the log.';
  }
  if (status === 'crashed') return describeCrash(mutantName);
  if (status === 'frozen') return 'It is paused, and will resume with the same state when it is thawed.';
  if (exclusion !== undefined) {
    const reason = exclusion === 'refused' ? 'so its peers refuse it' : 'and waits for its peers';
    if (hasLostMajority(frame)) {
      return `It was wiped, ${reason}. No majority has kept its data, so no membership change can repair the cluster.`;
    }
    const remedy = actions.some(({ command }) => command === `replace n${id}`)
      ? `While a leader reaches a majority, \`replace n${id}\` repairs it.`
      : 'It can return only as a new server, through a membership change (§6).';
    return `It was wiped, ${reason}. ${remedy}`;
  }

  if (role === 'preCandidate') {
    return 'Before it increments its term, it asks the others whether it could win an election.';
  }
  if (role === 'candidate') {
    const votersText = votes.map((voter) => `n${voter}`).join(', ') || 'nobody yet';
    const tallyText = `So far it has ${describeAgreement(frame, id, votes)}.`;
    return `It has counted the votes of ${votersText}, and needs a majority. ${tallyText}`;
  }
  if (role === 'follower') {
    if (membership === 'learner') return 'A learner receives the log, but does not count towards a majority.';
    if (membership === 'none') return 'It is not in the configuration of the cluster.';
    const actionText = hasPreVote ? 'asks for pre-votes' : 'becomes a candidate';
    return `It ${actionText} if its election timeout elapses before it hears from a leader or grants a vote.`;
  }

  const { index, term } = findLogEnd(server);
  if (index <= commitIndex) return 'Its whole log is committed. It sends heartbeats to prevent new elections.';
  const replicas = [id, ...progress.filter(({ matchIndex }) => matchIndex >= index).map((each) => each.id)];
  const copiesText = `index ${index} (term ${term}) is on ${describeAgreement(frame, id, replicas)}`;
  return `As far as n${id} knows, ${copiesText}. It cannot be marked as committed yet.`;
}

/** Whether so many voters were wiped that the others can never commit an entry, in C-old or in C-new. */
function hasLostMajority({ servers }: Frame): boolean {
  return ['leaving', 'joining'].some((side) => {
    const voters = servers.filter(({ membership }) => membership === 'voter' || membership === side);
    return voters.filter(({ isWiped }) => isWiped !== true).length <= voters.length / 2;
  });
}

/** Counts the servers that have granted a vote or stored an entry, in each group of voters that must agree. */
function describeAgreement({ servers }: Frame, counterId: number, ids: readonly number[]): string {
  const counts = listVoterGroups(servers, counterId).map(([name, members]) => {
    const count = `${members.filter((id) => ids.includes(id)).length} of ${members.length}`;
    return name === '' ? `${count} voters` : `**${count} in ${name}** (n${members.join(', n')})`;
  });
  return `${counts.join(' and ')}${counts.length > 1 ? '; each needs its own majority (§6)' : ''}`;
}

function MessageDetails(props: { pending: PendingMessage; deliveryPreview: DeliveryPreview | undefined }): ReactNode {
  const { message, status } = props.pending;
  const { term, from, to, entries, note } = message;
  const [firstEntry] = entries;
  const fields = message.fields.map(({ name, value }): [string, ReactNode] => [name, value]);
  if (firstEntry !== undefined) {
    const range = `index ${firstEntry.index} to ${entries.at(-1)?.index}`;
    const text = entries.length > 1 ? range : formatText(`${firstEntry.command}, term ${firstEntry.term}`);
    // Figure 2 lists the entries before leaderCommit, which is the last argument.
    fields.splice(-1, 0, ['entries', text]);
  }

  return (
    <>
      <h2 translate="no">
        <InlineSvg term={term}>
          <RpcGlyph {...message} />
        </InlineSvg>
        {message.name} <small>{`${status === 'inFlight' ? '' : `${status} · `}n${from} → n${to}`}</small>
      </h2>
      <Fields fields={fields} />
      {status !== 'lost' && props.deliveryPreview !== undefined && (
        <div className="checks">
          <small>{formatText(props.deliveryPreview.summary)}</small>
          {props.deliveryPreview.checks.map(({ isMet, text }) => (
            <p key={text} className={isMet ? undefined : 'no'}>
              <span role="img" aria-label={isMet ? 'Yes:' : 'No:'}>
                <Icon name={isMet ? 'check' : 'cross'} />
              </span>
              {formatText(text)}
            </p>
          ))}
        </div>
      )}
      {note !== undefined && <small>{formatText(note)}</small>}
    </>
  );
}
