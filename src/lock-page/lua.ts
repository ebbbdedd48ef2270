/**
 * An interpreter for the Lua that locks send to Redis: conditions, loops over lists, numbers, text, and calls of commands. It rejects
 * anything else with an error that names it, since a guess could lead to a wrong verdict.
 */
import { NotSimulated } from './not-simulated.ts';

/** A value of Lua. Nil is undefined, and a table is a list. */
export type LuaValue =
  | undefined
  | boolean
  | number
  | string
  | readonly LuaValue[]
  | { readonly ok: string }
  | LuaFunction;
type LuaFunction = (...args: readonly LuaValue[]) => LuaValue | Promise<LuaValue>;

type Names = Map<string, LuaValue>;
/** Evaluates an expression. */
type Expression = (names: Names) => Promise<LuaValue>;
/** Executes a statement. @returns the result of the script after a `return`, else undefined */
type Statement = (names: Names) => Promise<{ readonly result: LuaValue } | undefined>;

const TOKEN =
  /--\[\[[^]*?\]\]|--[^\n]*|\s+|("(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|\[\[[^]*?\]\])|([A-Za-z_]\w*)|(\d+(?:\.\d+)?)|(==|~=|<=|>=|\.\.|[-+*/%<>=(){}[\],;.#])/gy;
const NOTHING: Statement = async () => undefined;
const ENDS: ReadonlySet<string> = new Set(['end', 'else', 'elseif', '']);
/** Operators by precedence, the lowest first. */
const LEVELS: readonly (readonly string[])[] = [
  ['or'],
  ['and'],
  ['==', '~=', '<', '>', '<=', '>='],
  ['..'],
  ['+', '-'],
  ['*', '/', '%'],
];

/**
 * Compiles a script. @returns a function that runs it with these globals
 *
 * @throws NotSimulated for anything else
 */
export function luaProgram(text: string): (globals: ReadonlyMap<string, LuaValue>) => Promise<LuaValue> {
  const script = new Parser(text);
  const run = script.block();
  script.take('');
  return async (globals) => (await run(new Map([...BUILT_IN, ...globals])))?.result;
}

/** Whether it is a status reply of Redis, such as OK. */
export function isStatus(value: LuaValue): value is { readonly ok: string } {
  return typeof value === 'object' && 'ok' in value;
}

function unknown(part: string): NotSimulated {
  return new NotSimulated(`A Lua script has "${part}", which is not simulated`);
}

function isTrue(value: LuaValue): boolean {
  return value !== undefined && value !== false;
}

/** Formats a value as Lua does. */
export function textOfLua(value: LuaValue): string {
  if (value === undefined) return 'nil';
  return typeof value === 'object' || typeof value === 'function' ? typeof value : String(value);
}

function numberOfLua(value: LuaValue): number | undefined {
  const found = typeof value === 'string' && value.trim() !== '' ? Number(value) : value;
  return typeof found === 'number' && !Number.isNaN(found) ? found : undefined;
}

const BUILT_IN: readonly (readonly [string, LuaValue])[] = [
  [
    'tonumber',
    (value, base) => {
      if (base !== undefined) throw unknown('tonumber() with a base');
      return numberOfLua(value);
    },
  ],
  ['tostring', textOfLua],
  ['ipairs', (list) => list],
];

function combined(operator: string, a: LuaValue, b: LuaValue): LuaValue {
  if (operator === '==') return a === b;
  if (operator === '~=') return a !== b;
  if (operator === '..') return `${textOfLua(a)}${textOfLua(b)}`;
  const isOrder = /[<>]/.test(operator);
  const [x, y] = isOrder ? [a, b] : [numberOfLua(a), numberOfLua(b)];
  const isText = typeof x === 'string' && typeof y === 'string';
  if (!isText && (typeof x !== 'number' || typeof y !== 'number'))
    throw new TypeError(`The script has ${textOfLua(a)} ${operator} ${textOfLua(b)}`);
  if (operator === '<') return x < y;
  if (operator === '>') return x > y;
  if (operator === '<=') return x <= y;
  if (operator === '>=') return x >= y;
  const [left, right] = [Number(x), Number(y)];
  if (operator === '+') return left + right;
  if (operator === '-') return left - right;
  if (operator === '*') return left * right;
  return operator === '/' ? left / right : left - Math.floor(left / right) * right;
}

/** The variables of a block. They shadow those of the outer blocks. */
function within(own: ReadonlySet<string>, run: Statement): Statement {
  return async (names) => {
    const hidden = Array.from(own, (name) => [name, names.get(name)] as const);
    const done = await run(names);
    for (const [name, value] of hidden) names.set(name, value);
    return done;
  };
}

/** Escapes with a letter or a digit stand for characters that no lock needs. */
function unescaped(_: string, char: string): string {
  if (/\w/.test(char)) throw unknown(`\\${char}`);
  return char;
}

class Parser {
  readonly #tokens: string[] = [];
  #next = 0;
  /** The present block. */
  #locals: Set<string> = new Set();

  constructor(text: string) {
    for (let at = 0; at < text.length; at = TOKEN.lastIndex) {
      TOKEN.lastIndex = at;
      const found = TOKEN.exec(text);
      if (found === null) throw unknown(text.slice(at, at + 12));
      const [token, ...kinds] = found;
      if (kinds.some((kind) => kind !== undefined)) this.#tokens.push(token);
    }
  }

  /** Statements up to the end of their block. */
  block(): Statement {
    const around = this.#locals;
    const locals = new Set<string>();
    this.#locals = locals;
    const statements: Statement[] = [];
    while (!ENDS.has(this.#token)) {
      statements.push(this.#statement());
      this.#skip(';');
    }
    this.#locals = around;
    return within(locals, async (names) => {
      for (const run of statements) {
        const done = await run(names);
        if (done !== undefined) return done;
      }
      return undefined;
    });
  }

  /** Takes the next token. @throws if another one was expected */
  take(wanted?: string): string {
    const token = this.#token;
    if (wanted !== undefined && token !== wanted) throw unknown(token || 'its end');
    this.#next += 1;
    return token;
  }

  get #token(): string {
    return this.#tokens[this.#next] ?? '';
  }

  #skip(token: string): boolean {
    if (this.#token !== token) return false;
    this.#next += 1;
    return true;
  }

  #statement(): Statement {
    if (this.#skip('return')) {
      const value = ENDS.has(this.#token) ? async () => undefined : this.#expression();
      return async (names) => ({ result: await value(names) });
    }
    if (this.#skip('if')) return this.#branches();
    if (this.#skip('for')) return this.#loop();
    const isLocal = this.#skip('local');
    const name = this.#token;
    const isSet = this.#tokens[this.#next + 1] === '=';
    if (isLocal || isSet) this.take();
    if (isLocal) this.#locals.add(name);
    const value = this.#skip('=') || !isLocal ? this.#expression() : async () => undefined;
    return async (names) => {
      const given = await value(names);
      if (isLocal || isSet) names.set(name, given);
      return undefined;
    };
  }

  #branches(): Statement {
    const condition = this.#expression();
    this.take('then');
    const then = this.block();
    let otherwise = NOTHING;
    if (this.#skip('elseif')) otherwise = this.#branches();
    else {
      if (this.#skip('else')) otherwise = this.block();
      this.take('end');
    }
    return async (names) => (isTrue(await condition(names)) ? then(names) : otherwise(names));
  }

  /** `for i, key in ipairs(KEYS) do`, or `for i = 1, #KEYS do`. */
  #loop(): Statement {
    const place = this.take();
    const isCounted = this.#skip('=');
    const item = isCounted ? '' : (this.take(','), this.take());
    if (!isCounted) this.take('in');
    const first = this.#expression();
    const last = isCounted ? (this.take(','), this.#expression()) : undefined;
    this.take('do');
    const body = this.block();
    this.take('end');
    return within(new Set([place, item]), async (names) => {
      const from = await first(names);
      const list = Array.isArray(from) ? from : [];
      const end = last === undefined ? list.length : (numberOfLua(await last(names)) ?? 0);
      for (let i = last === undefined ? 1 : (numberOfLua(from) ?? 1); i <= end; i++) {
        names.set(place, i);
        if (last === undefined) names.set(item, list[i - 1]);
        const done = await body(names);
        if (done !== undefined) return done;
      }
      return undefined;
    });
  }

  #expression(level = 0): Expression {
    const operators = LEVELS[level];
    if (operators === undefined) return this.#unary();
    let left = this.#expression(level + 1);
    while (operators.includes(this.#token)) {
      const operator = this.take();
      const [a, b] = [left, this.#expression(level + 1)];
      left = async (names) => {
        const value = await a(names);
        if (operator === 'or') return isTrue(value) ? value : b(names);
        if (operator === 'and') return isTrue(value) ? b(names) : value;
        return combined(operator, value, await b(names));
      };
    }
    return left;
  }

  #unary(): Expression {
    const sign = this.#token;
    if (sign !== 'not' && sign !== '-' && sign !== '#') return this.#suffixed();
    this.take();
    const value = this.#unary();
    return async (names) => {
      const given = await value(names);
      if (sign === 'not') return !isTrue(given);
      if (sign === '-') return -(numberOfLua(given) ?? Number.NaN);
      return Array.isArray(given) || typeof given === 'string' ? given.length : 0;
    };
  }

  /** A value, followed by indexes, fields and calls. */
  #suffixed(): Expression {
    let value = this.#value();
    for (;;) {
      const owner = value;
      if (this.#skip('[')) {
        const place = this.#expression();
        this.take(']');
        value = async (names) => {
          const [list, at] = [await owner(names), await place(names)];
          return Array.isArray(list) ? list[(numberOfLua(at) ?? 0) - 1] : undefined;
        };
      } else if (this.#skip('(')) {
        const given = this.#list(')');
        value = async (names) => {
          const [call, args] = [await owner(names), await given(names)];
          if (typeof call !== 'function')
            throw new TypeError('The script calls a value that is not a function');
          return call(...args);
        };
      } else return value;
    }
  }

  #list(end: string): (names: Names) => Promise<readonly LuaValue[]> {
    const items: Expression[] = [];
    while (!this.#skip(end)) {
      items.push(this.#expression());
      if (this.#token !== end) this.take(',');
    }
    return async (names) => {
      const values: LuaValue[] = [];
      for (const item of items) values.push(await item(names));
      return values;
    };
  }

  #value(): Expression {
    const token = this.take();
    if (token === '(') {
      const value = this.#expression();
      this.take(')');
      return value;
    }
    if (token === '{') return this.#list('}');
    if (/^["']/.test(token)) {
      const text = token.slice(1, -1).replaceAll(/\\(.)/g, unescaped);
      return async () => text;
    }
    if (token.startsWith('[[')) return async () => token.slice(2, -2);
    if (/^\d/.test(token)) return async () => Number(token);
    if (token === 'nil') return async () => undefined;
    if (token === 'true' || token === 'false') return async () => token === 'true';
    return this.#named(token);
  }

  /** A name, perhaps with a field, as in `redis.call` or `reply.ok`. */
  #named(first: string): Expression {
    if (!/^[A-Za-z_]/.test(first)) throw unknown(first || 'its end');
    const name = this.#skip('.') ? `${first}.${this.take()}` : first;
    return async (names) => {
      if (names.has(name)) return names.get(name);
      const owner = names.get(first);
      if (name === `${first}.ok` && isStatus(owner)) return owner.ok;
      throw unknown(name);
    };
  }
}
