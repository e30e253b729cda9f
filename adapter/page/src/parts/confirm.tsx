import { type FormEvent, type ReactNode, useId, useLayoutEffect, useRef, useState } from 'react';
import { Failure } from './state';

interface Props {
  title: string;
  /** What will happen. */
  children: ReactNode;
  prompt: string;
  /** confirms reports whether the user has typed what the prompt asks for. */
  confirms: (typed: string) => boolean;
  button: string;
  /** The text of the button while the change is pending. */
  progress: string;
  pending: boolean;
  error?: Error;
  onConfirm: () => void;
  onCancel: () => void;
}

/** ConfirmDialog precedes each change that cannot be undone. It is modal, so nothing that it describes can be edited while it is open. */
export function ConfirmDialog({ title, children, prompt, confirms, button, progress, pending, error, onConfirm, onCancel }: Props) {
  const dialog = useRef<HTMLDialogElement>(null);
  const heading = useId();
  const [typed, setTyped] = useState('');
  useLayoutEffect(() => {
    const element = dialog.current!;
    element.showModal();
    element.querySelector('input')!.focus();
    return () => element.close(); // This returns the focus to where it was.
  }, []);
  const confirmed = confirms(typed.trim());
  const submit = (e: FormEvent) => {
    e.preventDefault();
    if (!confirmed) return;
    setTyped(''); // Each attempt needs a confirmation of its own, so a held key cannot repeat one that has failed.
    onConfirm();
  };
  const cancel = (e: FormEvent) => {
    e.preventDefault();
    if (!pending) onCancel();
  };
  // A browser ignores preventDefault for a second Escape, but the outcome of a pending change must stay visible.
  const reopen = () => dialog.current?.showModal();
  return (
    <dialog ref={dialog} className="confirm" aria-labelledby={heading} onCancel={cancel} onClose={reopen}>
      <form onSubmit={submit}>
        <h2 id={heading}>{title}</h2>
        {children}
        {error && <Failure error={error} />}
        <label>{prompt}<input value={typed} autoComplete="off" autoCapitalize="none" spellCheck={false} onChange={(e) => setTyped(e.target.value)} /></label>
        <div className="actions">
          <button type="submit" className="danger" disabled={!confirmed || pending}>{pending ? progress : button}</button>
          <button type="button" disabled={pending} onClick={cancel}>Cancel</button>
        </div>
      </form>
    </dialog>
  );
}
