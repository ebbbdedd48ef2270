/** What the toolbox and the inspector need to know of a button. */

/** A button that carries out a command. */
export interface ToolAction {
  readonly label: string;
  readonly command: string;
  /** The keyboard shortcut of the button. */
  readonly key?: string | undefined;
}

/**
 * Returns the `translate` attribute of an action's button. A label such as "Crash" may be translated, but one such as
 * "set x 1" is the command as it is typed, and as the hints quote it.
 */
export function chooseTranslateAttribute({ label, command }: ToolAction): 'no' | undefined {
  return label.split(' ')[0] === command.split(' ')[0] ? 'no' : undefined;
}
