/**
 * Tests how input becomes keys. The pieces are those that Ink reports: it removes each ESC, and begins a new piece
 * there.
 */
import { expect, test, vi } from 'vitest';
import { createKeyDecoder, editInput } from '../../src/dashboard/keys.ts';
import { createInkInput } from '../../src/dashboard/terminal.ts';

function decode(pieces: readonly string[], isTyping = false): readonly string[] {
  const decodePiece = createKeyDecoder();
  return pieces.flatMap((piece) => decodePiece(piece, {}, isTyping));
}

test('a paste stays text, wherever its end mark is cut', () => {
  for (let cut = 0; cut < 5; cut++) {
    const keys = decode(['[200~', 'cr', 'ash[201~q\r', '[201~'.slice(0, cut), `${'[201~'.slice(cut)}z`]);
    expect(keys.filter((key) => key !== 'paste:')).toEqual(['paste:cr', 'paste:ash[201~q\r', 'z']);
  }
});

test('a paste stays text, wherever its start mark is cut', () => {
  for (let cut = 0; cut < 5; cut++) {
    expect(decode(['[200~'.slice(0, cut), `${'[200~'.slice(cut)}cq`, '[201~']).at(-1)).toBe('paste:cq');
  }
});

test('Ctrl-C works even if the end of a paste never arrives', () => {
  const decodePiece = createKeyDecoder();
  decodePiece('[200~', {}, false);
  expect(decodePiece('c', { ctrl: true }, false)).toEqual(['ctrl+c']);
});

test('words that arrive at once are a paste even without marks, unless a prompt takes them', () => {
  expect(decode(['npx oxide-kv set'])).toEqual(['paste:npx oxide-kv set']);
  expect(decode(['a b\r'], true)).toEqual(['a', ' ', 'b', 'return']);
  expect(decode([':a b'])).toEqual([':', 'a', ' ', 'b']);
});

test.each(['[<35;3;7m', '[I', '[O', '[?62;4c', '[12;40R'])("the terminal's report %s presses no key", (report) => {
  expect(decode([report, 'z', '['])).toEqual(['z', '[']);
});

test('a paste into the prompt is one line of bounded length, and runs nothing', () => {
  const prompt = { kind: 'command', text: 'set ' } as const;
  expect(editInput('paste:a\r\nb\r', prompt)).toEqual({ input: { kind: 'command', text: 'set a b ' } });
  expect(editInput(`paste:${'q'.repeat(100_000)}`, prompt).input?.text).toHaveLength(4096);
});

test.each(['c', 'q'])('Alt with %s neither injects a fault nor quits', (input) => {
  expect(createKeyDecoder()(input, { meta: true }, false)).toEqual([`alt+${input}`]);
});

/** Returns what Ink reads if the terminal sends these chunks. */
function readChunks(chunks: readonly string[]): string {
  const read = vi.spyOn(process.stdin, 'read');
  const input = createInkInput(process.stdin);
  const texts = chunks.map((chunk) => {
    read.mockReturnValueOnce(chunk);
    return String(input.read());
  });
  read.mockRestore();
  return texts.join('');
}

test.each([
  '\u001b]11;rgb:1c1c/1c1c/1c1c\u0007',
  '\u001b]52;c;cXo=\u001b\\',
  '\u001bP>|xterm(390)\u001b\\',
  '\u001b_Gi=1;OK\u001b\\',
])('the reply %j presses no key, wherever it is cut after its introducer', (reply) => {
  for (let cut = 2; cut <= reply.length; cut++) {
    expect(readChunks([`1${reply.slice(0, cut)}`, `${reply.slice(cut)}z`])).toBe('1z');
  }
});

test('keys work after something that only began like a reply', () => {
  expect(readChunks(['\u001b]', 'q', ']', '\u001b[A'])).toBe('q]\u001b[A');
  expect(readChunks(['\u001b]11;rg', '\u0003', 'q'])).toBe('\u0003q');
});
