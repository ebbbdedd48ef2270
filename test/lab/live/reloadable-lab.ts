/** Drives a dashboard of `lab run` that can reload, without a terminal. */

import { readFileSync, writeFileSync } from 'node:fs';
import { onTestFinished } from 'vitest';
import { splitKeys } from '../../../src/dashboard/input/keys.ts';
import { DashboardSession } from '../../../src/dashboard/session.ts';
import { ReloadableSource } from '../../../src/lab/live/reload.ts';
import { LiveSource } from '../../../src/lab/live/source.ts';
import { SEED } from '../../support/seed.ts';
import { type Edit, applyEdit, readSource } from '../fixtures.ts';
import { writeFiles } from '../student-files.ts';

export async function openLab(path = writeFiles(readSource({ name: '' })), startsPaused = true, seed = `${SEED}`) {
  const source = new ReloadableSource((isHeld) => {
    const pauseMode = startsPaused ? 'atStart' : 'atViolation';
    const live: LiveSource = new LiveSource(path, (event) => live.timeline.addEvent(event), pauseMode, 5, seed, isHeld);
    return live;
  });
  await source.current.cluster.started;
  const session = new DashboardSession(source, () => undefined);
  session.subscribe(() => undefined);
  onTestFinished(async () => {
    await session.close();
    await source.stop();
  });

  const original = readFileSync(path, 'utf8');
  const press = (keys: string) => session.handleKeys(splitKeys(keys, {}));
  return {
    source,
    session,
    press,
    /** Replaces all earlier edits. */
    save: (...edits: readonly Edit[]) => writeFileSync(path, edits.reduce(applyEdit, original)),
    async type(...commands: readonly string[]) {
      for (const command of commands) await session.run(command);
    },
    async reload() {
      await session.run('reload');
      // Only a slow machine adds this advice.
      return session.getState().uiState.notice?.text.replace(' :reset starts without any move.', '');
    },
    readScene() {
      const { atMs, nodes, summary, keyspace } = source.read();
      const { hint: _, alarmCount: __, title: ___, ...header } = summary;
      const rows = source.messageLog.read().rows;
      return { atMs, header, keyspace, rows, nodes: nodes.map((node) => ({ ...node, threadId: 0 })) };
    },
  };
}
