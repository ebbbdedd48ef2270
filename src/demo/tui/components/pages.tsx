/** The menu and the help, which cover the panels while they are open. */
import { Box } from 'ink';
import type { ReactNode } from 'react';
import { HOTKEYS, MENU } from '../actions.ts';
import type { Size } from '../layout.ts';
import type { Snapshot } from '../snapshot.ts';
import { alignLeft } from '../text.ts';
import { Muted, Panel, Span } from './theme.tsx';

/** The faults and changes that have no hotkey. */
export function Menu({
  snapshot: { controls, selected },
  ...size
}: Size & { readonly snapshot: Snapshot }): ReactNode {
  const first = Math.max(0, controls.menuIndex + 1 - (size.height - 2));
  return (
    <Panel
      title={`Menu for n${selected}`}
      note={<Muted>↑↓ Enter choose · ←→ node · Esc close</Muted>}
      tone="action"
      {...size}
    >
      {MENU.slice(first, first + size.height - 2).map((item) => {
        const isCurrent = item === MENU[controls.menuIndex];
        return (
          <Span key={item.key}>
            <Span tone="action" bold>{`${isCurrent ? '▸' : ' '} ${item.key} `}</Span>
            <Span inverse={isCurrent}> {alignLeft(item.label, 21)}</Span>
            <Muted> {item.help}</Muted>
          </Span>
        );
      })}
      {size.height - 2 > MENU.length && (
        <Span>
          <Span tone="action" bold>
            {'  :  '}
          </Span>
          {alignLeft('Type a command', 22)}
          <Muted>set KEY VALUE, get KEY, del KEY</Muted>
        </Span>
      )}
    </Panel>
  );
}

type HelpRow = readonly [term: string, meaning: string];

const KEY_HELP: readonly HelpRow[] = [
  ...HOTKEYS.map(({ key, help }): HelpRow => [key, help]),
  ['1-9 ←→', 'select a node'],
  ['l', 'follow the leader'],
  ['Enter', 'show the state of the node'],
  ['/', 'filter the keyspace'],
  ['PgUp/Dn', 'scroll it; also Home, End'],
  ['m', 'links, disk, clock, members'],
];

const COMMAND_HELP: readonly HelpRow[] = [
  ['set x 1', 'write a key'],
  ['get x, del x', 'read, delete it'],
  ['get x via n2', 'ask one node'],
  ['cas x 1 2', 'compare and set'],
  ['partition n1 | n2', 'split the nodes'],
  ['cut n1>n2', 'cut one link'],
  ['slow n1>n2 40ms', 'delay it'],
  ['lossy n1>n2 50%', 'drop messages'],
  ['disk n1 slow', 'or full, failing'],
  ['add learner', 'add a non-voter'],
  ['promote n6', 'let it vote'],
  ['wipe n1', 'erase its disk'],
  ['replace n1', 'with a new node'],
];

/** The keys, and examples of commands. */
export function Help(size: Size): ReactNode {
  const rowCount = size.height - 3;
  return (
    <Panel title="Help" note={<Muted>Esc close</Muted>} tone="action" {...size}>
      <Box>
        <HelpColumn title="Keys" rows={KEY_HELP.slice(0, rowCount)} termWidth={8} />
        <HelpColumn title="Commands, after :" rows={COMMAND_HELP.slice(0, rowCount)} termWidth={18} />
      </Box>
    </Panel>
  );
}

function HelpColumn(props: {
  readonly title: string;
  readonly rows: readonly HelpRow[];
  readonly termWidth: number;
}): ReactNode {
  return (
    <Box flexDirection="column" flexGrow={1}>
      <Span bold>{props.title}</Span>
      {props.rows.map(([term, meaning]) => (
        <Span key={term}>
          <Span tone="action">{alignLeft(term, props.termWidth)}</Span>
          {meaning}
        </Span>
      ))}
    </Box>
  );
}
