/** The tools that need no selected server or message: requests, partitions, one-way links and typed commands. */
import { type ReactNode, useState } from 'react';
import type { Frame } from '../../sim/time-travel/trace.ts';
import type { Player, PlayerView } from './player.ts';
import type { Scene } from './scene.ts';
import { type Action, createPartition, isAllowed, listClusterActions, listLinkActions } from './tools.ts';

/** Draws those tools that the scene allows. */
export function Toolbox(props: { player: Player; view: PlayerView; scene: Scene; frame: Frame }): ReactNode {
  const { player, view, scene, frame } = props;
  const ids = frame.servers.map(({ id }) => id);
  const [side, setSide] = useState<readonly number[]>([]);
  const [link, setLink] = useState({ from: 1, to: 2 });
  const drawButtons = (actions: readonly Action[]): readonly ReactNode[] =>
    actions
      .filter(({ command }) => isAllowed(scene, view.isSolved, command))
      .map(({ label, command }) => (
        <button key={label} title={command} onClick={() => void player.move(command)}>
          {label}
        </button>
      ));
  const linkButtons = drawButtons(listLinkActions(link.from, link.to));
  const drawEnd = (end: 'from' | 'to'): ReactNode => (
    <select
      aria-label={`Link ${end}`}
      value={link[end]}
      onChange={({ target }) => setLink({ ...link, [end]: Number(target.value) })}
    >
      {ids.map((id) => (
        <option key={id} value={id}>{`n${id}`}</option>
      ))}
    </select>
  );
  const chosen = ids.filter((id) => side.includes(id));
  return (
    <div className="toolbox">
      <div role="group" aria-label="Clients and cluster">
        {drawButtons(listClusterActions(scene, view.moveCount))}
      </div>
      {isAllowed(scene, view.isSolved, 'partition n1 | n2') && (
        <div role="group" aria-label="Partition">
          <small>Choose the servers on one side of a partition</small>
          {ids.map((id) => (
            <button
              key={id}
              aria-pressed={side.includes(id)}
              onClick={() => setSide(side.includes(id) ? side.filter((each) => each !== id) : [...side, id])}
            >
              {`n${id}`}
            </button>
          ))}
          <button
            disabled={chosen.length === 0 || chosen.length === ids.length}
            onClick={() => void player.move(createPartition(scene, ids, chosen))}
          >
            Partition
          </button>
        </div>
      )}
      {linkButtons.length > 0 && (
        <div role="group" aria-label="One-way link">
          <small>One direction of a link</small>
          {drawEnd('from')}→{drawEnd('to')}
          {linkButtons}
        </div>
      )}
      {scene.kind === 'free' && <CommandLine player={player} />}
    </div>
  );
}

function CommandLine({ player }: { player: Player }): ReactNode {
  const [typed, setTyped] = useState('');
  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        void player.move(typed);
      }}
    >
      <input
        aria-label="Command"
        placeholder="Or type: set y 2 via n1"
        autoCapitalize="off"
        spellCheck={false}
        maxLength={200}
        value={typed}
        onChange={({ target }) => setTyped(target.value)}
      />
      <button>Do it</button>
    </form>
  );
}
