// The confirmation of "Apply retention", and of a single pending change.
import { useState } from 'react';
import { useAction } from '../api/action';
import { data, post } from '../api/client';
import { short, whole } from '../format/number';
import { ConfirmDialog } from '../parts/confirm';
import { type CompactorStatus, type PendingChange, compactorPath } from './compactor';

export const describeExpiry = (c: PendingChange) =>
  c.bytes ? `${short(c.bytes, 'bytes', 3)} (${Math.round(100 * c.share)}%) or more` : c.expires_nothing ? 'Nothing expires now' : 'Not estimated';

/** One edit can change thousands of tenants. The table behind the dialog lists them all. */
const maxListed = 10;

/** changesOf returns the rows of one change, or all rows if there is no ID. */
const changesOf = (status: CompactorStatus, id?: string) => (status.pending_changes ?? []).filter((c) => id === undefined || c.id === id);

/** fingerprint leaves out the descriptions. The ID stands for the settings, and those of a clock jump contain the current time. */
const fingerprint = (changes: PendingChange[]) => JSON.stringify(changes.map((c) => [c.id, c.tenant, c.state]));

interface Props {
  /** Only the value at the time of mounting counts, so that a refresh cannot change what the user is confirming. */
  status: CompactorStatus;
  /** The pending change to apply. Without it, retention runs only if no change is pending. */
  id?: string;
  /** Gets a description of the outcome, or nothing if the user has cancelled. */
  onDone: (outcome?: string) => void;
}

/** ApplyRetention states what a retention run would delete. It starts none if the pending changes are no longer those that it shows. */
export function ApplyRetention({ status, id, onDone }: Props) {
  const [shown, setShown] = useState(() => changesOf(status, id));
  const apply = useAction(async (confirmed: PendingChange[]) => {
    const latest = await data<CompactorStatus>(compactorPath).catch((e: Error) => {
      throw new Error(`Nothing was applied, because the pending changes could not be checked: ${e.message}`);
    });
    const current = changesOf(latest, id);
    if (fingerprint(current) !== fingerprint(confirmed)) {
      setShown(current);
      throw new Error('Nothing was applied, because the pending changes are different now. Review them again.');
    }
    await post('-/expire', { change: id });
    onDone(id ? `Change ${id} applied.` : 'Retention applied.');
  }, [compactorPath]);
  const word = id ?? 'apply';
  // Which waiting changes a run without an ID applies depends on rules of the server, so the dialog could not state its effect.
  const refused = id === undefined && shown.length > 0;
  return (
    <ConfirmDialog
      title={id ? `Apply change ${id} now` : 'Apply retention now'}
      prompt={`Type "${word}" to confirm`}
      confirms={(typed) => !refused && typed === word}
      button={id ? 'Apply the change' : 'Delete expired samples'}
      progress="Applying…"
      pending={apply.pending}
      error={apply.error}
      onConfirm={() => apply.run(shown)}
      onCancel={() => onDone()}
    >
      <p>This permanently deletes the samples of all tenants that are past their retention period or size limit.</p>
      <p>{id ? effectOfOne(shown) : effectOfAll(shown)}</p>
      {shown.length > 0 && (
        <ul aria-label="Pending changes">
          {shown.slice(0, maxListed).map((c, i) => (
            <li key={i}><b>{c.tenant ? `Tenant ${c.tenant}` : 'All tenants'}</b> ({c.state}): from {c.from} to <b>{c.to}</b>. {c.bytes ? 'Deletes' : 'Amount:'} {describeExpiry(c)}.</li>
          ))}
          {shown.length > maxListed && <li>and {whole(shown.length - maxListed)} more</li>}
        </ul>
      )}
    </ConfirmDialog>
  );
}

function effectOfOne(rows: PendingChange[]): string {
  if (rows.length === 0) return 'This change is no longer pending.';
  if (rows.some((c) => c.clock || c.expiry_held)) return "It confirms that the node's clock is right, so everything that is overdue by that clock is deleted:";
  return 'It also deletes the samples that this change expires, so the change can no longer be undone:';
}

/** The server also applies settings that it has not yet listed as a change, which no check by a client can exclude. */
function effectOfAll(pending: PendingChange[]): string {
  if (pending.length === 0) return 'No change is pending. If someone has just changed the settings, that change applies too.';
  return 'Retention cannot be applied here while these changes are pending. Close this dialog, and confirm or undo each of them:';
}
