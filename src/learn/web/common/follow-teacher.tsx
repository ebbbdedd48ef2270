/** Keeps a student's essay at the section that the teacher shows on the projector. */

import { type ReactNode, useEffectEvent, useLayoutEffect, useRef } from 'react';
import { at } from '../../../lib/assert.ts';
import type { ClassState } from '../../lessons/classroom.ts';
import { ESSAY } from '../../lessons/essay.ts';
import { findPart } from '../../lessons/parts.ts';
import {
  getEntryKey,
  hasLeftEntry,
  readEntryRecord,
  readTabText,
  storeTabText,
  updateEntryRecord,
} from './history-entry.ts';
import { getOrSetStoredValue } from './progress.ts';

/** The class in which this page got to its place, if any. It is stored, because a reload keeps that place. */
let joinedClassId = getOrSetStoredValue('joined');

interface FollowTeacherProps {
  readonly classState: ClassState | undefined;
  /** The section that the student is reading. */
  readonly place: string;
  readonly onFollow: (name: string) => void;
}

/** Whether a section of the essay covers the middle of the screen. */
export function isSectionCentered(name: string): boolean {
  // While the page loads, the section of its address may have no id.
  const { top = 0, bottom = 0 } = document.querySelector(`[data-section="${name}"]`)?.getBoundingClientRect() ?? {};
  return top <= innerHeight / 2 && bottom >= innerHeight / 2;
}

/** Returns the section that the teacher was at when this entry of the history last heard from the class. */
function readStoredTeacherSection(): string | undefined {
  const { teacherSection } = readEntryRecord();
  return typeof teacherSection === 'string' && findPart(teacherSection) !== undefined ? teacherSection : undefined;
}

/**
 * Takes the student along if the student is at the section that the teacher leaves, or has left while the student was
 * in a level or on another site. Anybody else stays, and gets a link to the teacher's section. A page goes to the class
 * when it joins, if it is still at the start of the essay, or where an earlier class has left it.
 */
export function FollowTeacher({ classState, place, onFollow }: FollowTeacherProps): ReactNode {
  const teacherSection = findPart(classState?.teacherSection) && classState?.teacherSection;
  const previousSection = useRef(at(ESSAY, 0).name);
  const classId = classState?.isInClass ? classState.classId : undefined;
  const follow = useEffectEvent((name: string) => {
    const isLeftOver = joinedClassId !== classId;
    joinedClassId = getOrSetStoredValue('joined', classId);

    // `place` lags behind a scrolling student, so the screen decides.
    const isLeftBehind = [previousSection.current, readStoredTeacherSection()].some(
      (previous) => previous !== undefined && previous !== name && isSectionCentered(previous),
    );
    previousSection.current = name;
    // An address that has just been opened, such as the teacher's link, must not be replaced before the page reads it.
    if ((!isLeftOver && !isLeftBehind) || hasLeftEntry()) return;

    // Unlike scrolling, a new address also takes the keyboard and a screen reader to the section.
    location.replace(`#${name}`);
    onFollow(name);
  });
  // The student is moved before the browser paints, so that the link does not flash.
  useLayoutEffect(() => {
    joinedClassId ??= getOrSetStoredValue('joined', classId);
    if (teacherSection !== undefined) follow(teacherSection);
  }, [classId, teacherSection]);
  // This comes second, because `follow` needs the section that was stored before.
  const entryKey = getEntryKey();
  useLayoutEffect(() => {
    // An entry without a record begins with that of the tab. It is new, or the student has left it before it was drawn.
    const section = teacherSection ?? readStoredTeacherSection() ?? readTabText('teacherSection');
    if (section === undefined) return;
    updateEntryRecord({ teacherSection: section });
    storeTabText('teacherSection', section);
  }, [entryKey, teacherSection]);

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
