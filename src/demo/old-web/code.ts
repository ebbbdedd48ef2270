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
