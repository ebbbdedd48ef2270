/**
 * Shows, step by step, a failing run of the node that the student wrote (`oxide-kv lab`). The run is a recording, so
 * nothing can change it.
 */

import { type ReactNode, useEffect, useMemo, useState } from 'react';
import type { EmbeddedFailure, FailureStep } from '../../../lab/protocol.ts';
import { createTrace, findLastPosition, STEP_MS } from '../../../lab/report/failure-trace.ts';
import type { Trace } from '../../../sim/trace/trace.ts';
import type { DiagramContent } from '../../lessons/diagram-content.ts';
import { findServer, readHistory } from '../../lessons/run-history.ts';
import type { Selection } from '../common/glyphs.tsx';
import { wrapText } from '../common/prose.tsx';
import { Cluster } from '../pictures/cluster-picture.tsx';
import { Inspector } from '../pictures/inspector.tsx';
import { Logs } from '../pictures/logs.tsx';
import { SpaceTimeDiagram } from '../pictures/space-time.tsx';
import { Timeline } from '../pictures/timeline-bar.tsx';
import { useKeys } from '../play/app.tsx';
import { Brand, ThemeButton } from '../play/header.tsx';
import { findFrameIndex } from '../play/playback-speed.ts';
import { LabPanel } from './lab-panel.tsx';

/** While the run plays, each step is shown for this much real time. */
const PLAY_STEP_MS = 1200;
/** The diagram shows only the latest messages, state changes and log entries, up to these limits. */
const DIAGRAM_MESSAGES_MAX = 32;
const DIAGRAM_EVENTS_MAX = 60;
const DIAGRAM_ENTRIES_MAX = 12;

/**
 * Shows a failing run, initially as a space-time diagram and at the end of the run. A position is the number of steps
 * executed so far: 0 is the start, and 1 is after the first step.
 */
export function LabView({ failure }: { readonly failure: EmbeddedFailure }): ReactNode {
  const trace = useMemo(() => createTrace(failure), [failure]);
  const lastPosition = useMemo(() => findLastPosition(failure), [failure]);
  const [position, setPosition] = useState(lastPosition);
  const [isDiagramShown, setDiagramShown] = useState(true);
  const [wantsToPlay, setPlaying] = useState(false);
  const isPlaying = wantsToPlay && position < lastPosition;
  useEffect(() => {
    const timer = isPlaying ? setInterval(() => setPosition((current) => current + 1), PLAY_STEP_MS) : undefined;
    return () => clearInterval(timer);
  }, [isPlaying]);

  const goTo = (nextPosition: number): void => {
    setPlaying(false);
    setPosition(Math.max(0, Math.min(lastPosition, Math.round(nextPosition))));
  };
  const playOrPause = (): void => {
    if (position === lastPosition) setPosition(0);
    setPlaying(!isPlaying);
  };
  useKeys({
    ' ': playOrPause,
    ArrowLeft: () => goTo(position - 1),
    ArrowRight: () => goTo(position + 1),
    Home: () => goTo(0),
    End: () => goTo(lastPosition),
    v: () => setDiagramShown(!isDiagramShown),
  });

  const frameIndex = findFrameIndex(trace, position * STEP_MS);
  const viewToggle = (
    <button className="view-toggle" onClick={() => setDiagramShown(!isDiagramShown)}>
      {wrapText(isDiagramShown ? 'Show cluster' : 'Diagram')}
      <kbd aria-hidden="true" translate="no">
        v
      </kbd>
    </button>
  );
  return (
    <div className="app lab" aria-busy={false}>
      <title>{`${failure.property} · Oxide-KV lab`}</title>
      <header>
        <Brand caption="the lab" />
        <b className="grow">A recorded run of your own node</b>
        <ThemeButton />
      </header>
      <LabPanel {...{ failure, position, lastPosition }} onGoTo={goTo} />
      {isDiagramShown ? (
        <main className="stage wide">
          {viewToggle}
          <SpaceTimeDiagram content={createDiagram(failure, trace, position)} />
        </main>
      ) : (
        <ClusterPane {...{ trace, frameIndex, viewToggle }} activeNodeId={failure.steps[position - 1]?.node ?? 1} />
      )}
      <Timeline
        trace={trace}
        nowMs={position * STEP_MS}
        endMs={lastPosition * STEP_MS}
        violation={{ frameIndex: trace.length - 1 }}
        isPlaying={isPlaying}
        formatTime={(ms) => formatPosition(failure, Math.round(ms / STEP_MS))}
        onSeek={(ms) => goTo(ms / STEP_MS)}
        onPlayPause={playOrPause}
        onStep={(direction) => goTo(position + direction)}
      />
    </div>
  );
}

function formatPosition({ steps }: EmbeddedFailure, position: number): string {
  if (position === 0) return 'start';
  return position > steps.length ? 'end' : `step ${position}`;
}

/**
 * Shows the cluster, the logs and the inspector. Until the student selects something, the inspector follows the node
 * that takes the step.
 */
function ClusterPane(props: {
  trace: Trace;
  frameIndex: number;
  activeNodeId: number;
  viewToggle: ReactNode;
}): ReactNode {
  const { trace, frameIndex } = props;
  const [userSelection, onSelect] = useState<Selection>();
  const selection = userSelection ?? { kind: 'server', id: props.activeNodeId };
  const frame = trace[frameIndex];

  const messageIds = frame?.pending.map(({ message }) => message.id) ?? [];
  const selectedId = userSelection?.kind === 'message' ? userSelection.id : -1;
  const nextMessageId = messageIds[(messageIds.indexOf(selectedId) + 1) % messageIds.length];
  useKeys({
    ...Object.fromEntries((frame?.servers ?? []).map(({ id }) => [id, () => onSelect({ kind: 'server', id })])),
    m: () => nextMessageId !== undefined && onSelect({ kind: 'message', id: nextMessageId }),
  });

  if (frame === undefined) return undefined;
  return (
    <>
      <main className="stage">
        {props.viewToggle}
        <Cluster {...{ trace, frame, selection, onSelect }} nowMs={frame.atMs} />
      </main>
      <aside>
        <section aria-label="Logs">
          <Logs {...{ trace, frameIndex, selection, onSelect }} />
        </section>
        <section aria-label="Selection">
          <Inspector frame={frame} selection={selection} isStudentCode />
        </section>
      </aside>
    </>
  );
}

/** Says whether the read that a failure concerns begins in a step, and whether it is answered there. */
function listReadLabels({ read }: EmbeddedFailure, { input, stateMachineCalls = [] }: FailureStep): string[] {
  const isBegun = input.kind === 'read' && input.id === read;
  const isAnswered = stateMachineCalls.some((call) => call.kind === 'answer' && call.id === read);
  if (isBegun) return [`read ${read} begins${isAnswered ? ' and is answered' : ''}`];
  return isAnswered ? [`read ${read} is answered`] : [];
}

/**
 * Returns the diagram of the run up to a position, with every message that arrived. The diagram marks that position,
 * the step that the lab reports as the cause, and both ends of a failing read. `buildDiagramContent` is not used
 * because it interprets messages, and the student's message format is unknown.
 */
function createDiagram(failure: EmbeddedFailure, trace: Trace, position: number): DiagramContent {
  const { property, definition, steps, cause, index, error } = failure;
  const history = readHistory(trace.slice(0, findFrameIndex(trace, position * STEP_MS) + 1));
  const { deliveries, events } = history;
  const startFrame = Math.max(
    deliveries.at(-DIAGRAM_MESSAGES_MAX)?.receivedFrame ?? 0,
    events.at(-DIAGRAM_EVENTS_MAX)?.frameIndex ?? 0,
  );

  const isEnd = history.trace.length === trace.length;
  // A liveness failure is detected by a timeout, so the last step of such a run is not marked as the failing step.
  const isFailingStep = isEnd && position === steps.length && (steps.at(-1)?.atMs === undefined || error !== undefined);

  const markers = steps.slice(0, position).flatMap((step, i) => {
    const labels = listReadLabels(failure, step);
    let symbol = 'r';
    if (i + 1 === position) {
      symbol = isFailingStep ? '×' : '•';
      labels.unshift(`step ${position}`);
    } else if (i === cause?.step) {
      symbol = '!';
      labels.unshift(`cause: step ${i + 1}`);
    }
    if (labels.length === 0) return [];

    const frameIndex = findFrameIndex(trace, (i + 1) * STEP_MS);
    const server = findServer(trace, frameIndex, step.node);
    const label = labels.join(', ');
    return server === undefined || frameIndex < startFrame ? [] : [{ frameIndex, server, symbol, label, text: label }];
  });

  const appendedEntries = events.flatMap(({ kind, entry }) => (kind === 'appended' && entry ? [entry] : []));
  const entries = new Map(appendedEntries.map((entry) => [JSON.stringify(entry), entry]));
  return {
    title: 'The run so far',
    steps: markers,
    history,
    startFrame,
    deliveries: deliveries.filter(({ sentFrame }) => sentFrame >= startFrame),
    entries: [...entries.values()].slice(-DIAGRAM_ENTRIES_MAX),
    conflictIndexes: isEnd && index !== undefined ? [index] : [],
    ...(isFailingStep && { violatedProperty: { name: property, section: '', text: definition } }),
  };
}
