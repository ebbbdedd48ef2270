/** The addresses that open the lecture, and the way back to it from a cluster that the teacher has taken over. */

import type { Part } from '../../lessons/parts.ts';
import { findLecturePart, LECTURE_FRAGMENT } from '../../lessons/slides.ts';
import { readTabText, storeTabText } from '../common/history-entry.ts';
import { getOrSetStoredValue } from '../common/progress.ts';

let placeToReturnTo: string | undefined;

/**
 * Returns the place in the lecture and the teacher's token, or undefined if the fragment is not one of the lecture. The
 * address does not keep the token of a link, so this tab does, until the server has accepted or rejected it.
 */
export function parseLectureFragment(fragment: string): { initialFragment: string; token: string } | undefined {
  const linkToken = /^teacher=(\w+)$/.exec(fragment)?.[1];
  if (linkToken === undefined && fragment.split('/')[0] !== LECTURE_FRAGMENT) return undefined;
  if (linkToken !== undefined) storeTabText('linkToken', linkToken);
  return {
    initialFragment: linkToken === undefined ? fragment : LECTURE_FRAGMENT,
    token: readTabText('linkToken') ?? getOrSetStoredValue('teacher') ?? '',
  };
}

/** All tabs share the stored token, so only one that the server has accepted may replace it. */
export function settleToken(token: string, isAccepted: boolean): void {
  if (isAccepted) getOrSetStoredValue('teacher', token);
  storeTabText('linkToken', undefined);
}

/**
 * Sets the fragment of the latest slide. Free play and the levels then link back to it, and are drawn for a projector.
 * With undefined, the lecture is over.
 */
export function rememberLecturePlace(fragment: string | undefined): void {
  placeToReturnTo = fragment;
  if (fragment !== undefined) storeTabText('slide', fragment);
}

export function getLecturePlace(): string | undefined {
  return placeToReturnTo;
}

/** Returns the fragment of the slide that this tab has shown last, if that is in this part, or else of its first one. */
export function findSlideToResume(part: Part): string {
  const slide = readTabText('slide');
  return slide !== undefined && findLecturePart(slide) === part ? slide : `${LECTURE_FRAGMENT}/${part.name}`;
}
