/** The dialogs of the page: the list of levels, the safety properties, the glossary and the link to a run. */
import { type ReactNode, useEffect, useState } from 'react';
import { GLOSSARY } from '../lessons/glossary.ts';
import { LEVELS } from '../lessons/levels.ts';
import { describeProperty, describeRule } from '../lessons/rules.ts';
import { Icon } from './glyphs.tsx';
import type { Player, PlayerView } from './player.ts';
import type { Progress } from './progress.ts';
import { Prose } from './prose.tsx';

export type DialogName = 'levels' | 'safety' | 'glossary' | 'share';

/** What the lesson panel and the dialogs work with. */
export interface PanelProps {
  readonly player: Player;
  readonly view: PlayerView;
  readonly progress: Progress;
  readonly onDialog: (name: DialogName | undefined) => void;
}

/** The levels by chapter, in their order. */
export const CHAPTERS = [...new Set(LEVELS.map(({ chapter }) => chapter))].map((title) => ({
  title,
  levels: LEVELS.filter(({ chapter }) => chapter === title),
}));

const PROPERTIES = [
  'Election Safety',
  'Leader Append-Only',
  'Log Matching',
  'Leader Completeness',
  'State Machine Safety',
  'Linearizability',
] as const;
const KEYS = {
  Space: 'Play or pause.',
  '← →': 'Step back or forward.',
  '[ ]': 'Play slower or faster.',
  '1 to 9, m': 'Select a server, or the next message. The buttons of the selection show their keys.',
  u: 'Undo the last move.',
  v: 'Switch between the cluster and the space-time diagram.',
};
const DIALOGS = {
  levels: ['Levels', LevelList],
  safety: ['Safety properties', Safety],
  glossary: ['Glossary and keys', Glossary],
  share: ['Share this run', Share],
} as const;

function showModal(dialog: HTMLDialogElement | null): void {
  dialog?.showModal();
}

/** Shows one dialog. Escape, a click beside it and a link in it close it. */
export function Dialogs({ name, ...props }: PanelProps & { readonly name: DialogName }): ReactNode {
  const [title, Content] = DIALOGS[name];
  return (
    <dialog
      ref={showModal}
      className={name}
      aria-label={title}
      onClose={() => props.onDialog(undefined)}
      onClick={({ target, currentTarget }) => {
        if (target === currentTarget || (target instanceof Element && target.closest('a, .close') !== null))
          currentTarget.close();
      }}
    >
      <div className="dialog-title">
        <h2>{title}</h2>
        <button className="quiet close" aria-label="Close">
          <Icon name="crash" />
        </button>
      </div>
      <div className="dialog-body">
        <Content {...props} />
      </div>
    </dialog>
  );
}

function LevelList({ view, progress }: PanelProps): ReactNode {
  return CHAPTERS.map(({ title, levels }) => (
    <section key={title}>
      <h2>
        {title}
        {levels.every(({ broken }) => broken !== undefined) && <small>one rule off</small>}
      </h2>
      {levels.map((level) => (
        <a key={level.name} className={level.name === view.scene?.name ? 'here' : ''} href={`#${level.name}`}>
          <small>{LEVELS.indexOf(level) + 1}</small>
          <span className="grow">{level.title}</span>
          {progress.solved.includes(level.name) && (
            <span role="img" aria-label="solved">
              <Icon name="check" />
            </span>
          )}
        </a>
      ))}
    </section>
  ));
}

function Safety({ view: { scene, violation } }: PanelProps): ReactNode {
  const broken = scene?.position.broken;
  const rule = broken === undefined ? undefined : describeRule(broken);
  return (
    <section className="definitions">
      <p>
        The servers run the code of the real store. Their clocks, disks and network are simulated in your
        browser. After every step, the page checks the five properties of Figure 3 of the Raft paper, and the
        responses to clients.
      </p>
      {rule !== undefined && (
        <p>
          <Prose text={`**Rule off: ${rule.name}** (${rule.section}). ${rule.text}`} />
        </p>
      )}
      {scene?.position.extensions?.length !== 0 && (
        <p>Extensions of the basic algorithm are on. The glossary explains them.</p>
      )}
      {PROPERTIES.map(describeProperty).map(({ name, section, text }) => (
        <p key={name}>
          <Prose text={`**${name}** (${section}). ${text}`} />
          {violation?.property === name && <strong> Violated: {violation.text}</strong>}
        </p>
      ))}
    </section>
  );
}

function Glossary(): ReactNode {
  return [...GLOSSARY, { title: 'Keys', words: new Map(Object.entries(KEYS)) }].map(({ title, words }) => (
    <section key={title} className="definitions">
      <h2>{title}</h2>
      {[...words].map(([word, text]) => (
        <p key={word}>
          <Prose text={`**${word}**: ${text}`} />
        </p>
      ))}
    </section>
  ));
}

function Share({ player }: PanelProps): ReactNode {
  const [link, setLink] = useState('');
  const [status, setStatus] = useState('');
  useEffect(() => {
    const share = async (): Promise<void> => {
      player.setPlaying(false);
      const fragment = await player.share();
      if (fragment === undefined) return setStatus(player.view.notice);
      const url = new URL(`#${fragment}`, location.href).href;
      setLink(url);
      await navigator.clipboard.writeText(url);
      setStatus('The link is copied.');
    };
    // Browsers have no clipboard for pages that come over plain HTTP.
    share().catch(() => setStatus('Select the link and copy it.'));
  }, [player]);
  return (
    <section className="definitions">
      <p>
        This link opens the same lesson with the same run. It contains the whole run, and nothing is uploaded.
      </p>
      <input readOnly aria-label="Link" value={link} onFocus={({ target }) => target.select()} />
      <p role="status">{status}</p>
    </section>
  );
}
