/** Formats the parts of a help that commander does not know. */

export const HELP_WIDTH = 96;

export function joinParagraphs(paragraphs: readonly string[]): string {
  return paragraphs.join('\n\n');
}

/** @param examples maps each command line to a short explanation */
export function formatExamples(examples: Readonly<Record<string, string>>): string {
  const lines = Object.entries(examples).flatMap(([line, explanation]) => [`  # ${explanation}`, `  ${line}`]);
  return ['', 'Examples:', ...lines].join('\n');
}
