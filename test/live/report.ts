/**
 * Argument parsing and output for the tools in this directory: machine details, progress, percentiles, and results as
 * text or JSON.
 */

import { cpus, loadavg } from 'node:os';
import { parseArgs } from 'node:util';

export interface Percentiles {
  readonly count: number;
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

/** Computes nearest-rank percentiles, rounded to whole units. They are zero if there are no values. */
export function computePercentiles(values: readonly number[]): Percentiles {
  const sorted = values.toSorted((a, b) => a - b);
  const getPercentile = (fraction: number): number => Math.round(sorted[Math.ceil(fraction * sorted.length) - 1] ?? 0);
  return { count: sorted.length, p50: getPercentile(0.5), p99: getPercentile(0.99), max: getPercentile(1) };
}

export function describeMachine(): Record<string, unknown> {
  const processors = cpus();
  return {
    node: process.version,
    platform: `${process.platform} ${process.arch}`,
    cpus: processors.length,
    cpu: processors[0]?.model ?? 'unknown',
    load: loadavg().map((load) => Number(load.toFixed(1))),
  };
}

/** Prints a line to standard error, so that standard output holds only the result. */
export function printProgress(text: string): void {
  process.stderr.write(`${text}\n`);
}

/** Prints the result as one JSON object, or as one line for each field. */
export function printResult(result: Readonly<Record<string, unknown>>, asJson: boolean): void {
  if (asJson) {
    process.stdout.write(`${JSON.stringify(result)}\n`);
    return;
  }
  for (const [name, value] of Object.entries(result)) {
    const text = typeof value === 'string' ? value : JSON.stringify(value);
    process.stdout.write(`${name.padEnd(14)} ${text}\n`);
  }
}

/** An option that takes a value. */
export interface ValueOption {
  readonly help: string;
  /** The default value. */
  readonly value: string;
}

/**
 * Parses the command line of a tool. For `--help` it prints the help and exits. For invalid arguments it exits with
 * code 64.
 *
 * @param options the options by name, with their default values
 */
export function readArguments<Name extends string>(
  name: string,
  description: string,
  options: Readonly<Record<Name, ValueOption>>,
): {
  readonly json: boolean;
  readonly text: (name: Name) => string;
  readonly number: (name: Name) => number;
  /** Parses a number that may have a fraction, whereas `number` accepts only integers. */
  readonly decimal: (name: Name) => number;
} {
  const config = new Map<string, { readonly type: 'string'; readonly default: string }>();
  for (const [option, { value }] of Object.entries<ValueOption>(options)) {
    config.set(option, { type: 'string', default: value });
  }
  try {
    const { values } = parseArgs({
      options: { ...Object.fromEntries(config), json: { type: 'boolean' }, help: { type: 'boolean' } },
    });
    if (values['help'] === true) {
      process.stdout.write(formatHelp(name, description, options));
      process.exit(0);
    }
    const parsedValues = new Map<string, string | boolean | undefined>(Object.entries(values));
    const text = (option: Name): string => String(parsedValues.get(option));
    const decimal = (option: Name): number => {
      const parsed = Number(text(option));
      if (text(option).trim() === '' || !(parsed >= 0 && parsed <= Number.MAX_SAFE_INTEGER)) {
        exitWithUsageError(`--${option} needs a number`);
      }
      return parsed;
    };
    const number = (option: Name): number => {
      const parsed = decimal(option);
      if (!Number.isInteger(parsed)) exitWithUsageError(`--${option} needs a whole number`);
      return parsed;
    };
    return { json: values['json'] === true, text, number, decimal };
  } catch (error) {
    return exitWithUsageError(error instanceof Error ? error.message : String(error));
  }
}

function exitWithUsageError(message: string): never {
  process.stderr.write(`${message}\n`);
  process.exit(64);
}

function formatHelp(name: string, description: string, options: Readonly<Record<string, ValueOption>>): string {
  const lines = Object.entries(options).map(
    ([option, { help: helpText, value }]) =>
      `  --${option.padEnd(12)} ${helpText}${value === '' ? '' : ` (default ${value})`}`,
  );
  return `npm run tool -- ${name} [options]\n\n${description}\n\n${lines.join('\n')}\n  --${'json'.padEnd(12)} print the result as one JSON object\n`;
}
