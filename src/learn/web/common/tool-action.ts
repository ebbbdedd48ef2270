/** What the toolbox and the inspector need to know of a button. */

/** A button that carries out a command. */
export interface ToolAction {
  readonly label: string;
  readonly command: string;
  /** The keyboard shortcut of the button. */
  readonly key?: string | undefined;
}
