/** The nodes: cards above their logs in a large terminal, and one table in a small one. */

import { Box } from 'ink';
import type { ReactNode } from 'react';
import { isUp } from '../../cluster/cluster-view.ts';
import { type NodeSummary, hasVisibleTimers } from '../state/dashboard-state.ts';
import type { Tone } from '../state/event-text.ts';
import { CARD_ROWS, type Layout } from '../terminal/layout.ts';
import { alignLeft, alignRight, clip, drawBar, formatNode, measureWidth, shortenNames } from '../terminal/text.ts';
import { formatIndexes, LogLegend, LogRow, layOutLogs } from './logs.tsx';
import { Muted, Panel, ROLE_STYLES, type FixedWidthProps, Span, SpaceBetween, getTermStyle } from './theme.tsx';

const CARD_WIDTH_MAX = 40;
const PROGRESS_HEADING = ' matchIndex nextIndex';
const THREAD_HEADING = ' thr';
const QUOTA_HEADING = ' quota';
const HOST_HEADING = 'host';
const HOST_WIDTH_MAX = 10;
const VOTE_HEADING = ' vote';
/** A tight table leaves more room to the logs: its timers have no bars, and it names only the first fault of a node. */
const TIMER_WIDTHS = { usual: 12, tight: 7 };
const NAMED_TIMER_WIDTH = 16;
const TIGHT_STATE_WIDTH = 11;
/** With less room, the logs could not show both an old commitIndex and the newest entry. */
const LOGS_WIDTH_MIN = 20;

/** A row of cards, one for each node. */
export function NodeCards({ dashboard, width }: FixedWidthProps): ReactNode {
  const cardWidth = Math.min(CARD_WIDTH_MAX, Math.floor((width + 1) / dashboard.nodes.length) - 1);
  const addresses = abbreviateAddresses(dashboard.nodes, cardWidth - 6);
  return (
    <Box flexShrink={0} columnGap={1} height={CARD_ROWS}>
      {dashboard.nodes.map((node, i) => (
        <NodeCard key={node.id} node={node} address={addresses[i] ?? ''} dashboard={dashboard} width={cardWidth} />
      ))}
    </Box>
  );
}

interface NodeCardProps extends FixedWidthProps {
  readonly node: NodeSummary;
  /** The address of a remote node, shortened to fit the card, or else an empty string. */
  readonly address: string;
}

function NodeCard({ node, address, dashboard, width }: NodeCardProps): ReactNode {
  const isSelected = node.id === dashboard.selectedNodeId;
  const applied = node.lastApplied ?? node.appliedCount ?? 0;
  const { symbol, name, tone } = ROLE_STYLES[node.role];
  const termText = markIfStale(node, node.term);
  const borderTone = tone === 'plain' ? 'muted' : tone;

  return (
    <Panel
      title={formatNode(node.id)}
      note={<Span tone={pickStateTone(node)}>{formatFaults(node.faults, width - 10)}</Span>}
      tone={isSelected ? 'action' : borderTone}
      borderStyle={isSelected ? 'bold' : 'round'}
      width={width}
      flexGrow={width < CARD_WIDTH_MAX ? 1 : 0}
    >
      <SpaceBetween>
        <Span tone={tone} bold={node.role === 'leader'}>{`${symbol} ${name}`}</Span>
        <Span {...getTermStyle(node.term, true)}>
          {width >= 23 && node.term < 10 ? ` term ${termText} ` : `term ${termText}`}
        </Span>
      </SpaceBetween>
      {drawField('commitIndex', isUp(node) ? node.commitIndex : '–')}
      {drawField(node.lastApplied === undefined ? 'applied' : 'lastApplied', isUp(node) ? applied : '–')}
      {drawField('votedFor', markIfStale(node, formatNode(node.votedFor)))}
      {drawField(node.remote === undefined ? 'thread' : 'quota used', formatThreadOrQuota(node))}
      {address !== '' && (
        <Box position="absolute" marginTop={CARD_ROWS - 2}>
          <Span> {address} </Span>
        </Box>
      )}
      {(node.electionTimer ?? node.namedTimer) && (
        // The timer is drawn in the bottom border, so that it takes no row.
        <Box position="absolute" marginTop={CARD_ROWS - 2}>
          <Span> {node.namedTimer ? formatTimer(node, width - 6) : `timer ${formatTimer(node, width - 11)}`} </Span>
        </Box>
      )}
    </Panel>
  );
}

/**
 * Formats the time until a node starts an election. All bars have the same scale, so the shortest one runs out first.
 * A student's timer has its name in place of a bar.
 */
function formatTimer({ electionTimer, namedTimer }: NodeSummary, width: number): string {
  if (namedTimer !== undefined) {
    const { name, remainingMs } = namedTimer;
    return alignLeft(name, width - 6) + alignRight(`${(remainingMs / 1000).toFixed(remainingMs < 9990 ? 2 : 0)}s`, 6);
  }
  if (electionTimer === undefined) return ' '.repeat(width);
  const { remainingMs, longestMs } = electionTimer;
  // Timers of under a second often differ by less than a tenth.
  const seconds = (remainingMs / 1000).toFixed(longestMs <= 1000 && remainingMs < 9990 ? 2 : 1);
  return drawBar(remainingMs / longestMs, width - 6) + alignRight(`${seconds}s`, 6);
}

/** A `?` follows a value from the last answer of a node that no longer answers, and stands alone if it never did. */
function markIfStale({ role, remote }: NodeSummary, value: string | number): string {
  if (role !== 'unknown') return String(value);
  return remote?.hasAnswered === true ? `${value}?` : '?';
}

/** Names each node's address for its card. The ports are left out unless all addresses fit. */
function abbreviateAddresses(nodes: readonly NodeSummary[], width: number): readonly string[] {
  const addresses = nodes.map(({ remote }) => remote?.address ?? '');
  return addresses.every((address) => measureWidth(address) <= width)
    ? addresses
    : shortenNames(listHosts(nodes), width);
}

function listHosts(nodes: readonly NodeSummary[]): readonly string[] {
  return nodes.map(({ remote }) => remote?.address.replace(/:\d+$/, '') ?? '');
}

/**
 * Names each node's host for the table, where the logs need the room: the leading parts that all hosts share are left
 * out, so 10.0.0.7 can become "….7". Returns no names if all nodes have the same host.
 */
function abbreviateHosts(nodes: readonly NodeSummary[]): readonly string[] {
  const hosts = listHosts(nodes);
  if (new Set(hosts).size <= 1) return [];

  const partsOfHosts = hosts.map((host) => host.split('.'));
  const [firstParts = []] = partsOfHosts;
  const isSharedPrefix = (part: string, i: number): boolean =>
    partsOfHosts.every((parts) => parts[i] === part && i < parts.length - 1);
  const sharedCount = firstParts.findIndex((part, i) => !isSharedPrefix(part, i));
  const prefix = sharedCount > 0 ? '….' : '';
  const names = partsOfHosts.map((parts) => prefix + parts.slice(sharedCount).join('.'));
  return shortenNames(names, HOST_WIDTH_MAX);
}

function formatThreadOrQuota({ threadId, remote }: NodeSummary): string | number {
  return remote?.quotaPercent === undefined ? (threadId ?? '–') : `${remote.quotaPercent}%`;
}

function drawField(name: string, value: string | number): ReactNode {
  return (
    <SpaceBetween>
      <Muted>{name}</Muted>
      <Span>{value}</Span>
    </SpaceBetween>
  );
}

/** The column after the commitIndex. */
interface DetailColumn {
  readonly heading: string;
  readonly format: (node: NodeSummary) => string | number;
  readonly tone: Tone;
}

type TableProps = FixedWidthProps & { readonly layout: Layout };

/** Divides the width of the table among its columns. */
function planTable({ dashboard, width, layout }: TableProps, fit: keyof typeof TIMER_WIDTHS) {
  const { nodes, summary, messages } = dashboard;
  const nameWidth = Math.max(...nodes.map(({ id }) => formatNode(id).length)) + 2;
  const faultsWidth = Math.max(8, ...nodes.map(({ faults }) => faults.join(', ').length));
  const stateWidth = Math.min(faultsWidth, fit === 'tight' ? TIGHT_STATE_WIDTH : Math.floor(width / 5));
  const widthOfTimers = nodes.some(({ namedTimer }) => namedTimer) ? NAMED_TIMER_WIDTH : TIMER_WIDTHS[fit];
  const timerWidth = !layout.hasCards && hasVisibleTimers(summary) ? widthOfTimers : 0;
  const hosts = abbreviateHosts(nodes);
  const hostWidth = hosts.length === 0 ? 0 : Math.max(HOST_HEADING.length, ...hosts.map(measureWidth)) + 1;

  // Beside the messages of an election, a node's vote says more than its thread.
  const threadHeading = summary.isRemote === true ? QUOTA_HEADING : THREAD_HEADING;
  const detail: DetailColumn =
    messages === undefined
      ? { heading: threadHeading, format: formatThreadOrQuota, tone: 'muted' }
      : { heading: VOTE_HEADING, format: ({ votedFor }) => formatNode(votedFor), tone: 'plain' };

  const timerHeading = timerWidth === 0 ? '' : alignLeft('timer', timerWidth);
  const hostHeading = hostWidth === 0 ? '' : alignLeft(HOST_HEADING, hostWidth);
  const stateHeadings = `role       term commit${detail.heading} ${alignLeft('state', stateWidth)} ${hostHeading}${timerHeading}`;
  const headings = layout.hasCards ? alignLeft('index', nameWidth + 3) : ' '.repeat(nameWidth) + stateHeadings;
  const hasProgress = summary.hasProgress && (layout.hasCards || width >= 115);
  const logLayout = layOutLogs(nodes, width - 4 - headings.length - (hasProgress ? PROGRESS_HEADING.length : 0));
  return { nameWidth, detail, stateWidth, hosts, hostWidth, timerWidth, headings, hasProgress, logLayout };
}

function measureNames({ logLayout }: ReturnType<typeof planTable>): number {
  return [...logLayout.nameWidths.values()].reduce((sum, width) => sum + width, 0);
}

/** The table is tight if the logs need the room, or can show more of the writes' names with it. */
function chooseTable(props: TableProps): ReturnType<typeof planTable> {
  const usual = planTable(props, 'usual');
  const tight = planTable(props, 'tight');
  const gainsNames = measureNames(tight) > measureNames(usual);
  return gainsNames || usual.logLayout.width < LOGS_WIDTH_MIN ? tight : usual;
}

/** Draws the logs, aligned by index. If the layout has no cards, each row also shows the fields of the node's card. */
export function NodeTable(props: TableProps): ReactNode {
  const { dashboard, width, layout } = props;
  const { nodes, selectedNodeId } = dashboard;
  const { nameWidth, detail, stateWidth, hosts, hostWidth, timerWidth, headings, hasProgress, logLayout } =
    chooseTable(props);

  return (
    <Panel
      title={layout.hasCards ? 'Replicated log' : 'Nodes and logs'}
      note={<LogLegend dashboard={dashboard} width={width} hasProgress={hasProgress} />}
    >
      <Box>
        <Muted>{headings}</Muted>
        <Muted>{formatIndexes(logLayout)}</Muted>
        {hasProgress && <Muted>{PROGRESS_HEADING}</Muted>}
      </Box>
      <Box flexDirection="column" rowGap={layout.logGap}>
        {nodes.map((node, i) => (
          <Box key={node.id}>
            <Span tone={node.id === selectedNodeId ? 'action' : 'plain'} bold={node.id === selectedNodeId}>
              {alignLeft(`${node.id === selectedNodeId ? '▸' : ' '}n${node.id}`, nameWidth)}
            </Span>
            <Span tone={ROLE_STYLES[node.role].tone}>
              {alignLeft(ROLE_STYLES[node.role].symbol, layout.hasCards ? 3 : 2)}
            </Span>
            {!layout.hasCards && drawStateColumns(node, detail, stateWidth)}
            {!layout.hasCards && hostWidth > 0 && <Span>{alignLeft(hosts[i] ?? '', hostWidth)}</Span>}
            {timerWidth > 0 && <Span>{formatTimer(node, timerWidth - 1)} </Span>}
            <LogRow node={node} logs={logLayout} />
            {hasProgress && <Span>{formatProgress(node)}</Span>}
          </Box>
        ))}
      </Box>
    </Panel>
  );
}

function drawStateColumns(node: NodeSummary, detail: DetailColumn, stateWidth: number): ReactNode {
  const { name, tone } = ROLE_STYLES[node.role];
  return (
    <>
      <Span tone={tone} bold={node.role === 'leader'}>
        {alignLeft(name, 9)}
      </Span>
      <Span>{alignRight(markIfStale(node, node.term), 4)}</Span>
      <Span bold>{alignRight(isUp(node) ? node.commitIndex : '–', 7)}</Span>
      <Span tone={detail.tone}>{alignRight(detail.format(node), detail.heading.length)}</Span>
      <Span tone={pickStateTone(node)}> {alignLeft(formatFaults(node.faults, stateWidth), stateWidth)} </Span>
    </>
  );
}

function formatProgress({ progress }: NodeSummary): string {
  return alignRight(progress?.matchIndex ?? '', 11) + alignRight(progress?.nextIndex ?? '', 10);
}

/** Lists all faults if they fit. Otherwise it shows the first fault and the number of the others. */
function formatFaults(faults: readonly string[], width: number): string {
  const [first = 'running', ...others] = faults;
  const allFaultsText = [first, ...others].join(', ');
  return allFaultsText.length <= width || others.length === 0
    ? clip(allFaultsText, width)
    : `${clip(first, width - 3)} +${others.length}`;
}

function pickStateTone({ role, faults }: NodeSummary): Tone {
  if (role === 'down' || role === 'unknown') return 'bad';
  return faults.length > 0 ? 'warning' : 'muted';
}
