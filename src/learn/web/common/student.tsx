/**
 * What a student's page shows of the student's progress and votes. In a class, the server is the only judge of a vote,
 * and the page shows what the server has said.
 */

import { type ReactNode, useEffect, useReducer } from 'react';
import { acceptsVote, type ClassState, encodeReport, INITIAL_BALLOT } from '../../lessons/classroom.ts';
import { ELSEWHERE_NAME, LESSONS_BY_NAME } from '../../lessons/lesson-names.ts';
import { getServedClassId, hasServer, usePolling } from './classroom-client.tsx';
import { forgetSections, getOrSetStoredValue, NO_CLASS, readProgress, recordProgress, recordVote } from './progress.ts';

/** After this many failed requests in a row, the page says that it has no connection. */
const DISCONNECTED_FAILURE_COUNT = 2;

/** The latest response of the server. It outlasts a change of the view, which may happen without a connection. */
let classState: ClassState | undefined;
/** Whether the student has chosen to go on without the class. That lasts until the server responds again. */
let isAlone = false;

export interface QuestionState {
  readonly isWithheld: boolean;
  /** Whether the server has said that a choice would now be a vote. */
  readonly isVoting: boolean;
  /** Whether the run has begun on the projector, which ends the voting. */
  readonly isClosed: boolean;
  /** The key of the vote that was counted, or else of a prediction that the student has made outside a vote. */
  readonly choice: string | undefined;
  /** The key of a vote that has not reached the server yet. */
  readonly pendingChoice: string | undefined;
  /** Whether the student's latest vote came too late to count. */
  readonly isLate: boolean;
  /** Whether this browser is the teacher's, whose choices are no votes. */
  readonly isTeacher: boolean;
}

export interface ClassroomView {
  /** Changes with the run of the server, and when the reader begins again. A view must keep nothing from before. */
  readonly readingId: string;
  /** The latest response of the server. It is undefined until this view has got one, and without a connection. */
  readonly classState: ClassState | undefined;
  /** Whether the page cannot reach a class that it is waiting for. */
  readonly isDisconnected: boolean;
  /** In a class, these are only the lessons that were solved in it. */
  readonly solvedLessons: readonly string[];
  readonly getQuestionState: (name: string) => QuestionState;
  /** Casts a vote while the answer is withheld, and else records a prediction. */
  readonly choose: (name: string, key: string) => void;
  readonly recordSolved: (name: string) => void;
  readonly beginAgain: () => void;
  readonly goOnAlone: () => void;
}

/**
 * Keeps reporting the student's progress to the server. Nothing is sent while `lesson` is empty.
 *
 * @param awaitedName a section for whose answer the student waits instead, as long as that is withheld
 */
export function useClassroom(lesson: string, awaitedName?: string): ClassroomView {
  const [, redraw] = useReducer((count: number) => count + 1, 0);
  useEffect(() => {
    addEventListener('storage', redraw);
    return () => removeEventListener('storage', redraw);
  }, []);

  const getQuestionState = readQuestionStates();
  const isWaiting = awaitedName !== undefined && getQuestionState(awaitedName).isWithheld;
  const currentLesson = isWaiting ? ELSEWHERE_NAME : lesson;

  // Each report reads the storage again, so that it cannot take back a vote that another tab has changed.
  const isReporting = hasServer() && currentLesson !== '';
  const buildUrl = (): string | undefined =>
    isReporting ? `report?${encodeReport({ ...readProgress(getClassId()), currentLesson })}` : undefined;
  const { body, failureCount } = usePolling<ClassState>(buildUrl, (state) => update(state, false));
  const isConnected = failureCount < DISCONNECTED_FAILURE_COUNT && !isAlone;

  return {
    readingId: `${getClassId()} ${getOrSetStoredValue('reading') ?? ''}`,
    classState: isConnected ? body : undefined,
    isDisconnected: !isConnected && !isAlone && (classState === undefined || isAnyWithheld()),
    solvedLessons: readProgress(isInClass() ? getClassId() : NO_CLASS).solvedLessons,
    getQuestionState,
    choose: (name, key) => {
      const { round } = classState?.ballots[name] ?? INITIAL_BALLOT;
      if (getQuestionState(name).isWithheld) recordVote(getClassId(), name, { key, round });
      else for (const id of [NO_CLASS, getClassId()]) recordProgress(id, name, false, key);
      redraw();
    },
    recordSolved: (name) => {
      for (const id of [NO_CLASS, getClassId()]) recordProgress(id, name, true, undefined);
      redraw();
    },
    beginAgain: () => {
      for (const id of [NO_CLASS, getClassId()]) forgetSections(id);
      getOrSetStoredValue('reading', String(Math.random()));
      redraw();
    },
    goOnAlone: () => {
      update(classState, true);
      redraw();
    },
  };
}

function getClassId(): string {
  return classState?.classId ?? getServedClassId();
}

function isInClass(): boolean {
  return !isAlone && classState?.isInClass === true;
}

function isAnyWithheld(): boolean {
  return !isAlone && classState !== undefined && classState.withheldLessons.length > 0;
}

/**
 * A vote becomes the student's own prediction only when its answer is no longer withheld. Otherwise a restart of the
 * server during the vote would make the page show that answer.
 */
function update(newState: ClassState | undefined, isNowAlone: boolean): void {
  classState = newState;
  isAlone = isNowAlone;

  const getQuestionState = readQuestionStates();
  const { answers } = readProgress(NO_CLASS);
  for (const name of readProgress(getClassId()).votes.keys()) {
    const { isWithheld, choice } = getQuestionState(name);
    if (!isWithheld && choice !== undefined && !answers.has(name)) recordProgress(NO_CLASS, name, false, choice);
  }
}

/** Reads the storage once, and returns a function that combines it with what the server has said. */
function readQuestionStates(): (name: string) => QuestionState {
  const { votes, answers } = readProgress(getClassId());
  const ownAnswers = isInClass() ? undefined : readProgress(NO_CLASS).answers;

  return (name) => {
    // An answer is also withheld until the server's first response.
    const mayBeWithheld = hasServer() && LESSONS_BY_NAME.get(name)?.question !== undefined;
    const isWithheldByClass = classState?.withheldLessons.includes(name) ?? mayBeWithheld;
    const ballot = classState?.ballots[name] ?? INITIAL_BALLOT;

    const vote = votes.get(name);
    const countedChoice = classState?.countedVotes[name];
    const isUncounted = vote !== undefined && vote.key !== countedChoice;
    const pendingChoice = isUncounted && isWithheldByClass && acceptsVote(ballot, vote) ? vote.key : undefined;

    const isWithheld = isWithheldByClass && !isAlone;
    const prediction = pendingChoice ?? answers.get(name) ?? ownAnswers?.get(name);
    return {
      isWithheld,
      isVoting: isWithheld && classState !== undefined && ballot.isOpen,
      isClosed: isAnyWithheld() && !ballot.isOpen,
      choice: isWithheld ? countedChoice : (countedChoice ?? prediction),
      pendingChoice: isWithheld ? pendingChoice : undefined,
      isLate: isUncounted && pendingChoice === undefined,
      isTeacher: classState?.isTeacher === true,
    };
  };
}

/** Without a connection, the page cannot tell a gap in the Wi-Fi from a teacher who has left, so the student decides. */
export function ConnectionNotice({ classroom }: { readonly classroom: ClassroomView }): ReactNode {
  return (
    <div className="connection" aria-live="polite">
      {classroom.isDisconnected && (
        <p>
          <b>No connection.</b>
          <button onClick={classroom.goOnAlone}>Go on without the class</button>
        </p>
      )}
    </div>
  );
}
