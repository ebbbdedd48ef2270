/** The frame of the page: header, lesson, picture, side panel and timeline, and the keys that work everywhere. */
import { type ReactNode, useEffect, useEffectEvent, useMemo, useState, useSyncExternalStore } from 'react';
import type { Frame } from '../../sim/time-travel/trace.ts';
import { explainReception } from '../lessons/reception.ts';
import { tellStory } from '../lessons/story.ts';
import { ClassroomLink } from './classroom.tsx';
import { Cluster, findLeader } from './cluster.tsx';
import { type DialogName, Dialogs } from './dialogs.tsx';
import type { Selection } from './glyphs.tsx';
import { Header } from './header.tsx';
import { Inspector } from './inspector.tsx';
import { LessonPanel } from './lesson-panel.tsx';
import { Logs } from './logs.tsx';
import { findFrameIndex } from './pace.ts';
import type { Player, PlayerView } from './player.ts';
import { loadProgress, recordProgress } from './progress.ts';
import type { Scene } from './scene.ts';
import { SpaceTime } from './space-time.tsx';
import { Timeline } from './timeline.tsx';
import { type Action, isAllowed, listMessageActions, listServerActions } from './tools.ts';

const SPEED_MIN = 0.0025;
const SPEED_MAX = 1;

/** Draws the view of a player. */
export function App({ player }: { readonly player: Player }): ReactNode {
  const view = useSyncExternalStore(player.subscribe, () => player.view);
  const { scene, trace, violation, nowMs, isPlaying } = view;
  const [dialog, setDialog] = useState<DialogName>();
  const [stored, setStored] = useState(loadProgress);
  const progress = recordProgress(stored, view);
  if (progress !== stored) setStored(progress);

  // A violation opens the diagram. The learner's own choice lasts until the scene or the violation changes.
  const situation = `${scene?.address} ${violation?.text}`;
  const [choice, setChoice] = useState({ situation, showsDiagram: false });
  const wantsDiagram = choice.situation === situation ? choice.showsDiagram : violation !== undefined;
  const showsDiagram = wantsDiagram && !isPlaying && trace.length > 0;
  const broken = scene?.position.broken;
  const story = useMemo(
    () => (showsDiagram ? tellStory(trace, violation, broken) : undefined),
    [showsDiagram, trace, violation, broken],
  );
  const setDiagram = (isShown: boolean): void => {
    if (isShown) player.setPlaying(false);
    setChoice({ situation, showsDiagram: isShown });
  };
  useEffect(() => {
    document.title = `${scene?.position.title ?? 'Learn Raft'} · Oxide-KV`;
  }, [scene]);

  const frameIndex = findFrameIndex(trace, nowMs);
  const frame = trace[frameIndex];
  const shared = { player, view, progress, onDialog: setDialog };
  const toggle = (
    <button className="view-toggle" onClick={() => setDiagram(!showsDiagram)}>
      {showsDiagram ? 'Show cluster' : 'Diagram'}
    </button>
  );
  return (
    <div className="app" aria-busy={view.isBusy} data-solved={view.isSolved}>
      <Header view={view} onDialog={setDialog} />
      <LessonPanel key={scene?.address} {...shared} frame={frame} story={story} />
      {story !== undefined && (
        <main className="stage wide">
          {toggle}
          <SpaceTime story={story} />
        </main>
      )}
      {story === undefined && scene !== undefined && frame !== undefined && (
        <Picture key={`picture ${scene.address}`} {...{ player, view, scene, frame, frameIndex, toggle }} />
      )}
      {scene !== undefined && (
        <Controls
          player={player}
          view={view}
          onSetDiagram={setDiagram}
          showsDiagram={showsDiagram}
          onDialog={setDialog}
        />
      )}
      {dialog !== undefined && <Dialogs name={dialog} {...shared} />}
      {scene !== undefined && <ClassroomLink {...progress} place={scene.name} />}
    </div>
  );
}

/** The timeline and its keys. Moving through time leaves the diagram, which does not move. */
function Controls(props: {
  player: Player;
  view: PlayerView;
  showsDiagram: boolean;
  onSetDiagram: (isShown: boolean) => void;
  onDialog: (name: DialogName) => void;
}): ReactNode {
  const { player, view, onSetDiagram } = props;
  const playOrPause = (): void => {
    onSetDiagram(false);
    player.setPlaying(!view.isPlaying);
  };
  const step = (direction: -1 | 1): void => {
    onSetDiagram(false);
    void player.step(direction);
  };
  useKeys({
    ' ': playOrPause,
    ArrowLeft: () => step(-1),
    ArrowRight: () => step(1),
    '[': () => player.setSpeed(Math.max(SPEED_MIN, view.speed / 2)),
    ']': () => player.setSpeed(Math.min(SPEED_MAX, view.speed * 2)),
    u: () => void player.undo(),
    v: () => onSetDiagram(!props.showsDiagram),
    '?': () => props.onDialog('glossary'),
  });
  return (
    <Timeline
      {...view}
      onSeek={(atMs) => {
        onSetDiagram(false);
        player.seek(atMs);
      }}
      onPlayPause={playOrPause}
      onStep={step}
      onSpeed={(speed) => player.setSpeed(speed)}
    />
  );
}

/** The cluster and the side panel, which share the selection. */
function Picture(props: {
  player: Player;
  view: PlayerView;
  scene: Scene;
  frame: Frame;
  frameIndex: number;
  toggle: ReactNode;
}): ReactNode {
  const { player, view, scene, frame } = props;
  const [selection, setSelection] = useState<Selection>({ kind: 'server', id: findLeader(frame)?.id ?? 1 });
  const select = (next: Selection): void => {
    // A message would be gone before its fields are read.
    if (next?.kind === 'message') player.setPlaying(false);
    setSelection(next);
  };
  const server = frame.servers.find(({ id }) => selection?.kind === 'server' && id === selection.id);
  const messages = frame.pending.map(({ message }) => message);
  const message = messages.find(({ id }) => selection?.kind === 'message' && id === selection.id);
  const actions: readonly Action[] = [
    ...(server === undefined ? [] : listServerActions(scene, frame, server, view.moveCount)),
    ...(message === undefined ? [] : listMessageActions(frame, message.id)),
  ].filter(({ command }) => isAllowed(scene, view.isSolved, command));
  const next = messages[(messages.findIndex((each) => each === message) + 1) % messages.length];
  useKeys({
    ...Object.fromEntries(frame.servers.map(({ id }) => [id, () => select({ kind: 'server', id })])),
    ...Object.fromEntries(actions.map(({ key = '', command }) => [key, () => void player.move(command)])),
    m: () => next && select({ kind: 'message', id: next.id }),
  });
  return (
    <>
      <main className="stage">
        {props.toggle}
        <Cluster
          trace={view.trace}
          frame={frame}
          nowMs={view.nowMs}
          selection={selection}
          onSelect={select}
        />
      </main>
      <aside>
        <section aria-label="Logs">
          <Logs trace={view.trace} frameIndex={props.frameIndex} selection={selection} onSelect={select} />
        </section>
        <section aria-label="Selection">
          <Inspector
            frame={frame}
            selection={selection}
            reception={message && explainReception(message, frame, scene.position)}
            actions={actions}
            onCommand={(command) => void player.move(command)}
          />
        </section>
      </aside>
    </>
  );
}

/** Handles keys by the character that they type, so that every keyboard layout works. */
function useKeys(handlers: Readonly<Record<string, () => void>>): void {
  const onKey = useEffectEvent((event: KeyboardEvent) => {
    const { key, target, ctrlKey, altKey, metaKey } = event;
    // Windows reports AltGr as Ctrl and Alt together, and macOS types brackets with Alt alone.
    const isTyped = event.getModifierState('AltGraph') || (altKey && /^[^\w ]$/.test(key));
    if (event.defaultPrevented || metaKey || ((ctrlKey || altKey) && !isTyped)) return;
    const owners = `dialog, select, input:not([type=range])${key === ' ' ? ', button, summary, [role=button]' : ''}`;
    const handle = Object.hasOwn(handlers, key) ? handlers[key] : undefined;
    if (key === '' || handle === undefined || (target instanceof Element && target.closest(owners) !== null))
      return;
    event.preventDefault();
    handle();
  });
  useEffect(() => {
    const listener = (event: KeyboardEvent): void => onKey(event);
    addEventListener('keydown', listener);
    return () => removeEventListener('keydown', listener);
  }, []);
}
