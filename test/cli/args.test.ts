/** Tests the parser for command lines. */
import { describe, expect, test } from 'vitest';
import type { CommandSyntax } from '../../src/cli/args.ts';
import { Args, hasHelpFlag, readArgs, splitList, formatUsage } from '../../src/cli/args.ts';
import { UsageError } from '../../src/cli/failure.ts';

const SYNTAX: CommandSyntax = {
  name: 'get',
  positionals: ['KEY', '[VALUE]'],
  options: {
    '-e, --endpoint HOST:PORT': '',
    '--timeout MS': '',
    '-j, --json': '',
    '--no-forward': '',
    '--peers HOST:PORT…': '',
  },
};

function catchUsageError(argv: readonly string[]): { message: string; hint: string } {
  try {
    readArgs(SYNTAX, argv);
  } catch (error) {
    if (error instanceof UsageError) return { message: error.message, hint: error.hint };
    throw error;
  }
  throw new Error('The arguments were not rejected');
}

describe('readArgs()', () => {
  test.each([
    { argv: ['k'], positionals: ['k'] },
    { argv: ['k', 'v'], positionals: ['k', 'v'] },
    { argv: ['k', '-'], positionals: ['k', '-'] },
    { argv: ['--json', 'k', 'v'], positionals: ['k', 'v'] },
    { argv: ['k', '--', '-5'], positionals: ['k', '-5'] },
    { argv: ['--', '--json'], positionals: ['--json'] },
    { argv: ['', ''], positionals: ['', ''] },
    { argv: ['k', '--peers', 'a', 'b'], positionals: ['k'] },
    { argv: ['--peers', 'a', 'b', '--json', 'k'], positionals: ['k'] },
    { argv: ['--peers=a', '--', 'k'], positionals: ['k'] },
  ])('finds the positional arguments in $argv', ({ argv, positionals }) => {
    expect(readArgs(SYNTAX, argv).positionals).toEqual(positionals);
  });

  test('collects list values from repeated options, comma-separated values and space-separated values', () => {
    const args = readArgs(SYNTAX, ['k', '-e', 'a,b', '--endpoint=c', '--peers', 'x', 'y,z', '--peers', 'w']);
    expect(args.list('endpoint')).toEqual(['a', 'b', 'c']);
    expect(args.list('peers')).toEqual(['x', 'y', 'z', 'w']);
    expect(args.list('json')).toEqual([]);
  });

  test.each([['-e', 'a'], ['-ea'], ['-e=a'], ['--endpoint=a']])('reads the value in %j %j', (...argv) => {
    expect(readArgs(SYNTAX, ['k', ...argv]).text('endpoint')).toBe('a');
  });

  test('uses the last value if a single-valued option is repeated', () => {
    expect(readArgs(SYNTAX, ['k', '--timeout', '1', '--timeout', '2']).text('timeout')).toBe('2');
  });

  test('reports which boolean flags were given', () => {
    const args = readArgs(SYNTAX, ['k', '-j']);
    expect([args.has('json'), args.has('no-forward')]).toEqual([true, false]);
  });

  test.each([
    { argv: [], message: 'Command "get" needs KEY', hint: 'Usage: oxide-kv get KEY [VALUE] [options]' },
    { argv: ['a', 'b', 'c'], message: 'Unexpected argument "c" for "get"' },
    { argv: ['k', '--jsno'], message: 'Unknown option --jsno for "get"', hint: 'Did you mean --json?' },
    { argv: ['k', '--forward'], message: 'Unknown option --forward for "get"' },
    {
      argv: ['k', '-5'],
      message: 'Unknown option -5 for "get"',
      hint: expect.stringContaining('after "--"'),
    },
    { argv: ['k', '--json=yes'], message: 'Option --json takes no value, got "yes"' },
    { argv: ['k', '--timeout'], message: 'Option --timeout needs a value: --timeout MS' },
    { argv: ['k', '--timeout', '--json'], message: 'Option --timeout needs a value: --timeout MS' },
    { argv: ['k', '-e', '-j'], message: 'Option -e needs a value: -e HOST:PORT' },
    { argv: ['k', '--__proto__=1'], message: 'Unknown option --__proto__ for "get"' },
    { argv: ['k', '--constructor'], message: 'Unknown option --constructor for "get"' },
  ])('rejects $argv: $message', ({ argv, message, hint }) => {
    const rejection = catchUsageError(argv);
    expect(rejection.message).toBe(message);
    if (hint !== undefined) expect(rejection.hint).toEqual(hint);
  });
});

describe('Args.integer()', () => {
  test.each([
    ['5', 5],
    ['1', 1],
    ['10', 10],
  ])('reads %s', (text, value) => {
    expect(readArgs(SYNTAX, ['k', `--timeout=${text}`]).integer('timeout', { min: 1, max: 10 }, 7)).toBe(value);
  });

  test.each(['0', '11', '-1', '1.5', '1e1', '0x5', ' 5', 'five', '9007199254740993'])('rejects "%s"', (text) => {
    const args = readArgs(SYNTAX, ['k', `--timeout=${text}`]);
    expect(() => args.integer('timeout', { min: 1, max: 10 }, 7)).toThrow(
      `Option --timeout is "${text}", expected a whole number from 1 to 10`,
    );
  });

  test('returns the default when the option is absent', () => {
    expect(readArgs(SYNTAX, ['k']).integer('timeout', { min: 1, max: 10 }, undefined)).toBeUndefined();
  });
});

function parseWaitMs(text: string): number | undefined {
  return new Args([], new Map([['wait', [text]]])).durationMs('wait');
}

test('Args.durationMs() needs a unit', () => {
  expect(['500ms', '1h30m'].map(parseWaitMs)).toEqual([500, 5_400_000]);
  expect(new Args([], new Map()).durationMs('wait')).toBeUndefined();
  for (const text of ['', '30', '-1s', '30 s']) {
    expect(() => parseWaitMs(text)).toThrow(`Option --wait is "${text}", expected a time such as 500ms`);
  }
});

test('hasHelpFlag() finds --help anywhere before "--"', () => {
  expect(hasHelpFlag(['a', '--bogus', '-h'])).toBe(true);
  expect(hasHelpFlag(['--help'])).toBe(true);
  expect(hasHelpFlag(['set', '--', '--help'])).toBe(false);
});

test('splitList() trims items and drops empty ones', () => {
  expect(splitList([' a, b', '', ',c,'])).toEqual(['a', 'b', 'c']);
});

test('formatUsage() lists the positional arguments', () => {
  expect(formatUsage(SYNTAX)).toBe('oxide-kv get KEY [VALUE] [options]');
});
