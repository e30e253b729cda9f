// The only code in the page that deletes series. The form and SQL just pass it a selection.
import { useState } from 'react';
import { useAction } from '../api/action';
import { call, hasStatus, post } from '../api/client';
import type { Labels } from '../api/prometheus';
import { reader, useRead } from '../api/read';
import { hasSeveralTenants, mayAdminister, tenantHeader, useSession } from '../api/session';
import { count, parseCount, whole } from '../format/number';
import { seriesName } from '../format/promql';
import { exactTime } from '../format/time';
import { ConfirmDialog } from '../parts/confirm';
import { Empty, Failure, Loading, Notes } from '../parts/state';
import { useSettings } from '../settings';

/** Selection has absolute times, in Unix seconds. null is unbounded. */
export interface Selection {
  match: string[];
  start: number | null;
  end: number | null;
}

/** Preview is what the dialog shows, and all that a delete request is made from. */
interface Preview extends Selection {
  /** The tenant header. */
  tenant: string;
  series: number;
  examples: Labels[];
  warnings: string[];
}

const maxExamples = 5;

/** How far in the past a range can be made to end. Senders lag, so ending it now would not stop its series from growing. */
const settledAfter = 300;

const paramsOf = ({ match, start, end }: Selection) => ({ 'match[]': match, start: start?.toFixed(3), end: end?.toFixed(3) });

/** The time of the request is part of its key, so that a preview is never reused. */
const previewOf = reader('delete preview', async ({ selection }: { selection: Selection; requested: number }, via): Promise<Preview> => {
  const { data, warnings } = await call<Labels[]>('api/v1/series', paramsOf(selection), { ...via, method: 'POST' });
  return { ...selection, tenant: via.tenant, series: data.length, examples: data.slice(0, maxExamples), warnings };
});

/** There is no larger preview: the server counts for max_series under the same limits, and without it, a delete could exceed its preview. */
function previewFailure(error: Error): Error {
  if (hasStatus(error, 0)) return new Error('The preview got no response. Try again.');
  if (!hasStatus(error, 422)) return error;
  return new Error(`The preview is subject to query limits: ${error.message}. A delete that cannot be counted could remove more than this page shows. Select fewer series, raise the limit, or delete them without a preview: POST /api/v1/admin/tsdb/delete_series, without max_series.`);
}

/** useDeleteObstacle returns why this session cannot delete series, if it cannot. */
export function useDeleteObstacle(): string | undefined {
  const session = useSession();
  if (!session.adminAPI) return 'To delete series, start the node with --web.enable-admin-api.';
  if (session.tenant === '' || hasSeveralTenants(session)) return 'To delete series, select one tenant at the top of the page.';
  return mayAdminister(session, 'delete') ? undefined : 'To delete series, sign in with the delete permission.';
}

interface Props {
  /** Only the value at the time of mounting counts. */
  selection: Selection;
  /** Gets the server's reason if it has rejected the delete. That can name a range that works, so it should stay in view. */
  onCancel: (refusal?: Error) => void;
}

/** DeleteSeries previews a selection, asks for confirmation, and shows the outcome. It deletes at most once. */
export function DeleteSeries({ selection, onCancel }: Props) {
  const session = useSession();
  const [request, setRequest] = useState(() => ({ selection, requested: Date.now() }));
  const [conflict, setConflict] = useState<string>();
  const [receipt, setReceipt] = useState<string>();
  const { data: preview, error: previewError } = useRead(previewOf(request, tenantHeader(session, session.tenant)), { frozen: true });
  const previewAgain = (next: Selection) => setRequest({ selection: next, requested: Date.now() });
  const deletion = useAction(async (confirmed: Preview) => {
    try {
      const headers = await post('api/v1/admin/tsdb/delete_series', { ...paramsOf(confirmed), max_series: String(confirmed.series) }, { tenant: confirmed.tenant });
      setReceipt(headers.get('X-Herringbone-Delete-Id') ?? '');
    } catch (e) {
      if (!hasStatus(e, 409)) throw e;
      setConflict((e as Error).message);
      previewAgain(request.selection);
    }
  }, ['api/v1/admin/deletes']);

  if (receipt !== undefined) return <p className="note" role="status">Samples deleted.{receipt && ` Delete request ID: ${receipt}`}</p>;
  const refusal = hasStatus(deletion.error, 400) ? deletion.error : undefined;
  // The dialog stays closed after any other failure. Another attempt needs a new preview, because this one may have been applied.
  if (deletion.error && !refusal) return <Failure error={deletion.error} />;
  if (previewError) return <Failure error={previewFailure(previewError)} />;
  if (!preview) return <Loading what="Finding series" />;
  if (preview.series === 0) return <Empty>No matching series.</Empty>;
  const earlierEnd = Math.floor(request.requested / 1000) - settledAfter;
  const canEndEarlier = (preview.end ?? Infinity) > earlierEnd && (preview.start ?? -Infinity) < earlierEnd;
  return (
    <ConfirmDialog
      key={request.requested}
      title="Confirm the delete"
      prompt="Type the number of series to confirm"
      confirms={(typed) => parseCount(typed) === preview.series}
      button={`Delete ${count(preview.series, 'series', 'series')}`}
      progress="Deleting…"
      pending={deletion.pending}
      error={refusal}
      onConfirm={() => deletion.run(preview)}
      onCancel={() => onCancel(refusal)}
    >
      {conflict && (
        <div className="note warn" role="alert">
          <p>This is a new preview. The server refused the last one: {conflict}.</p>
          {canEndEarlier && <button type="button" onClick={() => previewAgain({ ...request.selection, end: earlierEnd })}>End the range 5 minutes ago</button>}
        </div>
      )}
      <PreviewFacts preview={preview} />
    </ConfirmDialog>
  );
}

function PreviewFacts({ preview: { tenant, match, start, end, series, examples, warnings } }: { preview: Preview }) {
  const { zone } = useSettings();
  return (
    <>
      <p>This permanently deletes the samples of <b>{count(series, 'series', 'series')}</b> in this range:</p>
      <dl>
        {tenant && <><dt>Tenant</dt><dd>{tenant}</dd></>}
        <dt>Selector</dt>
        <dd>{match.map((text, i) => <code key={i}>{text}</code>)}</dd>
        <dt>From</dt>
        <dd>{start === null ? 'The oldest sample' : exactTime(start, zone)}</dd>
        <dt>Through</dt>
        <dd>{end === null ? 'The newest sample' : exactTime(end, zone)}</dd>
      </dl>
      <ul aria-label="Matching series" tabIndex={0}>
        {examples.map((labels, i) => <li key={i}><code>{seriesName(labels)}</code></li>)}
        {series > examples.length && <li>and {whole(series - examples.length)} more</li>}
      </ul>
      <Notes texts={warnings} />
    </>
  );
}
