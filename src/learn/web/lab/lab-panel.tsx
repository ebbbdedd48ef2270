/**
 * The panel beside a failing run of the student's Raft node (`oxide-kv lab`). It explains the failure and the current
 * step.
 */

import type { ReactNode } from 'react';
import { spell } from '../../../lab/languages.ts';
import type { CodeError, EmbeddedFailure, SentMessage, FailureStep } from '../../../lab/protocol.ts';
import { listChanges } from '../../../lab/report/diagram.ts';
import {
  describeCrash,
  describeStateMachineCalls,
  formatMessage,
  getRereadTitle,
} from '../../../lab/report/report-text.ts';
import { unreachable } from '../../../lib/assert.ts';
import { formatServers } from '../../lessons/diagram-steps.ts';
import { formatMarkup, formatText, wrapText } from '../common/prose.tsx';

interface LabPanelProps {
  readonly failure: EmbeddedFailure;

  /** The position that is shown, counted in steps from the start of the run. */
  readonly position: number;
  readonly lastPosition: number;
  readonly onGoTo: (position: number) => void;
}

/** Draws the findings, and the current step below them. */
export function LabPanel(props: LabPanelProps): ReactNode {
  const { stage, property, definition, text, cause, reread, error, steps } = props.failure;
  const causePosition = cause?.step !== undefined && steps[cause.step] ? cause.step + 1 : undefined;

  return (
    <article className="lesson level" aria-label="Report">
      <hgroup>
        <p className="eyebrow">{`Stage ${stage} · this property is violated`}</p>
        <h1>{property}</h1>
      </hgroup>
      <div className="lesson-body" tabIndex={0} role="group" aria-label="Findings">
        <Finding title="What went wrong" texts={[error?.message === text ? '' : text]} />
        {error !== undefined && <ErrorDetails error={error} />}
        <Finding title="The property" texts={[definition.charAt(0).toUpperCase() + definition.slice(1)]} />
        <Finding title="The cause" texts={[cause?.text ?? '']}>
          {causePosition !== undefined && (
            <button onClick={() => props.onGoTo(causePosition)}>{`Go to step ${causePosition}`}</button>
          )}
        </Finding>
        <Finding title={getRereadTitle(stage)} texts={reread} />
      </div>
      <div className="goal lab-step" tabIndex={0} role="status">
        <StepDetails {...props} />
      </div>
    </article>
  );
}

function Finding(props: { title: string; texts: readonly string[]; children?: ReactNode }): ReactNode {
  if (props.texts.every((text) => text === '')) return undefined;
  return (
    <section>
      <small>
        {props.title} {props.children}
      </small>
      {props.texts.map((text, i) => (
        <p key={i}>{formatText(text)}</p>
      ))}
    </section>
  );
}

function ErrorDetails({ error: { message, remedy, location, fields } }: { error: CodeError }): ReactNode {
  const lines = Object.entries(fields ?? {}).map(([name, value]) => `${name}: ${value}`);
  return (
    <section>
      {location === undefined ? (
        <small>The error</small>
      ) : (
        <small translate="no">{`${location.file}:${location.line}`}</small>
      )}
      {location !== undefined && <pre translate="no">{location.source.trim()}</pre>}
      <p>
        <b>{message}</b> {formatMarkup(remedy ?? '')}
      </p>
      {lines.length > 0 && (
        <details>
          <summary>The fields of the node</summary>
          <pre translate="no">{lines.join('\n')}</pre>
        </details>
      )}
    </section>
  );
}

function StepDetails({ failure, position, lastPosition }: LabPanelProps): ReactNode {
  const { start, steps, stepCount, end } = failure;
  const step = steps[position - 1];
  const earlierSteps = [...start, ...steps.slice(0, position - 1)];
  const messageId = step?.input.kind === 'message' ? step.input.id : undefined;
  const message = earlierSteps.flatMap(({ sent }) => sent).find(({ id }) => id === messageId);
  const changes = listChanges(
    earlierSteps.findLast(({ node }) => node === step?.node)?.state,
    step?.state,
    failure.language,
  );

  const time = step?.atMs === undefined ? '' : ` · at ${Math.round(step.atMs)} ms`;
  const boundaryTitle = position === 0 ? 'The start' : 'The end of the run';
  const currentSteps = step === undefined ? [] : [step];
  const shownSteps = position === 0 ? start : currentSteps;
  const printedLines = shownSteps.flatMap((each) => each.printed.map((line) => `n${each.node} prints: ${line}`));
  const timerLines = end.map(({ node, isDown, timers: runningTimers }) => {
    const texts = runningTimers.map(({ name, remainingMs }) => `"${name}" in ${Math.round(remainingMs)} ms`);
    return `n${node}: ${isDown ? 'down' : texts.join(', ') || 'no timer is running'}`;
  });

  return (
    <>
      <small>
        {wrapText(step ? `Step ${position} of ${stepCount}${time}` : boundaryTitle)}
        <kbd aria-hidden="true" translate="no">
          ← →
        </kbd>
      </small>
      {position === 0 && <p>The nodes have run their constructors.</p>}
      {position > steps.length && stepCount > steps.length && (
        <p>{wrapText(`Steps ${position} to ${stepCount} are left out.`)}</p>
      )}
      {step !== undefined && <p>{wrapText(spell(describeInput(step, message), failure.language))}</p>}
      {message !== undefined && <pre translate="no">{formatMessage(message).slice(message.type.length).trim()}</pre>}
      {changes.length > 0 && <p translate="no">{formatText(`→ ${changes.join(', ')}`)}</p>}
      {step !== undefined && <p className="muted">{wrapText(describeOutput(step))}</p>}
      {printedLines.length > 0 && <pre translate="no">{printedLines.join('\n')}</pre>}
      {position === lastPosition && (
        <details open={step === undefined}>
          <summary>The timers at the end</summary>
          <pre translate="no">{timerLines.join('\n')}</pre>
        </details>
      )}
    </>
  );
}

function describeInput({ node, input }: FailureStep, message: SentMessage | undefined): string {
  switch (input.kind) {
    case 'timer':
      return `The timer "${input.name}" of n${node} fires.`;
    case 'command':
      return `A client sends ${input.command} to n${node}${input.isRepeated ? ' again' : ''}.`;
    case 'snapshot':
      return `The state machine of n${node} offers "${input.data}", a snapshot up to index ${input.index}.`;
    case 'read':
      return `A client sends read ${input.id} to n${node}.`;
    case 'restart':
      return `n${node} ${describeCrash(input)}.`;
    case 'message': {
      const messageText = message === undefined ? 'a message' : `${message.type} from n${message.from}`;
      return `n${node} receives ${messageText}${input.isRepeated ? ' again' : ''}.`;
    }
    default:
      return unreachable(input);
  }
}

function describeOutput(step: FailureStep): string {
  const { sent } = step;
  const sentences = [...new Set(sent.map(({ type }) => type))].map((type) => {
    const receivers = sent.filter((message) => message.type === type).map(({ to }) => to);
    return `It sends ${type} to ${formatServers(receivers)}.`;
  });
  return [...sentences, ...describeStateMachineCalls(step).map((text) => `It ${text}.`)].join(' ');
}
