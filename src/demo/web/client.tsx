/** The client in the corner of the cluster picture: its latest request, and what it has been told. */
import { type ReactNode, useMemo } from 'react';
import type { Frame, Occurrence, Trace } from '../../sim/time-travel/trace.ts';
import { At, Box } from './glyphs.tsx';

type Request = Extract<Occurrence, { kind: 'request' }>;
type Response = Extract<Occurrence, { kind: 'response' }>;

const CHARACTERS_MAX = 16;

/** Draws the request that was sent or answered last, up to a frame. */
export function Client({ trace, frame }: { readonly trace: Trace; readonly frame: Frame }): ReactNode {
  const { request, response } = useMemo(() => findExchange(trace, trace.lastIndexOf(frame)), [frame]);
  if (request === undefined) return undefined;
  const answer = response?.text ?? 'waiting…';
  const isFailure = response !== undefined && response.outcome !== 'ok';
  const label = `The client sent ${request.text} to n${request.server}: ${answer}`;
  return (
    <At point={[72, 30]} role="img" aria-label={label}>
      <title>{label}</title>
      <Box width={128} height={52} rx={8} fill="var(--raised)" stroke="var(--wire)" />
      <text y={-15}>{`client → n${request.server}`}</text>
      <text className="request">{shorten(request.text)}</text>
      <text y={15} className={isFailure ? 'failure' : response && 'success'}>
        {shorten(answer)}
      </text>
    </At>
  );
}

function findExchange(
  trace: Trace,
  frameIndex: number,
): { request?: Request; response?: Response | undefined } {
  let response: Response | undefined;
  for (let i = frameIndex; i >= 0; i--) {
    for (const each of trace[i]?.occurrences.toReversed() ?? []) {
      if (each.kind === 'response') response ??= each;
      if (each.kind === 'request' && each.id === (response ?? each).id) return { request: each, response };
    }
  }
  return {};
}

function shorten(text: string): string {
  return text.length > CHARACTERS_MAX ? `${text.slice(0, CHARACTERS_MAX - 1)}…` : text;
}
