import { queryReader, useRead } from '../api/read';
import { Empty } from '../parts/state';
import { type Emptied, explainEmpty } from './whyempty';

const explanationOf = queryReader('why empty', explainEmpty);

/** EmptyResult says that a query returned nothing, and why. name is set if it shares its graph. */
export function EmptyResult({ name, ...emptied }: Emptied & { name?: string }) {
  const { data: reasons, error } = useRead(explanationOf(emptied));
  return (
    <div>
      <Empty>{name ? `Query ${name}` : 'The query'} returned no data.</Empty>
      <div className="why-empty" aria-live="polite">
        {reasons?.map((text) => <p key={text}>{text}</p>)}
        {(reasons || error) && <p className="quiet">The Plan tab can count the series of each part of the query.</p>}
      </div>
    </div>
  );
}
