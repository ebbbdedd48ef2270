/** Keeps a student's essay at the section that the teacher shows on the projector. */

import { type ReactNode, useEffectEvent, useLayoutEffect, useRef } from 'react';
import { at } from '../../../lib/assert.ts';
import type { ClassState } from '../../lessons/classroom.ts';
import { ESSAY } from '../../lessons/essay.ts';
import { findPart } from '../../lessons/parts.ts';

interface FollowTeacherProps {
  readonly classState: ClassState | undefined;
  /** The section that the student is reading. */
  readonly place: string;
  readonly onFollow: (name: string) => void;
}

/** Whether a section of the essay covers the middle of the screen. */
export function isSectionCentered(name: string): boolean {
  const { top = 0, bottom = 0 } = document.querySelector(`#${name}`)?.getBoundingClientRect() ?? {};
  return top <= innerHeight / 2 && bottom >= innerHeight / 2;
}

/**
 * Takes the student along if the student is at the section that the teacher leaves. Anybody else stays, and gets a link
 * to the teacher's section. A page that is still at the start of the essay goes to the class when it joins.
 */
export function FollowTeacher({ classState, place, onFollow }: FollowTeacherProps): ReactNode {
  const teacherSection = findPart(classState?.teacherSection) && classState?.teacherSection;
  const previousSection = useRef(at(ESSAY, 0).name);
  const follow = useEffectEvent((name: string) => {
    // `place` lags behind a scrolling student, so the screen decides.
    const isWithTeacher = isSectionCentered(previousSection.current);
    const hasTeacherMoved = name !== previousSection.current;
    previousSection.current = name;
    if (!isWithTeacher || !hasTeacherMoved) return;

    // Unlike scrolling, a new address also takes the keyboard and a screen reader to the section.
    location.replace(`#${name}`);
    onFollow(name);
  });
  // The student is moved before the browser paints, so that the link does not flash.
  useLayoutEffect(() => {
    if (teacherSection !== undefined) follow(teacherSection);
  }, [teacherSection]);

  const isAway = teacherSection !== undefined && teacherSection !== place;
  return (
    <div className="way-back" aria-live="polite">
      {isAway && (
        <a className="button primary" href={`#${teacherSection}`}>
          Back to your teacher’s section
        </a>
      )}
    </div>
  );
}
