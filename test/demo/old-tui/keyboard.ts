/** A reducer with keys typed at it and a fake cluster to look at. */
import { update } from '../../../src/demo/old-tui/key-actions.ts';
import type { Key, KeyName } from '../../../src/demo/old-tui/keys.ts';
import { initialState, type Effect, type State } from '../../../src/demo/old-tui/state.ts';
import { FakeCluster } from './fake-cluster.ts';

const NAMES: Readonly<Record<string, KeyName>> = {
  '\r': 'enter',
  '\t': 'tab',
  '\u007f': 'backspace',
  '\u001b': 'escape',
  '\u001b[A': 'up',
  '\u001b[B': 'down',
  '\u001b[C': 'right',
  '\u001b[D': 'left',
  '\u001b[H': 'home',
  '\u001b[F': 'end',
  '\u001b[Z': 'shiftTab',
  '\u001b[3~': 'delete',
  '\u001b[5~': 'pageUp',
  '\u001b[6~': 'pageDown',
};

/** Parses keys that are written as a terminal sends them. */
export function parseKeys(text: string): readonly Key[] {
  // oxlint-disable-next-line no-control-regex -- terminals send control characters
  const matches = text.matchAll(/\u001b\[200~(.*?)\u001b\[201~|\u001b\[\d*[A-Z~]|./gsu);
  return Array.from(matches, ([char, pasted]): Key => {
    const name = NAMES[char];
    if (pasted !== undefined) return { kind: 'paste', text: pasted };
    if (name !== undefined) return { kind: 'named', name };
    return char < ' '
      ? { kind: 'ctrl', letter: String.fromCharCode(char.charCodeAt(0) + 96) }
      : { kind: 'char', char };
  });
}

/** Keys come a second apart. Effects are kept, and carried out by nobody. */
export class Keyboard {
  state: State;
  effects: Effect[] = [];
  nowMs = 0;
  readonly cluster: FakeCluster;

  constructor(nodeCount = 5, size: State['size'] = { columns: 120, rows: 40 }) {
    this.cluster = new FakeCluster(nodeCount);
    this.state = initialState({ size, nodeCount, ascii: false, detail: 'all' });
  }

  ready(): this {
    this.see();
    this.act({ kind: 'ready' });
    return this;
  }

  /** Shows the cluster as it is now. */
  see(): void {
    this.act({ kind: 'view', view: this.cluster.view() });
  }

  act(action: Parameters<typeof update>[1]): void {
    const next = update(this.state, action);
    this.state = next.state;
    this.effects.push(...next.effects);
  }

  /** @returns the effects of these keys */
  type(text: string, gapMs = 1000): readonly Effect[] {
    const before = this.effects.length;
    for (const key of parseKeys(text)) {
      this.nowMs += gapMs;
      this.act({ kind: 'key', key, nowMs: this.nowMs });
    }
    return this.effects.slice(before);
  }

  get toast(): string | undefined {
    return this.state.toast?.text;
  }

  get said(): readonly string[] {
    return this.state.events.filter((event) => event.level === 0).map((event) => event.text);
  }
}
