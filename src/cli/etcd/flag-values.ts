/** The values of etcd's flags. */
import { parseDuration } from '../../lib/duration.ts';
import { splitList } from '../../lib/text.ts';
import { UsageError } from '../failure.ts';

/** The flags that were given, by name. The methods that parse a value throw a {@link UsageError} if it is invalid. */
export class FlagValues<Name extends string> {
  readonly #values: ReadonlyMap<string, string>;

  constructor(values: ReadonlyMap<string, string>) {
    this.#values = values;
  }

  has(name: Name): boolean {
    return this.#values.has(name);
  }

  text(name: Name): string | undefined {
    return this.#values.get(name);
  }

  list(name: Name): readonly string[] {
    return splitList(this.text(name) ?? '');
  }

  durationMs(name: Name): number | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    const ms = parseDuration(text);
    if (ms !== undefined) return ms;
    throw new UsageError(`Option --${name} is "${text}", expected a time such as 500ms, 30s, 1h30m or 7d`);
  }

  /** Parses a limit, for which etcd also accepts -1. */
  limit(name: Name): number | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    if (/^(?:-1|[0-9]{1,15})$/.test(text)) return Number(text);
    throw new UsageError(`Option --${name} is "${text}", expected a whole number, -1 or more`);
  }
}
