import { useState } from 'react';
import { data, send } from '../api/client';
import type { Labels } from '../api/prometheus';
import { mayAdminister, useSession } from '../api/session';
import { useAnswer } from '../api/use';
import { count, whole } from '../format/number';
import { seriesName } from '../format/promql';
import { dateTime, parseDateTime } from '../format/time';
import { ActionButton } from '../parts/action';
import { type Column, DataGrid } from '../parts/grid';
import { Empty, Failure } from '../parts/state';
import { Time } from '../parts/time';
import { useSettings } from '../settings';
import { type Receipt, compactorStatus } from './compactor';

/** Deletes shows what deletes hide; with the admin API on, it makes new ones. */
export function Deletes() {
  const session = useSession();
  const admin = mayAdminister(session, 'delete') && session.tenant !== '';
  const [made, setMade] = useState(0);
  const asked = useAnswer(
    (signal) => (admin ? data<Receipt[]>('api/v1/admin/deletes', {}, { signal }) : compactorStatus(signal).then((s) => s.tombstones)),
    [admin, made],
    10_000,
  );
  return (
    <>
      {admin ? <DeleteForm onDone={() => setMade(made + 1)} /> : <p className="quiet">{session.adminAPI ? 'To delete series, select a tenant and sign in with the delete permission.' : <>To delete series, start the node with <code>--web.enable-admin-api</code>.</>}</p>}
      <section className="panel">
        <div className="toolbar">
          <h2>Delete requests</h2>
          {session.operator && mayAdminister(session) && <ActionButton path="api/v1/admin/tsdb/clean_tombstones" name="Purge deleted data now" />}
        </div>
        {asked.error && <Failure error={asked.error} />}
        {asked.data?.length === 0 && <Empty>No delete requests.</Empty>}
        {asked.data && asked.data.length > 0 && <DataGrid label="Delete requests" columns={columns} rows={asked.data} />}
      </section>
    </>
  );
}

const columns: Column<Receipt>[] = [
  { name: 'Created', key: (r) => r.created, cell: (r) => <Time at={r.created} /> },
  { name: 'Selector', key: (r) => r.matchers, cell: (r) => <code title={r.matchers}>{r.matchers}</code> },
  { name: 'Start time', cell: (r) => (r.start ? <Time at={r.start} /> : 'Unbounded') },
  { name: 'End time', cell: (r) => (r.end ? <Time at={r.end} /> : 'Unbounded') },
  { name: 'State', key: (r) => r.state, cell: (r) => (r.state === 'hidden' ? 'marked as deleted' : r.state) },
  { name: 'Rows marked as deleted', number: true, key: (r) => r.rows_hidden, cell: (r) => whole(r.rows_hidden) },
  { name: 'Rows purged', number: true, key: (r) => r.rows_purged, cell: (r) => whole(r.rows_purged) },
  { name: 'Files rewritten', number: true, key: (r) => r.files_rewritten, cell: (r) => whole(r.files_rewritten) },
];

/** Matched is what the form found before it may delete: for exactly this text. */
interface Matched {
  match: string;
  series: Labels[];
}

const mostShown = 5;

/** DeleteForm first shows which series it is about, then wants their number typed. */
function DeleteForm({ onDone }: { onDone: () => void }) {
  const { zone } = useSettings();
  const [match, setMatch] = useState('');
  const [from, setFrom] = useState('');
  const [to, setTo] = useState('');
  const [matched, setMatched] = useState<Matched>();
  const [typed, setTyped] = useState('');
  const [error, setError] = useState<Error>();
  const [receipt, setReceipt] = useState('');

  const bounds = () => {
    const read = (text: string) => {
      const time = text === '' ? undefined : parseDateTime(text, zone);
      if (text !== '' && time === undefined) throw new Error(`Invalid time "${text}". Use the format ${dateTime(Date.now() / 1000, zone)}.`);
      return time === undefined ? undefined : String(time);
    };
    return { start: read(from), end: read(to) };
  };
  const attempt = async (act: () => Promise<void>) => {
    setError(undefined);
    try {
      await act();
    } catch (e) {
      setError(e as Error);
    }
  };
  const find = () => attempt(async () => {
    setReceipt('');
    setTyped('');
    setMatched({ match, series: await data<Labels[]>('api/v1/series', { 'match[]': match, ...bounds() }, { method: 'POST' }) });
  });
  const remove = () => attempt(async () => {
    const answer = await send('api/v1/admin/tsdb/delete_series', { 'match[]': match, ...bounds() }, { method: 'POST' });
    setReceipt(answer.headers.get('X-Herringbone-Delete-Id') ?? '');
    setMatched(undefined);
    onDone();
  });
  const edit = (set: (text: string) => void) => (e: { target: { value: string } }) => {
    set(e.target.value);
    setMatched(undefined); // What was found belongs to the old text.
  };
  const found = matched?.series.length ?? 0;
  return (
    <form className="panel" onSubmit={(e) => (e.preventDefault(), void (found > 0 && typed === String(found) ? remove() : find()))}>
      <h2>Delete series</h2>
      <div className="delete-form">
        <label className="field wide"><span>Selector</span><input value={match} required placeholder='up{job="old"}' spellCheck={false} onChange={edit(setMatch)} /></label>
        <label className="field"><span>Start time</span><input value={from} placeholder="Unbounded" onChange={edit(setFrom)} /></label>
        <label className="field"><span>End time</span><input value={to} placeholder="Unbounded" onChange={edit(setTo)} /></label>
        <button type="submit">Find series</button>
      </div>
      {error && <Failure error={error} />}
      {receipt && <p className="quiet" role="status">Series deleted. Delete request ID: {receipt}</p>}
      {matched && found === 0 && <Empty>No matching series.</Empty>}
      {matched && found > 0 && (
        <div className="note warn">
          <p>This permanently deletes the samples of {count(found, 'series', 'series')} in the selected time range:</p>
          <ul>{matched.series.slice(0, mostShown).map((s, i) => <li key={i}><code>{seriesName(s)}</code></li>)}</ul>
          {found > mostShown && <p>and {whole(found - mostShown)} more</p>}
          <label className="field"><span>Type the number of series to confirm</span><input value={typed} inputMode="numeric" onChange={(e) => setTyped(e.target.value)} /></label>
          <button type="button" className="danger" disabled={typed !== String(found)} onClick={() => void remove()}>Delete {count(found, 'series', 'series')}</button>
        </div>
      )}
    </form>
  );
}
