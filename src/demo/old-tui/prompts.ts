/** The prompt: an editable line for a write, a read, or any command. Pure. */
import { parseCommand, completions, type Parsed } from '../../sim/script/commands.ts';
import { act } from './acting.ts';
import { keyName, type Key } from './keys.ts';
import { atRest, done, withFailure, type Mode, type Next, type PromptKind, type State } from './state.ts';

const PROMPT_CHARACTERS_MAX = 1000;
/** In the prompt for writes, these commands may be typed in full. */
const WRITES = /^(write|set|put|delete|del|cas)\s/;
const READS = /^(read|get)\s/;

type Prompt = Extract<Mode, { readonly kind: 'prompt' }>;

/** Opens a prompt that holds `text`. A request goes to the selected node, or to the leader if that node is down. */
export function openPrompt(state: State, kind: PromptKind, text = ''): State {
  const node = state.view?.nodes.find(({ id }) => id === state.selected);
  const via = kind !== 'command' && node?.state === 'running' ? node.id : 0;
  const typed = Array.from(text);
  return { ...state, mode: { kind: 'prompt', for: kind, via, text: typed, cursor: typed.length } };
}

/** The state after a key in an open prompt. */
export function promptKey(state: State, prompt: Prompt, key: Key, nowMs: number): Next {
  const pressed = keyName(key);
  if (pressed === 'escape') return done(atRest(state));
  if (pressed === 'enter') return submit(state, prompt, nowMs);
  const next = prompt.for === 'command' ? complete : nextTarget;
  const edited =
    pressed === 'tab'
      ? next(prompt, state)
      : pressed === 'up'
        ? withText(prompt, state.recalled[prompt.for])
        : edit(prompt, key);
  return done(edited === prompt ? state : { ...state, mode: edited, toast: undefined });
}

/** The state with `text` in the open prompt. */
export function withPromptText(state: State, prompt: Prompt, text: string): State {
  const mode = insert({ ...prompt, text: [], cursor: 0 }, Array.from(oneLine(text)));
  return { ...state, mode, toast: undefined };
}

/** The forms of all commands that match the text so far. */
export function suggestions({ text }: Pick<Prompt, 'text'>): readonly string[] {
  return completions(text.join('')).map(({ form }) => form);
}

/** Completes the text up to the common prefix of all matches. */
function complete(prompt: Prompt): Prompt {
  const typed = prompt.text.join('');
  const found = suggestions(prompt).filter((form) => form.startsWith(typed));
  const [first = typed, ...others] = found.map((form) => form.replace(/(?<=\s)n1.*$/, 'n'));
  let shared = first;
  while (!others.every((form) => form.startsWith(shared))) shared = shared.slice(0, -1);
  return shared.length > typed.length ? withText(prompt, shared) : prompt;
}

function nextTarget(prompt: Prompt, { view }: State): Prompt {
  const running = (view?.nodes ?? []).filter(({ state }) => state === 'running').map(({ id }) => id);
  const targets = [0, ...running];
  return { ...prompt, via: targets[(targets.indexOf(prompt.via) + 1) % targets.length] ?? 0 };
}

function submit(state: State, prompt: Prompt, nowMs: number): Next {
  const text = prompt.text.join('').trim();
  const parsed = parse(prompt, text);
  if (parsed.kind === 'error') return done(withFailure(state, parsed.why, nowMs));
  const { state: next, effects } = act(
    { ...state, toast: undefined, isTimeHeld: state.isTimeHeld || prompt.for === 'command' },
    parsed.act,
    nowMs,
  );
  // An impossible command stays in the prompt, to be corrected.
  if (effects.length === 0) return done(next);
  return done(atRest({ ...next, recalled: { ...state.recalled, [prompt.for]: text } }), ...effects);
}

function parse(prompt: Prompt, text: string): Parsed {
  if (prompt.for === 'command') return parseCommand(text);
  const isWhole = (prompt.for === 'write' ? WRITES : READS).test(`${text} `);
  const parsed = parseCommand(isWhole ? text : `${prompt.for} ${text}`);
  if (parsed.kind === 'error') return { ...parsed, why: parsed.why.replace(`${prompt.for} `, '') };
  if (parsed.act.kind !== 'request' || parsed.act.via !== 0) return parsed;
  return { kind: 'ok', act: { ...parsed.act, via: prompt.via } };
}

function edit(prompt: Prompt, key: Key): Prompt {
  const { text, cursor } = prompt;
  if (key.kind === 'char') return insert(prompt, [key.char]);
  if (key.kind === 'paste') return insert(prompt, Array.from(oneLine(key.text)));
  switch (keyName(key)) {
    case 'backspace':
      return cursor === 0 ? prompt : { ...prompt, text: text.toSpliced(cursor - 1, 1), cursor: cursor - 1 };
    case 'delete':
      return { ...prompt, text: text.toSpliced(cursor, 1) };
    case 'ctrl-u':
      return { ...prompt, text: text.slice(cursor), cursor: 0 };
    case 'left':
      return cursorAt(prompt, cursor - 1);
    case 'right':
      return cursorAt(prompt, cursor + 1);
    case 'home':
    case 'ctrl-a':
      return cursorAt(prompt, 0);
    case 'end':
    case 'ctrl-e':
      return cursorAt(prompt, text.length);
    default:
      return prompt;
  }
}

function cursorAt(prompt: Prompt, cursor: number): Prompt {
  return { ...prompt, cursor: Math.max(0, Math.min(prompt.text.length, cursor)) };
}

function withText(prompt: Prompt, text: string): Prompt {
  const characters = Array.from(text);
  return { ...prompt, text: characters, cursor: characters.length };
}

/** Pasted text on one line, so that a line break in it does not send the request. */
function oneLine(text: string): string {
  // oxlint-disable-next-line no-control-regex -- removing them is the purpose
  return text.replace(/[\u0000-\u001f\u007f]+/g, ' ').trim();
}

function insert(prompt: Prompt, characters: readonly string[]): Prompt {
  const room = characters.slice(0, Math.max(0, PROMPT_CHARACTERS_MAX - prompt.text.length));
  return {
    ...prompt,
    text: prompt.text.toSpliced(prompt.cursor, 0, ...room),
    cursor: prompt.cursor + room.length,
  };
}
