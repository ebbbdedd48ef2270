/** The tools that need no selected server or message: requests, partitions, one-way links and typed commands. */
import { type ReactNode, useState } from 'react';
import type { PanelProps } from './dialogs.tsx';
import { type ToolAction, createPartition, isAllowed, listClusterActions, listLinkActions } from './tools.ts';

/** Draws those tools that the scene allows. */
export function Toolbox({ player, view, scene, frame }: PanelProps): ReactNode {
  const ids = frame.servers.map(({ id }) => id);
  // The order in which two servers are chosen gives the direction of their link.
  const [clicked, setClicked] = useState<readonly number[]>([]);
  const chosen = clicked.filter((id) => ids.includes(id));
  const toggle = (id: number): void =>
    setClicked(chosen.includes(id) ? chosen.filter((each) => each !== id) : [...chosen, id]);
  const allows = ({ command }: ToolAction): boolean => isAllowed(scene, view.isSolved, command);
  const drawButtons = (actions: readonly ToolAction[], isReady = true): ReactNode =>
    actions.filter(allows).map(({ label, command }) => (
      <button key={label} title={command} disabled={!isReady} onClick={() => void player.move(command)}>
        {label}
      </button>
    ));
  const [from = 1, to = 2] = chosen.length === 2 ? chosen : ids;
  const isSplit = chosen.length > 0 && chosen.length < ids.length;
  const partition = { label: 'Partition', command: createPartition(scene, ids, isSplit ? chosen : [from]) };
  const uses = [
    ...(allows(partition) ? ['one side of a partition'] : []),
    ...(listLinkActions(from, to).some(allows) ? ['the sender and then the receiver of a link'] : []),
  ];
  return (
    <div className="toolbox">
      <div role="group" aria-label="Clients and cluster">
        {drawButtons(listClusterActions(scene, view.moveCount))}
      </div>
      {uses.length > 0 && (
        <div role="group" aria-label="Network">
          <small>Choose {uses.join(', or ')}</small>
          {ids.map((id) => (
            <button key={id} aria-pressed={chosen.includes(id)} onClick={() => toggle(id)}>{`n${id}`}</button>
          ))}
          {drawButtons([partition], isSplit)}
          {drawButtons(listLinkActions(from, to), chosen.length === 2)}
        </div>
      )}
      {scene.kind === 'free' && <CommandLine onCommand={(command) => void player.move(command)} />}
    </div>
  );
}

function CommandLine({ onCommand }: { onCommand: (command: string) => void }): ReactNode {
  return (
    <input
      aria-label="Command"
      placeholder="Or type, and press Enter: set y 2 via n1"
      autoCapitalize="off"
      spellCheck={false}
      maxLength={200}
      onKeyDown={({ key, currentTarget }) => key === 'Enter' && onCommand(currentTarget.value)}
    />
  );
}
