/** The nodes: cards above their logs in a large terminal, and one table in a small one. */
import { Box } from 'ink';
import type { ReactNode } from 'react';
import { CARD_ROWS, type Layout } from '../layout.ts';
import type { NodeSummary, Snapshot, Tone } from '../snapshot.ts';
import { alignLeft, alignRight, clip, formatNode } from '../text.ts';
import { IndexRow, LogLegend, LogRow, planLogs } from './logs.tsx';
import { Muted, Panel, ROLES, Span, Spread, TermText } from './theme.tsx';

const CARD_COLUMNS_MAX = 40;
const PROGRESS_HEAD = ' matchIndex nextIndex';

interface NodesProps {
  readonly snapshot: Snapshot;
  readonly width: number;
}

/** A row of cards, one for each node. */
export function NodeCards({ snapshot: { nodes, selected, summary }, width }: NodesProps): ReactNode {
  const cardWidth = Math.min(CARD_COLUMNS_MAX, Math.floor((width + 1) / nodes.length) - 1);
  return (
    <Box flexShrink={0} columnGap={1} height={CARD_ROWS}>
      {nodes.map((node) => (
        <NodeCard
          key={node.id}
          node={node}
          width={cardWidth}
          isSelected={node.id === selected}
          hasThread={summary.time === undefined}
        />
      ))}
    </Box>
  );
}

function NodeCard(props: {
  readonly node: NodeSummary;
  readonly width: number;
  readonly isSelected: boolean;
  readonly hasThread: boolean;
}): ReactNode {
  const { node, width, isSelected, hasThread } = props;
  const { sign, name, tone } = ROLES[node.role];
  const [state = 'running', ...otherFaults] = node.faults;
  return (
    <Panel
      title={formatNode(node.id)}
      note={<Span tone={pickStateTone(node)}>{clip(state, width - 10)}</Span>}
      tone={isSelected ? 'action' : tone === 'plain' ? 'muted' : tone}
      borderStyle={isSelected ? 'bold' : 'round'}
      width={width}
      flexGrow={width < CARD_COLUMNS_MAX ? 1 : 0}
    >
      <Spread>
        <Span tone={tone} bold={node.role === 'leader'}>{`${sign} ${name}`}</Span>
        <TermText term={node.term} filled>
          {width >= 23 && node.term < 10 ? ` term ${node.term} ` : `term ${node.term}`}
        </TermText>
      </Spread>
      <Field name="commitIndex" value={node.commitIndex} bold />
      <Field name="lastApplied" value={node.lastApplied} />
      <Field name="votedFor" value={formatNode(node.votedFor)} />
      {hasThread ? (
        <Field name="thread" value={node.threadId ?? '–'} />
      ) : (
        <Field name="last index" value={node.lastIndex} />
      )}
      {otherFaults.length > 0 && (
        <Box position="absolute" marginTop={CARD_ROWS - 2}>
          <Span tone="warning"> {formatFaults(otherFaults, width - 6)} </Span>
        </Box>
      )}
    </Panel>
  );
}

function Field({
  name,
  value,
  bold = false,
}: {
  readonly name: string;
  readonly value: string | number;
  readonly bold?: boolean;
}): ReactNode {
  return (
    <Spread>
      <Muted>{name}</Muted>
      <Span bold={bold}>{value}</Span>
    </Spread>
  );
}

/** A column of the table, before or after the logs. */
interface Column {
  readonly head: string;
  readonly draw: (node: NodeSummary) => ReactNode;
}

/** The logs, aligned by index. Without cards, each row also has what the node's card would show. */
export function NodeTable({ snapshot, width, layout }: NodesProps & { readonly layout: Layout }): ReactNode {
  const { nodes, selected } = snapshot;
  const nameWidth = Math.max(...nodes.map(({ id }) => formatNode(id).length)) + 2;
  const columns = layout.hasCards ? [SIGN_COLUMN] : listColumns(snapshot, width);
  const heads = ' '.repeat(nameWidth) + columns.map(({ head }) => head).join('');
  const hasProgress = layout.hasCards || width >= 115;
  const logs = planLogs(nodes, width - 4 - heads.length - (hasProgress ? PROGRESS_HEAD.length : 0));
  return (
    <Panel
      title={layout.hasCards ? 'Replicated log' : 'Nodes and logs'}
      note={<LogLegend nodes={nodes} isShort={width < 100} />}
    >
      <Box>
        <Muted>{layout.hasCards ? alignLeft('index', heads.length) : heads}</Muted>
        <IndexRow logs={logs} />
        {hasProgress && <Muted>{PROGRESS_HEAD}</Muted>}
      </Box>
      <Box flexDirection="column" rowGap={layout.logGap}>
        {nodes.map((node) => (
          <Box key={node.id}>
            <Span tone={node.id === selected ? 'action' : 'plain'} bold={node.id === selected}>
              {alignLeft(`${node.id === selected ? '▸' : ' '}n${node.id}`, nameWidth)}
            </Span>
            {columns.map(({ head, draw }) => (
              <Span key={head}>{draw(node)}</Span>
            ))}
            <LogRow node={node} logs={logs} />
            {hasProgress && (
              <Span>
                {alignRight(node.progress?.matchIndex ?? '', 11) +
                  alignRight(node.progress?.nextIndex ?? '', 10)}
              </Span>
            )}
          </Box>
        ))}
      </Box>
    </Panel>
  );
}

const SIGN_COLUMN: Column = {
  head: '   ',
  draw: ({ role }) => <Span tone={ROLES[role].tone}>{alignLeft(ROLES[role].sign, 3)}</Span>,
};

function listColumns({ nodes, summary }: Snapshot, width: number): readonly Column[] {
  const faultsWidth = Math.max(8, ...nodes.map(({ faults }) => faults.join(', ').length));
  const stateWidth = Math.min(faultsWidth, Math.floor(width / 5));
  const drawState = (node: NodeSummary): ReactNode => (
    <Span tone={pickStateTone(node)}> {alignLeft(formatFaults(node.faults, stateWidth), stateWidth)} </Span>
  );
  const threadHead = width < 100 ? ' thr' : ' thread';
  const thread: Column = {
    head: threadHead,
    draw: (node) => <Muted>{alignRight(node.threadId ?? '–', threadHead.length)}</Muted>,
  };
  return [
    { head: alignLeft('role', 11), draw: drawRole },
    { head: 'term', draw: (node) => alignRight(node.term, 4) },
    { head: ' commit', draw: (node) => <Span bold>{alignRight(node.commitIndex, 7)}</Span> },
    ...(summary.time === undefined ? [thread] : []),
    { head: ` ${alignLeft('state', stateWidth)} `, draw: drawState },
  ];
}

function drawRole({ role }: NodeSummary): ReactNode {
  return (
    <Span tone={ROLES[role].tone} bold={role === 'leader'}>
      {alignLeft(`${ROLES[role].sign} ${ROLES[role].name}`, 11)}
    </Span>
  );
}

/** Lists the faults if they all fit, and otherwise counts those after the first. */
function formatFaults(faults: readonly string[], width: number): string {
  const [first = 'running', ...others] = faults;
  const all = [first, ...others].join(', ');
  return all.length <= width || others.length === 0 ? all : `${clip(first, width - 3)} +${others.length}`;
}

function pickStateTone({ role, faults }: NodeSummary): Tone {
  return role === 'down' ? 'bad' : faults.length > 0 ? 'warning' : 'muted';
}
