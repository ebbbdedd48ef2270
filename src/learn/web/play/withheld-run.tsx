/** What a student sees in place of the cluster of a section, for as long as its answer is withheld. */

import type { ReactNode } from 'react';
import { defined } from '../../../lib/assert.ts';
import { FREE_PLAY_NAME, LESSONS_BY_NAME } from '../../lessons/lesson-names.ts';
import { wrapText } from '../common/prose.tsx';
import { type ClassroomView, ConnectionNotice } from '../common/student.tsx';

const WITHHELD_TEXT = 'You can play this cluster when your teacher has revealed the answer to its question.';

export function WithheldRun({ name, classroom }: { name: string; classroom: ClassroomView }): ReactNode {
  const { title } = defined(LESSONS_BY_NAME.get(name), name);
  // Until the server has responded, there may be no class at all.
  const text = classroom.classState === undefined ? 'Connecting…' : WITHHELD_TEXT;
  return (
    <main className="placeholder">
      <h1>{wrapText(title)}</h1>
      <p role="status">{wrapText(text)}</p>
      <div className="actions">
        <a className="button primary" href={`#${name}`}>
          Go to the question
        </a>
        <a className="button" href={`#${FREE_PLAY_NAME}`}>
          Free play
        </a>
      </div>
      <ConnectionNotice classroom={classroom} />
    </main>
  );
}
