import { useState } from 'react';
import { ApiError, type Via, data } from '../api/client';
import { type Sample, queryInstant } from '../api/prometheus';
import { queryReader, useRead } from '../api/read';
import { count } from '../format/number';
import { seriesName } from '../format/promql';
import { Answered } from '../parts/state';

interface Part {
  expr: string;
  depth: number;
  query: string;
}

interface Counted extends Part {
  series: number;
  examples: Sample[];
  error?: string;
}

const maxExamples = 3;

interface Props {
  expr: string;
  end?: number;
}

/** Subexpressions counts the series of each part of an expression. That can cost more than the whole query, so it waits for a click. */
export function Subexpressions(props: Props) {
  const [wanted, setWanted] = useState(false);
  return <div className="subexpressions">{wanted ? <Counts {...props} /> : <button type="button" onClick={() => setWanted(true)}>Count series per subexpression</button>}</div>;
}

const countsOf = queryReader('api/v1/subexpressions', async ({ query, end }: { query: string; end?: number }, via) => {
  const at = end ?? Date.now() / 1000;
  const { subexpressions, truncated } = await data<{ subexpressions: Part[]; truncated: boolean }>('api/v1/subexpressions', { query }, { ...via, method: 'POST' });
  const parts: Counted[] = [];
  for (const part of subexpressions) parts.push(await countSeries(part, at, via)); // One at a time, to limit the load.
  return { parts, truncated };
});

function Counts({ expr, end }: Props) {
  const asked = useRead(countsOf({ query: expr, end }));
  return (
    <Answered asked={asked}>
      {({ parts, truncated }) => (
        <>
          <h2>Series per subexpression</h2>
          <ul className="tree" aria-label="Series per subexpression">
            {parts.map((p, i) => (
              <li key={i} style={{ marginLeft: Math.min(p.depth, 8) * 14 }}>
                <b className={p.series === 0 ? 'bad-text' : undefined}>{p.error ? 'Failed' : count(p.series, 'series', 'series')}</b> <code>{p.expr}</code>
                {p.error && <div className="read">{p.error}</div>}
                {p.examples.map((s, n) => <div key={n} className="read">{seriesName(s.metric)}</div>)}
              </li>
            ))}
          </ul>
          <p className="statistics">
            Each part ran as a separate query at the end of the time range, and shows up to {maxExamples} of its series.{truncated && ' The expression is too long to list all parts.'}
          </p>
        </>
      )}
    </Answered>
  );
}

async function countSeries(part: Part, at: number, via: Via): Promise<Counted> {
  const vector = async (query: string) => (await queryInstant(query, at, via, maxExamples)).data.result as Sample[];
  try {
    const examples = await vector(part.query);
    const series = examples.length < maxExamples ? examples.length : Number((await vector(`count(${part.query})`))[0]?.value?.[1] ?? 0);
    return { ...part, series, examples };
  } catch (e) {
    if (!(e instanceof ApiError) || e.status === 0) throw e;
    return { ...part, series: 0, examples: [], error: e.message }; // The operands of a failed join are still of interest.
  }
}
