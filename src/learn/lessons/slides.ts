/**
 * The slides of the lecture, which are cut from the essay. A section shows its situation, its question, the tally of
 * the votes, each step of its run, the answer and the rule, in that order, so that nothing tells the ending first.
 */
import { ESSAY, type Section, SECTIONS } from './essay.ts';
import type { LessonSetup } from './lesson.ts';
import { LEVELS } from './levels.ts';
import { SAFETY_PROPERTIES } from './rules.ts';

/** A part of the lecture to which the teacher can jump: one lesson, or the slide before or after the essay. */
export interface Chapter {
  readonly name: string;
  readonly title: string;
  readonly lesson?: LessonSetup;
  /** The lesson again, if it has a figure. */
  readonly section?: Section;
  /** The lesson again, if it is a level. */
  readonly level?: LessonSetup;
}

export interface Slide {
  readonly chapter: Chapter;
  readonly kind: 'start' | 'situation' | 'question' | 'tally' | 'step' | 'answer' | 'rule' | 'property' | 'end';
  /** The position among the slides of this kind in the chapter. For a step, it is an index into `Recording.steps`. */
  readonly index: number;
  readonly sentence: string;
}

/** The URL fragment of the lecture, with which that of every slide begins. */
export const LECTURE_FRAGMENT = 'lecture';

/** Short sentences share a slide for as long as they have no more characters than this. */
const JOINED_LENGTH_MAX = 80;
const SENTENCE_BREAK = /(?<=[.?!](?:”|\*\*)?) /;
const START: Chapter = { name: 'start', title: 'The Raft consensus algorithm' };
const END: Chapter = { name: 'levels', title: 'On to the levels' };

/**
 * Lists all slides. Only a class that votes through the classroom server has tallies, and the questions of the levels,
 * whose answers that server withholds.
 */
export function listSlides(hasClassroom: boolean): readonly Slide[] {
  const essaySlides = ESSAY.flatMap((lesson, i) => {
    const chapter = { name: lesson.name, title: `${i + 1}. ${lesson.title}`, lesson };
    const section = SECTIONS.find(({ name }) => name === lesson.name);
    return section === undefined ? listEndingSlides(chapter, lesson) : listSectionSlides(chapter, section);
  });
  const levelSlides = LEVELS.flatMap((lesson, i) => {
    const chapter = { name: lesson.name, title: `Level ${i + 1}: ${lesson.title}`, lesson, level: lesson };
    return lesson.question === undefined ? [] : listQuestionSlides(chapter, lesson, []);
  });

  const slides = [
    ...createSlides(START, 'start', ['PageDown, → or Space goes on. PageUp or ← goes back.']),
    ...essaySlides,
    ...createSlides(END, 'end', ['In the levels, you cause the faults yourself.']),
  ];
  return hasClassroom ? [...slides, ...levelSlides] : slides.filter(({ kind }) => kind !== 'tally');
}

function listSectionSlides(lessonChapter: Chapter, section: Section): readonly Slide[] {
  const chapter = { ...lessonChapter, section };
  const sentences = splitSentences(section.text);
  // The caption uses the terms of the text. But a text without a question ends with the cue for the run.
  const situation = section.question === undefined ? [section.caption, ...sentences] : [...sentences, section.caption];
  const captions = section.script.flatMap((line) => line.split(' => ').slice(1));
  return [...createSlides(chapter, 'situation', situation), ...listQuestionSlides(chapter, section, captions)];
}

/** Lists the slides from the question of a lesson, if it has one, to its explanation. */
function listQuestionSlides(chapter: Chapter, lesson: LessonSetup, captions: readonly string[]): readonly Slide[] {
  const question = lesson.question === undefined ? [] : [lesson.question.text];
  return [
    ...createSlides(chapter, 'question', question),
    ...createSlides(chapter, 'tally', question),
    ...createSlides(chapter, 'step', captions),
    ...createSlides(chapter, 'answer', question),
    ...createSlides(chapter, 'rule', splitSentences(lesson.explanation)),
  ];
}

function listEndingSlides(chapter: Chapter, { text }: LessonSetup): readonly Slide[] {
  const properties = SAFETY_PROPERTIES.map(([, [paperSection, sentence]]) => `${sentence} (${paperSection})`);
  return [
    ...createSlides(chapter, 'situation', splitSentences(text)),
    ...createSlides(chapter, 'property', properties),
  ];
}

function createSlides(chapter: Chapter, kind: Slide['kind'], sentences: readonly string[]): readonly Slide[] {
  return sentences.map((sentence, index) => ({ chapter, kind, index, sentence }));
}

/** Cuts a text into parts of about one sentence. It never cuts through a quotation, bold text or code. */
export function splitSentences(text: string): readonly string[] {
  const parts: string[] = [];
  for (const sentence of text.split(SENTENCE_BREAK)) {
    const previous = parts.at(-1);
    const joined = `${previous} ${sentence}`;
    const shouldJoin = previous !== undefined && (hasOpenMarkup(previous) || joined.length <= JOINED_LENGTH_MAX);
    if (shouldJoin) parts[parts.length - 1] = joined;
    else parts.push(sentence);
  }
  return parts;
}

function hasOpenMarkup(text: string): boolean {
  return [/\*\*/, /`/, /[“”]/].some((mark) => text.split(mark).length % 2 === 0);
}

/** Whether a slide tells the answer to its lesson's question, so that the students may see that answer too. */
export function tellsAnswer({ kind, chapter }: Slide): boolean {
  return chapter.lesson?.question !== undefined && (kind === 'answer' || kind === 'rule');
}

/** Returns the URL fragment of a slide, such as `lecture/tour-4/step-2`. */
export function formatSlideFragment({ chapter, kind, index }: Slide): string {
  return `${LECTURE_FRAGMENT}/${chapter.name}/${kind}-${index + 1}`;
}

/** Returns the position of the slide that a URL fragment names, or else of the first slide of its chapter, or else 0. */
export function findSlideIndex(slides: readonly Slide[], fragment: string): number {
  const [, chapterName] = fragment.split('/');
  const exactIndex = slides.findIndex((slide) => formatSlideFragment(slide) === fragment);
  const chapterIndex = slides.findIndex(({ chapter }) => chapter.name === chapterName);
  return exactIndex >= 0 ? exactIndex : Math.max(0, chapterIndex);
}
