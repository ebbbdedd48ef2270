/** Contrast between two colours as the accessibility guidelines define it: 1 for none, 21 for black on white. */
import { rgbOf } from '../../../src/demo/old-tui/theme.ts';

function luminance(parameters: string): number {
  const [red, green, blue] = rgbOf(parameters).map((value) => {
    const part = value / 255;
    return part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4;
  });
  return 0.2126 * (red ?? 0) + 0.7152 * (green ?? 0) + 0.0722 * (blue ?? 0);
}

/** Contrast of two colours, given as SGR parameters like `38;5;231`, in any order (WCAG 2, 1.4.3). */
export function contrast(one: string, other: string): number {
  const [dark = 0, light = 0] = [luminance(one), luminance(other)].toSorted((a, b) => a - b);
  return (light + 0.05) / (dark + 0.05);
}
