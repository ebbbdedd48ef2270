/**
 * The lock page. Pasted code runs in a worker with the page's own script, but without access to the network or the page: the
 * policy in lock.html ensures that.
 */
import { type Finding, hunt, repairOf } from '../../../lock-page/hunt.ts';
import { messageOf } from '../../../lib/errors.ts';
import { LOCK_EXAMPLES } from '../lock-examples.ts';
import { LockPage, type Task } from './lock-page.ts';

/** The globals with which a worker could reach other pages of the site. */
const BLOCKED_GLOBALS = [
  'postMessage',
  'BroadcastChannel',
  'Worker',
  'SharedWorker',
  'indexedDB',
  'caches',
  'navigator',
];
const ALIVE_MS = 200;

if (typeof document === 'undefined') work();
else void new LockPage(document.currentScript?.textContent ?? '').open();

function work(): void {
  const send = postMessage.bind(globalThis);
  for (const name of BLOCKED_GLOBALS)
    for (let owner: object | null = globalThis; owner !== null; owner = Reflect.getPrototypeOf(owner))
      Reflect.deleteProperty(owner, name);
  setInterval(() => send({ kind: 'alive' }), ALIVE_MS);
  const refuse = (error: unknown): void => send({ kind: 'failed', why: messageOf(error) });
  addEventListener('unhandledrejection', ({ reason }) => refuse(reason));
  // The first run is by far the slowest, so an example warms up the worker until there is a task.
  let hasTask = false;
  const warm = hunt(LOCK_EXAMPLES[0][1], undefined, () => {
    if (hasTask) throw new Error('The task has arrived');
  }).catch(() => undefined);
  addEventListener('message', ({ data }: MessageEvent<Task>) => {
    hasTask = true;
    const report = async (finding: Finding): Promise<void> => {
      send({ kind: 'found', finding });
      const { text, runs } = (await repairOf(data.text, finding)) ?? { text: '', runs: 0 };
      send({ kind: 'repaired', text, runs });
    };
    warm
      .then(() => hunt(data.text, data.fault, (runs) => send({ kind: 'runs', runs })))
      .then(report)
      .catch(refuse);
  });
}
