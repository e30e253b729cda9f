import { useState } from 'react';
import { ApiError, send } from '../api/client';
import { fromAllNodes } from '../api/cluster';
import { mayAdminister, useSession } from '../api/session';
import { useAnswer } from '../api/use';
import { count, short } from '../format/number';
import { type Source, describeSource } from '../format/source';
import { Failure, Notes } from './state';

interface Running extends Source {
  /** In a cluster, it includes the node. */
  id: number | string;
  node?: string;
  kind: 'promql' | 'sql';
  query: string;
  seconds: number;
  samples: number;
  rows: number;
  memory_bytes: number;
  /** How much is done; SQL knows it once a query has run for a moment. */
  percent?: number;
}

const refresh = 2000;

/** RunningQueries lists what runs now, with its progress, and ends what is too much. */
export function RunningQueries({ kind }: { kind?: Running['kind'] }) {
  const admin = mayAdminister(useSession());
  const [error, setError] = useState<Error>();
  const asked = useAnswer((signal) => fromAllNodes<{ queries: Running[] }>('active_queries', signal), [], refresh);
  const queries = asked.data?.data.queries.filter((q) => !kind || q.kind === kind) ?? [];
  const cancel = async (id: Running['id']) => {
    setError(undefined);
    try {
      await send(`api/v1/admin/queries/${encodeURIComponent(id)}/cancel`, {}, { method: 'POST' });
    } catch (e) {
      if (!(e instanceof ApiError && e.status === 404)) setError(e as Error); // 404: it has ended by itself.
    }
  };
  if (asked.error && !asked.data) return kind ? null : <Failure error={asked.error} />;
  const missingNodes = <Notes texts={asked.data?.warnings ?? []} />;
  if (queries.length === 0) return kind ? null : <>{missingNodes}<p className="quiet">No running queries.</p></>;
  return (
    <section className="running" aria-label="Running queries">
      {kind && <h2>Running queries</h2>}
      {error && <Failure error={error} />}
      {missingNodes}
      <ul>
        {queries.map((q) => (
          <li key={q.id}>
            <code>{q.query}</code>
            {q.percent !== undefined && <progress max={100} value={q.percent} aria-label="Progress" />}
            <span className="progress">
              {q.percent !== undefined && `${q.percent}% · `}
              {short(q.seconds, 'seconds', 2)} · {q.kind === 'sql' ? count(q.rows, 'row') : count(q.samples, 'sample')} · {short(q.memory_bytes, 'bytes', 3)}
              {q.node && ` · on ${q.node}`}
              {` · ${describeSource(q)}`}
            </span>
            {admin && <button type="button" onClick={() => void cancel(q.id)}>Cancel</button>}
          </li>
        ))}
      </ul>
    </section>
  );
}
