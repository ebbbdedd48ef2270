/** Colours of the screen. They only repeat what a sign or a word says. */

/** The meaning of a piece of text. The theme gives it a look. */
export type Style = StyleName | { readonly term: number };
type StyleName = 'plain' | 'bold' | 'dim' | 'inverse' | 'good' | 'bad' | 'warn' | 'accent' | 'code';

/*
 * Terms: the Okabe-Ito palette in a fixed order, nearest of the 256 colours (those reach every terminal), as
 * background under black text.
 */
const TERM_HUES = [214, 74, 36, 227, 32, 166, 175];

/** The colours of terms for CSS, as background under black text. */
export const TERM_COLOURS: readonly string[] = TERM_HUES.map(
  (hue) => `rgb(${rgbOf(`48;5;${hue}`).join(' ')})`,
);

/** Red, green and blue, 0 to 255 each, of SGR parameters `38;5;n` or `48;5;n` with n from 16 on: the same on every terminal. */
function rgbOf(parameters: string): readonly [red: number, green: number, blue: number] {
  const colour = Number(parameters.split(';')[2]);
  if (colour >= 232) {
    const grey = 8 + 10 * (colour - 232);
    return [grey, grey, grey];
  }
  const offset = colour - 16;
  return [levelOf(Math.floor(offset / 36)), levelOf(Math.floor(offset / 6) % 6), levelOf(offset % 6)];
}

/** One of the six steps of a basic colour. */
function levelOf(step: number): number {
  return step === 0 ? 0 : 55 + 40 * step;
}
