/** The audience panel of the shared page: the QR code that gives each viewer a private cluster, and the viewers' progress. */
import { type BarGroup, typed } from '../../old-tui/audience.ts';
import { codeOf } from '../code.ts';
import { isOfThisMachine } from '../own-host.ts';
import type { ShownRoom } from '../shown.ts';
import { byId, make } from './dom.ts';

const join = byId('join', HTMLElement);
const invite = byId('invite', HTMLButtonElement);
const people = byId('people', HTMLElement);
/** White modules around the QR code, as the standard requires. */
const MARGIN = 4;

/** Up to this many bars are drawn larger. */
const FEW = 18;

let shown = '';

/** Renders the invitation and the progress bars, if they have changed. */
export function showRoom({ address, groups }: ShownRoom): void {
  const next = JSON.stringify([address, groups]);
  if (next === shown) return;
  if (shown === '') showInvitation(address);
  shown = next;
  const counts = groups.flatMap(({ bars }) => bars.map(({ count }) => count)).filter((count) => count > 0);
  const most = Math.max(0, ...counts);
  people.className = counts.length <= FEW ? 'few' : '';
  people.hidden = most === 0;
  people.replaceChildren(...groups.map((group) => groupOf(group, most)));
}

/** Shows the QR code and the address of `own`, until everybody has joined. */
function showInvitation(address: string): void {
  // The address of this page works for others, too, also behind a proxy; unless it is `localhost`.
  const here = isOfThisMachine(location.hostname) ? address : location.href;
  const own = new URL('own', here);
  if (isOfThisMachine(own.hostname)) return;
  const turn = (isOpen: boolean): void => {
    join.hidden = !isOpen;
    invite.hidden = isOpen;
  };
  byId('code', HTMLElement).innerHTML = drawn(codeOf(own.href) ?? []);
  byId('way', HTMLElement).textContent = typed(own.href);
  byId('joined', HTMLButtonElement).addEventListener('click', () => turn(false));
  invite.addEventListener('click', () => turn(true));
  turn(true);
}

/** @param code rows of `#` and blanks */
function drawn(code: readonly string[]): string {
  const size = code.length + 2 * MARGIN;
  const path = code
    .flatMap((row, y) =>
      Array.from(row.matchAll(/#+/g), ({ 0: { length }, index }) => {
        return `M${index + MARGIN} ${y + MARGIN}h${length}v1h-${length}z`;
      }),
    )
    .join('');
  return `<svg viewBox="0 0 ${size} ${size}" shape-rendering="crispEdges" role="img" aria-label="QR code of the address below"><path fill="#fff" d="M0 0h${size}v${size}h-${size}z"/><path d="${path}"/></svg>`;
}

function groupOf({ title, bars }: BarGroup, most: number): HTMLElement {
  const made = make('div');
  made.append(make('b', title));
  made.append(
    ...bars.map(({ label, title: name, count }) => {
      const bar = make('span', '', count === 0 ? 'none' : '');
      bar.title = [title, label, name, `: ${count}`].join(' ');
      bar.append(make('b', String(count)), make('i'), make('small', label));
      bar.style.setProperty('--share', String(count / most));
      return bar;
    }),
  );
  return made;
}
