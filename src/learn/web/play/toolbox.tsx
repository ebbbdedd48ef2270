/**
 * The tools that need no selected server or message: retried requests, partitions, one-way links and typed commands.
 */

import { type KeyboardEvent, type ReactNode, useState } from 'react';
import { wrapText } from '../common/prose.tsx';
import { chooseTranslateAttribute, type ToolAction } from '../common/tool-action.ts';
import { MoreButton } from '../pictures/more-button.tsx';
import type { PanelProps } from './dialogs.tsx';
import {
  createPartitionCommand,
  healsNothing,
  isAllowed,
  isBehindMore,
  listClusterActions,
  listLinkActions,
} from './tools.ts';

/** Draws those tools that the scene allows. Free play keeps the less common ones behind "More". */
export function Toolbox({ player, scene, frame, onDialogChange }: PanelProps): ReactNode {
  const ids = frame.servers.map(({ id }) => id);
  // The order in which two servers are chosen gives the direction of their link.
  const [clickedIds, setClickedIds] = useState<readonly number[]>([]);
  const chosenIds = clickedIds.filter((id) => ids.includes(id));
  const toggle = (id: number): void =>
    setClickedIds(chosenIds.includes(id) ? chosenIds.filter((each) => each !== id) : [...chosenIds, id]);

  const [isExpanded, setExpanded] = useState(false);
  const isFreePlay = scene.kind === 'free';
  const clusterActions = listClusterActions(scene);
  const moreActions = clusterActions.filter(({ command }) => isBehindMore(scene, frame, command));

  const isActionAllowed = ({ command }: ToolAction): boolean => isAllowed(scene, command);
  const drawButtons = (actions: readonly ToolAction[], isEnabled = true): ReactNode =>
    actions.filter(isActionAllowed).map(({ label, command }) => (
      <button
        key={label}
        title={command}
        translate={chooseTranslateAttribute({ label, command })}
        disabled={!isEnabled || healsNothing(command, frame)}
        onClick={() => void player.runCommand(command)}
      >
        {label}
      </button>
    ));

  const [from = 1, to = 2] = chosenIds.length === 2 ? chosenIds : ids;
  const isValidPartition = chosenIds.length > 0 && chosenIds.length < ids.length;
  const partition = {
    label: 'Partition',
    command: createPartitionCommand(scene, ids, isValidPartition ? chosenIds : [from]),
  };
  const linkActions = isFreePlay && !isExpanded ? [] : listLinkActions(from, to);
  const selectionPurposes = [
    ...(isActionAllowed(partition) ? ['one side of a partition'] : []),
    ...(linkActions.some(isActionAllowed) ? ['the sender and then the receiver of a link'] : []),
  ];

  return (
    <div className="toolbox">
      <div role="group" aria-label="Clients and cluster">
        {drawButtons(clusterActions.filter((action) => !moreActions.includes(action)))}
        {isFreePlay && <MoreButton label="More tools" isExpanded={isExpanded} onChange={setExpanded} />}
        {isExpanded && drawButtons(moreActions)}
      </div>
      {selectionPurposes.length > 0 && (
        <div role="group" aria-label="Network">
          <small>{wrapText(`Choose ${selectionPurposes.join(', or ')}`)}</small>
          {ids.map((id) => (
            <button
              key={id}
              translate="no"
              aria-pressed={chosenIds.includes(id)}
              onClick={() => toggle(id)}
            >{`n${id}`}</button>
          ))}
          {drawButtons([partition], isValidPartition)}
          {drawButtons(linkActions, chosenIds.length === 2)}
        </div>
      )}
      {isExpanded && (
        <CommandLine
          onCommand={(command) => void player.runCommand(command)}
          onHelp={() => onDialogChange('commands')}
        />
      )}
    </div>
  );
}

function CommandLine({ onCommand, onHelp }: { onCommand: (command: string) => void; onHelp: () => void }): ReactNode {
  const submit = (event: KeyboardEvent<HTMLInputElement>): void => {
    if (event.key !== 'Enter') return;
    // The same key would otherwise press the button that closes the help.
    event.preventDefault();
    const { value } = event.currentTarget;
    if (/^(?:help|\?)$/i.test(value.trim())) onHelp();
    else onCommand(value);
  };

  return (
    <input
      aria-label="Command"
      placeholder="Or type a command; ? lists them"
      translate="no"
      autoCapitalize="off"
      spellCheck={false}
      maxLength={200}
      onKeyDown={submit}
    />
  );
}
