import { useRead } from '../api/read';
import { type Probed, subexpressionsOf } from '../api/subexpressions';
import { Empty } from '../parts/state';

/** EmptyResult says that a query returned nothing, and why. name is set if it shares its graph. */
export function EmptyResult({ name, ...probed }: Omit<Probed, 'counts'> & { name?: string }) {
  const { data, error, loading } = useRead(subexpressionsOf({ ...probed, counts: false }));
  const reasons = loading || error ? [] : [...new Set(data?.reasons.map((r) => r.text))];
  return (
    <div>
      <Empty>{name ? `Query ${name}` : 'The query'} returned no data.</Empty>
      <div className="why-empty" aria-live="polite">
        {loading && <p className="quiet">Looking for the cause…</p>}
        {error && !loading && <p className="bad-text">Could not look for the cause: {error.message}</p>}
        {reasons.map((text) => <p key={text}>{text}</p>)}
        {!loading && <p className="quiet">The Plan tab can count the series of each part of the query.</p>}
      </div>
    </div>
  );
}
