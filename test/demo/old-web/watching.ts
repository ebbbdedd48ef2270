/** Watches the demo of somebody else, as the page does. */
import { textOf } from '../../../src/lib/bytes.ts';
import { unpacked } from '../../../src/sim/time-travel/run-text.ts';

/** What a browser is told, one view after the other, as JSON. */
export async function* viewsOf(address: string): AsyncGenerator<string, never> {
  const { body } = await fetch(`${address}view`);
  let text = '';
  for await (const bytes of body ?? []) {
    text += textOf(bytes) ?? '';
    const events = text.split('\n\n');
    text = events.pop() ?? '';
    for (const event of events)
      if (event.startsWith('data: ')) yield textOf(await unpacked(event.slice('data: '.length))) ?? '';
  }
  throw new Error('The room has closed');
}

/** The next view that holds this text. Earlier ones may still be on their way. */
export async function nextWith(views: AsyncGenerator<string, never>, said: string): Promise<string> {
  for (;;) {
    const { value } = await views.next();
    if (value.includes(said)) return value;
  }
}
