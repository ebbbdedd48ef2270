/** Watches the cluster of the demo that serves this page. */
import { textOf } from '../../../lib/bytes.ts';
import { unpacked } from '../../../sim/time-travel/run-text.ts';
import type { Shown } from '../shown.ts';
import { fail, show } from './screen.ts';

/** The delay until a retry, if the browser does not retry by itself. */
const RETRY_MS = 1000;

/** Shows the cluster until the page is closed. */
export function watch(): void {
  stayAt('view', {
    onMessage: (text) => void receive(text),
    onError: () => fail('The demo does not answer. Trying again…'),
  });
}

/** Keeps an event stream open, also after a restart of the demo. @returns a function that closes it */
export function stayAt(
  address: string,
  listener: { readonly onMessage?: (text: string) => void; readonly onError?: () => void },
): () => void {
  const source = new EventSource(address);
  let close = (): void => source.close();
  source.addEventListener('message', ({ data }) => listener.onMessage?.(String(data)));
  source.addEventListener('error', () => {
    listener.onError?.();
    if (source.readyState !== EventSource.CLOSED) return;
    // A proxy has answered instead of the demo. After such an error, browsers do not retry.
    const timer = setTimeout(() => (close = stayAt(address, listener)), RETRY_MS);
    close = (): void => clearTimeout(timer);
  });
  return () => close();
}

async function receive(text: string): Promise<void> {
  const json = textOf(await unpacked(text)) ?? '';
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- what the same build has sent
  show(JSON.parse(json) as Shown);
}
