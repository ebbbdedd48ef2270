/** The question before an action that cannot be undone. */

import type { MouseEvent, ReactNode } from 'react';

interface ConfirmationProps {
  readonly question: string;
  readonly consequence: string;
  /** The label of the button that confirms. */
  readonly action: string;
  readonly onConfirm: () => void;
  /** Is called after either button, and after Escape. */
  readonly onClose: () => void;
}

function showModal(dialog: HTMLDialogElement | null): void {
  dialog?.showModal();
}

function closeDialog({ currentTarget }: MouseEvent): void {
  currentTarget.closest('dialog')?.close();
}

/**
 * "Cancel" comes first and so has the focus, because a key may be pressed twice. The browser's own `confirm` would end
 * the full screen of a projector, and a course's site can forbid it in a frame.
 */
export function Confirmation({ question, consequence, action, onConfirm, onClose }: ConfirmationProps): ReactNode {
  const confirm = (event: MouseEvent): void => {
    closeDialog(event);
    onConfirm();
  };
  return (
    <dialog ref={showModal} className="confirmation" aria-label={question} onClose={onClose}>
      <h2>{question}</h2>
      <p>{consequence}</p>
      <div className="actions">
        <button onClick={closeDialog}>Cancel</button>
        <button className="primary" onClick={confirm}>
          {action}
        </button>
      </div>
    </dialog>
  );
}
