/** The menu and the help, which cover the panels while they are open. */
import { Box } from 'ink';
import type { ReactNode } from 'react';
import { HOTKEYS, MENU } from '../actions.ts';
import { PANEL_CHROME_ROWS } from '../layout.ts';
import { alignLeft } from '../text.ts';
import { type FixedSizeProps, Muted, Panel, Span } from './theme.tsx';

type HelpRow = readonly [syntax: string, meaning: string];

/** The menu lists the faults and membership changes that have no hotkey. */
export function Menu({ dashboard, ...size }: FixedSizeProps): ReactNode {
  const rows = MENU.map(({ key, label, help }): HelpRow => [key, alignLeft(label, 22) + help]);
  return (
    <Panel
      title={`Menu for n${dashboard.selectedNodeId}`}
      note={<Muted>←→ node · Esc close</Muted>}
      tone="action"
      {...size}
    >
      {drawColumn('Press a key', rows, size.height)}
    </Panel>
  );
}

const KEY_HELP: readonly HelpRow[] = [
  ...HOTKEYS.map(({ key, help }): HelpRow => [key, help]),
  ['1-9 ←→', 'select a node'],
  ['l', 'follow the leader'],
  ['Enter', 'show the state of the node'],
  ['/', 'filter the keyspace'],
  ['PgUp/Dn', 'scroll keys; also Home, End'],
  ['m', 'menu of faults and members'],
];

const COMMAND_HELP: readonly HelpRow[] = [
  ['set x 1', 'write a key'],
  ['get x, del x', 'read, delete key'],
  ['get x via n2', 'ask one node'],
  ['cas x 1 2', 'compare and set'],
  ['partition n1 | n2', 'split the nodes'],
  ['cut n1>n2', 'cut one link'],
  ['slow n1>n2 40ms', 'delay one link'],
  ['lossy n1>n2 50%', 'drop messages'],
  ['disk n1 slow', 'slow/full/failing'],
  ['add learner', 'add a non-voter'],
  ['promote n6', 'let it vote'],
  ['wipe n1', 'erase its disk'],
  ['replace n1', 'swap in new node'],
  ['reset', 'clear keys, faults'],
];

/** The help page lists the hotkeys and examples of commands. */
export function Help({ width, height }: FixedSizeProps): ReactNode {
  return (
    <Panel title="Help" note={<Muted>Esc close</Muted>} tone="action" width={width} height={height}>
      <Box>
        {drawColumn('Keys', KEY_HELP, height)}
        {drawColumn('Commands, after :', COMMAND_HELP, height)}
      </Box>
    </Panel>
  );
}

function drawColumn(title: string, rows: readonly HelpRow[], panelHeight: number): ReactNode {
  const syntaxWidth = 1 + Math.max(...rows.map(([syntax]) => syntax.length));
  return (
    <Box flexDirection="column" flexGrow={1}>
      <Span bold>{title}</Span>
      {rows.slice(0, panelHeight - PANEL_CHROME_ROWS).map(([syntax, meaning]) => (
        <Span key={syntax}>
          <Span tone="action">{alignLeft(syntax, syntaxWidth)}</Span>
          {meaning}
        </Span>
      ))}
    </Box>
  );
}
