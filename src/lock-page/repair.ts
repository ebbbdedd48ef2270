/**
 * Proposes repairs for a broken lock, reusing the names in the pasted text: first the same text with a guarded write, then new
 * code. Proposals have to be tested before they are shown. Pure.
 */

/** The damage that a broken lock has done. */
export interface Harm {
  /** The key whose write got lost. */
  readonly key?: string | undefined;
  /** The side effect that happened twice. */
  readonly effect?: string | undefined;
  /** The lock that did not prevent it. */
  readonly lock?: string | undefined;
}

/** A call of a method: `on.method(args)`. */
interface Call {
  readonly start: number;
  readonly end: number;
  readonly on: string;
  readonly method: string;
  readonly args: readonly string[];
}

const GUARDED = `// Redis writes only while the lock is still mine: the script checks and writes atomically.
const GUARDED = \`if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("set", KEYS[2], ARGV[2])
  else return redis.error_reply("The lock is lost") end\`;
`;
const FREE = `const FREE = \`if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end\`;
`;
/** A line that connects a client. */
const CONNECTS =
  /^\s*(?:import\b|await [\w$.]+\.connect\(|(?:const|let|var) .*(?:\brequire\(|\bcreateClient\(|\bnew Redis\())/;
const CALL = /([\w$.#]+)\.(\w+)\(/g;
const LITERAL = /^(['"`])[^'"`$]*\1$/;

/** Texts that may hold, the most similar ones first. */
export function repairsOf(text: string, harm: Harm, isNodeRedis: boolean): readonly string[] {
  const taking = callsIn(text).find(isTaking);
  const isOfRedis = taking !== undefined || /\bredis\b/i.test(text);
  const prelude = text.split('\n').filter((line) => CONNECTS.test(line));
  const connected = /(?:const|let|var) (\w+) = .*(?:createClient|new Redis)\(/.exec(prelude.join('\n'))?.[1];
  const owned = taking === undefined ? text : withOwner(text, taking);
  const anew = (on: string): string => (isOfRedis ? newOfRedis(harm, on, isNodeRedis) : newOfStore(harm));
  const proposals = [
    ...(taking === undefined || harm.key === undefined
      ? []
      : [
          guarded(text, taking, harm, isNodeRedis),
          guarded(owned, callsIn(owned).find(isTaking) ?? taking, harm, isNodeRedis),
        ]),
    ...(harm.key === undefined ? [] : [withHeldClient(text)]),
    [...prelude, anew(connected ?? taking?.on ?? 'redis')].join('\n'),
    anew('redis'),
  ];
  return [...new Set(proposals)].filter((each) => each !== text);
}

/** Whether it takes a lock: `SET` with `NX`. */
function isTaking({ method, args }: Call): boolean {
  return method === 'set' && /\bNX\b/i.test(args.slice(2).join());
}

/** The text, with each write to the key guarded by the lock, and the lock freed only by its holder. */
function guarded(text: string, { args }: Call, { key = '', lock = '' }: Harm, isNodeRedis: boolean): string {
  const [lockArg = '', token = ''] = args;
  const name = LITERAL.test(lockArg) ? lockArg : quoted(lock);
  const evaluate = (script: string, keys: readonly string[], values: readonly string[]): string =>
    isNodeRedis
      ? `eval(${script}, { keys: [${keys.join(', ')}], arguments: [${values.join(', ')}] })`
      : `eval(${script}, ${[keys.length, ...keys, ...values].join(', ')})`;
  let result = text;
  for (const call of callsIn(text).toReversed()) {
    const [first = '', value = ''] = call.args;
    const isWrite = call.method === 'set' && !isTaking(call) && first.slice(1, -1) === key;
    const isFreeing = call.method === 'del' && first === lockArg;
    if (!isWrite && !isFreeing) continue;
    const does = isWrite
      ? evaluate('GUARDED', [name, first], [token, isNodeRedis ? `String(${value})` : value])
      : evaluate('FREE', [name], [token]);
    result = `${result.slice(0, call.start)}${call.on}.${does}${result.slice(call.end)}`;
  }
  return result === text ? text : `${GUARDED}${result.includes('(FREE') ? FREE : ''}${result}`;
}

/** The text, with a unique token for its lock, in the scope of the whole text. */
function withOwner(text: string, { args }: Call): string {
  const [, token = ''] = args;
  const owner = 'const owner = crypto.randomUUID();\n';
  const name = /^[\w$.#]*?([A-Za-z_$][\w$]*)$/.exec(token)?.[1];
  const replaced =
    name === undefined
      ? text.replaceAll(token, () => 'owner')
      : text.replace(
          new RegExp(`([#\\s]${name.replaceAll('$', '\\$')}\\s*=\\s*)[^=;\\n][^;\\n]*`),
          '$1owner',
        );
  return `${owner}${replaced}`;
}

/** The text, with the client that `lock()` gives: the store refuses its writes once the lock is lost. */
function withHeldClient(text: string): string {
  const [all, on] = /([\w$]+)\.lock\([^]*?=>/.exec(text) ?? [];
  if (all === undefined) return text;
  const [before = '', after = ''] = text.split(all);
  const opening = all.replace(/(?:\([^()]*\)|[\w$]+)\s*=>$/, '(signal, token, held) =>');
  const inside = after.replaceAll(new RegExp(`\\b${on}\\.`, 'g'), 'held.');
  return `// Writes of this client count only while the lock is held.\n${before}${opening}${inside}`;
}

function newOfRedis({ key, effect = '', lock = 'lock' }: Harm, on: string, isNodeRedis: boolean): string {
  const take = isNodeRedis ? '{ NX: true, PX: 10_000 }' : "'PX', 10_000, 'NX'";
  if (key === undefined)
    return `// Only the first server can create this key, which never expires: the work never runs twice. If that
// server dies before it is done, an operator has to check.
if (await ${on}.set(${quoted(effect)}, 'begun', ${isNodeRedis ? '{ NX: true }' : "'NX'"})) await once(${quoted(effect)});
`;
  const [name, held] = [quoted(lock), quoted(key)];
  const write = isNodeRedis
    ? `{ keys: [${name}, ${held}], arguments: [me, String(next)] }`
    : `2, ${name}, ${held}, me, next`;
  const free = isNodeRedis ? `{ keys: [${name}], arguments: [me] }` : `1, ${name}, me`;
  return `${GUARDED}${FREE}
const me = crypto.randomUUID();
while (!(await ${on}.set(${name}, me, ${take}))) await new Promise((resolve) => setTimeout(resolve, 200));

const next = Number(await ${on}.get(${held})) + 1; // your own work
await ${on}.eval(GUARDED, ${write});

await ${on}.eval(FREE, ${free});
`;
}

function newOfStore({ key, effect = '', lock = 'lock' }: Harm): string {
  if (key === undefined)
    return `// Only the first server can create this key, which never expires: the work never runs twice. If that
// server dies before it is done, an operator has to check.
if (await client.cas(${quoted(effect)}, undefined, 'begun')) await once(${quoted(effect)});
`;
  return `// The store refuses what "held" writes once the lock is lost.
await client.lock(${quoted(lock)}, async (signal, token, held) => {
  const next = Number(await held.getText(${quoted(key)})) + 1; // your own work
  await held.set(${quoted(key)}, String(next));
});
`;
}

function quoted(name: string): string {
  return `'${name.replaceAll(/['\\]/g, String.raw`\$&`)}'`;
}

/** All calls of methods, in their order. */
function callsIn(text: string): readonly Call[] {
  return Array.from(text.matchAll(CALL), ({ 0: all, 1: on = '', 2: method = '', index }) => {
    const { args, end } = argsAt(text, index + all.length);
    return { start: index, end, on, method, args };
  });
}

/** Parses the arguments that begin at `start`. */
function argsAt(text: string, start: number): Pick<Call, 'args' | 'end'> {
  const args: string[] = [];
  let [depth, from, quote] = [0, start, ''];
  for (let i = start; i < text.length; i++) {
    const char = text.charAt(i);
    if (quote !== '') {
      if (char === '\\') i += 1;
      else if (char === quote) quote = '';
    } else if (/['"`]/.test(char)) quote = char;
    else if (/[([{]/.test(char)) depth += 1;
    else if (depth === 0 && (char === ',' || char === ')')) {
      const arg = text.slice(from, i).trim();
      if (arg !== '') args.push(arg);
      from = i + 1;
      if (char === ')') return { args, end: from };
    } else if (/[)\]}]/.test(char)) depth -= 1;
  }
  return { args, end: text.length };
}
