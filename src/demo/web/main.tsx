/** Starts the page, and connects the player to the address, the animation frames and the input of the browser. */
import { createRoot } from 'react-dom/client';
import { defined } from '../../lib/assert.ts';
import { App } from './app.tsx';
import { isTeacherAddress, TeacherView } from './classroom.tsx';
import { Player } from './player.ts';

const root = createRoot(defined(document.querySelector('#root') ?? undefined, 'root element'));
const player = new Player();
let isAnimating = false;

function openAddress(): void {
  if (isTeacherAddress()) {
    player.setPlaying(false);
    root.render(<TeacherView />);
    return;
  }
  root.render(<App player={player} />);
  // Some chat programs escape the characters of a fragment.
  const fragment = location.hash.slice(1).replaceAll('%26', '&').replaceAll(/%3d/gi, '=');
  void player.open(fragment, !matchMedia('(prefers-reduced-motion: reduce)').matches);
  scrollTo(0, 0);
}

/** Asks for animation frames only while the player plays. */
async function animate(): Promise<void> {
  isAnimating = true;
  for (let lastMs = performance.now(); player.view.isPlaying;) {
    await new Promise(requestAnimationFrame);
    const nowMs = performance.now();
    await player.tick(nowMs - lastMs);
    lastMs = nowMs;
  }
  isAnimating = false;
}

player.subscribe(() => {
  if (player.view.isPlaying && !isAnimating) void animate();
});
for (const event of ['pointerdown', 'pointermove', 'keydown', 'wheel'])
  addEventListener(event, () => player.noteInput(), { passive: true });
addEventListener('hashchange', openAddress);
openAddress();
