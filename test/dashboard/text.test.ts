/** Tests which text is shown as it is, and that its measured width is the one on a terminal. */

import headless from '@xterm/headless';
import { expect, test } from 'vitest';
import { makePrintable, measureWidth, shortenNames } from '../../src/dashboard/terminal/text.ts';

const WORDS = (
  'Tiếng ключ λ 漢字 かな 한국 ｶﾞ می\u200cخواهم مرحبا، שלום भाषा नमस्ते हिंदी। क्षत्रिय বাংলা தமிழ் తెలుగు ಕನ್ನಡ മലയാളം ગુજરાતી ' +
  'ਪੰਜਾਬੀ ශ්\u200dරී ภาษาไทย น้ำ ພາສາ ខ្មែរ བོད་ཡིག አማርኛ հայերեն ქართული ꆈꌠꉙ'
).split(' ');

test.each(WORDS)('%s is shown as it is, and is as wide as on a terminal', async (word) => {
  expect(makePrintable(word)).toBe(word);
  expect(makePrintable(word.normalize('NFD'))).toBe(word);
  const terminal = new headless.Terminal({ allowProposedApi: true });
  await new Promise<void>((resolve) => terminal.write(word, resolve));
  expect(measureWidth(word)).toBe(terminal.buffer.active.cursorX);
  terminal.dispose();
});

// The emulator's table of widths is too old for the marks of Burmese.
test('Burmese is shown as it is', () => {
  expect(makePrintable('မြန်မာ')).toBe('မြန်မာ');
});

test.each([
  ['x\u202ey', 'x⟨U+202E⟩y'],
  ['\ud800!', '⟨U+D800⟩!'],
  ['👩\u200d💻', '⟨U+1F469⟩⟨U+200D⟩⟨U+1F4BB⟩'],
  ['\u093e', '⟨U+093E⟩'],
  ['\ue000', '⟨U+E000⟩'],
])('%j is shown by number, and that text stays as it is', (text, shown) => {
  expect(makePrintable(text)).toBe(shown);
  expect(makePrintable(shown)).toBe(shown);
});

test.each([
  ['alpha.example beta.example', 'alpha.exa… beta.exam…'],
  ['oxide-kv-0.example oxide-kv-1.example', '…ide-kv-0… …ide-kv-1…'],
  ['127.0.0.1 oxide-kv-1.example oxide-kv-2.example', '127.0.0.1 oxid…kv-1… oxid…kv-2…'],
])('the names %s are shortened to %s', (names, expected) => {
  expect(shortenNames(names.split(' '), 10).join(' ')).toBe(expected);
});
