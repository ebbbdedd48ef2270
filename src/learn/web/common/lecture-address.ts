/** The addresses that open the lecture, and the way back to it from a cluster that the teacher has taken over. */

import { LECTURE_FRAGMENT } from '../../lessons/slides.ts';
import { getOrSetStoredValue } from '../common/progress.ts';

let placeToReturnTo: string | undefined;

/**
 * Returns the place in the lecture and the teacher's token, or undefined if the fragment is not one of the lecture. The
 * token of the teacher's link is stored, because the address does not keep it.
 */
export function parseLectureFragment(fragment: string): { initialFragment: string; token: string } | undefined {
  const linkToken = /^teacher=(\w+)$/.exec(fragment)?.[1];
  if (linkToken === undefined && fragment.split('/')[0] !== LECTURE_FRAGMENT) return undefined;
  return {
    initialFragment: linkToken === undefined ? fragment : LECTURE_FRAGMENT,
    token: getOrSetStoredValue('teacher', linkToken) ?? '',
  };
}

/**
 * Sets the fragment of the latest slide. Free play and the levels then link back to it, and are drawn for a projector.
 * With undefined, the lecture is over.
 */
export function rememberLecturePlace(fragment: string | undefined): void {
  placeToReturnTo = fragment;
}

export function getLecturePlace(): string | undefined {
  return placeToReturnTo;
}
