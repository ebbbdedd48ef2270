/** Starts the page. */
import { createRoot } from 'react-dom/client';
import { defined } from '../../lib/assert.ts';
import { Prose } from './prose.tsx';

createRoot(defined(document.querySelector('#root') ?? undefined, 'root element')).render(
  <Prose text="**Oxide-KV**" />,
);
