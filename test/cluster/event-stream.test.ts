import { describe, expect, it } from 'vitest';
import { EventStream, shouldPrintEvent } from '../../src/cluster/event-stream.ts';
import { formatEvent, type ClusterEvent } from '../../src/cluster/view.ts';

/** Creates a stream whose clock reads 0 at epoch time 1000, and collects the events that it emits. */
function createStream(): { readonly stream: EventStream; readonly emitted: ClusterEvent[] } {
  const stream = new EventStream(1000);
  const emitted: ClusterEvent[] = [];
  stream.listen((event) => emitted.push(event));
  return { stream, emitted };
}

function addEvent(stream: EventStream, node: number, atMs: number, text: string, kind = 'commit'): void {
  stream.add(node, { epochMs: 1000 + atMs, level: 1, kind, text });
}

const formatEvents = (events: readonly ClusterEvent[]): readonly string[] => events.map(formatEvent);

describe('EventStream', () => {
  it('emits events in time order, whatever the order in which threads report them', () => {
    const { stream, emitted } = createStream();
    addEvent(stream, 3, 50, 'leads');
    stream.emit([{ eventWatermarkMs: 1020 }, { eventWatermarkMs: 1060 }], 1060);
    expect(emitted).toEqual([]);
    addEvent(stream, 1, 30, 'votes');
    stream.emit([{ eventWatermarkMs: 1090 }, { eventWatermarkMs: 1060 }], 1090);
    expect(formatEvents(emitted)).toEqual(['votes', 'leads']);
  });

  it('does not wait for a thread that has ended or stalled', () => {
    const { stream, emitted } = createStream();
    addEvent(stream, 3, 50, 'leads');
    const reporters = [{ eventWatermarkMs: 1000 }, { eventWatermarkMs: Infinity }];
    for (let i = 0; i < 10; i++) stream.checkStalls(reporters);
    // A long time has passed, but no thread counts as stalled yet. Stalls are measured in calls of `checkStalls()`,
    // because the checking thread may itself have been blocked.
    stream.emit(reporters, 9000);
    expect(emitted).toEqual([]);
    stream.checkStalls(reporters);
    stream.emit(reporters, 9000);
    expect(formatEvents(emitted)).toEqual(['leads']);
  });

  it('counts repeated noQuorum events, and resets the count when one of the nodes involved changes its role', () => {
    const { stream, emitted } = createStream();
    const text = 'n1 n2 cannot elect a leader: 2 votes, 3 needed';
    for (let i = 0; i < 37; i++) addEvent(stream, 1 + (i % 2), i, text, 'noQuorum');
    addEvent(stream, 4, 40, 'follower ⇒ candidate', 'role');
    addEvent(stream, 1, 41, text, 'noQuorum');
    addEvent(stream, 2, 42, 'pre-vote ⇒ follower', 'role');
    addEvent(stream, 2, 43, text, 'noQuorum');
    stream.end();
    expect(emitted.slice(0, 37).every(({ node }) => node === 0)).toBe(true);
    expect(formatEvents(emitted).slice(36)).toEqual([
      `${text} (asked 37 times)`,
      'follower ⇒ candidate',
      `${text} (asked 38 times)`,
      'pre-vote ⇒ follower',
      text,
    ]);
    expect(emitted.filter(shouldPrintEvent).map(({ times }) => times)).toEqual([
      undefined,
      10,
      undefined,
      undefined,
      undefined,
    ]);
  });
});
