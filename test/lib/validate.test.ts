import { describe, expect, test } from 'vitest';
import { CorruptionError } from '../../src/lib/errors.ts';
import {
  expectBoolean,
  tryValidate,
  expectList,
  expectNatural,
  expectNumber,
  expectFields,
  expectEnum,
  allowMissing,
  expectPair,
  parseJson,
  expectText,
  mapValidator,
} from '../../src/lib/validate.ts';

const validateSample = expectFields({
  count: expectNatural(1, 9),
  ratio: expectNumber(0, 1),
  name: allowMissing(expectText(/^[a-z]+$/)),
  pairs: expectList(expectPair(expectNatural(), expectBoolean), 2),
  order: expectEnum('up', 'down'),
});
const VALID_SAMPLE = { count: 3, ratio: 0.5, pairs: [[0, true]], order: 'up' };

describe('a validator', () => {
  test('accepts a valid value, with or without its optional fields', () => {
    // The second argument is the name by which error messages refer to the whole value.
    expect(validateSample(VALID_SAMPLE, 'it')).toStrictEqual(VALID_SAMPLE);
    expect(validateSample({ ...VALID_SAMPLE, name: 'a' }, 'it')).toStrictEqual({ ...VALID_SAMPLE, name: 'a' });
  });

  test.each<[object | string | null, string]>([
    [null, 'it is null, expected an object'],
    ['text', 'it is "text", expected an object'],
    [[VALID_SAMPLE], 'it is a list, expected an object'],
    [{ ...VALID_SAMPLE, count: 0 }, 'count is 0, expected a whole number from 1 to 9'],
    [{ ...VALID_SAMPLE, count: '3' }, 'count is "3", expected a whole number from 1 to 9'],
    [{ ...VALID_SAMPLE, ratio: 2 }, 'ratio is 2, expected a number from 0 to 1'],
    [{ ...VALID_SAMPLE, name: 'A' }, 'name is "A", expected text'],
    [{ ...VALID_SAMPLE, name: null }, 'name is null, expected text'],
    [{ ...VALID_SAMPLE, pairs: undefined }, 'pairs is missing, expected a list of at most 2'],
    [{ ...VALID_SAMPLE, pairs: [[0]] }, 'pairs[0][1] is missing, expected true or false'],
    [{ ...VALID_SAMPLE, pairs: [[0, true, 1]] }, 'pairs[0] is a list, expected a list of two'],
    [{ ...VALID_SAMPLE, pairs: [0, 0, 0] }, 'pairs is a list, expected a list of at most 2'],
    [{ ...VALID_SAMPLE, order: 'flat' }, 'order is "flat", expected "up" or "down"'],
    [{ ...VALID_SAMPLE, other: 1 }, 'field other is unknown'],
  ])('rejects %j', (value, message) => {
    expect(() => validateSample(value, 'it')).toThrow(new CorruptionError(message));
    expect(tryValidate(validateSample, value)).toBeUndefined();
  });

  test('can be derived from another validator', () => {
    const expectEvenAndHalve = mapValidator(expectNatural(), (value) => (value % 2 === 0 ? value / 2 : undefined));
    expect(expectEvenAndHalve(8, 'it')).toBe(4);
    expect(() => expectEvenAndHalve(7, 'it')).toThrow('it is 7');
  });
});

test('parseJson() returns undefined for invalid JSON', () => {
  expect(parseJson('{"a":1}')).toEqual({ a: 1 });
  expect([parseJson('{'), parseJson(''), parseJson(undefined)]).toEqual([undefined, undefined, undefined]);
});
