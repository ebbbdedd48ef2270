/** The lock page: an editor, the verdict, and links. */
import { messageOf } from '../../../lib/errors.ts';
import { textOf, utf8 } from '../../../lib/bytes.ts';
import {
  ifValid,
  listOf,
  natural,
  number,
  objectOf,
  oneOf,
  optional,
  parseJson,
  text,
  valueAt,
  variants,
} from '../../../lib/validate.ts';
import type { Pause } from '../../../lock-page/film.ts';
import { packed, unpacked } from '../../../sim/time-travel/run-text.ts';
import { LOCK_EXAMPLES } from '../lock-examples.ts';
import { byId } from './dom.ts';
import { Film } from './lock-film.ts';

/** The task of a worker, and the content of a link. */
export interface Task {
  readonly text: string;
  /** The fault that broke the lock before, to try first. */
  readonly fault?: Pause | undefined;
}

const DAY_MS = 86_400_000;
const FAULT = objectOf({
  process: oneOf('a', 'b'),
  step: natural(1),
  ms: number(1, DAY_MS),
  againMs: number(0, DAY_MS),
});
/** A text from a worker, limited so that it cannot keep the page busy. */
const WORDS = text(/^[^]{0,5000}$/);
const LINE = objectOf({
  atMs: number(0, DAY_MS),
  who: oneOf('a', 'b'),
  text: WORDS,
  times: natural(1),
  kind: oneOf('plain', 'paused', 'resumed', 'lost', 'loses'),
});
/** The messages of a worker. It runs foreign code, so they are validated. */
const NEWS = variants({
  alive: {},
  runs: { runs: natural() },
  failed: { why: WORDS },
  found: {
    finding: objectOf({
      kind: oneOf('broken', 'holds', 'unjudged'),
      verdict: WORDS,
      runs: natural(),
      hash: WORDS,
      film: listOf(LINE, 1000),
      replay: text(),
      fault: optional(FAULT),
      harm: optional(objectOf({ key: optional(WORDS), effect: optional(WORDS), lock: optional(WORDS) })),
    }),
  },
  /** Empty text: no repair was found. */
  repaired: { text: text(), runs: natural() },
});
type News = ReturnType<typeof NEWS>;

/** Limits the decompressed content of a link. */
const LINK_BYTES_MAX = 1_000_000;
/** A worker without a message for this long hangs. */
const SILENT_MS = 4000;
const SIGNS = { broken: '✗ ', holds: '✓ ', unjudged: '' } as const;

/** The page. Each test gets a worker of its own. */
export class LockPage {
  readonly #code = byId('code', HTMLTextAreaElement);
  readonly #go = byId('go', HTMLButtonElement);
  readonly #examples = byId('examples', HTMLSelectElement);
  readonly #verdict = byId('verdict', HTMLElement);
  readonly #small = byId('small', HTMLElement);
  readonly #film = new Film();
  readonly #repair = byId('repair', HTMLElement);
  readonly #repaired = byId('repaired', HTMLElement);
  readonly #proposal = byId('proposal', HTMLElement);
  readonly #take = byId('take', HTMLButtonElement);
  readonly #program: string;
  /** Started in advance, since the first run is slow. */
  #spare: Worker | undefined;
  #worker: Worker | undefined;
  /** The worker that looks for a repair of a broken lock. */
  #repairer: Worker | undefined;
  #watch: ReturnType<typeof setTimeout> | undefined;
  /** The content of the link to this page. */
  #task: Task = { text: '' };

  /** @param program the script of this page, which workers run, too */
  constructor(program: string) {
    this.#program = URL.createObjectURL(new Blob([program], { type: 'text/javascript' }));
    this.#spare = new Worker(this.#program);
    for (const [name] of LOCK_EXAMPLES) this.#examples.add(new Option(name));
    this.#examples.addEventListener('change', () => {
      this.#end();
      this.#write(LOCK_EXAMPLES[this.#examples.selectedIndex]?.[1] ?? '');
      this.#start();
    });
    this.#take.addEventListener('click', () => {
      this.#write(this.#repaired.textContent);
      this.#start();
    });
    this.#go.addEventListener('click', () => {
      if (this.#worker === undefined) return this.#start();
      this.#end();
      return this.#say('Stopped');
    });
    byId('link', HTMLButtonElement).addEventListener('click', () => {
      const copy = async (): Promise<void> => {
        await linkTo(this.#taskNow());
        await navigator.clipboard.writeText(location.href);
      };
      copy().then(
        () => this.#say('Link copied: others will see the same code and result'),
        () => this.#say('Cannot copy the link: take it from the address bar'),
      );
    });
    addEventListener('hashchange', () => void this.open());
  }

  /** Shows the text of the link, or an example. */
  async open(): Promise<void> {
    this.#end();
    const [, example] = LOCK_EXAMPLES[0];
    this.#code.value = example;
    if (location.hash.length < 2) return;
    const task = await taskIn(location.hash.slice(1));
    if (task === undefined) return this.#say('This link is damaged or too long');
    this.#task = task;
    this.#code.value = task.text;
    this.#examples.selectedIndex = -1;
    // Foreign code runs only after a click.
    return this.#say('This code came with a link. Read it, and then break it.');
  }

  /** Replaces the text like typed input, so that the browser's undo brings back the user's own text. */
  #write(words: string): void {
    this.#code.focus();
    this.#code.select();
    // Deprecated, but there is no other way.
    if (!document.execCommand('insertText', false, words)) this.#code.value = words;
    this.#code.blur();
    this.#code.scrollTop = 0;
  }

  #say(words: string, more = ''): void {
    this.#verdict.textContent = words;
    this.#small.textContent = more;
  }

  /** The text, with its fault if it has not changed since. */
  #taskNow(): Task {
    const { value } = this.#code;
    return value === this.#task.text ? this.#task : { text: value };
  }

  #start(): void {
    this.#end();
    const task = this.#taskNow();
    const beganMs = performance.now();
    const worker = this.#spare ?? new Worker(this.#program);
    this.#spare = undefined;
    this.#worker = worker;
    this.#film.clear();
    this.#go.textContent = 'Stop';
    this.#say('Two servers run it…');
    worker.addEventListener('message', ({ data }) => {
      const news = ifValid(NEWS, data);
      if (this.#repairer === worker && news?.kind === 'repaired') {
        this.#end();
        if (news.text !== '') this.#propose(`This holds, in ${news.runs} runs:`, news.text);
      }
      if (this.#worker !== worker || news === undefined) return;
      clearTimeout(this.#watch);
      // The first message arrives before the code runs.
      this.#watch = setTimeout(() => {
        this.#end();
        this.#say('The code does not return: is it an endless loop?');
      }, SILENT_MS);
      this.#hear(news, task, beganMs);
    });
    worker.postMessage(task);
  }

  #end(): void {
    clearTimeout(this.#watch);
    this.#worker?.terminate();
    this.#repairer?.terminate();
    this.#worker = undefined;
    this.#repairer = undefined;
    this.#repair.hidden = true;
    this.#go.textContent = 'Break it';
  }

  #propose(words: string, code = ''): void {
    this.#proposal.textContent = words;
    this.#repaired.textContent = code;
    this.#take.hidden = code === '';
    this.#repair.hidden = false;
    // The film has less room now.
    this.#film.showEnd();
  }

  #hear(news: News, task: Task, beganMs: number): void {
    if (news.kind === 'alive') return;
    if (news.kind === 'runs') return void (this.#small.textContent = `${news.runs} runs…`);
    if (news.kind === 'repaired') return undefined;
    const repairer = news.kind === 'found' && news.finding.harm !== undefined ? this.#worker : undefined;
    if (repairer !== undefined) this.#worker = undefined;
    this.#end();
    this.#repairer = repairer;
    if (repairer !== undefined) this.#propose('Looking for code that holds…');
    if (news.kind === 'failed') return this.#say(`Uncaught error: ${news.why}`);
    const { kind, verdict, runs, hash, fault, film, replay } = news.finding;
    const seconds = ((performance.now() - beganMs) / 1000).toFixed(1);
    this.#say(`${SIGNS[kind]}${verdict}`, `${runs} run${runs === 1 ? '' : 's'} in ${seconds} s`);
    this.#small.title = `the last run: ${hash}`;
    this.#task = { ...task, fault };
    void linkTo(this.#task);
    byId('store', HTMLAnchorElement).href = `oxide-kv.html#${replay}`;
    void this.#film
      .show(film, replay)
      .catch((error: unknown) => this.#say(verdict, messageOf(error)))
      .finally(() => (this.#spare ??= new Worker(this.#program)));
    return undefined;
  }
}

async function linkTo(task: Task): Promise<void> {
  history.replaceState(undefined, '', `#${await packed(utf8(JSON.stringify(task)))}`);
}

async function taskIn(link: string): Promise<Task | undefined> {
  const bytes = await unpacked(link, LINK_BYTES_MAX).catch(() => undefined);
  const held = bytes && parseJson(textOf(bytes));
  const code = ifValid(text(), valueAt(held, 'text'));
  // A link of an earlier version may have another form of faults. Without one, the search starts anew.
  return code === undefined ? undefined : { text: code, fault: ifValid(FAULT, valueAt(held, 'fault')) };
}
