import { describe, expect, it } from 'vitest';
import { clip, display, fit, fitRight, width, wrap } from '../../../src/demo/old-tui/text.ts';

describe('display()', () => {
  it('leaves common text alone and shows the rest by number', () => {
    expect(display('naïve ключ λ 漢字 かな 한국 €', false)).toBe('naïve ключ λ 漢字 かな 한국 €');
    expect(display('a\u001b[31mb', false)).toBe('a␛[31mb');
    expect(display('x\u202ey', false)).toBe('x⟨U+202E⟩y');
    expect(display('e\u0301', false)).toBe('é');
    expect(display('👩‍💻', false)).toBe('⟨U+1F469⟩⟨U+200D⟩⟨U+1F4BB⟩');
    expect(display('\ud800!', false)).toBe('⟨U+D800⟩!');
  });

  it.each([
    'Tiếng Việt',
    'می‌خواهم',
    'שלום',
    'नमस्ते',
    'ภาษาไทย',
    'မြန်မာ',
    'አማርኛ',
    'հայերեն',
    'ქართული',
    'ꆈꌠꉙ',
  ])('shows %s as it is, also where its accents were typed by themselves', (word) => {
    expect(display(word, false)).toBe(word);
    expect(display(word.normalize('NFD'), false)).toBe(word);
  });

  it('is ASCII when asked', () => {
    expect(display('ü\u001b\u007f漢\u202e', true)).toBe('<U+00FC>^[^?<U+6F22><U+202E>');
  });

  it('looks at a bounded part of a long text and splits no pair', () => {
    expect(display('v'.repeat(1 << 20), false)).toBe(`${'v'.repeat(256)}…`);
    const pairs = display(`x${'😀'.repeat(200)}`, false);
    expect(pairs).not.toContain('U+D83D');
    expect(pairs.endsWith('…')).toBe(true);
  });

  it('is idempotent', () => {
    const texts = ['a\u001b[31m\u0085', '👩‍💻\ud800', '漢\u3000字', '\u2067x', 'e\u0301'];
    for (const text of texts) expect(display(display(text, false), false)).toBe(display(text, false));
  });
});

describe('clip(), fit() and wrap()', () => {
  it('count cells, not characters', () => {
    expect(clip('abcdef', 4)).toBe('abc…');
    expect(clip('漢字漢', 4)).toBe('漢…');
    expect(clip('abc', 0)).toBe('');
    for (let cells = 0; cells < 9; cells++) {
      expect(width(fit('a漢字b', cells))).toBe(cells);
      expect(width(fitRight('a漢字b', cells))).toBe(cells);
    }
  });

  it('wrap() keeps to its lines and says when words are missing', () => {
    expect(wrap('one two three four', 9, 2)).toEqual(['one two', 'three fo…']);
    expect(wrap('abcdefghij k', 5, 3)).toEqual(['abcde', 'fghij', 'k']);
    expect(wrap('a 漢字漢字', 5, 3)).toEqual(['a 漢', '字漢', '字']);
    expect(wrap('abcdefghij', 5, 1)).toEqual(['abcd…']);
    expect(wrap('', 5, 3)).toEqual(['']);
  });
});
