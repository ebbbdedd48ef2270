/** Starts the page: with a cluster of its own, or with that of the demo that serves it. */
import { answersText, readAnswers } from '../../lessons/answers.ts';
import { byId } from './dom.ts';
import { own } from './own.ts';
import { draw } from './screen.ts';
import { stayAt, watch } from './watch.ts';

const root = document.documentElement;
let reported = '';
/** The answers in this room, which are stored in the name of the tab: it survives a reload even without any storage. */
let answers: Map<string, string> | undefined;
let leave: (() => void) | undefined;

/** `watch` or `own`: the server of a demo writes it into the page. A saved page ignores it. */
const room = location.protocol === 'file:' ? undefined : root.dataset['room'];
const other = byId('other', HTMLAnchorElement);
if (room !== undefined) {
  other.hidden = false;
  other.textContent = room === 'watch' ? 'your own' : 'shared one';
  other.href = room === 'watch' ? 'own' : './';
}
if (room === 'watch') watch();
else own(room === undefined ? (): void => undefined : reportPlace);
byId('theme', HTMLButtonElement).addEventListener('click', () => {
  const isDark = matchMedia('(prefers-color-scheme: dark)').matches;
  root.dataset['theme'] =
    (root.dataset['theme'] ?? (isDark ? 'dark' : 'light')) === 'dark' ? 'light' : 'dark';
});
draw();

/** Reports the learner's position and answers to the teacher's demo. It counts each open connection as one learner. */
function reportPlace(place: string, answer: string): void {
  answers ??= new Map(readAnswers(window.name));
  // Only the first answer counts: afterwards the right one is known.
  if (answer !== '' && !answers.has(place)) answers.set(place, answer);
  window.name = answersText(answers);
  const query = new URLSearchParams({ place, answers: window.name }).toString();
  if (query === reported) return;
  reported = query;
  leave?.();
  leave = stayAt(`here?${query}`, {});
}
