/** The dialogs of the page: the list of levels, the safety properties, the glossary, the commands and the link to a run. */

import { type ReactNode, useEffect, useState } from 'react';
import type { Frame, Violation } from '../../../sim/trace/trace.ts';
import { GLOSSARY } from '../../lessons/glossary.ts';
import { LEVELS } from '../../lessons/levels.ts';
import { describeRule, PROPERTIES } from '../../lessons/rules.ts';
import { Icon } from '../common/glyphs.tsx';
import { PaperReference, Paragraphs, wrapText } from '../common/prose.tsx';
import type { Player, PlayerView } from '../play/player.ts';
import { listStudentCommands } from '../play/run.ts';
import type { Scene } from '../play/scene.ts';

export type DialogName = 'levels' | 'safety' | 'glossary' | 'commands' | 'share';

/** The props that the header, the panels and the dialogs share. */
export interface PanelProps {
  readonly player: Player;
  readonly view: PlayerView;
  readonly scene: Scene;
  /** The frame that is shown. */
  readonly frame: Frame;
  /** The violation of the run, unless a moment before it is shown. */
  readonly shownViolation: Violation | undefined;
  /** The names of the solved levels. */
  readonly solvedLessons: readonly string[];
  readonly onDialogChange: (name: DialogName | undefined) => void;
}

/** The levels by chapter, in their order. */
const CHAPTERS = [...new Set(LEVELS.map(({ chapter }) => chapter))].map((title) => ({
  title,
  levels: LEVELS.filter(({ chapter }) => chapter === title),
}));

const KEYBOARD_SHORTCUTS = {
  Space: 'Play or pause.',
  '← →': 'Step back or forward.',
  '[ ]': 'Play slower or faster.',
  '1 to 9, m': 'Select a server, or the next message. The action buttons then show their own shortcuts.',
  u: 'Undo the last move.',
  v: 'Switch between the cluster and the space-time diagram.',
};
const DIALOGS = {
  levels: ['Levels', LevelList],
  safety: ['Safety properties', Safety],
  glossary: ['Glossary and keys', Glossary],
  commands: ['Commands', Commands],
  share: ['Share this run', Share],
} as const;

function showModal(dialog: HTMLDialogElement | null): void {
  if (dialog === null) return;
  dialog.showModal();

  // On a phone, a list is longer than its dialog.
  const marked = dialog.querySelector<HTMLElement>('.here');
  const isBelowEdge = marked !== null && marked.offsetTop + marked.offsetHeight > dialog.clientHeight;
  if (isBelowEdge) dialog.scrollTop = marked.offsetTop - dialog.clientHeight / 2;
}

/** Shows one of the dialogs of a level or of free play. */
export function Dialogs({ name, ...props }: PanelProps & { readonly name: DialogName }): ReactNode {
  const [, Content] = DIALOGS[name];
  return (
    <Dialog name={name} onClose={() => props.onDialogChange(undefined)}>
      {name === 'glossary' && <PaperReference />}
      <Content {...props} />
      {name === 'glossary' && props.scene.kind === 'free' && <Commands title="Commands" />}
    </Dialog>
  );
}

/** The frame of a dialog. Pressing Escape, clicking outside the dialog or choosing from a list closes it. */
export function Dialog(props: { name: DialogName | 'contents'; onClose: () => void; children: ReactNode }): ReactNode {
  const { name, onClose, children } = props;
  const title = name === 'contents' ? 'Contents' : DIALOGS[name][0];

  return (
    <dialog
      ref={showModal}
      className={name}
      aria-label={title}
      onClose={onClose}
      onClick={({ target, currentTarget }) => {
        const isOnBackdrop = target === currentTarget;
        const isOnExit = target instanceof Element && target.closest('.levels a, .contents a, .close') !== null;
        if (isOnBackdrop || isOnExit) currentTarget.close();
      }}
    >
      <div className="dialog-title">
        <h2>{wrapText(title)}</h2>
        <button className="quiet close" aria-label="Close">
          <Icon name="cross" />
        </button>
      </div>
      <div className="dialog-body">{children}</div>
    </dialog>
  );
}

export function LevelList({ scene, solvedLessons }: { scene?: Scene; solvedLessons: readonly string[] }): ReactNode {
  return CHAPTERS.map(({ title, levels }) => (
    <section key={title}>
      <h2>
        {title}
        {levels.every(({ mutantName }) => mutantName !== undefined) && <small>one Raft rule disabled</small>}
      </h2>
      {levels.map((level) => (
        <a key={level.name} className={level.name === scene?.name ? 'here' : ''} href={`#${level.name}`}>
          <small>{LEVELS.indexOf(level) + 1}</small>
          <span className="grow">{level.title}</span>
          {solvedLessons.includes(level.name) && (
            <b role="img" aria-label="solved">
              ✓
            </b>
          )}
        </a>
      ))}
    </section>
  ));
}

function Safety({ scene: { lesson }, shownViolation: violation }: PanelProps): ReactNode {
  const rule = lesson.mutantName === undefined ? undefined : describeRule(lesson.mutantName);
  const texts = [
    violation && `**${violation.property} is violated.** ${violation.text}`,
    'The servers run the same code as a real Oxide-KV cluster. Their clocks, disks and network are simulated in your browser. After every step, the page checks the five properties of Figure 3 of the Raft paper, and the responses to clients.',
    rule && `**Rule off: ${rule.name}** (${rule.section}). ${rule.text}`,
    lesson.extensions?.length === 0 ? '' : 'Extensions of Raft are on. The glossary explains them.',
    ...Object.entries(PROPERTIES).map(([name, [section, text]]) => `**${name}** (${section}). ${text}`),
  ];
  return <Paragraphs texts={texts} />;
}

function Glossary(): ReactNode {
  return [...GLOSSARY, { title: 'Keys', definitions: Object.entries(KEYBOARD_SHORTCUTS) }].map(
    ({ title, definitions }) => (
      <section key={title}>
        <h2>{title}</h2>
        <Paragraphs texts={[...definitions].map(([word, text]) => `**${word}**: ${text}`)} />
      </section>
    ),
  );
}

function Commands({ title }: Partial<PanelProps> & { title?: string }): ReactNode {
  const texts = listStudentCommands().map(({ syntax, description }) => `\`${syntax}\`: ${description}`);
  return (
    <section>
      {title !== undefined && <h2>{title}</h2>}
      <Paragraphs texts={['Type these into the line behind “More”, with any server, key or value.', ...texts]} />
    </section>
  );
}

function Share({ player }: PanelProps): ReactNode {
  const [link, setLink] = useState('');
  const [status, setStatus] = useState('');

  useEffect(() => {
    const share = async (): Promise<void> => {
      player.suspend();
      const fragment = await player.share();
      if (fragment === undefined) return setStatus(player.view.notice);
      const url = new URL(`#${fragment}`, location.href).href;
      setLink(url);
      await navigator.clipboard.writeText(url);
      setStatus('The link is copied.');
    };
    // The clipboard API is unavailable to pages that are served over plain HTTP.
    share().catch(() => setStatus('Select the link and copy it.'));
  }, [player]);

  return (
    <section>
      <p>This link contains the lesson and the whole run, and opens at this moment. Nothing is uploaded.</p>
      <input readOnly aria-label="Link" value={link} onFocus={({ target }) => target.select()} />
      <p role="status">{wrapText(status)}</p>
    </section>
  );
}
