import { describe, expect, it } from 'vitest';
import type { ClusterEvent, EventLevel } from '../../src/cluster/view.ts';
import {
  formatJsonLine,
  formatPlainLine,
  startPrintingEvents,
  type LineOutput,
} from '../../src/dashboard/plain/plain.ts';

class ScriptedEvents {
  readonly #listeners = new Set<(event: ClusterEvent) => void>();

  onEvent(listener: (event: ClusterEvent) => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  emit(level: EventLevel, node: number, kind: string, text: string): void {
    for (const listener of this.#listeners) {
      listener({ atMs: 12_480, node, level, kind, text, detail: { kind: 'notice' } });
    }
  }
}

class FakeOutput implements LineOutput {
  text = '';
  isFull = false;
  #onDrain: (() => void) | undefined;

  write(text: string): boolean {
    this.text += text;
    return !this.isFull;
  }

  once(_event: 'drain', listener: () => void): void {
    this.#onDrain = listener;
  }

  drain(): void {
    this.isFull = false;
    const listener = this.#onDrain;
    this.#onDrain = undefined;
    listener?.();
  }
}

describe('startPrintingEvents()', () => {
  it('writes one line for each event of verbosity level 0 or 1, until it is stopped', () => {
    const cluster = new ScriptedEvents();
    const out = new FakeOutput();
    const stop = startPrintingEvents(cluster, { json: false, out });
    cluster.emit(0, 0, 'partition', 'partition {n1} | {n2 n3 n4 n5}');
    cluster.emit(1, 3, 'role', 'became candidate in T4: nothing heard from the leader for 312 ms');
    cluster.emit(1, 3, 'role', 'became leader of T4: votes of n2 n3 n4');
    cluster.emit(2, 3, 'commit', 'commit 8: acknowledged by n2 n3 n4');
    cluster.emit(3, 1, 'drop', 'dropped append of T3 to n2: the link is cut');
    cluster.emit(1, 5, 'crash', 'crashed by the user: memory gone, disk stays');
    stop();
    cluster.emit(1, 1, 'role', 'too late');
    expect(out.text).toBe(
      [
        '12.480 user partition {n1} | {n2 n3 n4 n5}',
        '12.480 n3 became candidate in T4: nothing heard from the leader for 312 ms',
        '12.480 n3 became leader of T4: votes of n2 n3 n4',
        '12.480 n5 crashed by the user: memory gone, disk stays',
        '',
      ].join('\n'),
    );
  });

  it('writes JSON lines that escape all non-ASCII characters without losing any', () => {
    const cluster = new ScriptedEvents();
    const out = new FakeOutput();
    startPrintingEvents(cluster, { json: true, out });
    const text = 'set x \u001b]52;c;QQ==\u0007\u009b31m\u202e漢\ud83d';
    cluster.emit(3, 2, 'drop', text);
    expect(out.text).toMatch(/^[\u0020-\u007e]+\n$/);
    expect(JSON.parse(out.text)).toEqual({
      atMs: 12_480,
      node: 2,
      level: 3,
      kind: 'drop',
      detail: { kind: 'notice' },
      text,
    });
  });

  it('drops and counts events while the output stream is full', () => {
    const cluster = new ScriptedEvents();
    const out = new FakeOutput();
    startPrintingEvents(cluster, { json: false, out });
    out.isFull = true;
    for (let i = 0; i < 1500; i++) cluster.emit(1, 1, 'role', `event ${i}`);
    expect(out.text.trim().split('\n')).toHaveLength(1);
    out.drain();
    const lines = out.text.trim().split('\n');
    // The lines are the first event, the 1000 events that were buffered, and the notice.
    expect(lines).toHaveLength(1002);
    expect(lines.at(-1)).toBe('499 events dropped: the reader was too slow');
  });
});

describe('formatPlainLine() and formatJsonLine()', () => {
  it.each([
    ['user', '0.001 user crash n1'],
    ['ports', '0.001 - crash n1'],
  ])('show "user" as the source of an event only if the user caused it: %s', (kind, line) => {
    expect(formatPlainLine({ atMs: 1, node: 0, level: 0, kind, text: 'crash n1', detail: { kind: 'notice' } })).toBe(
      line,
    );
  });

  it('emit no character that could control a terminal', () => {
    const text = 'a\u001b[8mb\u009dc\u0007\b\r\u202e\u200bd';
    const event = { atMs: 1, node: 0, level: 0, kind: 'user', detail: { kind: 'notice' }, text } as const;
    expect(formatPlainLine(event)).toBe('0.001 user a␛[8mb⟨U+009D⟩c␇␈␍⟨U+202E⟩⟨U+200B⟩d');
    // oxlint-disable-next-line no-control-regex -- matching control characters is the purpose
    expect(formatJsonLine(event)).not.toMatch(/[\u0000-\u001f\u007f-\uffff]/);
  });
});
