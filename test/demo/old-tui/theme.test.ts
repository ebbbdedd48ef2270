import { describe, expect, it } from 'vitest';
import { themeNamed } from '../../../src/demo/old-tui/theme.ts';
import { contrast } from './contrast.ts';

const COLOUR = /[34]8;5;\d+/g;

describe('themes', () => {
  it.each([
    ['dark', 4.5],
    ['light', 4.5],
    ['contrast', 7],
  ] as const)('%s: every text has a contrast of %d to 1 and more', (name, least) => {
    const { styles, terms } = themeNamed(name);
    const colours = [...Object.entries(styles), ...terms.map((codes, i) => [`term ${i}`, codes] as const)];
    const measured = colours.map(([style, codes]): [string, number] => {
      const [ink = '', ground = ''] = codes.match(COLOUR) ?? [];
      return [style, Number(contrast(ink, ground).toFixed(1))];
    });
    process.stdout.write(`${name}: ${measured.map(([style, value]) => `${style} ${value}`).join(', ')}\n`);
    expect(measured.filter(([, value]) => value < least)).toEqual([]);
  });

  it('measure contrast as the guidelines do', () => {
    expect(contrast('38;5;16', '48;5;231')).toBeCloseTo(21);
    // Middle grey on white is their example of barely enough.
    expect(contrast('38;5;243', '48;5;231')).toBeCloseTo(4.54, 1);
  });

  it('leave no dim text to the terminal, whose contrast nobody can know', () => {
    for (const name of ['dark', 'light', 'contrast'] as const)
      expect(themeNamed(name).styles.dim).toMatch(/^38;5;/);
  });
});
