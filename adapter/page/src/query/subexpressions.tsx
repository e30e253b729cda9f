import { useState } from 'react';
import { useRead } from '../api/read';
import { type Part, subexpressionsOf } from '../api/subexpressions';
import { count } from '../format/number';
import { address } from '../location';
import { Answered } from '../parts/state';
import { encode, newPanel } from './state';

interface Props {
  expr: string;
  end?: number;
}

/** Subexpressions counts the series of each part of an expression. That can cost more than the whole query, so it waits for a click. */
export function Subexpressions(props: Props) {
  const [wanted, setWanted] = useState(false);
  return <div className="subexpressions">{wanted ? <Counts {...props} /> : <button type="button" onClick={() => setWanted(true)}>Count series per subexpression</button>}</div>;
}

function countOf({ series, error }: Part): string {
  if (error) return 'Failed';
  return series === undefined ? 'Not counted' : count(series, 'series', 'series');
}

function Counts({ expr, end }: Props) {
  const asked = useRead(subexpressionsOf({ query: expr, end, counts: true }));
  const table = (p: Part) => address('query', encode({ time: { range: 3600, end }, panels: [{ ...newPanel(p.query), tab: 'table' }] }));
  return (
    <Answered asked={asked}>
      {({ subexpressions, truncated, approximate }) => (
        <>
          <h2>Series per subexpression</h2>
          <ul className="tree" aria-label="Series per subexpression">
            {subexpressions.map((p, i) => (
              <li key={i} style={{ marginLeft: Math.min(p.depth, 8) * 14 }}>
                <b className={p.series === 0 || p.error ? 'bad-text' : undefined}>{countOf(p)}</b> <a href={table(p)} title="Show its series"><code>{p.expr}</code></a>
                {p.error && <div className="read">{p.error}</div>}
              </li>
            ))}
          </ul>
          <p className="statistics">
            Each part ran as a separate query at the end of the time range.{truncated && ' The expression is too long to list all parts.'}
            {approximate && ' The counts are approximate, because they come from downsampled data.'}
          </p>
        </>
      )}
    </Answered>
  );
}
