/** Makes the QR code of an address. Pure. */
import { encode } from 'uqr';

/** The largest version: its 37 rows fit into a terminal, two in a line. */
const VERSION_MAX = 5;

/** Rows with `#` for dark and blanks for light, without the margin. Undefined if the text is too long. */
export function codeOf(text: string): readonly string[] | undefined {
  try {
    const { data } = encode(text, { ecc: 'L', border: 0, maxVersion: VERSION_MAX });
    return data.map((row) => row.map((isDark) => (isDark ? '#' : ' ')).join(''));
  } catch (error) {
    if (error instanceof RangeError) return undefined;
    throw error;
  }
}

/** Scanners need a light margin around the code. */
const MARGIN = 2;
/** The upper and the lower module of one character, which makes the modules square. */
const HALF_BLOCKS: Readonly<Record<string, string>> = { '##': '█', '# ': '▀', ' #': '▄' };

/** Draws the rows of {@link codeOf} for a terminal, black on white. An empty code gives an empty text. */
export function drawCode(code: readonly string[]): string {
  if (code.length === 0) return '';
  const size = code.length + 2 * MARGIN;
  const readModule = (x: number, y: number): string => code[y - MARGIN]?.[x - MARGIN] ?? ' ';
  return Array.from({ length: Math.ceil(size / 2) }, (_line, row) => {
    const blocks = Array.from(
      { length: size },
      (_block, x) => HALF_BLOCKS[readModule(x, 2 * row) + readModule(x, 2 * row + 1)] ?? ' ',
    );
    return `\u001b[30;107m${blocks.join('')}\u001b[0m\n`;
  }).join('');
}
