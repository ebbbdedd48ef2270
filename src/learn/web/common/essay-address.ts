/** The way back to the essay from the views that a reader reaches from it. */

import { ESSAY_FRAGMENT } from '../../lessons/essay.ts';
import { findPart } from '../../lessons/parts.ts';
import { readTabText, storeTabText } from './history-entry.ts';

/** Sets the section to which the link "Essay" leads. Anything but the name of a section is ignored. */
export function rememberEssayPlace(name: string | undefined): void {
  if (findPart(name) !== undefined && name !== getEssayPlace()) storeTabText('essayPlace', name);
}

export function getEssayPlace(): string {
  return readTabText('essayPlace') ?? ESSAY_FRAGMENT;
}
