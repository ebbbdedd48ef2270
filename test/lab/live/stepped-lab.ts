/** Drives `lab run` with the commands of its prompt, and draws its screen without a terminal. */

import { setImmediate } from 'node:timers/promises';
import { onTestFinished } from 'vitest';
import { splitKeys } from '../../../src/dashboard/input/keys.ts';
import { DashboardSession } from '../../../src/dashboard/session.ts';
import type { Size } from '../../../src/dashboard/terminal/layout.ts';
import type { LiveView, PauseMode } from '../../../src/lab/live/protocol.ts';
import { LiveSource } from '../../../src/lab/live/source.ts';
import { formatRow } from '../../dashboard/paused-demo.ts';
import { drawScreen } from '../../dashboard/support.ts';
import { until } from '../../support/until.ts';
import { type Edit, readSource } from '../fixtures.ts';
import { writeFiles } from '../student-files.ts';

export class SteppedLab {
  readonly source: LiveSource;

  private constructor(path: string, pauseMode: PauseMode) {
    this.source = new LiveSource(path, (event) => this.source.timeline.addEvent(event), pauseMode);
  }

  /** The cluster ends with the test. */
  static async start(path: string, pauseMode: PauseMode = 'atStart'): Promise<SteppedLab> {
    const lab = new SteppedLab(path, pauseMode);
    onTestFinished(() => lab.source.cluster.close());
    await lab.source.cluster.started;
    return lab;
  }

  static startEdited(edits: readonly Edit[], file = 'reference.ts', pauseMode?: PauseMode): Promise<SteppedLab> {
    return SteppedLab.start(writeFiles(readSource({ name: '', file, edits })), pauseMode);
  }

  get view(): LiveView {
    return this.source.cluster.view;
  }

  /** Runs the commands one after the other. Resolves with the last response, or with the sentence of its failure. */
  async run(...commands: readonly string[]): Promise<string> {
    let text = '';
    for (const command of commands) {
      const outcome = await this.source.run(command);
      text = 'failure' in outcome ? outcome.failure : outcome.response;
    }
    return text;
  }

  /** Lists the rows of the diagram, such as `next n1>n2,n3 RequestVote term=1 …`. */
  listRows(): readonly string[] {
    return this.source.messageLog.read().rows.map((row) => `${row.atMs === Infinity ? 'next ' : ''}${formatRow(row)}`);
  }

  async waitFor(description: string, isDone: (view: LiveView) => boolean): Promise<void> {
    await until(description, () => isDone(this.view));
  }

  /** Draws the screen of a new dashboard after these keys. */
  async draw(size: Size, keys: string | readonly string[] = 'i', isReady = (_screen: string) => true): Promise<string> {
    const session = new DashboardSession(this.source, () => undefined);
    onTestFinished(() => session.close());
    session.subscribe(() => undefined);
    session.handleKeys(typeof keys === 'string' ? splitKeys(keys, {}) : keys);
    await setImmediate();
    await until('the screen is ready', () => isReady(drawScreen(session.getState(), size)));
    return drawScreen(session.getState(), size);
  }
}
