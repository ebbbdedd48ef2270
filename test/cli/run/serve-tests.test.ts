/** Tests `serve --test` in this process. */
import { expect, test } from 'vitest';
import { run } from '../../../src/cli/main.ts';
import { findFreePorts } from '../../support/ports.ts';
import { createFakeContext } from '../fake-context.ts';

test('serve --test serves health checks at --listen-metrics-urls, and the /do endpoint only at the client port', async () => {
  const port = await findFreePorts(2);
  const signals = new EventTarget();
  const stopped = new Promise<void>((resolve) => signals.addEventListener('stop', () => resolve()));
  const context = createFakeContext({});
  const options = ['--nodes', '1', '--client-port', String(port), '--listen-metrics-urls', String(port + 1)];
  const exitCode = run(['serve', '--test', '--json', ...options], {
    ...context,
    watchSignals: () => ({ stopped, isStopped: false, release: () => undefined }),
  });
  await expect.poll(() => context.outSink.text).toContain(`"client":"127.0.0.1:${port}"`);
  expect((await fetch(`http://127.0.0.1:${port + 1}/readyz`)).status).toBe(200);
  expect((await fetch(`http://127.0.0.1:${port + 1}/do`, { method: 'POST', body: 'run 1s' })).status).toBe(404);
  const response = await fetch(`http://127.0.0.1:${port}/do`, { method: 'POST', body: 'run 1s' });
  expect(response.status).toBe(200);
  signals.dispatchEvent(new Event('stop'));
  expect(await exitCode).toBe(0);
});
