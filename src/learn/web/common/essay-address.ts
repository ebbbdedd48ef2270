/** The way back to the essay from the views that a reader reaches from it. */

import { ESSAY_FRAGMENT } from '../../lessons/essay.ts';
import { findPart } from '../../lessons/parts.ts';

let sectionToReturnTo = ESSAY_FRAGMENT;

/** Sets the section to which the link "Essay" leads. Anything but the name of a section is ignored. */
export function rememberEssayPlace(name: string | undefined): void {
  if (name !== undefined && findPart(name) !== undefined) sectionToReturnTo = name;
}

export function getEssayPlace(): string {
  return sectionToReturnTo;
}
