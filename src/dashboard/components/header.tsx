/**
 * The lines at the top of the screen: the health of the cluster, the verdict on its run, and the outcome of the last
 * fault.
 */

import { Box } from 'ink';
import type { ReactNode } from 'react';
import { isUp } from '../../cluster/cluster-view.ts';
import { at } from '../../lib/assert.ts';
import { majority } from '../../raft/quorum.ts';
import { JOINT_NAMES } from '../majorities.ts';
import type { DashboardState } from '../state/dashboard-state.ts';
import type { EventText } from '../state/event-text.ts';
import { formatNode, makePrintable, wrap } from '../terminal/text.ts';
import { Lines, Muted, type FixedWidthProps, Span, SpaceBetween } from './theme.tsx';
import { Sparkline } from './throughput.tsx';

/** The outcome keeps its rows even if it is shorter, so that the panels do not jump. */
const OUTCOME_ROWS = 2;

/** Until there is an outcome, its line says what was recovered, and invites the first step with the keys that work now. */
function suggestFirstStep({ uiState, selectedNodeId, controls, summary: { recovery } }: DashboardState): EventText {
  const target = uiState.chosenNodeId === undefined ? 'the leader' : `n${selectedNodeId}`;
  const tourText = controls.unavailableKeys.includes('t') ? '' : ', or t to start the tour';
  const invitation = `Press c to crash ${target}${tourText}.`;
  const text =
    recovery === undefined
      ? `${invitation} After each fault, this line says what came of it.`
      : `${recovery} ${invitation}`;
  return { text, tone: 'action' };
}

/** The tour explains outcomes itself, and needs the rows. So do the pages. */
function hasOutcomeRows({ tour, uiState }: DashboardState): boolean {
  return tour === undefined && uiState.page === undefined;
}

export function countHeaderRows(dashboard: DashboardState): number {
  return 2 + (dashboard.summary.portWarning === undefined ? 0 : 1) + (hasOutcomeRows(dashboard) ? OUTCOME_ROWS : 0);
}

const HEALTH_TONES = {
  HEALTHY: 'good',
  DEGRADED: 'warning',
  'NO MAJORITY': 'bad',
  'NO LEADER': 'bad',
  UNKNOWN: 'warning',
} as const;

/** The header. It shows throughput too if there is no room for the chart. */
export function Header({ dashboard, width, hasChart }: FixedWidthProps & { readonly hasChart: boolean }): ReactNode {
  const { summary } = dashboard;
  const { health, leader, term, clientAddress, acknowledgedCount, verdict } = summary;
  const isWide = width >= 105;
  const variant = isWide ? 'wide' : 'narrow';
  const outcome = summary.outcome ?? suggestFirstStep(dashboard);
  // Nodes that do not answer may have a newer leader and term.
  const doubt = health === 'UNKNOWN' ? '?' : '';

  return (
    <Box flexDirection="column" flexShrink={0} paddingX={1} height={countHeaderRows(dashboard)}>
      <Box flexShrink={0} justifyContent="space-between" columnGap={1}>
        {/* If the line is too short, the title is cut, and not the numbers. */}
        <Box flexShrink={0}>
          <Span>
            <Span bold>oxide-kv </Span>
            <Span tone={HEALTH_TONES[health]} inverse bold>{` ${health} `}</Span>
            <Metric name="leader" value={doubt !== '' && leader === 0 ? doubt : formatNode(leader) + doubt} />
            <Metric name="term" value={`${term}${doubt}`} />
            {drawVoterCounts(dashboard, isWide)}
          </Span>
        </Box>
        {summary.pause === undefined ? <Muted>{summary.title[variant]}</Muted> : drawPause(summary.pause, isWide)}
      </Box>
      <SpaceBetween>
        <Box columnGap={1}>
          <Span bold>{acknowledgedCount}</Span>
          <Span>
            <Muted>{`${summary.countLabel[variant]}  `}</Muted>
            <Span tone={verdict.tone}>{verdict.text}</Span>{' '}
          </Span>
          {!hasChart && <Sparkline dashboard={dashboard} width={isWide ? 16 : 6} />}
        </Box>
        {clientAddress !== '' && <Metric name={isWide ? 'client port' : 'client'} value={clientAddress} />}
      </SpaceBetween>
      {summary.portWarning !== undefined && <Span tone="warning">{summary.portWarning}</Span>}
      {hasOutcomeRows(dashboard) && (
        <Lines
          lines={wrap(makePrintable(outcome.text), width - 2, OUTCOME_ROWS)}
          tone={outcome.tone}
          bold={outcome.tone !== 'muted'}
        />
      )}
    </Box>
  );
}

/** During joint consensus, C-old and C-new each have their count, and no single number is the quorum. */
function drawVoterCounts({ summary: { voterCounts, isRemote }, nodes }: DashboardState, isWide: boolean): ReactNode {
  // A count leaves out a voter that is up, but frozen, cut off or unable to write. The word "up" would then be false.
  const leavesOutVoters = voterCounts.some(
    ({ voters, upCount }) => nodes.filter((node) => voters.includes(node.id) && isUp(node)).length > upCount,
  );
  const ownName = leavesOutVoters ? 'usable' : 'up';
  const name = isRemote === true ? 'answering' : ownName;
  const fractions = voterCounts.map(({ voters, upCount }) => `${upCount}/${voters.length}`);

  if (voterCounts.length > 1) {
    return JOINT_NAMES.map((config, i) => (
      <Metric key={config} name={isWide && i === 0 ? `${name} ${config}` : config} value={at(fractions, i)} />
    ));
  }
  return (
    <>
      <Metric name={name} value={at(fractions, 0)} />
      <Metric name="quorum" value={majority(at(voterCounts, 0).voters.length)} />
    </>
  );
}

/** The pause takes the place of the title, and names its keys if there is room. */
function drawPause(pause: 'paused' | 'stepping', isWide: boolean): ReactNode {
  const keysText = pause === 'paused' ? '. step · Space resume ' : 'stepping · Space stop ';
  return (
    <Span>
      {isWide && <Muted>{keysText}</Muted>}
      <Span tone="action" inverse bold>
        {' PAUSED '}
      </Span>
    </Span>
  );
}

function Metric({ name, value }: { readonly name: string; readonly value: string | number }): ReactNode {
  return (
    <Span>
      <Muted>{`  ${name} `}</Muted>
      <Span bold>{value}</Span>
    </Span>
  );
}
