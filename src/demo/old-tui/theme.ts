/** Colours of the screen. They only repeat what a sign or a word says. */

/** The meaning of a piece of text. The theme gives it a look. */
export type Style = StyleName | { readonly term: number };
type StyleName = 'plain' | 'bold' | 'dim' | 'inverse' | 'good' | 'bad' | 'warn' | 'accent' | 'code';

/** The names for `--theme`. */
export const THEME_NAMES = ['terminal', 'dark', 'light', 'contrast', 'none'] as const;
/** `terminal`: the user's own colours. `none`: bold, dim and inverse only. The others have a background of their own. */
export type ThemeName = (typeof THEME_NAMES)[number];

export interface Theme {
  /** SGR parameters. Cells without text have those of `plain`; empty: the terminal's own colours. */
  readonly styles: Readonly<Record<StyleName, string>>;
  /** The same for terms, in order. Terms that are seven apart share a colour; their numbers tell them apart. */
  readonly terms: readonly string[];
}

/*
 * Terms: the Okabe-Ito palette in a fixed order, nearest of the 256 colours (those reach every terminal), as
 * background under black text.
 */
const TERM_HUES = [214, 74, 36, 227, 32, 166, 175];
const PALE_TERM_HUES = [214, 117, 43, 227, 111, 209, 218];

/** The colours of terms for CSS, as background under black text. */
export const TERM_COLOURS: readonly string[] = TERM_HUES.map(
  (hue) => `rgb(${rgbOf(`48;5;${hue}`).join(' ')})`,
);

const SHAPES = {
  plain: '',
  bold: '1',
  dim: '2',
  inverse: '7',
  good: '',
  bad: '1',
  warn: '',
  accent: '1',
  code: '7',
};
/** Phones need QR codes dark on light. */
const CODE = '38;5;16;48;5;231';

const THEMES: Readonly<Record<ThemeName, Theme>> = {
  // The sixteen basic colours follow the user's own theme, light or dark.
  terminal: {
    styles: { ...SHAPES, good: '32', bad: '1;31', warn: '33', accent: '1;36', code: CODE },
    terms: TERM_HUES.map((hue) => `30;48;5;${hue}`),
  },
  none: { styles: SHAPES, terms: [''] },
  dark: themeOf({ ground: 234, plain: 252, dim: 247, good: 114, bad: 210, warn: 221, accent: 117 }),
  light: themeOf({ ground: 231, plain: 235, dim: 241, good: 22, bad: 124, warn: 94, accent: 25 }),
  contrast: themeOf(
    { ground: 16, plain: 231, dim: 252, good: 120, bad: 217, warn: 227, accent: 123 },
    PALE_TERM_HUES,
  ),
};

/** A theme out of the 256 colours. Grey text replaces the terminal's `dim`, whose contrast is unknown. */
function themeOf(
  hues: Readonly<Record<'ground' | 'plain' | 'dim' | 'good' | 'bad' | 'warn' | 'accent', number>>,
  termHues: readonly number[] = TERM_HUES,
): Theme {
  const on = (hue: number): string => `38;5;${hue};48;5;${hues.ground}`;
  return {
    styles: {
      plain: on(hues.plain),
      bold: `1;${on(hues.plain)}`,
      dim: on(hues.dim),
      inverse: `7;${on(hues.plain)}`,
      good: on(hues.good),
      bad: `1;${on(hues.bad)}`,
      warn: on(hues.warn),
      accent: `1;${on(hues.accent)}`,
      code: CODE,
    },
    terms: termHues.map((hue) => `38;5;16;48;5;${hue}`),
  };
}

/** The theme of that name. */
export function themeNamed(name: ThemeName): Theme {
  return THEMES[name];
}

/** SGR parameters of a style; empty for none. */
export function sgrOf({ styles, terms }: Theme, style: Style): string {
  if (typeof style === 'string') return styles[style];
  return terms[Math.max(0, style.term - 1) % terms.length] ?? '';
}

/** Red, green and blue, 0 to 255 each, of SGR parameters `38;5;n` or `48;5;n` with n from 16 on: the same on every terminal. */
export function rgbOf(parameters: string): readonly [red: number, green: number, blue: number] {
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
